"""Watches a VIP after a failed balancer has returned, and counts how often it changes its holder."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from pytest_rmqha.base import clock
from pytest_rmqha.base.timeline import EventKind
from pytest_rmqha.base.waiting import matches_in_time, seconds
from pytest_rmqha.checkers.availability.vip import interruptions, stretches
from pytest_rmqha.errors import NoVerdict
from pytest_rmqha.probes.events import find_last_injection
from pytest_rmqha.probes.vip.takeover import LONGEST_WATCH, SHORTEST_WATCH
from pytest_rmqha.probes.vip.turns import Takeover
from pytest_rmqha.scenarios.lookups import find_last_event
from pytest_rmqha.scenarios.stage import Stage

AT_REST_AFTER = 6.0  # seconds without a further move, which is longer than an election with the usual timers


class HolderChanges(NamedTuple):
    """How often the VIP changed its holder between a takeover and the end of the watch for preemption."""

    interruptions: int = 0
    why_unknown: str | None = None  # set if they could not be counted


def watch_return(stage: Stage, takeover: Takeover, window: float) -> tuple[HolderChanges, float]:
    """Watch the VIP after the failed balancer has returned. Return the result, and the seconds that it stands for."""
    if takeover.taken_after is None:
        reason = "the VIP was not taken over, so the balancer's return could not interrupt clients"
        return HolderChanges(why_unknown=reason), window
    if window > LONGEST_WATCH:
        reason = f"keepalived may preempt up to {window:g} s after a restart; the watch ends at {LONGEST_WATCH:g} s"
        return HolderChanges(why_unknown=reason), window

    count_changes = partial(_count_holder_changes, stage, takeover.successors[0])
    watched = _await_end_of_watch(stage, window, count_changes)
    return count_changes(), watched


def _count_holder_changes(stage: Stage, successor: str) -> HolderChanges:
    """Count the changes on the timeline since the failed balancer was started again.

    Two standbys with the same priority can both take the VIP for a moment. That belongs to the takeover.
    """
    address = stage.vip.address
    injected_at = find_last_injection(stage.events).at
    restarted_at = find_last_event(stage.events, EventKind.FAULT_HEALED).at
    periods = stretches(stage.timeline.events, address, (injected_at, clock.now()))  # each has constant holders
    sole_holders = [period.sole for period in periods]

    if successor in sole_holders:
        is_final_holder_unknown = periods[-1].sole is None and periods[-1].unknown
        if not is_final_holder_unknown:
            held_before = [index for index, each in enumerate(periods) if each.sole and each.start <= restarted_at]
            first_index = max([sole_holders.index(successor), *held_before])
            return HolderChanges(interruptions(periods[first_index:]))

    history = "; ".join(period.describe(injected_at) for period in periods)
    return HolderChanges(why_unknown=f"the holder of {address} after the restart is unknown: {history}")


def _await_end_of_watch(stage: Stage, window: float, count_changes: Callable[[], HolderChanges]) -> float:
    """Wait for ``window`` seconds, or until the VIP has come to rest after a preemption. Return the seconds waited."""
    began = clock.now()
    moves = 0
    changed_at = began

    def has_ended() -> bool:
        nonlocal moves, changed_at
        latest = count_changes().interruptions
        if latest != moves:
            moves = latest
            changed_at = clock.now()
        waited = clock.now() - began
        has_come_to_rest = moves > 0 and clock.now() - changed_at >= AT_REST_AFTER
        return waited >= seconds(window).seconds or (has_come_to_rest and waited >= SHORTEST_WATCH)

    what = "a possible preemption by the restarted balancer"
    with stage.timeline.waiting(what):
        if not matches_in_time(has_ended, bool, what=what, within=seconds(window), every=0.5):
            raise NoVerdict("the wait for a possible preemption timed out")
    return min(window, round(clock.now() - began))
