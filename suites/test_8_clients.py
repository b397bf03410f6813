"""Chapter 8, clients: what a client can rely on, and what it must handle itself."""

import dataclasses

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
from formatting import format_seconds
from limits import check, check_time
from oracle import build_checkers, build_safety_checkers, require

from pytest_rmqha.checkers.notes import format_count
from pytest_rmqha.checkers.observed import loss_is_seen, observed
from pytest_rmqha.checkers.verdict import judge, verify
from pytest_rmqha.expectations.problems import Symptom
from pytest_rmqha.objectives import BALANCER_FAILOVER, BROKER_KILL

pytestmark = pytest.mark.rmq_requires("majority", "quorum")


@pytest.mark.rmq_scenario("K1")
def test_a_publish_whose_connection_died_is_unknown_and_a_republish_settles_it(observe, budget, blamed):
    seen = observe(the_leaders_node_is_killed)

    flood = seen.flood
    require(seen.unknown_after_kill, "no publish was awaiting its confirm at the kill")
    assert flood.republished.count() == seen.unknown_after_kill, (
        f"{flood.republished.count()} of {seen.unknown_after_kill} unconfirmed messages were republished; all are required"
    )
    assert flood.unknown.count() == 0, f"{format_count(flood.unknown.count(), 'republished message')} got no confirm"
    arrived_twice = (flood.republished & flood.repeated).count()
    arrived = (flood.republished & flood.delivered).count()
    assert arrived == seen.unknown_after_kill, (
        f"{arrived} of {seen.unknown_after_kill} republished messages arrived ({arrived_twice} twice); all are required"
    )
    verify(seen.history, *build_checkers(budget, BROKER_KILL, blamed))


PUBLISHER = "a publisher with default client settings"


def describe_outage(ordinary):
    duration = f"{ordinary.outage:.1f} s" if ordinary.outage else "less than 0.25 s"
    return (
        f"{PUBLISHER} had no confirm for {duration} after its queue's leader was killed, reconnected "
        f"{format_count(ordinary.connected_again, 'time')} and {'recovered' if ordinary.served_at_last else 'did not recover'}"
    )


def show_in_summary(verdict):
    """Show the verdict's message in the summary, whatever the outcome."""
    return dataclasses.replace(verdict, cost=verdict.reason)


@pytest.mark.rmq_scenario("K12")
@pytest.mark.rmq_requires("no_stranded_publishers")
def test_an_ordinary_publisher_is_served_again_after_its_queues_leader_was_killed(observe, budget, blamed):
    ordinary = observe(the_leaders_node_is_killed).ordinary

    limit = budget.of(BROKER_KILL, "publishing")
    diagnosis = blamed(Symptom.SESSIONS)
    recovered = check(
        "an_ordinary_publisher_is_served_in_the_end", ordinary.served_at_last, describe_outage(ordinary), timed=True
    )
    judge(
        check_time("an_ordinary_publisher_goes_on", ordinary.outage, limit, PUBLISHER, "get a confirm", diagnosis),
        show_in_summary(recovered),
    )


@pytest.mark.rmq_scenario("K12", kind="demonstration")
@pytest.mark.rmq_requires("stranded_publishers")
def test_what_the_death_of_a_quorum_queues_leader_costs_an_ordinary_publisher(observe):
    ordinary = observe(the_leaders_node_is_killed).ordinary

    measured = ordinary.outage > 0 or ordinary.served_at_last  # a new leader may be there before the next message
    judge(show_in_summary(observed("an_ordinary_publishers_outage", measured, describe_outage(ordinary))))


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("K4")
def test_a_consumer_whose_broker_died_is_subscribed_once_again_and_gets_deliveries(observe, budget, blamed):
    seen = observe(the_clients_broker_is_killed)

    require(seen.consumers_before == seen.wanted, f"{seen.consumers_before} of {seen.wanted} consumers were subscribed")
    limit = budget.of(BROKER_KILL, "recovery")
    reason = f"the broker counts {format_count(seen.consumers_after, 'consumer')}; expected {seen.wanted}"
    judge(
        check_time(
            "deliveries_flow_again",
            seen.delivered_again_after,
            limit,
            seen.returned,
            "get a delivery again",
            history=seen.history,
        ),
        check("subscribed_once_again", seen.consumers_after == seen.wanted, reason, timed=True),
    )
    verify(seen.history, *build_checkers(budget, BROKER_KILL, blamed))


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("K4")
@pytest.mark.rmq_requires("vip_amqp", "two_balancers")
def test_a_consumer_whose_vip_moved_away_is_subscribed_again_and_leaves_no_zombie_behind(observe, budget, blamed):
    seen = observe(the_vip_leaves_consumers_behind)

    require(seen.before == seen.consumers, f"{seen.before} of {seen.consumers} consumers were subscribed under load")
    require(seen.again, "no consumer had to subscribe again when the VIP moved")
    left = f"{format_count(seen.at_last, 'subscription')} {seen.gone_after:.1f} s after the fault"
    reason = f"{left} (at most {seen.most} meanwhile); expected {seen.before}, as before it"
    judge(check("no_zombie_consumer", seen.at_last == seen.before, reason, timed=True))
    verify(seen.history, *build_checkers(budget, BALANCER_FAILOVER, blamed))


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("K9")
def test_a_list_of_brokers_a_short_lived_name_and_the_vip_each_lead_back_in_time(observe, budget, blamed):
    seen = observe(the_clients_broker_is_killed)

    for way, was_connected in seen.on_victim_before.items():
        require(was_connected, f"the client that connects {way} was not on the killed broker")
    detail = format_seconds({**seen.back_after, "name change": seen.name_changed_after})
    slowest, limit = max(seen.back_after.values()), budget.of(BROKER_KILL, "recovery")
    judge(
        check_time(
            "each_way_leads_back",
            slowest,
            limit,
            "the slowest client",
            "get a confirm again",
            detail=detail,
            history=seen.history,
        )
    )
    verify(seen.history, *build_checkers(budget, BROKER_KILL, blamed))


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("K11")
def test_publishing_without_confirms_loses_messages_and_nobody_is_told(observe):
    seen = observe(unsafe_clients_share_a_broker_that_dies)

    sent = f"{format_count(seen.sent_while_frozen, 'message')} went to the frozen broker"
    require(seen.sent_while_frozen >= SENT_WHILE_FROZEN, f"only {sent}")
    require(seen.unconfirmed.delivered.count(), "no message that was published without confirms was delivered")
    require(not seen.left, f"the queue still holds {format_count(seen.left, 'message')}")
    lost = f"{seen.never_arrived} of {seen.unconfirmed.attempted} messages never arrived (expected at least 1)"
    judge(observed("loss_is_seen", seen.never_arrived > 0, f"{lost}; {sent}"))


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("K11")
def test_automatic_acknowledgement_loses_what_was_on_its_way_to_the_consumer(observe):
    seen = observe(unsafe_clients_share_a_broker_that_dies)

    require(
        0 < seen.taken_before_freeze < seen.backlog,
        f"the consumer had {seen.taken_before_freeze} of {seen.backlog} messages when the broker froze",
    )
    require(not seen.left, f"the queue still holds {format_count(seen.left, 'message')}")
    judge(loss_is_seen(seen.auto_acked, 1))


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("K11")
def test_transient_messages_in_a_durable_queue_are_gone_with_their_broker_although_confirmed(observe):
    seen = observe(unsafe_clients_share_a_broker_that_dies)

    delivered = seen.beside.delivered.count()
    require(delivered == BESIDE, f"the queue was not drained: {delivered} of {BESIDE} persistent messages arrived")
    judge(loss_is_seen(seen.transient, seen.transient.confirmed.count() or 1))


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("K11")
def test_a_message_to_an_exchange_without_bindings_is_taken_and_goes_nowhere(observe):
    unroutable = observe(unsafe_clients_share_a_broker_that_dies).unroutable

    is_unrouted = unroutable.published == {"routed": False}
    routed = f"the broker {'reported' if is_unrouted else 'did not report'} the message as accepted but unrouted"
    refusal = f"a get from an undeclared queue must be refused as not found; the response was: {unroutable.got}"
    judge(
        observed("nobody_gets_it", is_unrouted, routed),
        observed("an_undeclared_queue_is_refused", is_not_found(unroutable.got), refusal),
    )


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("K11", kind="promise")
def test_a_careful_client_of_the_same_broker_loses_nothing(observe, blamed):
    seen = observe(unsafe_clients_share_a_broker_that_dies)

    verify(seen.careful, *build_safety_checkers(blamed))
