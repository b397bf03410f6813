"""Node failure: the effect on queues and clients when one broker is killed, stopped or frozen.

The *victim* is the broker that fails, and the *keeper* one that keeps running. A queue's *home* is the broker on which
it is declared, and which leads it at first.
"""

from collections.abc import Sequence

import pytest

from pytest_rmqha.probes.balancers.detection import check_misrouted, omit_attempts_routed_to_victim
from pytest_rmqha.probes.balancers.marked_down import await_victim_marked_down
from pytest_rmqha.probes.balancers.reaction import await_lasting_service
from pytest_rmqha.probes.events import find_injection_time, require_graceful_stops
from pytest_rmqha.probes.queues import unreplicated_queues as plain
from pytest_rmqha.probes.queues.failover import check_leader_has_changed, check_leader_was_in_sync
from pytest_rmqha.probes.queues.held_batches import BATCH
from pytest_rmqha.probes.queues.single_active_consumer import add_consumer_timeout_cost
from pytest_rmqha.probes.queues.unreplicated_queues import UnreplicatedQueues, is_out_of_reach
from pytest_rmqha.probes.waits import await_counter, read_counter
from pytest_rmqha.testing import (
    ClientEventKind,
    Count,
    Event,
    EventKind,
    Node,
    Series,
    ServiceState,
    Stage,
    Symptom,
    Verdict,
    Workload,
    await_match,
    check,
    check_time,
    clock,
    diagnose_all,
    find_clients,
    find_event,
    find_stream,
    format_groups,
    format_names,
    format_remaining,
    frozen,
    host_killed,
    judge,
    killed,
    list_client_events,
    loss_is_seen,
    read_end_time,
    require,
    scenario,
    seconds,
    stopped,
)

from .follower_killed import MESSAGES, a_followers_node_is_killed
from .leader_killed import PLAIN_PERSISTENT, kill_leader_node
from .unacknowledged_messages import (
    BATCH_QUEUES,
    SINGLE_MESSAGE_QUEUES,
    kill_leader_with_unsettled_messages,
    the_leaders_app_is_stopped,
)

pytestmark = pytest.mark.rmq_requires("majority")

KILLED_WITHIN = 2.0  # seconds; the engine needs 0.2 s for a kill, on a busy machine more than 1 s
EARLIEST_DETECTION = 0.75  # a silent peer is detected after 0.75 to 1.25 times the tick time


@scenario(
    "N1",
    title="a synchronised replica takes over from a killed queue leader",
    situation="queue leader killed",
    expects="leader_killed",
    traits=["dead_broker", "kills_broker"],
    requires=["quorum"],
    on_servers=True,
    seconds=18,
    faults=[killed],
    under_load=True,
)
def test_killing_the_leader_promotes_a_synced_mirror_and_elects_a_quorum_leader(rmq_stage):
    """The node that leads a mirrored and a quorum queue gets SIGKILL under load. Other nodes must take both over."""
    cluster = rmq_stage.cluster
    victim = rmq_stage.choose_broker_with_clients(preferred=cluster.nodes[1])
    mirrored = rmq_stage.replicated("ha.load", home=victim)  # on a stack without mirrors, this is a quorum queue
    quorum = rmq_stage.quorum("quorum.load", home=victim)
    workload = rmq_stage.workload(mirrored, quorum, rate=20)  # messages per second to each queue
    rmq_stage.add_backlog(workload, victim)  # queued and unacknowledged messages, which the kill could destroy
    synced_peers = cluster.replicas(mirrored).in_sync - {victim.name}

    with workload.running(), rmq_stage.chaos.inject(killed(cluster, victim)):
        promoted = cluster.await_leader(mirrored, other_than=victim, within=seconds(15))
        elected = cluster.await_leader(quorum, other_than=victim, within=seconds(15))
        # The victim stays down until the balancers have noticed, and clients are still served after that.
        led_at = clock.now()
        await_victim_marked_down(rmq_stage, victim)
        await_lasting_service(rmq_stage, workload, since=led_at)

    judge(check_leader_was_in_sync(promoted, synced_peers, rmq_stage.series), check_leader_has_changed(elected, victim))
    # A balancer may route new connections to the victim until it notices the kill. Scenario N5 judges those attempts.
    history = omit_attempts_routed_to_victim(rmq_stage, workload.history)
    rmq_stage.verify_service(history)


@scenario(
    "N2",
    title="a stopped queue leader hands over without message loss",
    situation="queue leader stopped",
    expects="leader_stopped",
    traits=["dead_broker"],
    requires=["quorum"],
    on_servers=True,
    seconds=18,
    faults=[stopped],
    under_load=True,
)
def test_stopping_the_leader_hands_its_queues_over_without_loss(rmq_stage):
    """The leaders' node gets SIGTERM under load. A synchronised mirror and a quorum queue follower must take over."""
    cluster = rmq_stage.cluster
    victim = rmq_stage.choose_broker_with_clients(preferred=cluster.nodes[-1])
    workload = rmq_stage.workload_led_by(victim)
    mirrored, quorum = workload.queues
    synced_peers = cluster.replicas(mirrored).in_sync - {victim.name}
    rmq_stage.add_backlog(workload, victim)

    with workload.running(), rmq_stage.chaos.inject(stopped(cluster, victim)):
        promoted = cluster.await_leader(mirrored, other_than=victim, within=seconds(15))
        elected = cluster.await_leader(quorum, other_than=victim, within=seconds(15))
        await_lasting_service(rmq_stage, workload, since=clock.now())

    history = omit_attempts_routed_to_victim(rmq_stage, workload.history)
    judge(
        check_leader_was_in_sync(promoted, synced_peers, rmq_stage.series, ends="shutdown"),
        check_leader_has_changed(elected, victim),
    )
    rmq_stage.verify_service(history)
    require_graceful_stops(rmq_stage.events)


@scenario(
    "N17",
    title="a queue leader is replaced when its host becomes unreachable",
    situation="queue leader's host down",
    traits=["dead_broker", "kills_broker"],
    profile="nightly",
    requires=["quorum"],
    seconds=19,
    faults=[host_killed],
)
def test_leader_is_replaced_when_its_host_is_killed(rmq_stage):
    """The host of both queue leaders is killed, so peers, balancers and clients time out instead of being refused."""
    cluster = rmq_stage.cluster
    victim = choose_host_to_kill(rmq_stage)
    workload = rmq_stage.workload_led_by(victim)
    mirrored, quorum = workload.queues
    synced_peers = cluster.replicas(mirrored).in_sync - {victim.name}

    with workload.running(), rmq_stage.chaos.inject(host_killed(cluster, victim)):
        promoted = cluster.await_leader(mirrored, other_than=victim, within=seconds(15))
        elected = cluster.await_leader(quorum, other_than=victim, within=seconds(15))
        workload.await_progress(within=seconds(15))

    judge(check_leader_was_in_sync(promoted, synced_peers, rmq_stage.series), check_leader_has_changed(elected, victim))
    rmq_stage.verify_service(workload.history)


def choose_host_to_kill(stage: Stage) -> Node:
    """Return the last broker whose host has neither the VIP nor the only proxy. V2 and G13 kill such a host."""
    candidates = list(stage.cluster.nodes)
    proxies = stage.vip.holders() if stage.has_vip else stage.entry_proxies
    if len(proxies) == 1:
        candidates = [node for node in candidates if node.address != proxies[0].address]
    return candidates[-1]


@scenario("N1", requires=["quorum"], on_servers=True, observes=[kill_leader_node])
def test_clients_are_served_in_time_when_a_busy_leader_is_killed(rmq_observe):
    """The node also has a burst of publishes and clients of other queues, and misses declarations while it is down."""
    kill = rmq_observe(kill_leader_node)

    rmq_observe.verify_service(kill.history)


@scenario(
    "N5",
    title="clients of a killed broker reconnect, and queues led elsewhere are unaffected",
    situation="clients' broker killed",
    expects="leader_killed",
    traits=["dead_broker", "kills_broker"],
    requires=["quorum"],
    on_servers=True,
    observes=[kill_leader_node],
)
def test_clients_of_killed_node_reconnect_and_other_leaders_stay(rmq_observe):
    """A node gets SIGKILL while its clients publish to a replicated queue on another node, whose leader must stay."""
    kill = rmq_observe(kill_leader_node)

    require(kill.clients_on_victim, "no client of the queue led elsewhere was connected to the killed node")

    before = kill.other_leader_before
    after = kill.other_leader_after
    reason = f"a queue on another node was led by {before}, then by {after}; its leader must not change"
    leader_stays = check("a_queue_led_elsewhere_is_untouched", before == after, reason, timed=True)

    missing = sorted(set(kill.clients_on_victim) - kill.reconnected)
    reason = f"{len(missing)} of {len(kill.clients_on_victim)} clients of the killed {kill.victim} did not reconnect"
    count = Count(len(missing), "clients")
    diagnosis = diagnose_all(rmq_observe.diagnose, [Symptom.NOT_RETRIED, Symptom.DEAD_BROKER])
    clients_reconnect = check("clients_of_the_killed_node_reconnect", not missing, reason, diagnosis, count, timed=True)

    limit = rmq_observe.limit("connecting")
    new_connections = check_misrouted(kill.misrouted, kill.detection.amqp, limit, rmq_observe.diagnose)
    judge(leader_stays, clients_reconnect, *new_connections)
    rmq_observe.verify_safety(kill.history)


@scenario(
    "N15",
    kind="demonstration",
    title="an unreplicated queue is down with its node and keeps only durable, persistent data",
    situation="unreplicated queue's node down",
    expects="unmirrored",
    requires=["quorum"],
    observes=[kill_leader_node],
)
def test_unreplicated_queue_is_unavailable_until_its_killed_node_returns(rmq_observe, rmq_series):
    """The node of a durable classic queue gets SIGKILL. A redeclaration must fail with NOT_FOUND or time out.
    Once the node is back, every node must report the queue's 200 persistent messages."""
    kill = rmq_observe(kill_leader_node)

    judge(check_unavailable(kill.unreplicated_response, rmq_series))

    counts = kill.unreplicated_counts
    is_complete = all(count == PLAIN_PERSISTENT for count in counts.values())
    reason = f"messages in the unmirrored queue, by node: {format_remaining(counts)}; expected {PLAIN_PERSISTENT}"
    judge(check("persistent_messages_remain", is_complete, reason))
    rmq_observe.verify_service(kill.history)


@scenario(
    "N3",
    title="killing a mirror or follower does not move the queue leader",
    situation="mirror or follower killed",
    traits=["dead_broker", "kills_broker"],
    profile="nightly",
    requires=["quorum"],
    observes=[a_followers_node_is_killed],
)
def test_killing_a_mirror_and_follower_leaves_the_leaders_where_they_are(rmq_observe):
    """A node that leads neither loaded queue gets SIGKILL. Once back, it must resynchronise its replicas of both."""
    kill = rmq_observe(a_followers_node_is_killed)

    for queue, before in kill.before.items():
        require(kill.victim in before.in_sync - {before.leader}, f"{kill.victim} was not a follower of {queue}")
        require(kill.victim not in kill.during[queue].in_sync, f"{queue} still listed {kill.victim} as synchronised")

        leaders = (before.leader, kill.during[queue].leader, kill.after[queue].leader)
        succession = ", then ".join(leader or "unknown" for leader in leaders)
        reason = f"the leader of a test queue was {succession}; it must not change"
        judge(check("the_leader_stays", set(leaders) == {before.leader}, reason, timed=True))

        in_sync = kill.after[queue].in_sync
        reason = f"a test queue was synchronised on {format_names(in_sync)}; {kill.victim} must be among them"
        judge(check("follower_resynchronises", kill.victim in in_sync, reason))
    rmq_observe.verify_service(kill.history)


@scenario(
    "N16",
    title="a queue is usable through a node other than its home node",
    situation="no fault (clients on another node)",
    traits=["dead_broker"],
    profile="nightly",
    requires=["quorum"],
    observes=[a_followers_node_is_killed],
)
def test_queue_serves_clients_through_its_leader_and_through_another_node(rmq_observe):
    """An unreplicated, a quorum and, if available, a mirrored queue must each carry 3,000 messages by both routes.
    A follower's node gets SIGKILL only afterwards, which must lose no confirmed message."""
    kill = rmq_observe(a_followers_node_is_killed)

    for route in kill.measurements:
        peers = route.find_peers(kill.history)
        require(peers == {route.through.address}, f"{route} went through {format_names(peers)}")
    elsewhere = [route for route in kill.measurements if not route.is_leader]
    through_leader = [route for route in kill.measurements if route.is_leader]
    is_paired = bool(elsewhere) and len(elsewhere) == len(through_leader)
    require(is_paired, "each queue must be measured through its leader and through another node")

    works = all(route.confirmed == route.delivered == MESSAGES for route in kill.measurements)
    routes = ", ".join(str(route) for route in kill.measurements)
    reason = f"each route must confirm and deliver {MESSAGES} messages: {routes}"
    judge(check("a_queue_works_through_any_node", works, reason))
    rmq_observe.verify_service(kill.history)


@scenario(
    "N4",
    title="a message confirmed just before the leader is killed survives",
    situation="queue leader killed just after a confirm",
    expects="leader_killed",
    traits=["kills_broker"],
    profile="nightly",
    requires=["quorum"],
    observes=[kill_leader_with_unsettled_messages],
)
def test_a_message_confirmed_just_before_the_leader_dies_is_on_the_survivors(rmq_observe):
    """A mirrored (if available) and a quorum queue each confirm one message; within 2 s their leader gets SIGKILL."""
    kill = rmq_observe(kill_leader_with_unsettled_messages)

    require(kill.killed_after < KILLED_WITHIN, f"the kill came too late, {kill.killed_after:.2f} s after the confirm")

    reason = f"expected 1 delivery each: {format_names(kill.single_deliveries)}"
    is_delivered = kill.single_deliveries == dict.fromkeys(SINGLE_MESSAGE_QUEUES, 1)
    judge(check("confirmed_message_is_delivered", is_delivered, reason))

    unmoved = [queue for queue in SINGLE_MESSAGE_QUEUES if kill.leaders[queue] == kill.victim]
    reason = f"every queue must get a new leader; still led by the killed {kill.victim}: {format_names(unmoved)}"
    judge(check("another_leader_is_elected", not unmoved, reason, count=Count(len(unmoved), "queues")))
    rmq_observe.verify_service(kill.history)


def check_redeliveries(redelivered: int, series: Series) -> Verdict:
    """Check the redeliveries to a connected consumer: a promoted mirror repeats its batch, a quorum queue does not."""
    expected = BATCH if series.has_mirrors else 0
    reason = f"{redelivered} of {BATCH} messages were redelivered; expected {expected}"
    return check("redeliveries_to_connected_consumer", redelivered == expected, reason)


@scenario(
    "N7",
    title="unacknowledged messages are redelivered after the leader is killed",
    situation="leader killed, messages unacknowledged",
    expects="leader_killed",
    traits=["kills_broker"],
    profile="nightly",
    requires=["quorum"],
    observes=[kill_leader_with_unsettled_messages],
)
def test_unacknowledged_messages_are_redelivered_after_leader_kill(rmq_observe, rmq_series):
    """Two consumers each hold 50 unacknowledged messages when the node that leads their queues gets SIGKILL.
    One, on that node, reads a quorum queue. The other stays connected, and gets repeats only from a mirrored queue."""
    kill = rmq_observe(kill_leader_with_unsettled_messages)

    count_reason = f"messages by x-delivery-count: {format_names(kill.delivery_counts)}; expected 1: {BATCH}"
    repeated = {queue: batch.repeated.count() for queue, batch in kill.batches.items()}
    repeat_reason = f"redelivered: {format_names(repeated)}; expected {BATCH} each in {format_names(BATCH_QUEUES)}"
    unflagged = {queue: batch.unflagged.count for queue, batch in kill.batches.items()}
    flag_reason = f"redeliveries without the redelivered flag: {format_names(unflagged)} (limit 0)"
    judge(
        check_redeliveries(kill.redelivered, rmq_series),
        check("delivery_count_is_incremented", kill.delivery_counts == {1: BATCH}, count_reason),
        check("batch_is_redelivered", repeated == dict.fromkeys(BATCH_QUEUES, BATCH), repeat_reason),
        check("batch_is_flagged_as_redelivered", not any(unflagged.values()), flag_reason),
    )
    rmq_observe.verify_service(kill.history)


@scenario(
    "N18",
    title="the next consumer takes over when the single active consumer's broker is killed",
    situation="single active consumer's broker killed",
    traits=["kills_broker"],
    profile="nightly",
    requires=["quorum"],
    observes=[kill_leader_with_unsettled_messages],
)
def test_single_active_consumer_fails_over_when_its_broker_is_killed(rmq_observe):
    """A quorum queue has ``x-single-active-consumer``. The active consumer's node, not the leader's, gets SIGKILL.
    The waiting consumer must take over within the delivery limit plus any ``consumer_disconnected_timeout``."""
    kill = rmq_observe(kill_leader_with_unsettled_messages)

    require(kill.delivered_to_active, "the consumer on the killed broker was not the active one")

    took = kill.taken_over_after
    timeout = kill.consumer_timeout
    allowed = rmq_observe.limit("delivery").seconds + timeout
    verdict = check_time("standby_consumer_takes_over", took, allowed, "the standby consumer", "catch up")
    judge(add_consumer_timeout_cost(verdict, timeout))


@scenario(
    "N10",
    title="a freeze of half the tick time stalls publishers but causes no partition",
    situation="queue leader frozen briefly",
    profile="nightly",
    requires=["quorum"],
    seconds=6,
    faults=[frozen],
    ticks=0.5,
)
def test_a_freeze_of_half_the_tick_time_stalls_publishers_and_is_no_partition(rmq_stage):
    """Freeze the leader's node, as a paused virtual machine would, and resume it before its peers can give it up."""
    cluster = rmq_stage.cluster
    victim = cluster.nodes[1]
    workload = rmq_stage.workload_led_by(victim)
    leader_before = cluster.replicas("ha.load").leader
    tick_time = victim.tick_time()
    half_tick = tick_time / 2
    earliest_detection = tick_time * EARLIEST_DETECTION

    with workload.running():
        with rmq_stage.chaos.inject(frozen(cluster, victim)):
            frozen_at = hold_freeze(rmq_stage, half_tick)
        workload.await_progress(within=seconds(15))
        leader_after = cluster.replicas("ha.load").leader
        partitions = {str(node): list_partitions(node) for node in cluster.nodes}

    resumed_at = read_end_time(find_event(rmq_stage.events, EventKind.FAULT_HEALED))
    frozen_for = resumed_at - frozen_at
    require(
        half_tick <= frozen_for < earliest_detection,
        f"frozen for {frozen_for:.1f} s, not {half_tick:g} to {earliest_detection:g} s",
    )
    require(
        leader_before == victim.name,
        f"the test queue was led by {leader_before or 'no node'}, not by the frozen {victim.name}",
    )

    stalled = measure_longest_stall(workload, "ha.load", frozen_at, resumed_at)
    # A quorum queue's members may elect another leader within a second or two, which ends the stall.
    was_replaced = leader_after != victim.name and not rmq_stage.series.has_mirrors
    felt_the_freeze = stalled > half_tick / 2
    require(felt_the_freeze or was_replaced, f"the frozen leader's publisher stalled for only {stalled:.1f} s")

    if rmq_stage.series.has_mirrors:
        reason = f"the frozen {leader_before} must still lead the test queue; {leader_after or 'no node'} does"
        judge(check("the_leader_stays", leader_after == victim.name, reason, timed=True))
    reason = f"the freeze must not cause a partition; partitions by node: {format_groups(partitions)}"
    judge(check("a_short_freeze_is_no_partition", not any(partitions.values()), reason, timed=True))
    rmq_stage.verify_service(workload.history)


def hold_freeze(stage: Stage, half_tick: float) -> float:
    """Wait until ``half_tick`` seconds after the freeze began, and return when it began."""
    what = "half the tick time to pass"
    with stage.timeline.waiting(what):
        frozen_at = find_injection_time(stage.events)
        until = frozen_at + half_tick
        # Poll the clock often: if the freeze lasts too long, the peers give the broker up.
        await_match(clock.now, lambda now: now >= until, what=what, within=seconds(half_tick + 30), every=0.05)
    return frozen_at


def measure_longest_stall(workload: Workload, queue: str, start: float, end: float) -> float:
    """Return the seconds of the longest wait for a confirm from the queue that overlaps the given period."""
    publisher = workload.stream_of(queue)
    gaps = [gap for gap in workload.history.gaps if gap.kind == "publish" and gap.role == publisher]
    durations = [gap.seconds for gap in gaps if gap.start < end and gap.end > start]
    return max(durations, default=0.0)


def list_partitions(node: Node) -> set[str]:
    """Return the nodes from which any member is partitioned, in the view of this node."""
    peers: set[str] = set()
    for member in node.view().values():
        peers.update(str(peer) for peer in member.get("partitions") or ())
    return peers


@scenario(
    "N14",
    title="stop_app hands the queues over while the node stays reachable",
    situation="queue leader stopped by stop_app",
    expects="leader_stopped",
    profile="nightly",
    requires=["quorum"],
    observes=[the_leaders_app_is_stopped],
)
def test_stopping_the_app_hands_the_queues_over_while_the_node_stays_reachable(rmq_observe, rmq_series):
    """``rabbitmqctl stop_app`` runs on the leaders' node under load. Synchronised replicas must take over.
    A consumer on another node must get its 50 unacknowledged messages again only if its queue is mirrored."""
    stop = rmq_observe(the_leaders_app_is_stopped)

    require(stop.state == ServiceState.RUNNING, f"the broker's service was {stop.state}")
    require(stop.is_running == "false", f"the broker application may still run (the node answered {stop.is_running})")
    judge(
        check_leader_was_in_sync(stop.promoted, stop.synced_peers, rmq_series, ends="shutdown"),
        check_leader_has_changed(stop.elected, stop.victim),
    )
    judge(check_redeliveries(stop.redelivered, rmq_series))
    rmq_observe.verify_service(stop.history)


def check_unavailable(response: str, series: Series) -> Verdict:
    is_unavailable = is_out_of_reach(response, may_be_silent=not series.answers_for_dead_homes)
    reason = f"a queue must be unavailable while its node is down; the response was: {response}"
    return check("queue_is_unavailable", is_unavailable, reason)


def check_only_persistent_messages_survive(unreplicated: UnreplicatedQueues, series: Series) -> list[Verdict]:
    """Check that the durable queue waits for its node and keeps its persistent messages, and that the rest is gone."""
    home = unreplicated.home.name
    before = unreplicated.nodes_before
    is_only_at_home = before == {queue: {home} for queue in unreplicated.queues}
    require(is_only_at_home, f"the queues must be on {home} only: {format_groups(before)}")

    verdicts = [check_unavailable(response, series) for response in unreplicated.durable_responses]
    if plain.NON_DURABLE in unreplicated.queues:
        verdicts.append(check_non_durable_queue_moves(unreplicated))
    return [*verdicts, *check_durable_queue_returns(unreplicated), check_deliveries_after_outage(unreplicated)]


def check_non_durable_queue_moves(unreplicated: UnreplicatedQueues) -> Verdict:
    """Check that the non-durable queue could be declared on another node while its own was down."""
    home = unreplicated.home.name
    response = unreplicated.non_durable_response
    new_home = unreplicated.non_durable_home
    reason = f"redeclaration: {response}; the queue is on {new_home or 'no node'}, and must have left {home}"
    has_moved = response == plain.ACCEPTED and new_home not in (None, home)
    return check("non_durable_queue_moves", has_moved, reason)


def check_durable_queue_returns(unreplicated: UnreplicatedQueues) -> tuple[Verdict, ...]:
    """Check that the durable queue is back on its own node, and that every node counts its persistent messages."""
    home = unreplicated.home.name
    reported_counts = set(unreplicated.counts_after.values())
    count_reason = f"expected {plain.PERSISTENT} messages: {format_remaining(unreplicated.counts_after)}"
    node_reason = f"the queue is on {format_names(unreplicated.nodes_after)}; expected only {home}"
    return (
        check("persistent_messages_remain", reported_counts == {plain.PERSISTENT}, count_reason),
        check("durable_queue_stays_on_its_node", unreplicated.nodes_after == {home}, node_reason),
    )


def check_deliveries_after_outage(unreplicated: UnreplicatedQueues) -> Verdict:
    """Check the deliveries of each stream. A stream is named after its queue and its kind of message."""
    expected = {"durable.persistent": plain.PERSISTENT, "durable.transient": 0}
    if plain.NON_DURABLE in unreplicated.queues:
        expected |= dict.fromkeys(plain.VANISHING, 0)
        expected["nondurable.redeclared"] = plain.AFTER_REDECLARE
    reason = f"delivered: {format_names(unreplicated.delivered)}; expected {format_names(expected)}"
    return check("only_persistent_messages_survive", unreplicated.delivered == expected, reason)


@scenario("N15", profile="nightly", requires=["quorum"], observes=[])  # its experiment is a parameter
@pytest.mark.parametrize(
    "failure",
    [kill_leader_with_unsettled_messages, the_leaders_app_is_stopped],
    ids=["kill", "stop_app"],
)
def test_unreplicated_queue_keeps_persistent_messages(rmq_observe, rmq_series, failure):
    """The node of two classic queues gets SIGKILL or ``stop_app``. The durable one must be unavailable meanwhile and
    keep only its persistent messages. The non-durable one, where allowed, must vanish and be declarable elsewhere."""
    outage = rmq_observe(failure)

    judge(*check_only_persistent_messages_survive(outage.unreplicated, rmq_series))
    rmq_observe.verify_service(outage.history)


@scenario("N15", profile="nightly", requires=["quorum"], seconds=18, faults=[stopped])
def test_graceful_stop_keeps_persistent_messages_of_unreplicated_queue(rmq_stage):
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

    judge(*check_only_persistent_messages_survive(unreplicated, rmq_stage.series))
    rmq_stage.verify_service(workload.history)
    require_graceful_stops(rmq_stage.events)


@scenario(
    "N6",
    title="a consumer with x-cancel-on-ha-failover is cancelled and can resubscribe",
    situation="leader killed, x-cancel-on-ha-failover set",
    traits=["kills_broker"],
    profile="weekly",
    requires=["mirroring_policy"],
    seconds=40,
    faults=[killed],
)
def test_cancel_on_ha_failover_notifies_consumer_which_resubscribes(rmq_stage):
    """Kill a mirrored queue's leader under two consumers on another node. The cancelled one subscribes again."""
    keeper, victim, _ = rmq_stage.cluster.nodes
    queue = rmq_stage.replicated("ha.load", home=victim)
    opted_in = "asks"
    opted_out = "does.not.ask"
    workload = rmq_stage.workload(queue)

    with workload.running(consume=False):
        workload.consume(queue, role=opted_in, host=keeper.address, arguments={"x-cancel-on-ha-failover": True})
        workload.consume(queue, role=opted_out, host=keeper.address, arguments={"x-cancel-on-ha-failover": False})
        await_first_deliveries(rmq_stage, {opted_in, opted_out})
        with rmq_stage.chaos.inject(killed(rmq_stage.cluster, victim)):
            killed_at = find_injection_time(rmq_stage.events)
            rmq_stage.cluster.await_leader(queue, other_than=victim, within=seconds(15))
            workload.await_progress(within=seconds(15))

    judge(*check_cancellations(rmq_stage.events, killed_at, opted_in=opted_in, opted_out=opted_out))
    rmq_stage.verify_service(workload.history)


def await_first_deliveries(stage: Stage, consumers: set[str]) -> None:
    def list_served() -> set[str]:
        return {event.subject for event in stage.events if event.text == ClientEventKind.FIRST_DELIVERY}

    await_match(list_served, consumers.issubset, what="a message for each of the two consumers", within=seconds(15))


def check_cancellations(
    events: Sequence[Event], killed_at: float, *, opted_in: str, opted_out: str
) -> tuple[Verdict, ...]:
    """Check that only the consumer that opted in was cancelled, and that it was served again afterwards."""
    cancellations = list_client_events(events, ClientEventKind.CANCELLED, since=killed_at)
    cancelled_roles = [event.subject for event in cancellations]
    cancelled = {role: cancelled_roles.count(role) for role in (opted_in, opted_out)}
    reason = f"only a consumer that asks for it must be cancelled; cancellations: {format_names(cancelled)}"

    is_served = opted_in in find_clients(events, ClientEventKind.FIRST_DELIVERY, since=killed_at)
    outcome = "served" if is_served else "not served"
    served_reason = f"the consumer was {outcome} after it subscribed again"
    return (
        check("only_opted_in_consumer_is_cancelled", cancelled[opted_in] > 0 and not cancelled[opted_out], reason),
        check("cancelled_consumer_resubscribes", is_served, served_reason, timed=True),
    )


@scenario(
    "N8",
    kind="demonstration",
    title="automatic acknowledgement loses in-flight messages when the leader is killed",
    situation="leader killed, consumer using auto-ack",
    traits=["kills_broker"],
    profile="weekly",
    requires=["mirroring_policy"],
    seconds=45,
    faults=[frozen, killed],
)
def test_auto_ack_loses_messages_when_the_leader_is_killed(rmq_stage):
    """A mirrored queue's leader gets SIGKILL while a consumer on its node drains a backlog; some of it must be lost.
    The node is frozen briefly first, so that the mirrors process everything that it sent."""
    cluster = rmq_stage.cluster
    victim = cluster.nodes[1]
    queue = rmq_stage.mirrored("ha.auto-acked", home=victim)
    backlog = 12_000  # enough to outlast the broker
    warm_up = 1_500  # after this many deliveries, the mirrors are informed of each further one
    work = 0.002  # a consumer that keeps up with the broker may have nothing in flight
    workload = rmq_stage.workload(queue, quiet_clients=False)
    rmq_stage.expect_loss(queue, reason="they are acknowledged automatically")
    workload.prepare()
    workload.publish_some(queue, backlog, stream=queue, body=4_000, within=seconds(60))
    workload.consume(queue, role="acknowledges by itself", host=victim.address, ack=False, work=work, reconnect=False)

    what = f"{warm_up} deliveries from {queue}"
    await_counter(workload, queue, "delivered", warm_up, what=what, within=seconds(15), every=0.02)
    with rmq_stage.chaos.inject(frozen(cluster, victim)):
        delivered = read_counter(workload, queue, "delivered")
        with rmq_stage.chaos.inject(killed(cluster, victim)):
            cluster.await_leader(queue, other_than=victim, within=seconds(15))
            workload.consume(queue, role="takes the rest")
            cluster.await_messages(queue, 0, within=seconds(60))
    stream = find_stream(workload.collect(), queue)

    require(0 < delivered < backlog, f"the consumer had {delivered} of {backlog} messages when the leader froze")
    judge(loss_is_seen(stream, at_least=1))
