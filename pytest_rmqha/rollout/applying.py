"""Applies one step of a rollout to the running stack, and watches the mix of old and new files that it leaves."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from pytest_rmqha.base import clock
from pytest_rmqha.base.timeline import EventKind
from pytest_rmqha.base.waiting import matches_in_time, seconds, watch_for
from pytest_rmqha.checkers.availability.outages import STABLE_SECONDS
from pytest_rmqha.deployment.release import Release
from pytest_rmqha.errors import HarnessError, InvariantNotUpheld
from pytest_rmqha.faults.combine import together
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.faults.maintenance import drained_and_stopped, kept_down, proxy_stopped
from pytest_rmqha.faults.vip import haproxy_reloaded, keepalived_reloaded
from pytest_rmqha.model.budgets import Budgets
from pytest_rmqha.model.objectives import LATEST
from pytest_rmqha.model.protocols import ServiceState
from pytest_rmqha.model.topology import HAPROXY
from pytest_rmqha.probes.brokers.rolling_restart import await_quorum_without
from pytest_rmqha.rollout.control import get_change
from pytest_rmqha.rollout.step_checks import choose_situation
from pytest_rmqha.rollout.steps import BROKERS, DEFINITIONS, PROXIES, RolloutStep, plan_start
from pytest_rmqha.rollout.timers import MAX_HOLD, MIN_HOLD, time_step
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.scenarios.user_queues.queue_load import QueueLoad
from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.stack.cluster import Node

HEALTHY_WITHIN = {DEFINITIONS: seconds(30), PROXIES: seconds(10), BROKERS: seconds(60)}
IMPORTED_FIRST = "Definitions are imported first, so a plugin that they need must be enabled by an earlier change"


@dataclass(frozen=True)
class StepResult:
    """The observations of one step."""

    step: RolloutStep
    window: tuple[float, float]  # when it began and ended
    timers: float  # seconds that the slowest timer needs to react to the mix of old and new files
    problem: str = ""  # why it failed; empty if it did not

    @property
    def held(self) -> float:
        """The seconds for which the state after the step was observed."""
        return min(self.timers, MAX_HOLD)


def put_standby_first(stage: Stage, steps: Sequence[RolloutStep]) -> list[RolloutStep]:
    """Sort the steps by phase. Within its phase, the VIP's holder comes last."""
    holder = stage.find_vip_holder()
    return sorted(steps, key=lambda step: (step.phase, step.member == holder))


def run_step(stage: Stage, load: QueueLoad, step: RolloutStep, release: Release) -> StepResult:
    """Apply a step, hold the mixed state until its timers have fired, and check that the stack still works."""
    began = clock.now()
    if step.member and _get_member(stage, step).state() != ServiceState.RUNNING:
        step = plan_start(step, release.configuration)  # a member that has exited cannot be reloaded

    timers = 0.0  # nothing is held if the step cannot be applied
    try:
        _apply(stage, step, release)
        with stage.timeline.waiting(f"the timers after the step “{step}”"):
            timers = _hold(stage, step)
        stage.stack.steady.wait(within=HEALTHY_WITHIN[step.phase], error=InvariantNotUpheld, what="a healthy stack")
        load.workload.await_progress(within=seconds(30))
        _await_new_connections(stage, load, step)
    except InvariantNotUpheld as error:
        return StepResult(step=step, window=(began, clock.now()), timers=timers, problem=str(error.args[0]))
    return StepResult(step=step, window=(began, clock.now()), timers=timers)


def _await_new_connections(stage: Stage, load: QueueLoad, step: RolloutStep) -> None:
    """Hold the step until new clients are served, or have waited too long.

    Established sessions survive a reload that keeps all others out, and the next step would cut that outage short.
    """
    budget = Budgets(objectives=stage.objectives)
    situation = choose_situation(step)
    limit = budget.following(situation, "connecting", budget.of(situation, "publishing"))
    load.workload.await_new_connections(stable_for=STABLE_SECONDS, within=seconds(limit.stated + STABLE_SECONDS))


def _get_member(stage: Stage, step: RolloutStep) -> Balancer | Node:
    for proxy in stage.entry_proxies:
        if proxy.service == step.member:
            return proxy
    return stage.cluster.node(step.member)


def _apply(stage: Stage, step: RolloutStep, release: Release) -> None:
    """Apply one step: import the definitions, or give a member its files and then reload or restart it."""
    rollout = get_change(stage)
    if step.phase == DEFINITIONS:
        _import_definitions(stage, release)
        return

    # A restart is a fault: its injection stops the member, and its heal starts it with the new files.
    member = _get_member(stage, step)
    stop = drained_and_stopped(stage.cluster, member) if isinstance(member, Node) else proxy_stopped(member)
    if member.state() != ServiceState.RUNNING:
        with stage.chaos.inject(kept_down(stop, member)):
            rollout.prepare_start(step, release, is_installed=False)
        return

    if isinstance(member, Node) and member.answers():
        await_quorum_without(stage, member)
    rollout.install(step)
    if step.reloads and isinstance(member, Balancer):
        _reload(stage, member, step.reloads)
    else:
        with stage.chaos.inject(stop):
            rollout.prepare_start(step, release)


def _reload(stage: Stage, balancer: Balancer, programs: Sequence[str]) -> None:
    """Reload HAProxy, keepalived or both."""
    faults = []
    for program in programs:
        if program == HAPROXY:
            faults.append(haproxy_reloaded(balancer))
        else:
            faults.append(keepalived_reloaded(balancer))
    with stage.chaos.inject(together(*faults)):
        pass  # a reload is complete once it is in effect


def _import_definitions(stage: Stage, release: Release) -> None:
    """Import as a fault, so that reports show it with its outage. The end state proves what it changed."""
    refused: str | None = None  # what the cluster did not import; None until it has answered

    def inject() -> None:
        nonlocal refused
        refused = get_change(stage).import_definitions(release)

    fault = Fault(
        title="definitions imported",
        inject=inject,
        heal=lambda: None,
        in_effect=lambda: refused is not None,
        is_gone=lambda: True,
    )
    with stage.chaos.inject(fault):
        if refused:
            raise InvariantNotUpheld(f"the running cluster did not import {refused}. {IMPORTED_FIRST}")


def _hold(stage: Stage, step: RolloutStep) -> float:
    """Watch the mixed state until the timers that govern the step have fired. Return the seconds that they need."""
    applied_at = clock.now()
    change = get_change(stage)
    timers = time_step(step, change.deployed.configuration, change.tested.configuration)

    next_check = timers.next_check
    started = stage.timeline.last(EventKind.FAULT_HEALED)
    if step.phase == BROKERS and started is not None:
        next_check -= applied_at - started.at  # since its start, only the changed broker can have passed a check
    needed = max(MIN_HOLD, next_check, timers.keepalived, _time_tick_mismatch(stage, step))
    watch_for(min(needed, MAX_HOLD), "the timers of the mixed state")
    if needed >= timers.server_state:
        return needed

    # A server whose new check has passed stays in service. One that fails may need further checks to leave it.
    remaining = min(timers.server_state, MAX_HOLD) - (clock.now() - applied_at)
    all_checks_pass = matches_in_time(
        lambda: not any(balancer.list_failing() for balancer in stage.balancers),
        bool,
        what="the health checks to pass",
        within=max(remaining, 0.0),
        ignore=(HarnessError,),
    )
    return max(needed, round(clock.now() - applied_at)) if all_checks_pass else timers.server_state


def _time_tick_mismatch(stage: Stage, step: RolloutStep) -> float:
    """Return the seconds in which the broker with the shortest net_ticktime may take a slower peer for dead."""
    if step.phase != BROKERS:
        return 0.0
    tick_times = {node.tick_time() for node in stage.cluster.nodes}
    return LATEST * min(tick_times) if len(tick_times) > 1 else 0.0
