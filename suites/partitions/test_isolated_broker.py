"""Partitions: links between brokers are cut cleanly (connections close) or silently (traffic is lost).

A *pinned* publisher connects directly to one broker and stays there. The *victim* is the broker that is cut off, and
the *keeper* one that stays in the majority. A time of infinity means that the awaited event did not happen.
"""

import dataclasses
import math
import re
from collections.abc import Callable

import pytest

from pytest_rmqha.probes.balancers.detection import omit_attempts_routed_to_victim
from pytest_rmqha.probes.balancers.reaction import await_lasting_service
from pytest_rmqha.probes.brokers.impaired_links import (
    ClusterStatusPolls,
    await_confirms,
    read_raft_term,
    read_toxics,
    require_one_way_cut,
    require_slower_confirms,
    watch_cluster_status,
)
from pytest_rmqha.probes.brokers.isolation import PAUSE_SYMPTOMS, IsolationWatch, check_minority_pause, verify_clients
from pytest_rmqha.probes.brokers.pauses import (
    await_any_pause,
    await_pause,
    confirm_timeout,
    detection_budget,
    observe_pauses,
    predict_partial_partition,
    recovery_budget,
    watch_paused,
)
from pytest_rmqha.probes.brokers.split import SplitRepair, check_no_repair
from pytest_rmqha.probes.events import find_injection_time
from pytest_rmqha.probes.waits import await_counter
from pytest_rmqha.testing import (
    BROKER_KILL,
    ISOLATED_BROKER,
    SILENT_PARTITION,
    STALL_SYMPTOMS,
    Budget,
    Count,
    Diagnoser,
    Diagnosis,
    EventKind,
    Fault,
    History,
    Node,
    Oracle,
    Stage,
    Stream,
    Symptom,
    Verdict,
    Workload,
    build_checkers,
    check,
    check_time,
    clock,
    count_lost,
    diagnose_all,
    find_last_event,
    find_stream,
    format_count,
    format_list,
    format_names,
    isolated,
    judge,
    loss_is_seen,
    measure_stall_after,
    one_way_cut,
    pair_cut,
    require,
    rule_out,
    scenario,
    seconds,
    slowed,
    verify,
)

from .cuts import Isolation, isolate_broker_silently
from .exclusive_queue import isolate_exclusive_queue
from .isolated_backend import NEWCOMERS, IsolatedBackend, isolate_backend, isolate_metadata_leader_silently

pytestmark = pytest.mark.rmq_requires("majority", "links")

ENOUGH_ATTEMPTS = 200  # publishes that must reach an isolated broker for its confirms to be judged
ENOUGH_ON_NEW_CHANNEL = 100
ENOUGH_STATUS_ANSWERS = 6
BASELINE_CONFIRMS = 400  # 2.7 s at the load's rate
MAX_ELECTIONS = 1
TICK_TIME_FACTOR = 1.5  # a silent peer is detected after 0.75 to 1.25 times the tick time
WATCH_AFTER_FIRST_PAUSE = seconds(6)  # the other broker of the pair follows within 5 s; a third must not

# Publishers on an isolated broker, whose channels were opened before or after the cut.
OLD_CHANNEL = "known"  # to a mirrored queue
NEW_CHANNEL = "fresh"  # to a mirrored queue
NEW_QUORUM_CHANNEL = "fresh, quorum"


@scenario(
    "P2",
    title="an isolated broker pauses and its clients continue on other brokers",
    situation="one broker isolated",
    expects="pause_minority",
    traits=["dead_broker", "cuts_network"],
    requires=["mnesia"],
    on_servers=True,
    seconds=14,
    faults=[isolated],
    under_load=True,
)
def test_a_cleanly_isolated_broker_pauses_and_its_clients_go_on_elsewhere(rmq_stage):
    """The queue leaders' node has its connections to all peers closed, and new ones refused, so it notices at once."""
    cluster = rmq_stage.cluster
    victim = rmq_stage.choose_broker_with_clients(preferred=cluster.nodes[-1])  # the first one has the idle clients
    workload = rmq_stage.workload_led_by(victim)
    rmq_stage.add_backlog(workload, victim, rmq_stage.quorum("quorum.backlog", home=victim))
    watch = IsolationWatch(rmq_stage, workload, victim)  # it adds clients on the victim, which will have to move

    # Toxiproxy closes the victim's links to its peers, and opens them again at the end of the block.
    with workload.running(), rmq_stage.chaos.inject(isolated(cluster, rmq_stage.links, victim)):
        watch.await_pause()
        watch.await_service_from_majority()

    # The victim must have paused in time, and no other broker.
    judge(*check_minority_pause(watch.pause, rmq_stage.limit("noticed"), rmq_stage.diagnose))
    # No message may be lost, and every client must have been served in time, once HAProxy knew of the pause.
    history = omit_attempts_routed_to_victim(rmq_stage, workload.history)
    verify_clients(rmq_stage, history, watch.pause, every_connection=True)


@scenario("P2", requires=["mnesia"], on_servers=True, observes=[isolate_broker_silently])
def test_a_silently_isolated_broker_pauses_and_its_clients_go_on_elsewhere(rmq_observe):
    """All traffic between one node and its peers is dropped with no TCP reset, so only ``net_ticktime`` reveals it."""
    isolation = rmq_observe(isolate_broker_silently)

    judge(*check_minority_pause(isolation.pause, rmq_observe.limit("noticed"), rmq_observe.diagnose))
    verify_clients(rmq_observe, isolation.through_the_vip, isolation.pause, every_connection=True)


def check_minority_confirms(isolation: Isolation | IsolatedBackend, diagnose: Diagnoser) -> Verdict:
    """Check a publisher that stays on its queue's isolated leader until that broker pauses or the partition ends."""
    pinned = find_stream(isolation.history, "pinned")
    require(
        isolation.attempted_while_cut >= ENOUGH_ATTEMPTS,
        f"only {isolation.attempted_while_cut} of {ENOUGH_ATTEMPTS} publishes reached the isolated broker",
    )
    require(pinned.confirmed.count(), "the publisher on the isolated broker received no confirm")

    lost = count_lost(pinned)
    reason = f"{format_count(lost, 'confirmed message')} lost (limit 0)"
    if not lost:  # a leader that loses messages goes on confirming until it restarts, long after this count
        confirms = format_count(isolation.confirmed_while_cut, "confirm")
        reason += f"; the leader gave {confirms} while the cut was being made or in effect"
    diagnosis = diagnose(Symptom.LOSS)
    return check("what_a_minority_confirms_survives", not lost, reason, diagnosis, Count(lost, "messages"))


@scenario(
    "P3",
    title="messages confirmed by an isolated broker survive, except on new channels to mirrored queues",
    situation="broker isolated, clients still publishing",
    expects="pause_minority",
    traits=["dead_broker", "cuts_network"],
    requires=["mnesia"],
    on_servers=True,
    observes=[isolate_broker_silently],
)
def test_messages_confirmed_by_isolated_mnesia_node_survive(rmq_observe, rmq_note):
    """All traffic between a replicated queue's leader and its peers is dropped with no TCP reset, until it pauses.
    A publisher stays on that node with a channel opened before the cut, and must lose no confirmed message."""
    isolation = rmq_observe(isolate_broker_silently)

    rmq_note(*isolation.user_traffic.notes)
    judge(check_minority_confirms(isolation, rmq_observe.diagnose))
    verify_clients(rmq_observe, isolation.through_the_vip, isolation.pause)
    if isolation.pause.has_happened:
        isolation.user_traffic.verify_waits(rmq_observe.limit("publishing"), rmq_observe.diagnose, SILENT_PARTITION)


def open_channel(workload: Workload, node: Node, queue: str, *, stream: str) -> None:
    """Start a publisher on ``node``, and wait for its first message. A confirm may never arrive."""
    workload.publish(queue, stream=stream, host=node.address, rate=50, window=5000, reconnect=False)
    await_counter(workload, stream, "attempted", what=f"the first message of {stream}", within=seconds(5))


def check_no_loss(name: str, channel: str, stream: Stream) -> Verdict:
    lost = count_lost(stream)
    reason = f"{channel} lost {lost} of {stream.confirmed.count()} confirmed messages (limit 0)"
    return check(name, not lost, reason, count=Count(lost, "messages"))


@scenario(
    "P3",
    kind="demonstration",
    profile="nightly",
    requires=["mirroring_policy"],
    seconds=29,
    faults=[isolated],
    ticks=1.25,
)
def test_new_channel_on_isolated_mirrored_leader_loses_confirmed_messages(rmq_stage):
    """Channels are opened on a broker whose silent isolation has not been detected yet.

    Under ``pause_minority`` a broker checks for a majority before each confirm (``pause_partition_guard`` in
    rabbit_node_monitor), because a leader that has dropped its mirrors no longer waits for them. A new channel starts
    with an empty peer list cached as healthy, so if its broker sees no peers at the first confirm, the check passes.
    """
    keeper, victim, *_ = rmq_stage.cluster.nodes
    queues = {
        OLD_CHANNEL: rmq_stage.mirrored("ha.known", home=victim),
        NEW_CHANNEL: rmq_stage.mirrored("ha.fresh", home=victim),
        NEW_QUORUM_CHANNEL: rmq_stage.quorum("quorum.fresh", home=victim),
    }
    rmq_stage.expect_loss(NEW_CHANNEL, reason="the isolated leader confirms them on its own")
    tick_time = rmq_stage.cluster.tick_time()
    workload = rmq_stage.workload(rmq_stage.mirrored("ha.load", home=keeper), patience=confirm_timeout(tick_time))

    with workload.running():
        workload.pin_publisher(victim, queues[OLD_CHANNEL], stream=OLD_CHANNEL)
        with rmq_stage.chaos.inject(isolated(rmq_stage.cluster, rmq_stage.links, victim, silently=True)):
            confirmed_before, _ = workload.progress()[OLD_CHANNEL]
            for name in (NEW_CHANNEL, NEW_QUORUM_CHANNEL):
                open_channel(workload, victim, queues[name], stream=name)
            opened_after = clock.now() - find_injection_time(rmq_stage.events)
            paused_after = await_pause(rmq_stage, victim, detection_budget(tick_time))
            if math.isfinite(paused_after):
                workload.await_progress(within=recovery_budget(tick_time))
        for name in queues:
            workload.stop(stream=name, within=5)
        for name, queue in queues.items():
            workload.consume(queue, role=f"c.{name}")

    require(math.isfinite(paused_after), "the isolated broker did not pause")
    require(
        opened_after < paused_after,
        f"the channels opened {opened_after:.1f} s after the cut, but the broker paused after {paused_after:.1f} s",
    )
    streams = {stream.name: stream for stream in workload.history.streams}
    require_enough_publishes(streams[NEW_CHANNEL])
    require_enough_publishes(streams[NEW_QUORUM_CHANNEL])
    require(confirmed_before, "the existing channel received no confirm before the cut")
    judge(
        loss_is_seen(streams[NEW_CHANNEL], at_least=ENOUGH_ON_NEW_CHANNEL),
        check_no_loss("existing_channel_loses_nothing", "an existing channel", streams[OLD_CHANNEL]),
        check_no_loss("a_quorum_queue_loses_nothing", "a new channel to a quorum queue", streams[NEW_QUORUM_CHANNEL]),
    )


def require_enough_publishes(stream: Stream) -> None:
    reason = f"{stream.name} attempted only {stream.attempted} of {ENOUGH_ON_NEW_CHANNEL} publishes"
    require(stream.attempted >= ENOUGH_ON_NEW_CHANNEL, reason)


def check_recovery(stage: Stage, history: History, limit: Budget, diagnosis: Diagnosis | None) -> Verdict:
    healed_at = find_last_event(stage.events, EventKind.FAULT_HEALED).at
    stall = measure_stall_after(history, healed_at)
    action = "resume after the partition ended"
    return check_time("served_again", stall, limit, "the slowest client", action, diagnosis=diagnosis, history=history)


def run_partial_partition(stage: Stage, build_workload: Callable[[Node], Workload]) -> None:
    """Cut the link between two followers, one with clients. Both or neither must pause, as the strategy prescribes.

    ``build_workload`` takes the broker that is to lead its queues. One of the two leads a further quorum queue, which
    has a backlog.
    """
    cluster = stage.cluster
    third = stage.choose_broker_with_clients(cluster.nodes[2])
    leader, second, *_ = cluster.others(third)
    workload = build_workload(leader)
    stage.add_backlog(workload, third, stage.quorum("quorum.backlog", home=third))
    keeps_serving, expectation = predict_partial_partition(stage, leader)
    repair = SplitRepair.install(stage)

    with workload.running():
        with stage.chaos.inject(pair_cut(cluster, stage.links, second, third)):
            paused = observe_pauses(cluster, expects_pause=not keeps_serving)
            if keeps_serving:
                await_lasting_service(stage, workload, since=find_injection_time(stage.events))
        workload.await_progress(within=seconds(30))

    diagnosis = diagnose_all(stage.diagnose, PAUSE_SYMPTOMS)
    reason = f"the link between {second} and {third} was cut; paused brokers: {format_names(paused)}; {expectation}"
    if keeps_serving:
        pair_verdict = check("disconnected_pair_keeps_serving", not paused, reason, diagnosis, timed=True)
    else:
        only_pair_paused = paused == {str(second), str(third)}
        pair_verdict = check("disconnected_pair_pauses", only_pair_paused, reason, diagnosis, timed=True)
    verdicts = [pair_verdict, *check_no_repair(repair.reason, stage.diagnose)]
    # Without the pause, the clients wait for restarts, and chance decides of which brokers.
    if keeps_serving or (paused and not repair.reason):
        verdicts.append(check_recovery(stage, workload.history, stage.limit("recovery"), diagnosis))
    judge(*verdicts)

    if keeps_serving:
        stage.verify_service(workload.history, symptoms=STALL_SYMPTOMS[ISOLATED_BROKER])
    else:
        stage.verify_safety(workload.history, is_partition=True)


@scenario(
    "P7",
    title="clients are served again after a partial partition, without message loss",
    situation="link between two brokers cut",
    expects="partial_partition",
    traits=["dead_broker", "cuts_network"],
    on_servers=True,
    several_members=True,
    seconds=15,
    faults=[pair_cut],
    symptoms=[Symptom.PARTITION],
    under_load=True,
)
def test_cluster_recovers_from_partial_partition(rmq_stage):
    """The link between two followers is closed. Under ``pause_minority`` both must pause; on Khepri, neither may.
    Only a quorum queue is loaded: on RabbitMQ 3.x this cut can lose mirrored messages under any configuration."""
    # The same race can stop an idle, empty mirrored queue.
    rmq_stage.tolerate_stopped_mirrors()

    def build_workload(leader: Node) -> Workload:
        workload: Workload = rmq_stage.workload(rmq_stage.quorum("quorum.load", home=leader))
        return workload

    run_partial_partition(rmq_stage, build_workload)


@scenario(
    "P7", profile="nightly", requires=["mirroring_policy"], seconds=15, faults=[pair_cut], symptoms=[Symptom.PARTITION]
)
def test_a_mirrored_queue_loses_no_confirmed_message_in_a_partial_partition(rmq_stage):
    """The connections between two mirrors' nodes (``ha-mode: all``) are closed; both still reach the leader's node.
    Those two, and no other, must pause, and clients must be served in time once the link is restored."""
    run_partial_partition(rmq_stage, rmq_stage.workload_led_by)


@scenario(
    "P14",
    title="the cluster tolerates 200 ms of latency and recovers from a one-way partition",
    situation="broker links slow or one-way",
    traits=["cuts_network"],
    profile="nightly",
    seconds=23,
    faults=[slowed],
    symptoms=[Symptom.PARTITION],
    ticks=1.5,
)
def test_200_ms_of_latency_on_every_link_is_no_partition_and_no_election_storm(rmq_stage):
    """The latency outlasts the tick time. No broker may report a missing peer, and the queues keep their leaders."""
    cluster = rmq_stage.cluster
    home = cluster.nodes[0]
    workload = rmq_stage.workload_led_by(home)
    first_leader = cluster.replicas("ha.load").leader
    first_term = read_raft_term(cluster, home, "quorum.load")
    duration = home.tick_time() * TICK_TIME_FACTOR

    with workload.running():
        await_confirms(workload, BASELINE_CONFIRMS)
        fast_until = clock.now()
        with rmq_stage.chaos.inject(slowed(cluster, rmq_stage.links.all, milliseconds=200)):
            slow_from = clock.now()
            status = watch_cluster_status(rmq_stage, duration)
            workload.await_progress(within=seconds(15))
            slow_until = clock.now()
        last_leader = cluster.replicas("ha.load").leader
        elections = read_raft_term(cluster, home, "quorum.load") - first_term

    history = workload.history
    held_for = slow_until - slow_from
    diagnosis = rmq_stage.diagnose(Symptom.PARTITION)
    require(held_for > duration, f"the latency lasted only {held_for:.1f} s")
    require_slower_confirms(history, fast_until=fast_until, slow_from=slow_from, slow_until=slow_until)
    judge(
        check_no_missing_peer(status, diagnosis),
        check_leader_stays(first_leader, last_leader, diagnosis),
        check_few_elections(elections, held_for, diagnosis),
    )
    rmq_stage.verify_service(history, situation=BROKER_KILL, symptoms=[Symptom.WRONGLY_DOWN])


def check_no_missing_peer(status: ClusterStatusPolls, diagnosis: Diagnosis | None) -> Verdict:
    has_enough_answers = status.answered >= ENOUGH_STATUS_ANSWERS
    require(has_enough_answers, f"only {status.answered} of {status.asked} status queries were answered")

    reports = status.missing_peers
    reason = f"{format_count(len(reports), 'report')} of a missing peer (limit 0)"
    if reports:
        reason += f": {format_list(reports, 5, '; ')}"
    return check("latency_is_no_partition", not reports, reason, diagnosis, Count(len(reports), "reports"), timed=True)


def check_leader_stays(first: str | None, last: str | None, diagnosis: Diagnosis | None) -> Verdict:
    reason = f"a test queue was led by {first or 'no node'}, then by {last or 'no node'}; its leader must not change"
    return check("the_leader_stays", first == last, reason, diagnosis, timed=True)


def check_few_elections(elections: int, duration: float, diagnosis: Diagnosis | None) -> Verdict:
    reason = f"{format_count(elections, 'Raft election')} in {duration:.0f} s (limit {MAX_ELECTIONS})"
    count = Count(elections, "elections", limit=MAX_ELECTIONS)
    return check("no_election_storm", elections <= MAX_ELECTIONS, reason, diagnosis, count, timed=True)


@scenario("P14", profile="nightly", seconds=25, faults=[one_way_cut], symptoms=[Symptom.PARTITION], ticks=1.25)
def test_cluster_recovers_from_one_way_partition(rmq_stage):
    """The traffic from one broker to another is dropped. These two may pause, but no other broker."""
    cluster = rmq_stage.cluster
    sender, receiver, third, *_ = cluster.nodes
    workload = rmq_stage.workload_led_by(third)
    detection_limit = detection_budget(cluster.tick_time())

    with workload.running():
        with rmq_stage.chaos.inject(one_way_cut(cluster, rmq_stage.links, sender, receiver)):
            toxics = read_toxics(rmq_stage, sender, receiver)
            noticed_after = await_any_pause(cluster, find_injection_time(rmq_stage.events), detection_limit)
            paused: frozenset[str] = frozenset()
            if math.isfinite(noticed_after):
                paused = watch_paused(cluster, WATCH_AFTER_FIRST_PAUSE)
        workload.await_progress(within=seconds(30))

    require_one_way_cut(toxics)

    diagnosis = rmq_stage.diagnose(Symptom.PARTITION)
    reason = f"paused brokers: {format_names(paused)}; {third} was not cut off and must not pause"
    if rmq_stage.series.has_partition_strategies:
        limit = rmq_stage.limit("noticed")
        judge(
            check_time("a_one_way_cut_is_noticed", noticed_after, limit, "brokers", "detect a cut", diagnosis=diagnosis)
        )
    judge(
        check("third_broker_does_not_pause", paused <= {str(sender), str(receiver)}, reason, diagnosis, timed=True),
        check_recovery(rmq_stage, workload.history, rmq_stage.limit("recovery"), diagnosis),
    )
    rmq_stage.verify_safety(workload.history, is_partition=True)


def describe_new_clients(isolation: IsolatedBackend) -> str:
    """Describe how many new clients were served, and when the balancers marked the isolated broker DOWN."""
    victim = isolation.victim
    if isolation.led_the_metadata:
        victim += ", which led the metadata store,"
    if isolation.drained_after is None:
        state = "was never marked DOWN"
    else:
        state = f"went DOWN after {isolation.drained_after:.1f} s"

    if isolation.waiting:
        outcome = f"{len(isolation.waiting)} of {NEWCOMERS} new clients were not served"
    else:
        outcome = f"all {NEWCOMERS} new clients were served"
    return f"{outcome} while {victim} was isolated; it {state}"


def judge_isolated_broker(oracle: Oracle, isolation: IsolatedBackend) -> None:
    """Require that the balancers keep new clients away from the isolated broker, and from no other."""
    diagnose = oracle.diagnose
    diagnosis = diagnose(Symptom.ISOLATED_BROKER)
    require(isolation.held, f"no client was connected to {isolation.victim} when it was cut off")

    new_clients = describe_new_clients(isolation)
    others = f"healthy brokers that HAProxy marked DOWN: {format_names(isolation.others)}; all must stay UP"
    judge(
        check("new_clients_are_served", not isolation.waiting, new_clients, diagnosis, timed=True),
        check("nobody_else_is_drained", not isolation.others, others, diagnose(Symptom.WRONGLY_DOWN), timed=True),
    )
    if isolation.drained_after is None:  # a check that passes is not too slow; one that writes has a rule of its own
        diagnose = rule_out(diagnose, Symptom.DEAD_BROKER)
    verify(isolation.through_the_vip, *build_checkers(oracle.budget, ISOLATED_BROKER, diagnose))
    isolation.user_traffic.verify_waits(oracle.budget.of(ISOLATED_BROKER, "publishing"), diagnose, ISOLATED_BROKER)


@scenario("P3", requires=["khepri"], on_servers=True, observes=[isolate_metadata_leader_silently])
def test_messages_confirmed_by_isolated_khepri_node_survive(rmq_observe, rmq_note):
    """All traffic between the Khepri leader's node and its peers is dropped with no TCP reset, and then restored.
    A publisher stays on that node and sends to a quorum queue that it led. No confirmed message may be lost."""
    isolation = rmq_observe(isolate_metadata_leader_silently)

    rmq_note(*isolation.user_traffic.notes)
    judge(check_minority_confirms(isolation, rmq_observe.diagnose))


@scenario(
    "P16",
    title="clients are served while a broker behind the balancer is isolated",
    situation="broker isolated behind the balancer",
    traits=["dead_broker", "cuts_network"],
    requires=["khepri", "haproxy", "proxy_amqp"],
    on_servers=True,
    observes=[isolate_metadata_leader_silently],
)
def test_clients_are_served_while_the_metadata_leader_is_silently_cut_off(rmq_observe):
    """All traffic between the Khepri leader's node and its peers is dropped with no TCP reset. It keeps listening,
    so HAProxy must mark it DOWN, and no other node, for 12 new publishers to a quorum queue to get their confirms."""
    isolation = rmq_observe(isolate_metadata_leader_silently)

    judge_isolated_broker(rmq_observe, isolation)


@scenario(
    "P16", requires=["khepri", "haproxy", "proxy_amqp"], on_servers=True, seconds=13, faults=[isolated], under_load=True
)
def test_clients_are_served_while_a_metadata_follower_is_cleanly_cut_off(rmq_stage):
    """A Khepri follower's node has its connections to all peers closed, and new ones refused. It keeps listening,
    so HAProxy must mark it DOWN, and no other node, for 12 new publishers to a quorum queue to get their confirms."""
    isolation = isolate_backend(rmq_stage, "follower", silently=False)

    judge_isolated_broker(rmq_stage, isolation)


@scenario(
    "P16",
    profile="nightly",
    requires=["khepri", "haproxy", "proxy_amqp"],
    on_servers=True,
    seconds=13,
    faults=[isolated],
    under_load=True,
)
def test_clients_are_served_while_the_metadata_leader_is_cleanly_cut_off(rmq_stage):
    """The Khepri leader's node has its connections to all peers closed, and new ones refused. It keeps listening,
    so HAProxy must mark it DOWN, and no other node, for 12 new publishers to a quorum queue to get their confirms."""
    isolation = isolate_backend(rmq_stage, "leader", silently=False)

    judge_isolated_broker(rmq_stage, isolation)


@scenario(
    "P16",
    profile="nightly",
    requires=["khepri", "haproxy", "proxy_amqp"],
    on_servers=True,
    seconds=13,
    faults=[isolated],
    under_load=True,
)
def test_clients_are_served_while_a_metadata_follower_is_silently_cut_off(rmq_stage):
    """All traffic between a Khepri follower's node and its peers is dropped with no TCP reset. It keeps listening,
    so HAProxy must mark it DOWN, and no other node, for 12 new publishers to a quorum queue to get their confirms."""
    isolation = isolate_backend(rmq_stage, "follower", silently=True)

    judge_isolated_broker(rmq_stage, isolation)


def drop_peer_connections(stage: Stage, victim: Node) -> Fault:
    """Close all connections between a broker and its peers, and allow new ones at once.

    The fault is too short to probe, so the peers' logs confirm it. The cluster must recover by itself.
    """
    around = stage.links.around(victim)
    node_down = re.compile(rf"node '?{re.escape(victim.name)}'? down")  # "node rabbit@rmq2 down: connection_closed"
    began = clock.now()

    def inject() -> None:
        stage.links.close_at_once(around)
        stage.links.open_again(around)

    def is_logged_by(peer: Node) -> bool:
        return any(node_down.search(line) for line in peer.read_log(began))

    def is_logged() -> bool:
        return all(is_logged_by(peer) for peer in stage.cluster.others(victim))

    cut = isolated(stage.cluster, stage.links, victim)
    return dataclasses.replace(
        cut, title=f"a momentary disconnection between {victim} and its peers", inject=inject, in_effect=is_logged
    )


@scenario(
    "P17",
    title="the cluster recovers by itself after a broker's inter-node connections are closed",
    situation="inter-node connections closed",
    traits=["cuts_network"],
    profile="weekly",
    requires=["quorum"],
    seconds=45,
    faults=[drop_peer_connections, isolated],
)
def test_cluster_recovers_from_momentary_disconnection_of_a_broker(rmq_stage):
    """The connections between a replicated queue's leader and its peers are closed; new ones are allowed at once."""
    keeper, victim, *_ = rmq_stage.cluster.nodes
    workload = rmq_stage.workload_led_by(victim, quorum_home=keeper)

    with workload.running():
        with rmq_stage.chaos.inject(drop_peer_connections(rmq_stage, victim)):
            pass  # the fault is over as soon as it has been injected
        workload.await_progress(within=seconds(30))

    rmq_stage.verify_service(workload.history, every_connection=True)


@scenario(
    "P18",
    title="the consumer of an exclusive queue is served or notified after its broker was isolated",
    situation="broker of an exclusive queue isolated",
    traits=["cuts_network"],
    profile="nightly",
    requires=["khepri"],
    observes=[isolate_exclusive_queue],
)
def test_consumer_of_exclusive_queue_is_served_or_told_after_isolation(rmq_observe, rmq_series, rmq_note):
    """Toxiproxy closes the links of the broker that has an exclusive queue and its consumer, and restores them.
    If the queue is gone and the consumer does not know, that is a known risk before 4.2, and a failure from then on."""
    consumer = rmq_observe(isolate_exclusive_queue)

    known_risks = consumer.list_known_risks(rmq_series)
    rmq_note(*known_risks)
    queue = "exists" if consumer.has_queue else "is gone"
    outcome = "was neither served nor notified" if consumer.is_stranded else "was served or notified"
    reason = f"after the partition, the exclusive queue {queue}, and its consumer {outcome}"
    judge(check("exclusive_consumer_is_served_or_told", not consumer.is_stranded or bool(known_risks), reason))
