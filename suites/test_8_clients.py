"""Chapter 8, clients: what a client may believe, and what it has to do itself."""

from __future__ import annotations

import dataclasses

import limits
import pytest
from experiments.clients.reconnection import the_clients_broker_is_killed
from experiments.clients.stale_sessions import the_vip_leaves_consumers_behind
from experiments.clients.unsafe_clients import (
    BESIDE,
    SENT_WHILE_FROZEN,
    is_not_found,
    unsafe_clients_share_a_broker_that_dies,
)
from experiments.node_failure.leader_killed import the_leaders_node_is_killed
from limits import kept, within
from oracle import keeping, tried, universal

from pytest_rmqha.checkers.observed import loss_is_seen, observed
from pytest_rmqha.checkers.verdict import judge, verify
from pytest_rmqha.expectations.problems import Symptom
from pytest_rmqha.objectives import BALANCER_FAILOVER, BROKER_KILL

blamed = limits.blamed

pytestmark = pytest.mark.rmq_requires("majority", "vip", "quorum")


@pytest.mark.rmq_scenario("K1")
def test_a_publish_whose_connection_died_is_unknown_and_a_republish_settles_it(observe, budget, blamed):
    seen = observe(the_leaders_node_is_killed)

    flood = seen.flood
    tried(seen.unknown_after_kill, "no publish was left without an answer")
    assert flood.republished.count() == seen.unknown_after_kill
    assert flood.unknown.count() == 0, f"{flood.unknown.count()} republished messages have no answer either"
    arrived_twice = (flood.republished & flood.repeated).count()
    arrived = (flood.republished & flood.delivered).count()
    assert arrived == seen.unknown_after_kill, (
        f"{arrived} of {seen.unknown_after_kill} arrived, {arrived_twice} of them twice"
    )
    verify(seen.history, *universal(budget, BROKER_KILL, blamed))


ITS_NEXT_CONFIRM = "a publisher with its library's defaults had its next confirm"


def outage_of(ordinary):
    long = f"{ordinary.outage:.1f} s" if ordinary.outage else "less than 0.25 s"
    return (
        f"a publisher with its library's defaults had no confirm for {long} when its queue's leader was killed, connected "
        f"{ordinary.connected_again} times anew and was {'' if ordinary.served_at_last else 'not '}served in the end"
    )


def told(verdict):
    """In the summary as well, promise kept or not."""
    return dataclasses.replace(verdict, cost=verdict.reason)


@pytest.mark.rmq_scenario("K12")
@pytest.mark.rmq_requires("no_stranded_publishers")
def test_an_ordinary_publisher_is_served_again_after_its_queues_leader_was_killed(observe, budget, blamed):
    ordinary = observe(the_leaders_node_is_killed).ordinary

    limit = budget.of(BROKER_KILL, "publishing")
    judge(
        within("an_ordinary_publisher_goes_on", ordinary.outage, limit, ITS_NEXT_CONFIRM, blamed(Symptom.SESSIONS)),
        told(kept("an_ordinary_publisher_is_served_in_the_end", ordinary.served_at_last, outage_of(ordinary))),
    )


@pytest.mark.rmq_scenario("K12", kind="demonstration")
@pytest.mark.rmq_requires("stranded_publishers")
def test_what_the_death_of_a_quorum_queues_leader_costs_an_ordinary_publisher(observe):
    ordinary = observe(the_leaders_node_is_killed).ordinary

    measured = ordinary.outage > 0 or ordinary.served_at_last  # a new leader may be there before the next message
    judge(told(observed("an_ordinary_publishers_outage", measured, outage_of(ordinary))))


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("K4")
def test_a_consumer_whose_broker_died_is_subscribed_once_again_and_gets_deliveries(observe, budget, blamed):
    seen = observe(the_clients_broker_is_killed)

    tried(
        seen.consumers_before == seen.wanted, f"{seen.consumers_before} consumers of {seen.wanted} were there at first"
    )
    first = f"the first delivery to {seen.returned} came"
    said = f"{seen.consumers_after} consumers are counted, {seen.wanted} there are"
    judge(
        within("deliveries_flow_again", seen.delivered_again_after, budget.of(BROKER_KILL, "recovery"), first),
        kept("subscribed_once_again", seen.consumers_after == seen.wanted, said),
    )
    verify(seen.history, *universal(budget, BROKER_KILL, blamed))


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("K4")
@pytest.mark.rmq_requires("vip_amqp")
def test_a_consumer_whose_vip_moved_away_is_subscribed_again_and_leaves_no_zombie_behind(observe, budget, blamed):
    seen = observe(the_vip_leaves_consumers_behind)

    tried(
        seen.before == seen.consumers,
        f"{seen.before} subscriptions of {seen.consumers} were counted while the load ran",
    )
    tried(seen.again, "no consumer had to subscribe again when the VIP moved")
    left = f"{seen.before} subscriptions before, {seen.most} at most after the VIP had moved, {seen.at_last} at last"
    said = f"{left}, {seen.gone_after:.1f} s after the fault; as many as before are wanted"
    judge(kept("no_zombie_consumer", seen.at_last == seen.before, said))
    verify(seen.history, *universal(budget, BALANCER_FAILOVER, blamed))


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("K9")
@pytest.mark.rmq_requires("vip_amqp")
def test_a_list_of_brokers_a_short_lived_name_and_the_vip_each_lead_back_in_time(observe, budget, blamed):
    seen = observe(the_clients_broker_is_killed)

    for way, was_there in seen.on_victim_before.items():
        tried(was_there, f"the client {way} was not connected to the broker that died")
    side_by_side = ", ".join(f"{way} {took:.1f} s" for way, took in seen.back_after.items())
    changed = f"the name led elsewhere after {seen.name_changed_after:.1f} s"
    said = f"the first confirm after the broker's death ({side_by_side}, inf: never; {changed}) came by the slowest way"
    slowest = max(seen.back_after.values())
    judge(within("each_way_leads_back", slowest, budget.of(BROKER_KILL, "recovery"), said))
    verify(seen.history, *universal(budget, BROKER_KILL, blamed))


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("K11")
def test_publishing_without_confirms_loses_messages_and_nobody_is_told(observe):
    seen = observe(unsafe_clients_share_a_broker_that_dies)

    tried(
        seen.sent_while_frozen >= SENT_WHILE_FROZEN, f"{seen.sent_while_frozen} messages were sent to the dying broker"
    )
    tried(seen.unconfirmed.delivered.count(), "nobody read the queue without confirms")
    tried(not seen.left, f"{seen.left} messages still wait: they are not lost")
    lost = f"{seen.never_arrived} of {seen.unconfirmed.attempted} messages never arrived"
    judge(
        observed(
            "loss_is_seen", seen.never_arrived > 0, f"{lost}, {seen.sent_while_frozen} were sent in the last moments"
        )
    )


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("K11")
def test_automatic_acknowledgement_loses_what_was_on_its_way_to_the_consumer(observe):
    seen = observe(unsafe_clients_share_a_broker_that_dies)

    tried(
        0 < seen.taken_before_freeze < seen.backlog,
        f"the consumer had {seen.taken_before_freeze} of {seen.backlog} messages when the broker froze",
    )
    tried(not seen.left, f"{seen.left} messages still wait: they are not lost")
    judge(loss_is_seen(seen.auto_acked, 1))


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("K11")
def test_transient_messages_in_a_durable_queue_are_gone_with_their_broker_although_confirmed(observe):
    seen = observe(unsafe_clients_share_a_broker_that_dies)

    kept = seen.beside.delivered.count()
    tried(
        kept == BESIDE,
        f"{kept} of {BESIDE} persistent messages in the same queue were read: it was not read to its end",
    )
    judge(loss_is_seen(seen.transient, seen.transient.confirmed.count() or 1))


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("K11")
def test_a_message_to_an_exchange_without_bindings_is_taken_and_goes_nowhere(observe):
    nowhere = observe(unsafe_clients_share_a_broker_that_dies).unroutable

    judge(
        observed("nobody_gets_it", nowhere.published == {"routed": False}, f"the answer was {nowhere.published}"),
        observed(
            "an_undeclared_queue_is_refused", is_not_found(nowhere.got), f"who gets from it reads {nowhere.got!r}"
        ),
    )


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("K11", kind="promise")
def test_a_careful_client_of_the_same_broker_loses_nothing(observe, blamed):
    seen = observe(unsafe_clients_share_a_broker_that_dies)

    verify(seen.careful, *keeping(blamed))
