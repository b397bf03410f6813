"""Chapter 1, node failure: the effect on queues and clients when one broker is killed, stopped or frozen."""

import pytest
from expected import check_new_leaders
from experiments.node_failure.consumer_failover import (
    ASKS,
    BACKLOG,
    DOES_NOT,
    the_leader_is_killed_under_automatic_acknowledgement,
    the_master_of_two_consumers_is_killed,
)
from experiments.node_failure.follower_killed import MESSAGES, a_followers_node_is_killed
from experiments.node_failure.home_stopped import the_home_of_queues_without_copies_is_stopped
from experiments.node_failure.leader_frozen import EARLIEST, the_leaders_node_is_frozen_for_half_the_tick_time
from experiments.node_failure.leader_killed import the_leaders_node_is_killed
from experiments.node_failure.leader_stopped import (
    the_leaders_app_is_stopped,
    the_leaders_host_is_gone,
    the_leaders_node_is_stopped,
)
from experiments.node_failure.unacknowledged_messages import (
    BATCHES,
    ONE,
    the_leaders_node_is_killed_under_unsettled_messages,
)
from experiments.probes.unreplicated_queues import (
    ACCEPTED,
    AFTER_REDECLARE,
    DURABLE,
    NON_DURABLE,
    PERSISTENT,
    VANISHING,
    is_out_of_reach,
)
from experiments.workloads.unacknowledged_batch import BATCH
from formatting import format_groups, format_remaining
from limits import Count, add_cost, check, check_time
from oracle import build_checkers, require

from pytest_rmqha.checkers.notes import format_count, format_list
from pytest_rmqha.checkers.observed import format_names, loss_is_seen, observed
from pytest_rmqha.checkers.verdict import judge, verify
from pytest_rmqha.expectations.problems import Symptom
from pytest_rmqha.objectives import BROKER_FREEZE, BROKER_KILL, describe_consumer_timeout_cost

pytestmark = pytest.mark.rmq_requires("majority")
RIGHT_AFTER = 2.0  # the engine needs 0.2 s for a kill, on a busy machine more than 1 s


@pytest.mark.rmq_scenario("N1")
@pytest.mark.rmq_requires("quorum")
def test_killing_the_leader_promotes_a_synced_mirror_and_elects_a_quorum_leader(observe, budget, blamed, line):
    seen = observe(the_leaders_node_is_killed)

    judge(*check_new_leaders(seen, line))
    verify(seen.history, *build_checkers(budget, BROKER_KILL, blamed))


@pytest.mark.rmq_scenario("N2")
@pytest.mark.rmq_requires("quorum")
def test_stopping_the_leader_hands_its_queues_over_without_loss(observe, budget, blamed, line):
    seen = observe(the_leaders_node_is_stopped)

    judge(*check_new_leaders(seen, line, ends="shutdown"))
    verify(seen.history, *build_checkers(budget, BROKER_KILL, blamed))


@pytest.mark.rmq_scenario("N17")
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_requires("quorum")
def test_a_leader_whose_host_is_gone_is_replaced_although_nobody_refuses_at_its_address(observe, budget, blamed, line):
    seen = observe(the_leaders_host_is_gone)

    judge(*check_new_leaders(seen, line))
    verify(seen.history, *build_checkers(budget, BROKER_KILL, blamed))


@pytest.mark.rmq_scenario("N5")
@pytest.mark.rmq_requires("quorum")
def test_clients_of_a_killed_node_reconnect_and_a_queue_led_elsewhere_is_untouched(observe, budget, blamed):
    seen = observe(the_leaders_node_is_killed)

    require(seen.clients_on_victim, "no client of the queue led elsewhere was connected to the killed node")
    before, after = seen.leader_elsewhere_before, seen.leader_elsewhere_after
    away = sorted(set(seen.clients_on_victim) - set(seen.reconnected))
    reason = f"clients of {seen.victim} must all reconnect; {len(away)} of {len(seen.clients_on_victim)} did not"
    reason += f": {format_list(away)}" if away else ""
    leader = f"a queue on another node was led by {before}, then by {after}; its leader must not change"
    count = Count(len(away), "clients")
    judge(
        check("a_queue_led_elsewhere_is_untouched", before == after, leader, timed=True),
        check("clients_of_the_killed_node_reconnect", not away, reason, blamed(Symptom.SESSIONS), count, timed=True),
    )
    verify(seen.history, *build_checkers(budget, BROKER_KILL, blamed))


@pytest.mark.rmq_scenario("N15")
@pytest.mark.rmq_requires("quorum")
def test_an_unmirrored_durable_queue_is_out_of_reach_until_its_killed_home_returns(observe, budget, blamed, line):
    seen = observe(the_leaders_node_is_killed)

    assert_unavailable(seen.plain_redeclared, line)
    require(seen.plain_persistent_before, "the unmirrored queue was empty")
    expected, left = seen.plain_persistent_before, seen.plain_counts_after
    counts = f"messages in the unmirrored queue, by node: {format_remaining(left)}; expected {expected}"
    judge(check("what_its_home_kept_is_there_again", left == dict.fromkeys(left, expected), counts))
    verify(seen.history, *build_checkers(budget, BROKER_KILL, blamed))


@pytest.mark.rmq_scenario("N3")
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_requires("quorum")
def test_killing_a_mirror_and_follower_leaves_the_leaders_where_they_are(observe, budget, blamed):
    seen = observe(a_followers_node_is_killed)

    for queue, before in seen.before.items():
        require(seen.victim in before.in_sync - {before.leader}, f"{seen.victim} was not a follower of {queue}")
        require(seen.victim not in seen.during[queue].in_sync, f"{queue} still listed {seen.victim} as synchronised")
        leaders = (before.leader, seen.during[queue].leader, seen.after[queue].leader)
        reason = f"the leader of {queue} must not change; it was {', then '.join(one or 'unknown' for one in leaders)}"
        judge(check("the_leader_stays", set(leaders) == {before.leader}, reason, timed=True))
        assert seen.victim in seen.after[queue].in_sync, f"{seen.victim} did not resynchronise {queue}"
    verify(seen.history, *build_checkers(budget, BROKER_KILL, blamed))


@pytest.mark.rmq_scenario("N16")
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_requires("quorum")
def test_a_queue_works_through_a_node_that_is_not_its_home_and_the_price_is_measured(observe, budget, blamed):
    seen = observe(a_followers_node_is_killed)

    for passage in seen.measurements:
        require(passage.peers == {passage.address}, f"{passage} went through {format_names(passage.peers)}")
    elsewhere = [p for p in seen.measurements if not p.is_home]
    require(
        elsewhere and len(elsewhere) * 2 == len(seen.measurements),
        "each queue must be measured through its leader and through another node",
    )
    judge(
        observed(
            "a_queue_works_through_any_node",
            all(p.confirmed == p.delivered == MESSAGES for p in seen.measurements),
            f"each route must confirm and deliver {MESSAGES} messages: {', '.join(map(str, seen.measurements))}",
        )
    )
    verify(seen.history, *build_checkers(budget, BROKER_KILL, blamed))


@pytest.mark.rmq_scenario("N4")
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_requires("quorum")
def test_a_message_confirmed_just_before_the_leader_dies_is_on_the_survivors(observe, budget, blamed):
    seen = observe(the_leaders_node_is_killed_under_unsettled_messages)

    require(seen.killed_after < RIGHT_AFTER, f"the kill came too late, {seen.killed_after:.2f} s after the confirm")
    assert seen.one_delivered == dict.fromkeys(ONE, 1), f"expected 1 delivery each: {format_names(seen.one_delivered)}"
    led = [queue for queue in ONE if seen.leaders[queue] == seen.victim]
    reason = f"every queue must get a new leader; still led by the killed {seen.victim}: {format_names(led)}"
    judge(check("another_leader_is_elected", not led, reason, count=Count(len(led), "queues")))
    verify(seen.history, *build_checkers(budget, BROKER_KILL, blamed))


def count_expected_redeliveries(line):
    """Count the redeliveries to a connected consumer: a promoted mirror repeats its batch, a quorum queue does not."""
    return BATCH if line.has_mirrors else 0


@pytest.mark.rmq_scenario("N7")
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_requires("quorum")
def test_a_prefetched_batch_is_requeued_when_the_leader_dies_and_comes_again_as_redelivered(
    observe, budget, blamed, line
):
    seen = observe(the_leaders_node_is_killed_under_unsettled_messages)

    expected = count_expected_redeliveries(line)
    assert seen.redelivered == expected, f"{format_count(seen.redelivered, 'message')} redelivered; expected {expected}"
    assert seen.delivery_counts == {1: BATCH}, (
        f"messages by x-delivery-count: {format_names(seen.delivery_counts)}; expected 1: {BATCH}"
    )
    for queue, batch in seen.batches.items():
        assert batch.repeated.count() == BATCH, f"{queue} redelivered {batch.repeated.count()} of {BATCH} messages"
        assert not batch.unflagged.count, f"{queue} omitted the redelivered flag on {batch.unflagged.count} of {BATCH}"
    assert set(seen.batches) == set(BATCHES), f"batches were observed only in {format_names(set(seen.batches))}"
    verify(seen.history, *build_checkers(budget, BROKER_KILL, blamed))


@pytest.mark.rmq_scenario("N18")
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_requires("quorum")
def test_the_next_in_line_takes_over_when_the_broker_of_a_single_active_consumer_dies(observe, budget):
    seen = observe(the_leaders_node_is_killed_under_unsettled_messages)

    queue = seen.next_in_line
    require(queue.delivered_before, "the consumer on the killed broker was not the active one")
    allowed = budget.of(BROKER_KILL, "delivery").seconds + queue.timeout
    verdict = check_time("the_next_in_line_takes_over", queue.after, allowed, "the standby consumer", "catch up")
    judge(add_cost(verdict, describe_consumer_timeout_cost(queue.timeout)))


@pytest.mark.rmq_scenario("N10")
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_requires("quorum")
def test_a_freeze_of_half_the_tick_time_stalls_publishers_and_is_no_partition(observe, budget, blamed, line):
    seen = observe(the_leaders_node_is_frozen_for_half_the_tick_time)

    half, noticed = seen.tick_time / 2, seen.tick_time * EARLIEST
    require(half <= seen.frozen_for < noticed, f"frozen for {seen.frozen_for:.1f} s, not {half:g} to {noticed:g} s")
    stalled = seen.stalled_for["ha.load"]
    before, after = seen.leaders_before["ha.load"], seen.leaders_after["ha.load"]
    require(before == seen.victim, f"ha.load was led by {before or 'no node'}, not by the frozen {seen.victim}")
    # A quorum queue's members may elect another leader within a second or two, which ends the stall.
    was_replaced = after != seen.victim and not line.has_mirrors
    require(stalled > half / 2 or was_replaced, f"the frozen leader's publisher stalled for only {stalled:.1f} s")
    if line.has_mirrors:
        reason = f"the frozen {before} must still lead ha.load; {after or 'no node'} does"
        judge(check("the_leader_stays", after == seen.victim, reason, timed=True))
    reason = f"the freeze must not cause a partition; partitions by node: {format_groups(seen.partitions)}"
    judge(check("a_short_freeze_is_no_partition", not any(seen.partitions.values()), reason, timed=True))
    verify(seen.history, *build_checkers(budget, BROKER_FREEZE, blamed))


@pytest.mark.rmq_scenario("N14")
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_requires("quorum")
def test_stopping_the_app_hands_the_queues_over_while_the_node_stays_reachable(observe, budget, blamed, line):
    seen = observe(the_leaders_app_is_stopped)

    require(seen.container == "running", f"the container was {seen.container}")
    require(seen.runs_inside == "false", f"the broker application may still run (the node answered {seen.runs_inside})")
    judge(*check_new_leaders(seen, line, ends="shutdown"))
    expected = count_expected_redeliveries(line)
    assert seen.redelivered == expected, f"{seen.redelivered} of {BATCH} messages were redelivered; expected {expected}"
    verify(seen.history, *build_checkers(budget, BROKER_KILL, blamed))


def assert_unavailable(response, line):
    is_unavailable = is_out_of_reach(response, may_be_silent=not line.answers_for_dead_homes)
    assert is_unavailable, f"a queue must be unavailable while its node is down, but the response was: {response}"


def assert_only_persistent_messages_survive(seen, line):
    home, away, after, delivered = seen.home, seen.away, seen.after, seen.delivered

    queues = (DURABLE, NON_DURABLE) if line.allows_transient_queues else (DURABLE,)
    require(
        seen.parked.copies == {queue: {home} for queue in queues},
        f"the queues must be on {home} only: {format_groups(seen.parked.copies)}",
    )
    for answer in (away.passive_response, away.redeclared):
        assert_unavailable(answer, line)
    if NON_DURABLE in queues:
        assert away.non_durable_redeclared == ACCEPTED, f"redeclaration failed: {away.non_durable_redeclared}"
        assert away.non_durable_home not in (None, home), f"the redeclared queue did not move away from {home}"
    assert set(after.counts.values()) == {PERSISTENT}, (
        f"expected {PERSISTENT} messages: {format_remaining(after.counts)}"
    )
    assert after.copies == {home}, f"the queue is on {format_names(after.copies)}; expected only {home}"
    expected = dict.fromkeys(VANISHING, 0) | {
        "durable.persistent": PERSISTENT,
        "nondurable.redeclared": AFTER_REDECLARE,
    }
    expected = {
        stream: count for stream, count in expected.items() if stream.startswith("durable") or NON_DURABLE in queues
    }
    assert delivered == expected, f"delivered: {format_names(delivered)}; expected {format_names(expected)}"


@pytest.mark.rmq_scenario("N15")
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_requires("quorum")
def test_of_unmirrored_queues_a_kill_of_their_home_leaves_what_is_durable_and_persistent(observe, budget, blamed, line):
    seen = observe(the_leaders_node_is_killed_under_unsettled_messages)

    assert_only_persistent_messages_survive(seen.unmirrored, line)
    verify(seen.history, *build_checkers(budget, BROKER_KILL, blamed))


@pytest.mark.rmq_scenario("N15")
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_requires("quorum")
def test_of_unmirrored_queues_a_stop_of_their_home_leaves_what_is_durable_and_persistent(observe, budget, blamed, line):
    seen = observe(the_home_of_queues_without_copies_is_stopped)

    assert_only_persistent_messages_survive(seen.unmirrored, line)
    verify(seen.history, *build_checkers(budget, BROKER_KILL, blamed))


@pytest.mark.rmq_scenario("N15")
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_requires("quorum")
def test_of_unmirrored_queues_a_stop_of_their_homes_app_leaves_what_is_durable_and_persistent(
    observe, budget, blamed, line
):
    seen = observe(the_leaders_app_is_stopped)

    assert_only_persistent_messages_survive(seen.unmirrored, line)
    verify(seen.history, *build_checkers(budget, BROKER_KILL, blamed))


@pytest.mark.rmq_scenario("N6")
@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_requires("mirroring_policy")
def test_a_consumer_that_asks_for_it_is_cancelled_on_fail_over_and_can_subscribe_again(observe, budget, blamed):
    seen = observe(the_master_of_two_consumers_is_killed)

    reason = f"only a consumer that asks for it must be cancelled; cancellations: {format_names(seen.cancelled)}"
    served = f"the consumer was {'' if seen.served_again else 'not '}served after it subscribed again"
    judge(
        observed("who_asks_is_told", seen.cancelled[ASKS] > 0 and not seen.cancelled[DOES_NOT], reason),
        check("it_subscribes_again", seen.served_again, served, timed=True),
    )
    verify(seen.history, *build_checkers(budget, BROKER_KILL, blamed))


@pytest.mark.rmq_scenario("N8")
@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_requires("mirroring_policy")
def test_automatic_acknowledgement_loses_what_was_on_its_way_when_the_leader_died(observe):
    seen = observe(the_leader_is_killed_under_automatic_acknowledgement)

    require(0 < seen.taken < BACKLOG, f"the consumer had {seen.taken} of {BACKLOG} messages when the leader froze")
    judge(loss_is_seen(seen.stream, 1))
