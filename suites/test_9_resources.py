"""Chapter 9, resources: the effect of one broker's resource alarm on every client."""

import pytest
from experiments.disk_alarm import the_leader_is_killed_during_a_disk_alarm
from experiments.resources import one_broker_has_a_memory_alarm
from limits import check, check_time
from oracle import build_safety_checkers, require

from pytest_rmqha.checkers.availability import new_connections_are_served_within
from pytest_rmqha.checkers.notes import format_count
from pytest_rmqha.checkers.observed import format_names
from pytest_rmqha.checkers.verdict import judge, verify
from pytest_rmqha.objectives import BROKER_KILL, MEMORY_ALARM

pytestmark = pytest.mark.rmq_requires("majority", "quorum")


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("L1")
def test_a_memory_alarm_on_one_broker_blocks_publishers_on_all_and_consumers_on_none(observe, budget, blamed):
    seen = observe(one_broker_has_a_memory_alarm)

    reached = {c.peer for c in seen.history.connects if c.ok and c.role in seen.on_each}
    require(len(reached) == len(seen.on_each), f"the direct publishers reached only {format_names(reached)}")
    assert seen.blocked >= seen.publishers, f"the alarm did not block {format_names(seen.publishers - seen.blocked)}"
    assert seen.confirmed_while_blocked == 0, (
        f"{format_count(seen.confirmed_while_blocked, 'message')} confirmed during the alarm; expected 0"
    )
    assert seen.consumed_while_blocked == seen.backlog, (
        f"{seen.consumed_while_blocked} of {seen.backlog} messages were consumed during the alarm; all are required"
    )
    assert seen.unblocked >= seen.publishers, f"still blocked: {format_names(seen.publishers - seen.unblocked)}"
    limit = budget.of(MEMORY_ALARM, "recovery")
    judge(check_time("publishers_are_let_on", seen.unblocked_after, limit, "publishers", "resume after the alarm"))
    verify(
        seen.history,
        *build_safety_checkers(blamed),
        new_connections_are_served_within(budget.of(MEMORY_ALARM, "connecting")),
    )


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("L2")
@pytest.mark.rmq_requires("all_disc")
def test_a_disk_alarm_blocks_publishers_on_every_broker_even_after_the_leader_was_killed(observe, budget, blamed):
    seen = observe(the_leader_is_killed_during_a_disk_alarm)

    limit = budget.of(BROKER_KILL, "recovery")
    judge(
        *check_disk_alarm(seen),
        check_time(
            "publishers_are_let_on", seen.served_after, limit, "clients", "resume after the alarm", history=seen.history
        ),
    )
    verify(seen.history, *build_safety_checkers(blamed))


def check_disk_alarm(seen):
    rule = f"every broker must block new publishers during a disk alarm on {seen.alarmed}"
    before = f"{rule}; not blocking: {format_names(seen.unblocked_before)}"
    after = f"{rule}, also after a restart of {seen.killed}; not blocking: {format_names(seen.unblocked_after)}"
    return (
        check("a_disk_alarm_blocks_every_broker", not seen.unblocked_before, before, timed=True),
        check("the_alarm_outlasts_a_restart", not seen.unblocked_after, after, timed=True),
    )
