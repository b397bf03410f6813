"""Chapter 8, clients: what a client can rely on, and what it must handle itself."""

import dataclasses
import math

import pytest
from experiments.balancers.failover import await_takeover
from experiments.clients.default_publisher import DefaultPublisherResult
from experiments.clients.reconnection import (
    await_more_subscriptions,
    await_stable_subscriptions,
    kill_broker_of_clients,
)
from experiments.clients.unsafe_clients import (
    BACKLOG,
    BESIDE,
    SENT_WHILE_FROZEN,
    is_not_found,
    kill_broker_of_unsafe_clients,
)
from experiments.node_failure.leader_killed import the_leaders_node_is_killed
from experiments.partitions.cuts import find_injection_time

from pytest_rmqha.checkers.observed import observed
from pytest_rmqha.testing import (
    BALANCER_FAILOVER,
    BROKER_KILL,
    Symptom,
    Verdict,
    build_checkers,
    build_safety_checkers,
    check,
    check_time,
    clock,
    experiment,
    format_count,
    format_seconds,
    judge,
    keepalived_stopped,
    loss_is_seen,
    require,
    seconds,
    verify,
)

pytestmark = pytest.mark.rmq_requires("majority", "quorum")


@pytest.mark.rmq_scenario("K1")
@pytest.mark.rmq_on_servers
def test_unconfirmed_messages_arrive_when_republished_after_broker_kill(rmq_observe, rmq_budget, rmq_diagnose):
    """A publisher has up to 500 unconfirmed messages for a replicated queue led elsewhere when its node gets SIGKILL.
    They are republished through the entry point. All must be confirmed and delivered; duplicates are allowed."""
    seen = rmq_observe(the_leaders_node_is_killed)

    flood, unknown = seen.flood, seen.unknown_after_kill
    require(unknown, "no publish was awaiting its confirm at the kill")
    republished, unanswered = flood.republished.count(), flood.unknown.count()
    arrived, twice = (flood.republished & flood.delivered).count(), (flood.republished & flood.repeated).count()
    sent = f"{republished} of {unknown} unconfirmed messages were republished; all are required"
    confirmed = f"{format_count(unanswered, 'republished message')} got no confirm (limit 0)"
    delivered = f"{arrived} of {unknown} republished messages arrived ({twice} twice); all are required"
    judge(
        check("unconfirmed_messages_are_republished", republished == unknown, sent),
        check("republished_messages_are_confirmed", not unanswered, confirmed),
        check("republished_messages_arrive", arrived == unknown, delivered),
    )
    verify(seen.history, *build_checkers(rmq_budget, BROKER_KILL, rmq_diagnose))


PUBLISHER = "a publisher with default client settings"


def describe_outage(ordinary: DefaultPublisherResult) -> str:
    duration = f"{ordinary.outage:.1f} s" if ordinary.outage else "less than 0.25 s"
    return (
        f"{PUBLISHER} had no confirm for {duration} after its queue's leader was killed, reconnected "
        f"{format_count(ordinary.connected_again, 'time')} and {'recovered' if ordinary.served_at_last else 'did not recover'}"
    )


def show_in_summary(verdict: Verdict) -> Verdict:
    """Show the verdict's message in the summary, whatever the outcome."""
    return dataclasses.replace(verdict, cost=verdict.reason)


@pytest.mark.rmq_scenario("K12")
@pytest.mark.rmq_requires("no_stranded_publishers")
def test_an_ordinary_publisher_is_served_again_after_its_queues_leader_was_killed(
    rmq_observe, rmq_budget, rmq_diagnose
):
    """A quorum queue's leader gets SIGKILL under a publisher that awaits each confirm with no timeout of its own."""
    ordinary = rmq_observe(the_leaders_node_is_killed).ordinary

    limit = rmq_budget.of(BROKER_KILL, "publishing")
    diagnosis = rmq_diagnose(Symptom.SESSIONS)
    recovered = check("default_publisher_recovers", ordinary.served_at_last, describe_outage(ordinary), timed=True)
    judge(
        check_time("default_publisher_resumes_in_time", ordinary.outage, limit, PUBLISHER, "get a confirm", diagnosis),
        show_in_summary(recovered),
    )


@pytest.mark.rmq_scenario("K12", kind="demonstration")
@pytest.mark.rmq_requires("stranded_publishers")
def test_default_publisher_outage_after_quorum_leader_kill_is_measured(rmq_observe):
    """A quorum queue's leader gets SIGKILL under a publisher that awaits each confirm with no timeout of its own.
    This release series may never send the pending confirm, so the outage is reported and has no limit."""
    ordinary = rmq_observe(the_leaders_node_is_killed).ordinary

    measured = ordinary.outage > 0 or ordinary.served_at_last  # a new leader may be there before the next message
    judge(show_in_summary(observed("default_publisher_outage", measured, describe_outage(ordinary))))


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("K4")
def test_a_consumer_whose_broker_died_is_subscribed_once_again_and_gets_deliveries(
    rmq_observe, rmq_budget, rmq_diagnose
):
    """The consumer's node gets SIGKILL; its replicated queue is led elsewhere. No stale subscription may remain."""
    seen = rmq_observe(kill_broker_of_clients)

    require(seen.consumers_before == seen.wanted, f"{seen.consumers_before} of {seen.wanted} consumers were subscribed")
    limit = rmq_budget.of(BROKER_KILL, "recovery")
    reason = f"the broker counts {format_count(seen.consumers_after, 'consumer')}; expected {seen.wanted}"
    took, action = seen.delivered_again_after, "get a delivery again"
    judge(
        check_time("deliveries_flow_again", took, limit, seen.returned, action, history=seen.history),
        check("subscribed_once_again", seen.consumers_after == seen.wanted, reason, timed=True),
    )
    verify(seen.history, *build_checkers(rmq_budget, BROKER_KILL, rmq_diagnose))


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("K4")
@pytest.mark.rmq_requires("vip_amqp", "two_balancers")
@experiment(seconds=43)
def test_consumers_resubscribe_after_vip_move_and_stale_ones_expire(rmq_stage, rmq_budget, rmq_diagnose):
    """The VIP moves away from a running HAProxy, whose sessions stay on the brokers until their heartbeats expire."""
    cluster, holder = rmq_stage.cluster, rmq_stage.vip.holder()
    workload = rmq_stage.workload_led_by(cluster.nodes[0], quorum_home=cluster.nodes[1]).shorten_heartbeats()
    consumers = len(workload.queues) + 1  # one per queue, plus the one that holds messages

    with workload.running():
        before = await_more_subscriptions(cluster, workload.queues, than=consumers - 1)
        with rmq_stage.chaos.inject(keepalived_stopped(holder, rmq_stage.vip)):
            moved_at = find_injection_time(rmq_stage.events)
            if await_takeover(rmq_stage, rmq_stage.vip.other(holder)):
                workload.await_progress(within=seconds(15))
            most = await_more_subscriptions(cluster, workload.queues, than=before)
            after = await_stable_subscriptions(cluster, workload.queues, before)
            gone_after = clock.now() - moved_at if after == before else math.inf
        workload.await_progress(within=seconds(15))

    back = {e.subject for e in rmq_stage.events if e.kind == "client" and e.text == "connected" and e.at > moved_at}
    require(before == consumers, f"{before} of {consumers} consumers were subscribed under load")
    require(any(name.startswith("c.") for name in back), "no consumer had to subscribe again when the VIP moved")
    left = f"{format_count(after, 'subscription')} {gone_after:.1f} s after the fault"
    reason = f"{left} (at most {most} meanwhile); expected {before}, as before it"
    judge(check("no_zombie_consumer", after == before, reason, timed=True))
    verify(workload.history, *build_checkers(rmq_budget, BALANCER_FAILOVER, rmq_diagnose))


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("K9")
def test_clients_reconnect_by_node_list_dns_name_and_entry_point(rmq_observe, rmq_budget, rmq_diagnose):
    """A node gets SIGKILL under three publishers, which use a list of all nodes, a name that is then repointed, and
    the entry point. Their replicated queue is led elsewhere, and each must get a confirm again in time."""
    seen = rmq_observe(kill_broker_of_clients)

    for way, was_connected in seen.on_victim_before.items():
        require(was_connected, f"the client that connects {way} was not on the killed broker")
    detail = format_seconds({**seen.back_after, "name change": seen.name_changed_after})
    slowest, limit = max(seen.back_after.values()), rmq_budget.of(BROKER_KILL, "recovery")
    subject, action = "the slowest client", "get a confirm again"
    judge(check_time("clients_reconnect_in_time", slowest, limit, subject, action, detail=detail, history=seen.history))
    verify(seen.history, *build_checkers(rmq_budget, BROKER_KILL, rmq_diagnose))


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("K11")
def test_publishing_without_confirms_loses_messages_and_nobody_is_told(rmq_observe):
    """The publisher's node is frozen while 200 or more messages are sent, then gets SIGKILL. The queue is elsewhere."""
    seen = rmq_observe(kill_broker_of_unsafe_clients)

    sent = f"{format_count(seen.sent_while_frozen, 'message')} went to the frozen broker"
    require(seen.sent_while_frozen >= SENT_WHILE_FROZEN, f"only {sent}")
    require(seen.unconfirmed.delivered.count(), "no message that was published without confirms was delivered")
    require(not seen.left, f"the queue still holds {format_count(seen.left, 'message')}")
    lost = f"{seen.never_arrived} of {seen.unconfirmed.attempted} messages never arrived (expected at least 1)"
    judge(observed("loss_is_seen", seen.never_arrived > 0, f"{lost}; {sent}"))


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("K11")
def test_automatic_acknowledgement_loses_what_was_on_its_way_to_the_consumer(rmq_observe):
    """The consumer's node is frozen, then gets SIGKILL, while it relays a backlog from a queue on another node."""
    seen = rmq_observe(kill_broker_of_unsafe_clients)

    require(
        0 < seen.taken_before_freeze < BACKLOG,
        f"the consumer had {seen.taken_before_freeze} of {BACKLOG} messages when the broker froze",
    )
    require(not seen.left, f"the queue still holds {format_count(seen.left, 'message')}")
    judge(loss_is_seen(seen.auto_acked, 1))


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("K11")
def test_transient_messages_in_a_durable_queue_are_gone_with_their_broker_although_confirmed(rmq_observe):
    """An unreplicated queue's node gets SIGKILL. Its 300 transient messages must be lost, and 50 persistent ones kept."""
    seen = rmq_observe(kill_broker_of_unsafe_clients)

    delivered = seen.beside.delivered.count()
    require(delivered == BESIDE, f"the queue was not drained: {delivered} of {BESIDE} persistent messages arrived")
    judge(loss_is_seen(seen.transient, seen.transient.confirmed.count() or 1))


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("K11")
def test_exchange_without_bindings_accepts_and_drops_a_message(rmq_observe):
    """With no fault, the management API must answer ``routed: false``, and refuse a get from an undeclared queue."""
    unroutable = rmq_observe(kill_broker_of_unsafe_clients).unroutable

    is_unrouted = unroutable.published == {"routed": False}
    routed = f"the broker {'reported' if is_unrouted else 'did not report'} the message as accepted but unrouted"
    refusal = f"a get from an undeclared queue must be refused as not found; the response was: {unroutable.got}"
    judge(
        observed("message_is_unrouted", is_unrouted, routed),
        observed("an_undeclared_queue_is_refused", is_not_found(unroutable.got), refusal),
    )


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("K11", kind="promise")
def test_a_careful_client_of_the_same_broker_loses_nothing(rmq_observe, rmq_diagnose):
    """A node is frozen, then gets SIGKILL, under clients that use confirms, persistent messages and manual
    acknowledgements, and that reconnect. Their unreplicated queue is on another node."""
    seen = rmq_observe(kill_broker_of_unsafe_clients)

    verify(seen.careful, *build_safety_checkers(rmq_diagnose))
