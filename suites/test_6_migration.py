"""Chapter 6, planned maintenance: a cluster of mirrored queues on its way to quorum queues."""

from __future__ import annotations

import limits
import pytest
from experiments.maintenance.quorum_migration import (
    BACKLOG,
    MESSAGES,
    NEW,
    OLD,
    Migration,
    a_mirrored_queue_is_moved_to_a_quorum_queue,
)
from limits import kept
from oracle import lost_of, tried, universal

from pytest_rmqha.checkers.observed import format_names
from pytest_rmqha.checkers.verdict import Verdict, judge, verify
from pytest_rmqha.objectives import BROKER_KILL

blamed = limits.blamed

pytestmark = pytest.mark.rmq_requires("majority", "vip", "quorum", "mirrors")


@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_scenario("R8")
def test_a_mirrored_queue_moves_to_a_quorum_queue_under_load_and_loses_nothing(observe, budget, blamed):
    seen = observe(a_mirrored_queue_is_moved_to_a_quorum_queue)

    judge(*moved_whole(seen))
    verify(seen.history, *universal(budget, BROKER_KILL, blamed))


def moved_whole(seen: Migration) -> tuple[Verdict, ...]:
    """No broker was restarted, nothing is left behind, what the old queue had confirmed came out of the new one, and the VIP stayed."""
    tried(len(seen.before.members) > 1, f"{OLD} was not mirrored, it was on {format_names(seen.before.members)} alone")
    streams = {stream.name: stream for stream in seen.history.streams}
    confirmed = {name: streams[name].confirmed.count() for name in (BACKLOG, f"p.{OLD}", f"p.{NEW}") if name in streams}
    tried(confirmed.get(BACKLOG) == MESSAGES, f"{confirmed.get(BACKLOG, 0)} of {MESSAGES} messages were to be moved")
    tried(len(confirmed) == 3 and all(confirmed.values()), f"confirmed by stream: {confirmed}")
    lost = {name: count for name in confirmed if (count := lost_of(streams[name]))}
    copies = f"{NEW} has {len(seen.after.members)} members, {len(seen.after.in_sync)} in sync"
    stayed = f"the VIP was at {seen.holders[0]} at first and at {seen.holders[1]} at last, interrupted {seen.vip_moves} times"
    plugin = f"the shovel's plug-in runs, and its broker was not restarted for it: {format_names(seen.switched_on)}"
    switched = [kept("the_shovel_needs_no_restart", all(seen.switched_on.values()), plugin)] if seen.switched_on else []
    return (
        *switched,
        kept("the_old_queue_is_empty", seen.left == 0, f"{seen.left} messages are left in {OLD}"),
        kept("everything_came_through", not lost, f"confirmed {confirmed}, not delivered {lost or 'none'}"),
        kept("the_new_queue_is_replicated", len(seen.after.in_sync) >= len(seen.before.members), copies),
        kept("the_old_queue_is_gone", not seen.remains, f"left of {OLD} and its policy: {format_names(seen.remains)}"),
        kept("the_vip_stays", seen.holders[0] == seen.holders[1] and not seen.vip_moves, stayed),
    )
