"""Keeps a fault beyond its usual wait, if the timers in the balancers' files say that they are yet to react.

A late reaction is then measured, and fails its promise with that time. Only a wait that has outlasted the timers shows
that the stack does not recover. Nothing here runs unless the usual wait has run out, so a sound stack is no slower.

The freeze of a broker is not extended, because that could split the cluster.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress

from pytest_rmqha.base import clock
from pytest_rmqha.base.waiting import Budget, matches_in_time, seconds
from pytest_rmqha.errors import HarnessError, InvariantNotUpheld
from pytest_rmqha.faults.fault import FaultKind
from pytest_rmqha.formats.keepalived.election import (
    compute_takeover_time,
    read_advertisement_interval,
    read_preemption_delay,
)
from pytest_rmqha.formats.keepalived.rise_time import read_detection_time
from pytest_rmqha.formats.keepalived.vrrp import VrrpInstance
from pytest_rmqha.probes.balancers.reaction import read_timers
from pytest_rmqha.probes.events import find_last_injection
from pytest_rmqha.probes.vip.vip_members import find_instances
from pytest_rmqha.probes.waits import note_cut_short
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.stack.readiness import parse_script_results, read_recent_log
from pytest_rmqha.stack.vip import Vip

LONGEST_WAIT = 90.0
"""In seconds from the fault. It leaves the time to watch the clients before a server's timer undoes the fault."""
SLACK = 2.0  # seconds for the reaction itself, and for the run to see it
SHORTEST_WAIT = 0.1  # seconds
SKIPPED_RUN = "skipping run"
"""keepalived logs this if a check still hangs when its next run is due."""

Servers = Mapping[Balancer, frozenset[str]]
"""One broker's "backend/server" names on each balancer."""


def await_successor(stage: Stage, vip: Vip, former: Balancer, usual: Budget) -> Balancer | None:
    """Return the balancer that takes the VIP after the latest fault, or None if none has when the wait ends."""
    with suppress(InvariantNotUpheld):
        return vip.await_successor(former, within=usual)

    holders: tuple[Balancer, ...] = ()

    def has_moved() -> bool:
        nonlocal holders
        holders = vip.holders()
        return len(holders) == 1 and former not in holders

    what = f"keepalived's timers to move the VIP {vip.address}"
    if _await_timers(stage, has_moved, lambda: _predict_takeover(stage, vip, former), what):
        return holders[0]
    return None


def await_late_detection(stage: Stage, servers: Servers, is_down: Callable[[], bool]) -> bool:
    """Wait for as long as the health checks may still mark these servers DOWN. Return whether they have."""
    what = "HAProxy's timers to mark the broker DOWN"
    return _await_timers(stage, is_down, lambda: _predict_detection(stage, servers), what)


def note_pending_detection(stage: Stage, servers: Servers) -> None:
    """Record it if a fault that must stay short ends before the health checks have decided on these servers."""
    _note_if_pending(stage, _predict_detection(stage, servers))


def _await_timers(stage: Stage, has_reacted: Callable[[], bool], predict: Callable[[], float], what: str) -> bool:
    """Wait until the time after the fault that ``predict`` returns. It is asked again, because it may learn more."""
    while True:
        due = predict()
        remaining = seconds(min(due + SLACK, LONGEST_WAIT)).minus(_measure_fault(stage))
        if remaining.seconds < SHORTEST_WAIT:
            _note_if_pending(stage, due)
            return False
        if matches_in_time(has_reacted, bool, what=what, within=remaining, every=0.1, ignore=(HarnessError,)):
            return True


def _note_if_pending(stage: Stage, due: float) -> None:
    if due > _measure_fault(stage):
        note_cut_short(stage)


def _measure_fault(stage: Stage) -> float:
    return clock.now() - find_last_injection(stage.events).at


def _predict_takeover(stage: Stage, vip: Vip, former: Balancer) -> float:
    """Return the seconds after the fault by which keepalived has moved the VIP, if it ever does."""
    standbys = find_instances(stage, vip)
    holder = standbys.pop(former, None)
    if holder is None or not standbys:
        return 0.0
    if not any(FaultKind.HAPROXY in fault.kinds for fault in stage.chaos.active):
        return max(map(compute_takeover_time, standbys.values()))

    log = ""
    with suppress(HarnessError):
        log = read_recent_log(former)
    detection = read_detection_time(stage.stack.config_files[former.service], skips_runs=SKIPPED_RUN in log)
    failed_checks = {name for name, passes in parse_script_results(log).items() if not passes}
    return detection + max(_predict_election(standby, holder, failed_checks) for standby in standbys.values())


def _predict_election(standby: VrrpInstance, holder: VrrpInstance, failed_checks: set[str]) -> float:
    """Return the seconds from the failure of the holder's checks until this standby takes the VIP, if it ever does."""
    penalty = sum(abs(weight.value) for name, weight in holder.tracked.weights.items() if name in failed_checks)
    outranks_holder = standby.healthy_priority > holder.healthy_priority - penalty
    if penalty and outranks_holder and not standby.never_preempts:
        return compute_takeover_time(standby) + read_preemption_delay(standby)
    return read_advertisement_interval(standby)  # after a check without a weight, the holder resigns


def _predict_detection(stage: Stage, servers: Servers) -> float:
    """Return the seconds after the fault by which each server has had a check, or another one if it is failing."""
    due = 0.0
    for balancer, names in servers.items():
        with suppress(HarnessError):  # a balancer that does not answer shows nothing to wait for
            changing = balancer.list_changing()
            states = balancer.backends()
            for name, timers in read_timers(stage, balancer).items():
                if name in names and states.get(name) != "DOWN":
                    since = _measure_fault(stage) if name in changing else 0.0
                    due = max(due, since + timers.check_cycle)
    return due
