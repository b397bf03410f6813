"""Chapter 1, node failure: the effect on queues and clients when one broker is killed, stopped or frozen."""

import pytest
from experiments.node_failure.failover import await_failover, check_new_leaders
from experiments.node_failure.follower_killed import MESSAGES, a_followers_node_is_killed
from experiments.node_failure.leader_killed import PLAIN_PERSISTENT, the_leaders_node_is_killed
from experiments.node_failure.unacknowledged_messages import (
    BATCH,
    BATCHES,
    ONE,
    kill_leader_with_unsettled_messages,
    the_leaders_app_is_stopped,
)
from experiments.partitions.cuts import find_injection_time
from experiments.probes import unreplicated_queues as plain
from experiments.probes.unreplicated_queues import UnreplicatedQueues, is_out_of_reach
from experiments.waits import await_counter, read_counter

from pytest_rmqha.checkers.observed import observed
from pytest_rmqha.objectives import describe_consumer_timeout_cost
from pytest_rmqha.testing import (
    BROKER_FREEZE,
    BROKER_KILL,
    Count,
    Line,
    Node,
    ServiceState,
    Symptom,
    Verdict,
    await_match,
    build_checkers,
    check,
    check_time,
    clock,
    experiment,
    format_groups,
    format_list,
    format_names,
    format_remaining,
    frozen,
    host_killed,
    judge,
    killed,
    loss_is_seen,
    require,
    seconds,
    stopped,
    verify,
)
from pytest_rmqha.testing.checks import add_cost

pytestmark = pytest.mark.rmq_requires("majority")
RIGHT_AFTER = 2.0  # the engine needs 0.2 s for a kill, on a busy machine more than 1 s
EARLIEST = 0.75  # a silent peer is detected after 0.75 to 1.25 times the tick time


@pytest.mark.rmq_scenario("N1")
@pytest.mark.rmq_requires("quorum")
@pytest.mark.rmq_on_servers
def test_killing_the_leader_promotes_a_synced_mirror_and_elects_a_quorum_leader(
    rmq_observe, rmq_budget, rmq_diagnose, rmq_series
):
    """One node leads a quorum queue and a mirrored one (``ha-mode: all``, automatic sync, ``when-synced`` promotion).
    It gets SIGKILL under load. On a stack without mirroring, both are quorum queues."""
    seen = rmq_observe(the_leaders_node_is_killed)

    judge(*check_new_leaders(seen.failover, rmq_series))
    verify(seen.history, *build_checkers(rmq_budget, BROKER_KILL, rmq_diagnose))


@pytest.mark.rmq_scenario("N2")
@pytest.mark.rmq_requires("quorum")
@pytest.mark.rmq_on_servers
@experiment(seconds=18, under_load=True)
def test_stopping_the_leader_hands_its_queues_over_without_loss(rmq_stage, rmq_budget, rmq_diagnose):
    """The leaders' node gets SIGTERM under load. A synchronised mirror and another quorum queue member must take over."""
    victim = rmq_stage.cluster.nodes[-1]
    workload = rmq_stage.workload_led_by(victim)
    in_sync = rmq_stage.cluster.replicas("ha.load").in_sync

    with workload.running(), rmq_stage.chaos.inject(stopped(rmq_stage.cluster, victim)):
        failover = await_failover(rmq_stage.cluster, victim, in_sync)
        workload.await_progress(within=seconds(15))

    judge(*check_new_leaders(failover, rmq_stage.line, ends="shutdown"))
    verify(workload.history, *build_checkers(rmq_budget, BROKER_KILL, rmq_diagnose))


@pytest.mark.rmq_scenario("N17")
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_requires("quorum")
@experiment(seconds=19)
def test_a_leader_whose_host_is_gone_is_replaced_although_nobody_refuses_at_its_address(
    rmq_stage, rmq_budget, rmq_diagnose
):
    """The host of both queue leaders is killed, so peers, balancers and clients time out instead of being refused."""
    proxies = [proxy.address for proxy in rmq_stage.entry_proxies]
    *_, victim = (
        node for node in rmq_stage.cluster.nodes if proxies != [node.address]
    )  # G13 kills an only proxy's host
    workload = rmq_stage.workload_led_by(victim)
    in_sync = rmq_stage.cluster.replicas("ha.load").in_sync

    with workload.running(), rmq_stage.chaos.inject(host_killed(rmq_stage.cluster, victim)):
        failover = await_failover(rmq_stage.cluster, victim, in_sync)
        workload.await_progress(within=seconds(15))

    judge(*check_new_leaders(failover, rmq_stage.line))
    verify(workload.history, *build_checkers(rmq_budget, BROKER_KILL, rmq_diagnose))


@pytest.mark.rmq_scenario("N5")
@pytest.mark.rmq_requires("quorum")
@pytest.mark.rmq_on_servers
def test_clients_of_a_killed_node_reconnect_and_a_queue_led_elsewhere_is_untouched(
    rmq_observe, rmq_budget, rmq_diagnose
):
    """A node gets SIGKILL while its clients publish to a replicated queue on another node, whose leader must stay."""
    seen = rmq_observe(the_leaders_node_is_killed)

    require(seen.clients_on_victim, "no client of the queue led elsewhere was connected to the killed node")
    before, after = seen.leaders_elsewhere
    away = sorted(set(seen.clients_on_victim) - seen.reconnected)
    reason = f"clients of {seen.victim} must all reconnect; {len(away)} of {len(seen.clients_on_victim)} did not"
    reason += f": {format_list(away)}" if away else ""
    leader = f"a queue on another node was led by {before}, then by {after}; its leader must not change"
    count = Count(len(away), "clients")
    judge(
        check("a_queue_led_elsewhere_is_untouched", before == after, leader, timed=True),
        check(
            "clients_of_the_killed_node_reconnect", not away, reason, rmq_diagnose(Symptom.SESSIONS), count, timed=True
        ),
    )
    verify(seen.history, *build_checkers(rmq_budget, BROKER_KILL, rmq_diagnose))


@pytest.mark.rmq_scenario("N15")
@pytest.mark.rmq_requires("quorum")
def test_unreplicated_queue_is_unavailable_until_its_killed_node_returns(
    rmq_observe, rmq_budget, rmq_diagnose, rmq_series
):
    """The node of a durable classic queue gets SIGKILL. A redeclaration must fail with NOT_FOUND or time out.
    Once the node is back, every node must report the queue's 200 persistent messages."""
    seen = rmq_observe(the_leaders_node_is_killed)

    judge(check_unavailable(seen.plain_redeclared, rmq_series))
    expected, left = PLAIN_PERSISTENT, seen.plain_counts_after
    counts = f"messages in the unmirrored queue, by node: {format_remaining(left)}; expected {expected}"
    judge(check("persistent_messages_remain", left == dict.fromkeys(left, expected), counts))
    verify(seen.history, *build_checkers(rmq_budget, BROKER_KILL, rmq_diagnose))


@pytest.mark.rmq_scenario("N3")
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_requires("quorum")
def test_killing_a_mirror_and_follower_leaves_the_leaders_where_they_are(rmq_observe, rmq_budget, rmq_diagnose):
    """A node that leads neither loaded queue gets SIGKILL. Once restarted, it must resynchronise its replicas of both."""
    seen = rmq_observe(a_followers_node_is_killed)

    for queue, before in seen.before.items():
        require(seen.victim in before.in_sync - {before.leader}, f"{seen.victim} was not a follower of {queue}")
        require(seen.victim not in seen.during[queue].in_sync, f"{queue} still listed {seen.victim} as synchronised")
        leaders = (before.leader, seen.during[queue].leader, seen.after[queue].leader)
        reason = f"the leader of {queue} must not change; it was {', then '.join(one or 'unknown' for one in leaders)}"
        judge(check("the_leader_stays", set(leaders) == {before.leader}, reason, timed=True))
        in_sync = seen.after[queue].in_sync
        reason = f"{seen.victim} must resynchronise {queue}; synchronised: {format_names(in_sync)}"
        judge(check("follower_resynchronises", seen.victim in in_sync, reason))
    verify(seen.history, *build_checkers(rmq_budget, BROKER_KILL, rmq_diagnose))


@pytest.mark.rmq_scenario("N16")
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_requires("quorum")
def test_queue_serves_clients_through_its_leader_and_through_another_node(rmq_observe, rmq_budget, rmq_diagnose):
    """An unreplicated, a quorum and, if available, a mirrored queue must each carry 3,000 messages by both routes.
    A follower's node gets SIGKILL only afterwards, which must lose no confirmed message."""
    seen = rmq_observe(a_followers_node_is_killed)

    for route in seen.measurements:
        peers = route.find_peers(seen.history)
        require(peers == {route.through.address}, f"{route} went through {format_names(peers)}")
    elsewhere = [route for route in seen.measurements if not route.is_leader]
    is_paired = elsewhere and len(elsewhere) * 2 == len(seen.measurements)
    require(is_paired, "each queue must be measured through its leader and through another node")
    works = all(route.confirmed == route.delivered == MESSAGES for route in seen.measurements)
    reason = f"each route must confirm and deliver {MESSAGES} messages: {', '.join(map(str, seen.measurements))}"
    judge(observed("a_queue_works_through_any_node", works, reason))
    verify(seen.history, *build_checkers(rmq_budget, BROKER_KILL, rmq_diagnose))


@pytest.mark.rmq_scenario("N4")
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_requires("quorum")
def test_a_message_confirmed_just_before_the_leader_dies_is_on_the_survivors(rmq_observe, rmq_budget, rmq_diagnose):
    """A mirrored (if available) and a quorum queue each confirm one message; within 2 s their leader gets SIGKILL."""
    seen = rmq_observe(kill_leader_with_unsettled_messages)

    require(seen.killed_after < RIGHT_AFTER, f"the kill came too late, {seen.killed_after:.2f} s after the confirm")
    reason = f"expected 1 delivery each: {format_names(seen.one_delivered)}"
    judge(check("confirmed_message_is_delivered", seen.one_delivered == dict.fromkeys(ONE, 1), reason))
    led = [queue for queue in ONE if seen.leaders[queue] == seen.victim]
    reason = f"every queue must get a new leader; still led by the killed {seen.victim}: {format_names(led)}"
    judge(check("another_leader_is_elected", not led, reason, count=Count(len(led), "queues")))
    verify(seen.history, *build_checkers(rmq_budget, BROKER_KILL, rmq_diagnose))


def check_redeliveries(redelivered: int, line: Line) -> Verdict:
    """Check the redeliveries to a connected consumer: a promoted mirror repeats its batch, a quorum queue does not."""
    expected = BATCH if line.has_mirrors else 0
    reason = f"{redelivered} of {BATCH} messages were redelivered; expected {expected}"
    return check("redeliveries_to_connected_consumer", redelivered == expected, reason)


@pytest.mark.rmq_scenario("N7")
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_requires("quorum")
def test_a_prefetched_batch_is_requeued_when_the_leader_dies_and_comes_again_as_redelivered(
    rmq_observe, rmq_budget, rmq_diagnose, rmq_series
):
    """Two consumers each hold 50 unacknowledged messages when the node that leads their queues gets SIGKILL.
    One, on that node, reads a quorum queue. The other stays connected, and gets repeats only from a mirrored queue."""
    seen = rmq_observe(kill_leader_with_unsettled_messages)

    counts = f"messages by x-delivery-count: {format_names(seen.delivery_counts)}; expected 1: {BATCH}"
    repeated = {queue: batch.repeated.count() for queue, batch in seen.batches.items()}
    repeats = f"redelivered: {format_names(repeated)}; expected {BATCH} each in {format_names(BATCHES)}"
    unflagged = {queue: batch.unflagged.count for queue, batch in seen.batches.items()}
    flags = f"redeliveries without the redelivered flag: {format_names(unflagged)} (limit 0)"
    judge(
        check_redeliveries(seen.redelivered, rmq_series),
        check("delivery_count_is_incremented", seen.delivery_counts == {1: BATCH}, counts),
        check("batch_is_redelivered", repeated == dict.fromkeys(BATCHES, BATCH), repeats),
        check("batch_is_flagged_as_redelivered", not any(unflagged.values()), flags),
    )
    verify(seen.history, *build_checkers(rmq_budget, BROKER_KILL, rmq_diagnose))


@pytest.mark.rmq_scenario("N18")
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_requires("quorum")
def test_single_active_consumer_fails_over_when_its_broker_is_killed(rmq_observe, rmq_budget):
    """A quorum queue has ``x-single-active-consumer``. The active consumer's node, not the leader's, gets SIGKILL.
    The waiting consumer must take over within the delivery limit plus any ``consumer_disconnected_timeout``."""
    seen = rmq_observe(kill_leader_with_unsettled_messages)

    require(seen.delivered_to_active, "the consumer on the killed broker was not the active one")
    after, timeout = seen.taken_over_after, seen.consumer_timeout
    allowed = rmq_budget.of(BROKER_KILL, "delivery").seconds + timeout
    verdict = check_time("standby_consumer_takes_over", after, allowed, "the standby consumer", "catch up")
    judge(add_cost(verdict, describe_consumer_timeout_cost(timeout)))


@pytest.mark.rmq_scenario("N10")
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_requires("quorum")
@experiment(seconds=6)
def test_a_freeze_of_half_the_tick_time_stalls_publishers_and_is_no_partition(rmq_stage, rmq_budget, rmq_diagnose):
    """Freeze the leader's node, as a paused virtual machine would, and resume it before its peers can give it up."""
    cluster, victim = rmq_stage.cluster, rmq_stage.cluster.nodes[1]
    workload = rmq_stage.workload_led_by(victim)
    before, tick_time = cluster.replicas("ha.load").leader, victim.tick_time()
    half, noticed, what = tick_time / 2, tick_time * EARLIEST, "half the tick time to pass"

    with workload.running():
        with rmq_stage.chaos.inject(frozen(cluster, victim)), rmq_stage.timeline.waiting(what):
            frozen_at = find_injection_time(rmq_stage.events)
            await_match(clock.now, lambda at: at >= frozen_at + half, what=what, within=seconds(half + 30), every=0.05)
        workload.await_progress(within=seconds(15))
        after = cluster.replicas("ha.load").leader
        partitions = {str(node): list_partitions(node) for node in cluster.nodes}

    resumed_at = next(e.at + float(str(e.data["took"])) for e in rmq_stage.events if e.kind == "fault.healed")
    frozen_for = resumed_at - frozen_at
    require(half <= frozen_for < noticed, f"frozen for {frozen_for:.1f} s, not {half:g} to {noticed:g} s")
    require(before == victim.name, f"ha.load was led by {before or 'no node'}, not by the frozen {victim.name}")
    gaps = [gap for gap in workload.history.gaps if gap.kind == "publish" and gap.role == workload.stream_of("ha.load")]
    stalled = max((gap.seconds for gap in gaps if gap.start < resumed_at and gap.end > frozen_at), default=0.0)
    # A quorum queue's members may elect another leader within a second or two, which ends the stall.
    was_replaced = after != victim.name and not rmq_stage.line.has_mirrors
    require(stalled > half / 2 or was_replaced, f"the frozen leader's publisher stalled for only {stalled:.1f} s")
    if rmq_stage.line.has_mirrors:
        reason = f"the frozen {before} must still lead ha.load; {after or 'no node'} does"
        judge(check("the_leader_stays", after == victim.name, reason, timed=True))
    reason = f"the freeze must not cause a partition; partitions by node: {format_groups(partitions)}"
    judge(check("a_short_freeze_is_no_partition", not any(partitions.values()), reason, timed=True))
    verify(workload.history, *build_checkers(rmq_budget, BROKER_FREEZE, rmq_diagnose))


def list_partitions(node: Node) -> set[str]:
    return {str(peer) for seen in node.view().values() for peer in seen.get("partitions") or ()}


@pytest.mark.rmq_scenario("N14")
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_requires("quorum")
def test_stopping_the_app_hands_the_queues_over_while_the_node_stays_reachable(
    rmq_observe, rmq_budget, rmq_diagnose, rmq_series
):
    """``rabbitmqctl stop_app`` runs on the leaders' node under load. Synchronised replicas must take over.
    A consumer on another node must get its 50 unacknowledged messages again only if its queue is mirrored."""
    seen = rmq_observe(the_leaders_app_is_stopped)

    require(seen.state == ServiceState.RUNNING, f"the broker's service was {seen.state}")
    require(seen.is_running == "false", f"the broker application may still run (the node answered {seen.is_running})")
    judge(*check_new_leaders(seen.failover, rmq_series, ends="shutdown"))
    judge(check_redeliveries(seen.redelivered, rmq_series))
    verify(seen.history, *build_checkers(rmq_budget, BROKER_KILL, rmq_diagnose))


def check_unavailable(response: str, line: Line) -> Verdict:
    is_unavailable = is_out_of_reach(response, may_be_silent=not line.answers_for_dead_homes)
    reason = f"a queue must be unavailable while its node is down; the response was: {response}"
    return check("queue_is_unavailable", is_unavailable, reason)


def check_only_persistent_messages_survive(seen: UnreplicatedQueues, line: Line) -> list[Verdict]:
    """Check that the durable queue waits for its node and keeps its persistent messages, and that all others are gone."""
    home, before = seen.home.name, seen.nodes_before
    require(before == {q: {home} for q in seen.queues}, f"the queues must be on {home} only: {format_groups(before)}")
    verdicts = [check_unavailable(response, line) for response in seen.durable_responses]
    expected = {"durable.persistent": plain.PERSISTENT, "durable.transient": 0}
    if plain.NON_DURABLE in seen.queues:
        expected |= dict.fromkeys(plain.VANISHING, 0) | {"nondurable.redeclared": plain.AFTER_REDECLARE}
        response, new_home = seen.non_durable_response, seen.non_durable_home
        reason = f"redeclaration: {response}; the queue is on {new_home or 'no node'}, and must have left {home}"
        has_moved = response == plain.ACCEPTED and new_home not in (None, home)
        verdicts.append(check("non_durable_queue_moves", has_moved, reason))
    counts = f"expected {plain.PERSISTENT} messages: {format_remaining(seen.counts_after)}"
    nodes = f"the queue is on {format_names(seen.nodes_after)}; expected only {home}"
    delivered = f"delivered: {format_names(seen.delivered)}; expected {format_names(expected)}"
    return [
        *verdicts,
        check("persistent_messages_remain", set(seen.counts_after.values()) == {plain.PERSISTENT}, counts),
        check("durable_queue_stays_on_its_node", seen.nodes_after == {home}, nodes),
        check("only_persistent_messages_survive", seen.delivered == expected, delivered),
    ]


@pytest.mark.rmq_scenario("N15")
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_requires("quorum")
@pytest.mark.parametrize(
    "failure",
    [kill_leader_with_unsettled_messages, the_leaders_app_is_stopped],
    ids=["kill", "stop_app"],
)
def test_unreplicated_queue_keeps_persistent_messages(rmq_observe, rmq_budget, rmq_diagnose, rmq_series, failure):
    """The node of two classic queues gets SIGKILL or ``stop_app``. The durable one must be unavailable meanwhile and
    keep only its persistent messages. The non-durable one, where allowed, must vanish and be declarable elsewhere."""
    seen = rmq_observe(failure)

    judge(*check_only_persistent_messages_survive(seen.unreplicated, rmq_series))
    verify(seen.history, *build_checkers(rmq_budget, BROKER_KILL, rmq_diagnose))


@pytest.mark.rmq_scenario("N15")
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_requires("quorum")
@experiment(seconds=18)
def test_graceful_stop_keeps_persistent_messages_of_unreplicated_queue(rmq_stage, rmq_budget, rmq_diagnose):
    """The node of two classic queues gets SIGTERM. The durable one must be unavailable meanwhile and keep only its
    persistent messages. The non-durable one, where allowed, must vanish and be declarable on another node."""
    keeper, *_, home = rmq_stage.cluster.nodes
    workload = rmq_stage.workload(rmq_stage.quorum("quorum.load", home=keeper))
    workload.prepare()
    unreplicated = UnreplicatedQueues(rmq_stage, workload, home)
    unreplicated.fill()

    with workload.running():
        with rmq_stage.chaos.inject(stopped(rmq_stage.cluster, home)):
            unreplicated.probe_during_outage()
            workload.await_progress(within=seconds(15))
        unreplicated.probe_after_outage()
    unreplicated.count_deliveries()

    judge(*check_only_persistent_messages_survive(unreplicated, rmq_stage.line))
    verify(workload.history, *build_checkers(rmq_budget, BROKER_KILL, rmq_diagnose))


@pytest.mark.rmq_scenario("N6")
@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_requires("mirroring_policy")
@experiment(seconds=40)
def test_a_consumer_that_asks_for_it_is_cancelled_on_fail_over_and_can_subscribe_again(
    rmq_stage, rmq_budget, rmq_diagnose
):
    """Kill a mirrored queue's leader under two consumers on another node. The cancelled one subscribes again."""
    keeper, victim, _ = rmq_stage.cluster.nodes
    queue, asks, does_not = rmq_stage.replicated("ha.load", home=victim), "asks", "does.not.ask"
    workload = rmq_stage.workload(queue)

    with workload.running(consume=False):
        for role in (asks, does_not):
            workload.consume(queue, role=role, host=keeper.address, arguments={"x-cancel-on-ha-failover": role == asks})
        await_match(
            lambda: {e.subject for e in rmq_stage.events if e.text == "first_delivery"},
            lambda roles: roles >= {asks, does_not},
            what="a message for each of the two consumers",
            within=seconds(15),
        )
        with rmq_stage.chaos.inject(killed(rmq_stage.cluster, victim)):
            killed_at = find_injection_time(rmq_stage.events)
            rmq_stage.cluster.await_leader(queue, other_than=victim, within=seconds(15))
            workload.await_progress(within=seconds(15))

    events = [(e.subject, e.text) for e in rmq_stage.events if e.kind == "client" and e.at > killed_at]
    cancelled = {role: events.count((role, "cancelled")) for role in (asks, does_not)}
    reason = f"only a consumer that asks for it must be cancelled; cancellations: {format_names(cancelled)}"
    is_served = (asks, "first_delivery") in events
    served = f"the consumer was {'' if is_served else 'not '}served after it subscribed again"
    judge(
        observed("only_opted_in_consumer_is_cancelled", cancelled[asks] > 0 and not cancelled[does_not], reason),
        check("cancelled_consumer_resubscribes", is_served, served, timed=True),
    )
    verify(workload.history, *build_checkers(rmq_budget, BROKER_KILL, rmq_diagnose))


@pytest.mark.rmq_scenario("N8")
@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_requires("mirroring_policy")
@experiment(seconds=45)
def test_automatic_acknowledgement_loses_what_was_on_its_way_when_the_leader_died(rmq_stage):
    """A mirrored queue's leader gets SIGKILL while a consumer on its node drains a backlog; some of it must be lost.
    The node is frozen briefly first, so that the mirrors and the consumer process everything that it sent."""
    cluster, victim = rmq_stage.cluster, rmq_stage.cluster.nodes[1]
    # The backlog outlasts the broker. Once deliveries are flowing, the mirrors are informed of each further one.
    queue, backlog, flowing = rmq_stage.mirrored("ha.auto-acked", home=victim), 12_000, 1_500
    workload = rmq_stage.workload(queue, quiet_clients=False)
    rmq_stage.expect_loss(queue, reason="they are acknowledged automatically")
    workload.prepare()
    workload.publish_some(queue, backlog, stream=queue, body=4_000, within=seconds(60))
    workload.consume(queue, role="acknowledges by itself", host=victim.address, ack=False, reconnect=False)

    what = f"{flowing} deliveries from {queue}"
    await_counter(workload, queue, "delivered", flowing, what=what, within=seconds(15), every=0.02)
    with rmq_stage.chaos.inject(frozen(cluster, victim)):
        taken = read_counter(workload, queue, "delivered")
        with rmq_stage.chaos.inject(killed(cluster, victim)):
            cluster.await_leader(queue, other_than=victim, within=seconds(15))
            workload.consume(queue, role="takes the rest")
            cluster.await_messages(queue, 0, within=seconds(60))
    stream = next(s for s in workload.collect().streams if s.name == queue)

    require(0 < taken < backlog, f"the consumer had {taken} of {backlog} messages when the leader froze")
    judge(loss_is_seen(stream, 1))
