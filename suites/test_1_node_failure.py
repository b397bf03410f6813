"""Chapter 1, node failure: one broker dies or leaves, and what its queues and its clients are left with."""

from __future__ import annotations

import limits
import pytest
from expected import survivors_lead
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
from limits import at_a_cost, kept, within
from oracle import tried, universal

from pytest_rmqha.checkers.observed import format_names, loss_is_seen, observed
from pytest_rmqha.checkers.verdict import judge, verify
from pytest_rmqha.expectations.problems import Symptom
from pytest_rmqha.objectives import BROKER_FREEZE, BROKER_KILL, describe_consumer_timeout_cost

pytestmark = pytest.mark.rmq_requires("majority", "vip")
blamed = limits.blamed
RIGHT_AFTER = 2.0  # the engine needs 0.2 s for a kill, on a busy machine more than 1 s


@pytest.mark.rmq_scenario("N1")
@pytest.mark.rmq_requires("quorum")
def test_killing_the_leader_promotes_a_synced_mirror_and_elects_a_quorum_leader(observe, budget, blamed, line):
    seen = observe(the_leaders_node_is_killed)

    judge(*survivors_lead(seen, line))
    verify(seen.history, *universal(budget, BROKER_KILL, blamed))


@pytest.mark.rmq_scenario("N2")
@pytest.mark.rmq_requires("quorum")
def test_stopping_the_leader_hands_its_queues_over_without_loss(observe, budget, blamed, line):
    seen = observe(the_leaders_node_is_stopped)

    judge(*survivors_lead(seen, line, ends="shutdown"))
    verify(seen.history, *universal(budget, BROKER_KILL, blamed))


@pytest.mark.rmq_scenario("N17")
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_requires("quorum")
def test_a_leader_whose_host_is_gone_is_replaced_although_nobody_refuses_at_its_address(observe, budget, blamed, line):
    seen = observe(the_leaders_host_is_gone)

    judge(*survivors_lead(seen, line))
    verify(seen.history, *universal(budget, BROKER_KILL, blamed))


@pytest.mark.rmq_scenario("N5")
@pytest.mark.rmq_requires("quorum")
def test_clients_of_a_killed_node_reconnect_and_a_queue_led_elsewhere_is_untouched(observe, budget, blamed):
    seen = observe(the_leaders_node_is_killed)

    tried(seen.clients_on_victim, "no client of the queue led elsewhere was connected to the killed node")
    before, after = seen.leader_elsewhere_before, seen.leader_elsewhere_after
    away = sorted(set(seen.clients_on_victim) - set(seen.reconnected))
    said = (
        f"{len(away)} of {len(seen.clients_on_victim)} clients of {seen.victim} did not connect again, budget 0: {away}"
    )
    judge(
        kept("a_queue_led_elsewhere_is_untouched", before == after, f"its leader was {before}, then {after}"),
        kept("clients_of_the_killed_node_reconnect", not away, said, blamed(Symptom.SESSIONS)),
    )
    verify(seen.history, *universal(budget, BROKER_KILL, blamed))


@pytest.mark.rmq_scenario("N15")
@pytest.mark.rmq_requires("quorum")
def test_an_unmirrored_durable_queue_is_out_of_reach_until_its_killed_home_returns(observe, budget, blamed, line):
    seen = observe(the_leaders_node_is_killed)

    assert is_out_of_reach(seen.plain_redeclared, may_be_silent=not line.answers_for_dead_homes), seen.plain_redeclared
    tried(seen.plain_persistent_before, "the unmirrored queue was empty")
    wanted, left = seen.plain_persistent_before, seen.plain_counts_after
    counts = f"messages in it by each node's count: {format_names(left)}; {wanted} had to be"
    judge(kept("what_its_home_kept_is_there_again", left == dict.fromkeys(left, wanted), counts))
    verify(seen.history, *universal(budget, BROKER_KILL, blamed))


@pytest.mark.rmq_scenario("N3")
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_requires("quorum")
def test_killing_a_mirror_and_follower_leaves_the_leaders_where_they_are(observe, budget, blamed):
    seen = observe(a_followers_node_is_killed)

    for queue, before in seen.before.items():
        tried(seen.victim in before.in_sync - {before.leader}, f"{seen.victim} was no follower of {queue} in sync")
        tried(seen.victim not in seen.during[queue].in_sync, f"{queue} did not miss {seen.victim}")
        leaders = (before.leader, seen.during[queue].leader, seen.after[queue].leader)
        assert set(leaders) == {before.leader}, f"{queue} was led by {leaders} before, during and after the kill"
        assert seen.victim in seen.after[queue].in_sync, f"{queue} has {seen.after[queue].in_sync} in sync afterwards"
    verify(seen.history, *universal(budget, BROKER_KILL, blamed))


@pytest.mark.rmq_scenario("N16")
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_requires("quorum")
def test_a_queue_works_through_a_node_that_is_not_its_home_and_the_price_is_measured(observe, budget, blamed):
    seen = observe(a_followers_node_is_killed)

    for passage in seen.measurements:
        tried(passage.peers == {passage.address}, f"{passage} went through {format_names(passage.peers)}")
    elsewhere = [p for p in seen.measurements if not p.is_home]
    tried(
        elsewhere and len(elsewhere) * 2 == len(seen.measurements),
        "each queue has to be measured at home and elsewhere",
    )
    judge(
        observed(
            "a_queue_works_through_any_node",
            all(p.confirmed == p.delivered == MESSAGES for p in seen.measurements),
            f"{MESSAGES} messages each, published and consumed: {', '.join(map(str, seen.measurements))}",
        )
    )
    verify(seen.history, *universal(budget, BROKER_KILL, blamed))


@pytest.mark.rmq_scenario("N4")
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_requires("quorum")
def test_a_message_confirmed_just_before_the_leader_dies_is_on_the_survivors(observe, budget, blamed):
    seen = observe(the_leaders_node_is_killed_under_unsettled_messages)

    tried(seen.killed_after < RIGHT_AFTER, f"the node was dead {seen.killed_after:.2f} s after the confirm only")
    assert seen.one_delivered == dict.fromkeys(ONE, 1), f"delivered by survivors: {seen.one_delivered}"
    led = [queue for queue in ONE if seen.leaders[queue] == seen.victim]
    judge(kept("another_leader_is_elected", not led, f"still led by the killed {seen.victim}, budget 0: {led}"))
    verify(seen.history, *universal(budget, BROKER_KILL, blamed))


def comes_again(line):
    """Of a batch whose consumer stays connected: a promoted mirror delivers it anew, a quorum queue remembers who holds it."""
    return BATCH if line.has_mirrors else 0


@pytest.mark.rmq_scenario("N7")
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_requires("quorum")
def test_a_prefetched_batch_is_requeued_when_the_leader_dies_and_comes_again_as_redelivered(
    observe, budget, blamed, line
):
    seen = observe(the_leaders_node_is_killed_under_unsettled_messages)

    again = comes_again(line)
    assert seen.redelivered == again, f"{seen.redelivered} came again to the consumer that stayed, {again} had to"
    assert seen.delivery_counts == {1: BATCH}, f"x-delivery-count -> messages: {seen.delivery_counts}"
    for queue, batch in seen.batches.items():
        assert batch.repeated.count() == BATCH, f"{batch.repeated.count()} of {BATCH} in {queue} came again"
        assert not batch.unflagged.count, f"{batch.unflagged.count} came again in {queue} without being flagged"
    assert set(seen.batches) == set(BATCHES)
    verify(seen.history, *universal(budget, BROKER_KILL, blamed))


@pytest.mark.rmq_scenario("N18")
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_requires("quorum")
def test_the_next_in_line_takes_over_when_the_broker_of_a_single_active_consumer_dies(observe, budget):
    seen = observe(the_leaders_node_is_killed_under_unsettled_messages)

    queue = seen.next_in_line
    tried(queue.delivered_before, "the consumer on the killed broker had not been the active one")
    allowed = budget.of(BROKER_KILL, "delivery").seconds + queue.timeout
    verdict = within("the_next_in_line_takes_over", queue.after, allowed, "the next consumer in line had everything")
    judge(at_a_cost(verdict, describe_consumer_timeout_cost(queue.timeout)))


@pytest.mark.rmq_scenario("N10")
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_requires("quorum")
def test_a_freeze_of_half_the_tick_time_stalls_publishers_and_is_no_partition(observe, budget, blamed, line):
    seen = observe(the_leaders_node_is_frozen_for_half_the_tick_time)

    half, noticed = seen.tick_time / 2, seen.tick_time * EARLIEST
    tried(half <= seen.frozen_for < noticed, f"frozen for {seen.frozen_for:.1f} s, wanted {half} to {noticed} s")
    stalled = seen.stalled_for["ha.load"]
    before, after = seen.leaders_before["ha.load"], seen.leaders_after["ha.load"]
    tried(before == seen.victim, f"ha.load was led by {before}, frozen was {seen.victim}")
    # A quorum queue's members may elect another leader within a second or two: its publishers wait for that alone.
    was_replaced = after != seen.victim and not line.has_mirrors
    tried(stalled > half / 2 or was_replaced, f"the publisher of the frozen leader's queue stalled for {stalled:.1f} s")
    if line.has_mirrors:
        assert after == seen.victim, f"ha.load was led by {before}, now by {after}: taken for dead"
    assert not any(seen.partitions.values()), f"partitioned: {seen.partitions}"
    verify(seen.history, *universal(budget, BROKER_FREEZE, blamed))


@pytest.mark.rmq_scenario("N14")
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_requires("quorum")
def test_stopping_the_app_hands_the_queues_over_while_the_node_stays_reachable(observe, budget, blamed, line):
    seen = observe(the_leaders_app_is_stopped)

    tried(seen.container == "running", f"the container was {seen.container}")
    tried(seen.runs_inside == "false", f"the Erlang node was asked whether a broker runs in it: {seen.runs_inside}")
    judge(*survivors_lead(seen, line, ends="shutdown"))
    assert seen.redelivered == comes_again(line), f"{seen.redelivered} of {BATCH} held messages came again"
    verify(seen.history, *universal(budget, BROKER_KILL, blamed))


def only_what_is_durable_and_persistent_outlives_its_homes_absence(seen, line):
    home, away, after, delivered = seen.home, seen.away, seen.after, seen.delivered

    queues = (DURABLE, NON_DURABLE) if line.allows_transient_queues else (DURABLE,)
    tried(seen.parked.copies == {queue: {home} for queue in queues}, f"copies before: {seen.parked.copies}")
    for answer in (away.passive_response, away.redeclared):
        assert is_out_of_reach(answer, may_be_silent=not line.answers_for_dead_homes), answer
    if NON_DURABLE in queues:
        assert away.non_durable_redeclared == ACCEPTED, away.non_durable_redeclared
        assert away.non_durable_home not in (None, home), f"declared anew on {away.non_durable_home}"
    assert set(after.counts.values()) == {PERSISTENT}, f"counts afterwards: {after.counts}"
    assert after.copies == {home}, f"copies afterwards: {format_names(after.copies)}"
    expected = dict.fromkeys(VANISHING, 0) | {
        "durable.persistent": PERSISTENT,
        "nondurable.redeclared": AFTER_REDECLARE,
    }
    expected = {
        stream: count for stream, count in expected.items() if stream.startswith("durable") or NON_DURABLE in queues
    }
    assert delivered == expected, f"delivered: {delivered}"


@pytest.mark.rmq_scenario("N15")
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_requires("quorum")
def test_of_unmirrored_queues_a_kill_of_their_home_leaves_what_is_durable_and_persistent(observe, budget, blamed, line):
    seen = observe(the_leaders_node_is_killed_under_unsettled_messages)

    only_what_is_durable_and_persistent_outlives_its_homes_absence(seen.unmirrored, line)
    verify(seen.history, *universal(budget, BROKER_KILL, blamed))


@pytest.mark.rmq_scenario("N15")
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_requires("quorum")
def test_of_unmirrored_queues_a_stop_of_their_home_leaves_what_is_durable_and_persistent(observe, budget, blamed, line):
    seen = observe(the_home_of_queues_without_copies_is_stopped)

    only_what_is_durable_and_persistent_outlives_its_homes_absence(seen.unmirrored, line)
    verify(seen.history, *universal(budget, BROKER_KILL, blamed))


@pytest.mark.rmq_scenario("N15")
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_requires("quorum")
def test_of_unmirrored_queues_a_stop_of_their_homes_app_leaves_what_is_durable_and_persistent(
    observe, budget, blamed, line
):
    seen = observe(the_leaders_app_is_stopped)

    only_what_is_durable_and_persistent_outlives_its_homes_absence(seen.unmirrored, line)
    verify(seen.history, *universal(budget, BROKER_KILL, blamed))


@pytest.mark.rmq_scenario("N6")
@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_requires("mirrors")
def test_a_consumer_that_asks_for_it_is_cancelled_on_fail_over_and_can_subscribe_again(observe, budget, blamed):
    seen = observe(the_master_of_two_consumers_is_killed)

    times = f"cancelled after the master's death: {seen.cancelled}"
    judge(
        observed("who_asks_is_told", seen.cancelled[ASKS] > 0 and not seen.cancelled[DOES_NOT], times),
        observed("it_subscribes_again", seen.served_again, f"served again: {seen.served_again}"),
    )
    verify(seen.history, *universal(budget, BROKER_KILL, blamed))


@pytest.mark.rmq_scenario("N8")
@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_requires("mirrors")
def test_automatic_acknowledgement_loses_what_was_on_its_way_when_the_leader_died(observe):
    seen = observe(the_leader_is_killed_under_automatic_acknowledgement)

    tried(0 < seen.taken < BACKLOG, f"the consumer had {seen.taken} of {BACKLOG} messages when the leader froze")
    judge(loss_is_seen(seen.stream, 1))
