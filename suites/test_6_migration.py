"""Chapter 6, planned maintenance: migrating from mirrored queues to quorum queues."""

from __future__ import annotations

import pytest
from experiments.maintenance.quorum_migration import (
    BACKLOG,
    MESSAGES,
    NEW,
    OLD,
    Migration,
    a_mirrored_queue_is_moved_to_a_quorum_queue,
)
from limits import Count, check, check_vip_stays
from oracle import build_checkers, count_lost, require

from pytest_rmqha.checkers.notes import format_count
from pytest_rmqha.checkers.observed import format_names
from pytest_rmqha.checkers.verdict import Verdict, judge, verify
from pytest_rmqha.objectives import BROKER_KILL

pytestmark = pytest.mark.rmq_requires("majority", "quorum", "mirroring_policy")


@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_scenario("R8")
def test_a_mirrored_queue_moves_to_a_quorum_queue_under_load_and_loses_nothing(observe, budget, blamed):
    seen = observe(a_mirrored_queue_is_moved_to_a_quorum_queue)

    judge(*check_migration(seen))
    verify(seen.history, *build_checkers(budget, BROKER_KILL, blamed))


def check_migration(seen: Migration) -> tuple[Verdict, ...]:
    """Check that every confirmed message reached the new queue, without a broker restart, leftovers or a VIP move."""
    require(len(seen.before.members) > 1, f"{OLD} was not mirrored: it was only on {format_names(seen.before.members)}")
    streams = {stream.name: stream for stream in seen.history.streams}
    confirmed = {name: streams[name].confirmed.count() for name in (BACKLOG, f"p.{OLD}", f"p.{NEW}") if name in streams}
    require(confirmed.get(BACKLOG) == MESSAGES, f"{confirmed.get(BACKLOG, 0)} of {MESSAGES} messages were confirmed")
    require(len(confirmed) == 3 and all(confirmed.values()), f"3 streams need confirms: {format_names(confirmed)}")
    lost = {name: count for name in confirmed if (count := count_lost(streams[name]))}
    copies = f"{NEW} has {format_count(len(seen.after.in_sync), 'synchronised member')}; required: {len(seen.before.members)}"
    has_members = len(seen.after.members) >= len(seen.before.members)
    failed = [node for node, is_running in seen.switched_on.items() if not is_running]
    delivered = f"confirmed messages: {format_names(confirmed)}; lost: {format_names(lost)} (limit 0)"
    plugin = f"the shovel plugin must start without a broker restart; failed on: {format_names(failed)}"
    switched = check("the_shovel_needs_no_restart", all(seen.switched_on.values()), plugin)
    remains = f"{OLD} and its policy must be deleted; remaining: {format_names(seen.remains)}"
    return (
        *([switched] if seen.switched_on else []),
        check("the_old_queue_is_empty", seen.left == 0, f"{OLD} must be empty; its message count is {seen.left}"),
        check("everything_came_through", not lost, delivered, count=Count(sum(lost.values()), "messages")),
        check(
            "the_new_queue_is_replicated",
            len(seen.after.in_sync) >= len(seen.before.members),
            copies,
            timed=has_members,
        ),
        check("the_old_queue_is_gone", not seen.remains, remains),
        *check_vip_stays(seen.holders, seen.vip_moves),
    )
