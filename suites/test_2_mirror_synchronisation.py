"""Chapter 2, mirror synchronisation. Scenarios that do not depend on mirroring also cover quorum queues."""

import pytest
from experiments.mirroring.policies import (
    MISMATCHED_POLICY,
    MISNAMED,
    NAMED,
    NEW,
    OLD,
    mirroring_policies_are_set_changed_and_removed,
)
from experiments.mirroring.restarts import AUTOMATIC_SYNC_BACKLOG as FILLED_BEFORE
from experiments.mirroring.restarts import (
    FILLED,
    MORE,
    two_restarts_of_a_queue_that_synchronises_by_itself,
    two_restarts_with_and_without_a_sync_between,
)
from experiments.node_failure.leader_killed import the_leaders_node_is_killed
from experiments.node_failure.unacknowledged_messages import (
    AFTER,
    HALF,
    SETTLED_STREAMS,
    the_leaders_node_is_killed_under_unsettled_messages,
)
from formatting import format_groups
from oracle import build_checkers, require

from pytest_rmqha.checkers.delivery import nothing_comes_from_nowhere, nothing_confirmed_is_lost
from pytest_rmqha.checkers.observed import format_names, loss_is_seen, observed
from pytest_rmqha.checkers.verdict import judge, verify
from pytest_rmqha.objectives import BROKER_KILL

pytestmark = pytest.mark.rmq_requires("majority")


@pytest.mark.rmq_scenario("S1")
@pytest.mark.rmq_requires("mirroring_policy")
def test_two_restarts_without_syncing_lose_the_queue_when_unsynced_mirrors_may_be_promoted(observe):
    seen = observe(two_restarts_with_and_without_a_sync_between)

    require(seen.confirmed["unsynced"] == FILLED, f"{seen.confirmed['unsynced']} of {FILLED} messages were confirmed")
    require(seen.unsynced_replicas_before_second, "the mirror was synchronised before the second restart")
    assert seen.left["unsynced"] == 0, f"{seen.left['unsynced']} of {FILLED} messages remained; expected 0"
    judge(loss_is_seen(seen.unsynced, FILLED))


@pytest.mark.rmq_scenario("S2")
@pytest.mark.rmq_requires("mirroring_policy")
def test_the_same_two_restarts_keep_everything_when_the_queue_is_synced_between(observe):
    seen = observe(two_restarts_with_and_without_a_sync_between)

    require(seen.confirmed["synced"] == FILLED, f"{seen.confirmed['synced']} of {FILLED} messages were confirmed")
    assert seen.left["synced"] == FILLED, f"{seen.left['synced']} of {FILLED} messages remained; all are required"
    verify(seen.history_of_synced, nothing_confirmed_is_lost, nothing_comes_from_nowhere)


@pytest.mark.rmq_scenario("S10")
@pytest.mark.rmq_requires("mirroring_policy", "quorum")
def test_a_queue_with_exactly_two_replicas_gets_a_new_unsynced_mirror_when_its_mirror_dies(observe, budget, blamed):
    seen = observe(the_leaders_node_is_killed)

    assert seen.victim in seen.two_replicas_before and len(seen.two_replicas_before) == 2, (
        f"replicas before the kill: {format_names(seen.two_replicas_before)}; expected 2, including {seen.victim}"
    )
    assert seen.victim not in seen.two_replicas_during and len(seen.two_replicas_during) == 2, (
        f"replicas after the kill: {format_names(seen.two_replicas_during)}; expected 2, without {seen.victim}"
    )
    new = seen.two_replicas_during - seen.two_replicas_before
    assert new and not new & seen.two_in_sync_during, (
        f"expected a new, unsynchronised mirror; new: {format_names(new)}; synchronised: {format_names(seen.two_in_sync_during)}"
    )
    verify(seen.history, *build_checkers(budget, BROKER_KILL, blamed))


@pytest.mark.rmq_scenario("S3")
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_requires("mirroring_policy", "quorum")
def test_the_same_two_restarts_keep_everything_when_the_queue_synchronises_by_itself(observe, budget, blamed):
    seen = observe(two_restarts_of_a_queue_that_synchronises_by_itself)

    confirmed = sum(stream.confirmed.count() for stream in seen.streams)
    require(confirmed == FILLED_BEFORE + MORE, f"{confirmed} of {FILLED_BEFORE + MORE} messages were confirmed")
    require(seen.in_sync_without_first == {seen.second}, f"{seen.second} was not the only synchronised replica")
    require(seen.led_without_first == seen.second, f"{seen.second} did not lead while {seen.first} was stopped")
    assert seen.led_without_second == seen.first, f"{seen.first} did not lead while {seen.second} was stopped"
    assert seen.kept == confirmed, f"{seen.kept} of {confirmed} messages remained on the restarted node"
    verify(seen.history, *build_checkers(budget, BROKER_KILL, blamed))


@pytest.mark.rmq_scenario("S12")
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_requires("mirroring_policy")
def test_replicas_follow_a_policy_that_is_set_changed_and_removed_under_load(observe, budget, blamed):
    seen = observe(mirroring_policies_are_set_changed_and_removed)

    require(seen.before.members == {seen.home}, f"without a policy the queue was not on {seen.home} alone")
    assert len(seen.at_birth.members) == 2, f"a new queue is on {format_names(seen.at_birth.members)}; expected 2 nodes"
    of_queues = [{step: replicas[q] for step, replicas in seen.replicas.items()} for q in (OLD, NEW)]
    for replicas in (*of_queues, seen.born):
        members = {step: found.members for step, found in replicas.items()}
        reason = f"the replicas do not follow each policy: {format_groups(members)}"
        assert members["all"] == seen.all_nodes, reason
        assert len(members["exactly 2"]) == 2, reason
        assert members["nodes with the leader"] == {seen.home, seen.third}, reason
        assert members["nodes without the leader"] == {seen.second, seen.third}, reason
        assert len(members["removed"]) == 1, reason
    for replicas in of_queues:
        assert replicas["removed"].members < {seen.second, seen.third}, "a queue moved when its policy was removed"
    assert seen.progressed == tuple(seen.replicas), f"the load progressed only under: {format_names(seen.progressed)}"
    verify(seen.history, *build_checkers(budget, BROKER_KILL, blamed))


@pytest.mark.rmq_scenario("S13")
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_requires("mirroring_policy", "quorum")
def test_a_policy_whose_pattern_matches_nothing_mirrors_nothing(observe, budget, blamed):
    seen = observe(the_leaders_node_is_killed_under_unsettled_messages)
    pair = seen.misnamed

    require(MISMATCHED_POLICY in pair.policies_in_vhost, f"the vhost has no policy {MISMATCHED_POLICY}")
    require(pair.policy_in_force[NAMED] == MISMATCHED_POLICY, f"{MISMATCHED_POLICY} does not apply to {NAMED}")
    require(
        len(pair.copies[NAMED]) == 3 and pair.matched_queue_leader != seen.victim,
        f"{NAMED} is on {format_names(pair.copies[NAMED])}; it needs 3 replicas and a leader other than {seen.victim}",
    )
    judge(
        observed(
            "a_policy_that_matches_nothing_mirrors_nothing",
            not pair.policy_in_force[MISNAMED]
            and pair.copies[MISNAMED] == {seen.victim}
            and "down or inaccessible" in pair.passive_response,
            f"{MISNAMED} must be unmirrored, and unavailable while {seen.victim} is down; policy: {pair.policy_in_force[MISNAMED] or 'none'}; "
            f"replicas: {format_names(pair.copies[MISNAMED])}; response: {pair.passive_response}",
        )
    )
    verify(seen.history, *build_checkers(budget, BROKER_KILL, blamed))


@pytest.mark.rmq_scenario("S14")
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_requires("quorum")
def test_what_was_acknowledged_or_purged_does_not_come_back_from_a_promoted_mirror(observe, budget, blamed):
    seen = observe(the_leaders_node_is_killed_under_unsettled_messages)
    settled = seen.settled

    require(settled.acked == HALF, f"{settled.acked} of {HALF} messages were acknowledged")
    unacknowledged, later = settled.kept_delivered_while_away, settled.after_purge_delivered_while_away
    assert unacknowledged == HALF, f"expected exactly the {HALF} unacknowledged messages, got {unacknowledged}"
    assert later == AFTER, f"expected exactly the {AFTER} messages published after the purge, got {later}"
    assert settled.came_back == dict.fromkeys(SETTLED_STREAMS, 0), (
        f"acknowledged or purged messages were delivered again: {format_names(settled.came_back)}"
    )
    verify(seen.history, *build_checkers(budget, BROKER_KILL, blamed))
