"""Clients: what a client can rely on, and what it must handle itself."""

import dataclasses

import pytest

from pytest_rmqha.probes.clients.default_publisher import DefaultPublisherResult
from pytest_rmqha.probes.clients.ordinary_waits import check_bounds
from pytest_rmqha.probes.clients.subscriptions import (
    SubscriptionExpiry,
    await_more_subscriptions,
    watch_stale_subscriptions,
)
from pytest_rmqha.probes.clients.unroutable import is_not_found
from pytest_rmqha.probes.events import find_injection_time
from pytest_rmqha.probes.vip.failover_checks import build_diagnoser
from pytest_rmqha.probes.vip.takeover import find_successor
from pytest_rmqha.testing import (
    BALANCER_FAILOVER,
    ClientEventKind,
    Symptom,
    Verdict,
    build_checkers,
    check,
    check_time,
    diagnose_all,
    find_clients,
    format_count,
    format_seconds,
    judge,
    keepalived_stopped,
    loss_is_seen,
    require,
    scenario,
    seconds,
    verify,
)

from ..node_failure.leader_killed import kill_leader_node
from .heartbeat_waits import move_vip_and_await_heartbeats
from .reconnection import kill_broker_of_clients
from .unsafe_clients import BACKLOG, PERSISTENT_MESSAGES, SENT_WHILE_FROZEN, kill_broker_of_unsafe_clients

pytestmark = pytest.mark.rmq_requires("majority", "quorum")

PUBLISHER = "a publisher with default client settings"
NO_PUBLISHER = "no ordinary publisher was using a queue that the killed broker led"
CONSUMER_PREFIX = "c."  # the workload calls the consumer of ha.load "c.ha.load"


@scenario(
    "K1",
    title="a publish interrupted before its confirm has an unknown outcome until it is republished",
    situation="connection lost before a confirm",
    traits=["dead_broker", "kills_broker"],
    on_servers=True,
    observes=[kill_leader_node],
)
def test_unconfirmed_messages_arrive_when_republished_after_broker_kill(rmq_observe):
    """A publisher has up to 500 unconfirmed messages for a replicated queue when the leader, its node, gets SIGKILL.
    They are republished through the entry point. All must be confirmed and delivered; duplicates are allowed."""
    kill = rmq_observe(kill_leader_node)

    stream = kill.burst
    in_flight = kill.burst_unanswered
    require(in_flight, "no publish was awaiting its confirm at the kill")

    republished = stream.republished.count()
    unanswered = stream.unknown.count()
    # These are sets of message numbers, so & gives the messages that are in both.
    arrived = (stream.republished & stream.delivered).count()
    duplicates = (stream.republished & stream.repeated).count()
    republish_reason = f"{republished} of {in_flight} unconfirmed messages were republished; all are required"
    confirm_reason = f"{format_count(unanswered, 'republished message')} got no confirm (limit 0)"
    delivery_reason = f"{arrived} of {in_flight} republished messages arrived ({duplicates} twice); all are required"
    judge(
        check("unconfirmed_messages_are_republished", republished == in_flight, republish_reason),
        check("republished_messages_are_confirmed", not unanswered, confirm_reason),
        check("republished_messages_arrive", arrived == in_flight, delivery_reason),
    )
    rmq_observe.verify_safety(kill.history)


def describe_outage(publisher: DefaultPublisherResult) -> str:
    duration = f"{publisher.outage:.1f} s" if publisher.outage else "less than 0.25 s"
    reconnections = format_count(publisher.connected_again, "time")
    outcome = "recovered" if publisher.served_at_last else "did not recover"
    return (
        f"{PUBLISHER} had no confirm for {duration} after its queue's leader was killed, "
        f"reconnected {reconnections} and {outcome}"
    )


def show_in_summary(verdict: Verdict) -> Verdict:
    """Show the verdict's message in the summary, whatever the outcome."""
    # The summary prints the ``cost`` of a verdict even if the check has passed.
    return dataclasses.replace(verdict, cost=verdict.reason)


@scenario(
    "K12",
    title="a publisher with default settings recovers from a killed leader (on 3.x it may hang)",
    situation="leader killed, publisher using defaults",
    traits=["dead_broker", "kills_broker"],
    requires=["no_stranded_publishers"],
    observes=[kill_leader_node],
)
def test_default_publisher_recovers_after_quorum_leader_kill(rmq_observe):
    """A quorum queue's leader gets SIGKILL under a publisher that awaits each confirm with no timeout of its own."""
    publisher = rmq_observe(kill_leader_node).default_publisher

    require(publisher, NO_PUBLISHER)
    if publisher.has_known_hang:  # no setting is to blame, and the report lists it as a known risk
        judge(show_in_summary(check("default_publisher_outage", True, describe_outage(publisher))))
        return
    limit = rmq_observe.limit("publishing")
    diagnosis = diagnose_all(rmq_observe.diagnose, [Symptom.NOT_RETRIED, Symptom.DEAD_BROKER])
    recovered = check("default_publisher_recovers", publisher.served_at_last, describe_outage(publisher), timed=True)
    in_time = check_time(
        "default_publisher_resumes_in_time",
        publisher.outage,
        limit,
        subject=PUBLISHER,
        action="get a confirm",
        diagnosis=diagnosis,
    )
    judge(in_time, show_in_summary(recovered))


@scenario("K12", kind="demonstration", requires=["stranded_publishers"], observes=[kill_leader_node])
def test_default_publisher_outage_after_quorum_leader_kill_is_measured(rmq_observe):
    """A quorum queue's leader gets SIGKILL under a publisher that awaits each confirm with no timeout of its own.
    This release series may never send the pending confirm, so the outage is reported and has no limit."""
    publisher = rmq_observe(kill_leader_node).default_publisher

    require(publisher, NO_PUBLISHER)
    measured = publisher.outage > 0 or publisher.served_at_last  # a new leader may be there before the next message
    judge(show_in_summary(check("default_publisher_outage", measured, describe_outage(publisher))))


@scenario(
    "K13",
    title="after the VIP has moved, ordinary clients wait no longer than their heartbeat explains",
    situation="VIP moved under clients without timers",
    traits=["drops_vip"],
    profile="nightly",
    requires=["vip_amqp", "two_balancers"],
    observes=[move_vip_and_await_heartbeats],
)
def test_waits_of_ordinary_clients_stay_within_the_gates_bounds(rmq_observe):
    """keepalived gets SIGTERM on the VIP's holder. The gate only bounds what follows; this test sits it out."""
    move = rmq_observe(move_vip_and_await_heartbeats)

    judge(*check_bounds(move.record))
    rmq_observe.verify_safety(move.history)


@scenario(
    "K13",
    kind="demonstration",
    profile="nightly",
    variant="kept-sessions",
    requires=["vip_amqp", "two_balancers"],
    observes=[move_vip_and_await_heartbeats],
)
def test_old_holders_sessions_keep_messages_until_their_heartbeats_expire(rmq_observe):
    """Nothing ends the sessions of the VIP's old holder, so the broker keeps a consumer's prefetched messages there."""
    record = rmq_observe(move_vip_and_await_heartbeats).record

    delay = record.history.longest_delay
    reason = f"the oldest message took {delay:.1f} s to arrive (expected more than a heartbeat, {record.heartbeat} s)"
    judge(check("messages_are_held", delay > record.heartbeat, reason), *check_bounds(record))


@scenario(
    "K4",
    title="a consumer resubscribes after losing its broker or the VIP, leaving no stale consumer",
    situation="consumer's connection lost",
    profile="nightly",
    observes=[kill_broker_of_clients],
)
def test_consumer_resubscribes_after_its_broker_is_killed(rmq_observe):
    """The consumer's node gets SIGKILL; its replicated queue is led elsewhere. No stale subscription may remain."""
    kill = rmq_observe(kill_broker_of_clients)

    expected = kill.consumers_started
    require(kill.consumers_before == expected, f"{kill.consumers_before} of {expected} consumers were subscribed")

    limit = rmq_observe.limit("recovery")
    reason = f"the broker counts {format_count(kill.consumers_after, 'consumer')}; expected {expected}"
    deliveries_resume = check_time(
        "deliveries_flow_again",
        kill.delivered_again_after,
        limit,
        subject=kill.consumer_on_victim,
        action="get a delivery again",
        history=kill.history,
    )
    subscribed_once = check("subscribed_once_again", kill.consumers_after == expected, reason, timed=True)
    judge(deliveries_resume, subscribed_once)
    rmq_observe.verify_service(kill.history)


@scenario("K4", profile="nightly", requires=["vip_amqp", "two_balancers"], seconds=43, faults=[keepalived_stopped])
def test_consumers_resubscribe_after_vip_move_and_stale_ones_expire(rmq_stage):
    """The VIP moves away from a running HAProxy, whose sessions may stay until their heartbeats expire."""
    cluster = rmq_stage.cluster
    holder = rmq_stage.vip.holder()
    workload = rmq_stage.workload_led_by(cluster.nodes[0], quorum_home=cluster.nodes[1]).shorten_heartbeats()
    queue_consumers = len(workload.queues)
    all_consumers = queue_consumers + 1  # the workload also has a consumer that holds messages

    with workload.running():
        subscriptions = await_more_subscriptions(cluster, workload.queues, than=queue_consumers)
        with rmq_stage.chaos.inject(keepalived_stopped(holder, rmq_stage.vip)):
            moved_at = find_injection_time(rmq_stage.events)
            if find_successor(rmq_stage, holder):
                workload.await_progress(within=seconds(15))
            expiry = watch_stale_subscriptions(cluster, workload.queues, expected=subscriptions, since=moved_at)
        workload.await_progress(within=seconds(15))

    reconnected = find_clients(rmq_stage.events, ClientEventKind.CONNECTED, since=moved_at)
    reconnected_consumers = [name for name in reconnected if name.startswith(CONSUMER_PREFIX)]
    require(subscriptions == all_consumers, f"{subscriptions} of {all_consumers} consumers were subscribed under load")
    require(reconnected_consumers, "no consumer had to subscribe again when the VIP moved")

    judge(check_no_stale_subscription(expiry, expected=subscriptions))
    verify(workload.history, *build_checkers(rmq_stage.budget, BALANCER_FAILOVER, build_diagnoser(rmq_stage)))


def check_no_stale_subscription(expiry: SubscriptionExpiry, *, expected: int) -> Verdict:
    subscriptions = format_count(expiry.final_count, "subscription")
    reason = (
        f"{subscriptions} {expiry.took:.1f} s after the fault (at most {expiry.peak_count} meanwhile); "
        f"expected {expected}, as before it"
    )
    return check("no_zombie_consumer", expiry.final_count == expected, reason, timed=True)


@scenario(
    "K9",
    title="clients reconnect in time using a node list, a short-lived DNS name or the entry point",
    situation="clients' broker killed",
    traits=["kills_broker"],
    profile="nightly",
    observes=[kill_broker_of_clients],
)
def test_clients_reconnect_by_node_list_dns_name_and_entry_point(rmq_observe):
    """A node gets SIGKILL under three publishers, which use a list of all nodes, a name that is then repointed, and
    the entry point. Their replicated queue is led elsewhere, and each must get a confirm again in time."""
    kill = rmq_observe(kill_broker_of_clients)

    for way, was_connected in kill.on_victim_before.items():
        require(was_connected, f"the client that connects {way} was not on the killed broker")

    detail = format_seconds({**kill.back_after, "name change": kill.name_changed_after})
    slowest = max(kill.back_after.values())
    limit = rmq_observe.limit("recovery")
    in_time = check_time(
        "clients_reconnect_in_time",
        slowest,
        limit,
        subject="the slowest client",
        action="get a confirm again",
        detail=detail,
        history=kill.history,
    )
    judge(in_time)
    rmq_observe.verify_service(kill.history)


@scenario(
    "K11",
    kind="demonstration",
    title="unsafe client settings lose messages where a careful client loses none",
    situation="broker of unsafe clients killed",
    traits=["kills_broker"],
    profile="nightly",
    observes=[kill_broker_of_unsafe_clients],
)
def test_publishing_without_confirms_loses_messages_silently(rmq_observe):
    """The publisher's node is frozen while 200 or more messages are sent, then gets SIGKILL. The queue is elsewhere."""
    kill = rmq_observe(kill_broker_of_unsafe_clients)

    sent = f"{format_count(kill.sent_while_frozen, 'message')} went to the frozen broker"
    require(kill.sent_while_frozen >= SENT_WHILE_FROZEN, f"only {sent}")
    require(kill.unconfirmed.delivered.count(), "no message that was published without confirms was delivered")
    require(not kill.left, f"the queue still holds {format_count(kill.left, 'message')}")

    lost = f"{kill.never_arrived} of {kill.unconfirmed.attempted} messages never arrived (expected at least 1)"
    judge(check("loss_is_seen", kill.never_arrived > 0, f"{lost}; {sent}"))


@scenario("K11", profile="nightly", observes=[kill_broker_of_unsafe_clients])
def test_auto_ack_loses_messages_when_the_consumers_node_is_killed(rmq_observe):
    """The consumer's node is frozen, then gets SIGKILL, while it relays a backlog from a queue on another node."""
    kill = rmq_observe(kill_broker_of_unsafe_clients)

    require(
        0 < kill.taken_before_freeze < BACKLOG,
        f"the consumer had {kill.taken_before_freeze} of {BACKLOG} messages when the broker froze",
    )
    require(not kill.left, f"the queue still holds {format_count(kill.left, 'message')}")
    judge(loss_is_seen(kill.auto_acked, at_least=1))


@scenario("K11", profile="nightly", observes=[kill_broker_of_unsafe_clients])
def test_confirmed_transient_messages_are_lost_in_a_broker_kill(rmq_observe):
    """An unreplicated queue's node gets SIGKILL. Its 300 transient messages must be lost, 50 persistent ones kept."""
    kill = rmq_observe(kill_broker_of_unsafe_clients)

    delivered = kill.persistent.delivered.count()
    require(
        delivered == PERSISTENT_MESSAGES,
        f"the queue was not drained: {delivered} of {PERSISTENT_MESSAGES} persistent messages arrived",
    )
    judge(loss_is_seen(kill.transient, at_least=kill.transient.confirmed.count()))


@scenario("K11", profile="nightly", observes=[kill_broker_of_unsafe_clients])
def test_exchange_without_bindings_accepts_and_drops_a_message(rmq_observe):
    """With no fault, the management API must answer ``routed: false``, and refuse a get from an undeclared queue."""
    unroutable = rmq_observe(kill_broker_of_unsafe_clients).unroutable

    is_unrouted = unroutable.published == {"routed": False}
    outcome = "reported" if is_unrouted else "did not report"
    routing_reason = f"the broker {outcome} the message as accepted but unrouted"
    refusal = f"a get from an undeclared queue must be refused as not found; the response was: {unroutable.got}"
    judge(
        check("message_is_unrouted", is_unrouted, routing_reason),
        check("an_undeclared_queue_is_refused", is_not_found(unroutable.got), refusal),
    )


@scenario("K11", kind="promise", profile="nightly", observes=[kill_broker_of_unsafe_clients])
def test_client_with_confirms_and_manual_acks_loses_nothing(rmq_observe):
    """A node is frozen, then gets SIGKILL, under clients that use confirms, persistent messages and manual
    acknowledgements, and that reconnect. Their unreplicated queue is on another node."""
    kill = rmq_observe(kill_broker_of_unsafe_clients)

    rmq_observe.verify_safety(kill.careful)
