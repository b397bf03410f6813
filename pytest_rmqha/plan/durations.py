"""Estimates how long each experiment of a session takes on its stack, for the plan and the status line.

A shipped experiment declares its duration on the reference stack, where it passes and has a fault to itself. Another
stack adds the waits for its slower timers, for its further hosts and for its failures. The order and the shards use
only the declared durations, so nothing here changes them.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Set
from dataclasses import dataclass

from pytest_rmqha.deployment.facts.stack_timers import StackTimers
from pytest_rmqha.faults.listeners import ports_closed
from pytest_rmqha.faults.vip import vrrp_dropped
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.plan.selection.experiments import ExperimentGroup
from pytest_rmqha.plan.selection.order import spares_clients
from pytest_rmqha.results.runs.estimates import ADJUSTED, BRING_UP, Adjustment, Estimate, Estimates
from pytest_rmqha.results.runs.shards import IDLE_SECONDS
from pytest_rmqha.scenarios.catalogue import Trait

REFERENCE_TIMERS = StackTimers(tick_time=8.0, health_check=5.0, garp_refresh=5.0, preemption_delay=None)
REFERENCE_TURNS = 2
"""The declared durations include these timers, and this many turns as the holder of a VIP."""

# These fit the estimates to whole gates on ordinary stacks. All but the shares are seconds.
FAILURE = 20.0
"""An experiment that fails waits this much longer for what does not happen, and for the repair."""
FAIL_BACK = 5.0
"""The move of the VIP back to the preferred balancer, without its ``preempt_delay``."""
TURN = 20.0
"""One more balancer's turn as the holder of a VIP."""
STALE_ARP = 6.0
"""The watch of clients whose ARP entry names the wrong balancer."""
LONGEST_AWAITED_REFRESH = 45.0
"""A split brain does not wait for a longer ``garp_master_refresh``."""
LONGEST_WAIT = 90.0
"""No experiment waits longer for one timer of a balancer."""
HEALTH_CHECK_SHARE = 0.7
"""The mean share of its longest time that a health check takes. A closed port, for example, needs no timeout."""
COMPANION_SHARE = 0.3
"""The mean share of its duration that an experiment needs if it may observe the fault of another."""

_WAIT_FOR_HEALTH_CHECKS = (Trait.DEAD_BROKER, Trait.FROZEN_BROKER, Trait.DROPS_VIP)
"""A balancer that returns has to check each broker. In a restart of the cluster, the checks react during the boot."""


@dataclass(frozen=True, kw_only=True)
class StackPace:
    """What decides how long the experiments take on a stack. The defaults describe the reference."""

    timers: StackTimers = REFERENCE_TIMERS
    brokers: int = 3
    turns: int = REFERENCE_TURNS
    """One for each balancer, and one for each further VIP."""
    is_copy: bool = True
    bring_up: float = BRING_UP
    failing_promises: Set[str] = frozenset()
    """The ids of those that are expected to fail."""


@dataclass(frozen=True)
class Durations:
    """The estimates of a session. ``companions`` are the node ids of the tests that may share another's fault."""

    history: Estimates
    stack: StackPace
    companions: Collection[str] = ()

    def of(self, experiment: ExperimentGroup) -> Estimate:
        """Return what an earlier run has measured, or else the declared duration as it applies to this stack."""
        is_expected_to_fail = not self.stack.failing_promises.isdisjoint(experiment.ids)
        is_companion = any(nodeid in self.companions for nodeid in experiment.nodeids)
        waits = _estimate_waits(experiment, self.stack)
        if is_expected_to_fail and experiment.faults:
            waits += FAILURE
        adjustment = Adjustment(
            waits=waits, share=COMPANION_SHARE if is_companion else 1.0, is_expected_to_fail=is_expected_to_fail
        )
        return self.history.of(experiment.nodeids, experiment.estimate, adjustment)

    def bring_up(self) -> Estimate:
        """Return the time that the stack takes to start."""
        return self.history.bring_up(self.stack.bring_up)


def add_idle_wait(durations: Mapping[ExperimentGroup, Estimate]) -> dict[ExperimentGroup, Estimate]:
    """Add the time that the idle clients still need behind a proxy, if too few experiments have run meanwhile.

    The ``durations`` are in running order.
    """
    undisturbed = 0.0
    for experiment, duration in durations.items():
        if Symptom.IDLE_CLIENT in experiment.symptoms and experiment.has(Trait.IDLE_CLIENTS):
            remaining = Estimate(IDLE_SECONDS - undisturbed, ADJUSTED)
            return {**durations, experiment: max(duration, remaining, key=lambda estimate: estimate.seconds)}
        undisturbed = undisturbed + duration.seconds if not experiment.ids or spares_clients(experiment) else 0.0
        if undisturbed >= IDLE_SECONDS:
            break
    return dict(durations)


def _estimate_waits(experiment: ExperimentGroup, stack: StackPace) -> float:
    """Return the seconds that the experiment waits longer on this stack than on the reference, if it passes."""
    longer_tick = max(stack.timers.tick_time - REFERENCE_TIMERS.tick_time, 0.0)
    further_turns = max(stack.turns - REFERENCE_TURNS, 0) if _takes_turns(experiment) else 0
    return (
        experiment.ticks * longer_tick
        + further_turns * TURN
        + _estimate_health_checks(experiment, stack)
        + _estimate_fail_backs(experiment, stack)
        + _estimate_stale_arp(experiment, stack.timers)
    )


def _estimate_health_checks(experiment: ExperimentGroup, stack: StackPace) -> float:
    if _injects(experiment, ports_closed.__name__):
        reactions = stack.brokers + 1  # to the loss of each broker, and to the return of the last
    elif any(experiment.has(trait) for trait in _WAIT_FOR_HEALTH_CHECKS):
        reactions = 1
    else:
        return 0.0
    longer_check = max(min(stack.timers.health_check, LONGEST_WAIT) - REFERENCE_TIMERS.health_check, 0.0)
    return reactions * HEALTH_CHECK_SHARE * longer_check


def _estimate_fail_backs(experiment: ExperimentGroup, stack: StackPace) -> float:
    """Return the seconds in which the VIP moves back. A copy waits for ``preempt_delay`` only to judge the return."""
    if stack.timers.preemption_delay is None or not experiment.has(Trait.DROPS_VIP):
        return 0.0
    delay = min(stack.timers.preemption_delay, LONGEST_WAIT)
    fail_backs = stack.turns if _takes_turns(experiment) else 1
    each_fail_back = FAIL_BACK if stack.is_copy else FAIL_BACK + delay
    watch = delay if Symptom.RETURN in experiment.symptoms else 0.0
    return watch + fail_backs * each_fail_back


def _estimate_stale_arp(experiment: ExperimentGroup, timers: StackTimers) -> float:
    is_refreshed_soon = 0 < timers.garp_refresh <= REFERENCE_TIMERS.garp_refresh
    if is_refreshed_soon or not _injects(experiment, vrrp_dropped.__name__):
        return 0.0
    if not 0 < timers.garp_refresh <= LONGEST_AWAITED_REFRESH:
        return STALE_ARP
    return STALE_ARP + 1.5 * timers.garp_refresh  # the wait for the next one, and the outage until the one after


def _takes_turns(experiment: ExperimentGroup) -> bool:
    """Return whether it makes each balancer fail while that holds the VIP."""
    return experiment.has(Trait.DROPS_VIP) and Symptom.TAKE_OVER in experiment.symptoms


def _injects(experiment: ExperimentGroup, fault: str) -> bool:
    return any(name == fault for name, _description in experiment.faults)
