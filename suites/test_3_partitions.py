"""Chapter 3, partitions: links between brokers are cut cleanly (connections close) or silently (traffic is dropped)."""

import dataclasses
import math
import re

import pytest
from experiments.partitions.cuts import (
    Isolation,
    await_any_pause,
    await_pair_paused,
    await_pause,
    confirm_timeout,
    detection_budget,
    find_injection_time,
    isolate_broker_silently,
    recovery_budget,
    watch_paused,
)
from experiments.partitions.isolated_backend import (
    NEWCOMERS,
    IsolatedBackend,
    isolate_backend,
    isolate_metadata_leader_silently,
)
from experiments.waits import await_counter

from pytest_rmqha.expectations import PartitionOutcome, expect_partial_partition
from pytest_rmqha.node import read_partition_strategy
from pytest_rmqha.testing import (
    BROKER_KILL,
    CLEAN_PARTITION,
    ISOLATED_BROKER,
    SILENT_PARTITION,
    Budget,
    Budgets,
    Cluster,
    Count,
    Diagnoser,
    Diagnosis,
    Fault,
    HarnessError,
    History,
    Node,
    Stage,
    Stream,
    Symptom,
    Verdict,
    Workload,
    await_match,
    build_checkers,
    build_safety_checkers,
    check,
    check_time,
    clock,
    count_lost,
    experiment,
    format_count,
    format_groups,
    format_list,
    format_names,
    isolated,
    judge,
    loss_is_seen,
    measure_stall_after,
    new_connections_are_served_within,
    one_way_cut,
    pair_cut,
    require,
    seconds,
    slowed,
    verify,
)

pytestmark = [pytest.mark.rmq_requires("majority", "links")]
ENOUGH_ATTEMPTS = 200
ENOUGH_ON_NEW_CHANNEL = 100
SLOWED = 0.35  # seconds: a confirm waits for a peer, which takes 200 ms in each direction
TICK_TIME_FACTOR = 1.5  # a silent peer is detected after 0.75 to 1.25 times the tick time
WATCH_WITHOUT_PAUSE = seconds(8)  # a health check on the metadata store drains one of a disconnected pair after 6 s
WATCH_AFTER_FIRST_PAUSE = seconds(6)  # the other broker of the pair follows within 5 s; a third must not

TERM = (
    'lists:max([T || Member <- rabbit_quorum_queue:status(<<"{vhost}">>, <<"{queue}">>), '
    '{{<<"Term">>, T}} <- Member, is_integer(T)]).'
)


def judge_minority_pause(paused_after: float, others_answered: bool, limit: Budget, diagnose: Diagnoser) -> None:
    diagnosis = diagnose(Symptom.PARTITION)
    answered = f"{'every' if others_answered else 'not every'} broker in the majority responded; all must"
    judge(
        check_time("an_isolated_broker_pauses", paused_after, limit, "the isolated broker", "pause", diagnosis),
        check("majority_keeps_serving", others_answered, answered, diagnosis, timed=True),
    )


@pytest.mark.rmq_requires("mnesia")
@pytest.mark.rmq_scenario("P2")
@pytest.mark.rmq_on_servers
@experiment(seconds=14, under_load=True)
def test_a_cleanly_isolated_broker_pauses_and_its_clients_go_on_elsewhere(rmq_stage, rmq_budget, rmq_diagnose):
    """The queue leaders' node has its connections to all peers closed, and new ones refused, so it notices at once."""
    *others, victim = rmq_stage.cluster.nodes  # spare the first node: G1's idle clients need 90 s without a fault
    workload = rmq_stage.workload_led_by(victim)

    with workload.running(), rmq_stage.chaos.inject(isolated(rmq_stage.cluster, rmq_stage.links, victim)):
        paused_after = await_pause(rmq_stage, victim)
        workload.await_progress(within=seconds(15))
        others_answered = all(node.answers() for node in others)

    judge_minority_pause(paused_after, others_answered, rmq_budget.of(CLEAN_PARTITION, "noticed"), rmq_diagnose)
    served = new_connections_are_served_within(rmq_budget.of(CLEAN_PARTITION, "connecting"))
    verify(workload.history, *build_checkers(rmq_budget, CLEAN_PARTITION, rmq_diagnose), served)


@pytest.mark.rmq_requires("mnesia")
@pytest.mark.rmq_scenario("P2")
@pytest.mark.rmq_on_servers
def test_a_silently_isolated_broker_pauses_and_its_clients_go_on_elsewhere(rmq_observe, rmq_budget, rmq_diagnose):
    """All traffic between one node and its peers is dropped with no TCP reset, so only ``net_ticktime`` reveals it."""
    seen = rmq_observe(isolate_broker_silently)

    judge_minority_pause(
        seen.paused_after, seen.others_answered, rmq_budget.of(SILENT_PARTITION, "noticed"), rmq_diagnose
    )
    verify(
        seen.through_the_vip,
        *build_checkers(rmq_budget, SILENT_PARTITION, rmq_diagnose, tick_time=seen.tick_time),
        new_connections_are_served_within(rmq_budget.of(SILENT_PARTITION, "connecting")),
    )


def check_minority_confirms(seen: Isolation | IsolatedBackend, diagnose: Diagnoser) -> Verdict:
    """Check a publisher that stays on its queue's isolated leader until that broker pauses or the partition ends."""
    pinned = next(s for s in seen.history.streams if s.name == "pinned")
    require(
        seen.attempted_while_cut >= ENOUGH_ATTEMPTS,
        f"only {seen.attempted_while_cut} of {ENOUGH_ATTEMPTS} publishes reached the isolated broker",
    )
    require(pinned.confirmed.count(), "the publisher on the isolated broker received no confirm")
    lost = count_lost(pinned)
    during = f"the isolated leader confirmed {seen.confirmed_while_cut} of {seen.attempted_while_cut} publishes"
    reason = f"{format_count(lost, 'confirmed message')} lost (limit 0); {during}"
    return check(
        "what_a_minority_confirms_survives", not lost, reason, diagnose(Symptom.PARTITION), Count(lost, "messages")
    )


@pytest.mark.rmq_requires("mnesia")
@pytest.mark.rmq_scenario("P3")
@pytest.mark.rmq_on_servers
def test_what_a_minority_confirms_while_it_is_cut_off_survives(rmq_observe, rmq_budget, rmq_diagnose):
    """All traffic between a replicated queue's leader and its peers is dropped with no TCP reset, until it pauses.
    A publisher stays on that node with a channel opened before the cut, and must lose no confirmed message."""
    seen = rmq_observe(isolate_broker_silently)

    judge(check_minority_confirms(seen, rmq_diagnose))
    verify(seen.through_the_vip, *build_checkers(rmq_budget, SILENT_PARTITION, rmq_diagnose, tick_time=seen.tick_time))


def open_channel(workload: Workload, node: Node, queue: str, *, stream: str) -> None:
    """Start a publisher on ``node``, and wait for its first message. A confirm may never arrive."""
    workload.publish(queue, stream=stream, host=node.address, rate=50, window=5000, reconnect=False)
    await_counter(workload, stream, "attempted", what=f"the first message of {stream}", within=seconds(5))


def check_no_loss(name: str, channel: str, stream: Stream) -> Verdict:
    lost = count_lost(stream)
    reason = f"{channel} lost {lost} of {stream.confirmed.count()} confirmed messages (limit 0)"
    return check(name, not lost, reason, count=Count(lost, "messages"))


@pytest.mark.rmq_scenario("P3", kind="demonstration")
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_requires("mirroring_policy")
@experiment(seconds=29)
def test_new_channel_on_isolated_mirrored_leader_loses_confirmed_messages(rmq_stage):
    """Channels are opened on a broker whose silent isolation has not been detected yet.

    Under ``pause_minority`` a broker checks for a majority before each confirm (``pause_partition_guard`` in
    rabbit_node_monitor), because a leader that has dropped its mirrors no longer waits for them. A new channel starts
    with an empty peer list cached as healthy, so if its broker sees no peers at the first confirm, the check passes.
    """
    keeper, victim, *_ = rmq_stage.cluster.nodes
    queues = {
        "known": rmq_stage.mirrored("ha.known", home=victim),
        "fresh": rmq_stage.mirrored("ha.fresh", home=victim),
        "fresh, quorum": rmq_stage.quorum("quorum.fresh", home=victim),
    }
    rmq_stage.expect_loss("fresh", reason="the isolated leader confirms them on its own")
    tick_time = rmq_stage.cluster.tick_time()
    workload = rmq_stage.workload(rmq_stage.mirrored("ha.load", home=keeper), patience=confirm_timeout(tick_time))

    with workload.running():
        workload.pin_publisher(victim, queues["known"], stream="known")
        with rmq_stage.chaos.inject(isolated(rmq_stage.cluster, rmq_stage.links, victim, silently=True)):
            confirmed_before = workload.progress()["known"][0]
            for name in ("fresh", "fresh, quorum"):
                open_channel(workload, victim, queues[name], stream=name)
            opened = clock.now() - find_injection_time(rmq_stage.events)
            paused = await_pause(rmq_stage, victim, detection_budget(tick_time))
            if math.isfinite(paused):
                workload.await_progress(within=recovery_budget(tick_time))
        for name in queues:
            workload.stop(stream=name, within=5)
        for name, queue in queues.items():
            workload.consume(queue, role=f"c.{name}")

    streams, enough = {stream.name: stream for stream in workload.history.streams}, ENOUGH_ON_NEW_CHANNEL
    require(math.isfinite(paused), "the isolated broker did not pause")
    require(
        opened < paused, f"the channels opened {opened:.1f} s after the cut, but the broker paused after {paused:.1f} s"
    )
    for new in (streams["fresh"], streams["fresh, quorum"]):
        require(new.attempted >= enough, f"{new.name} attempted only {new.attempted} of {enough} publishes")
    require(confirmed_before, "the existing channel received no confirm before the cut")
    judge(
        loss_is_seen(streams["fresh"], enough),
        check_no_loss("existing_channel_loses_nothing", "an existing channel", streams["known"]),
        check_no_loss("a_quorum_queue_loses_nothing", "a new channel to a quorum queue", streams["fresh, quorum"]),
    )


def check_recovery(stage: Stage, history: History, limit: Budget, diagnosis: Diagnosis | None) -> Verdict:
    stall = measure_stall_after(history, max(event.at for event in stage.events if event.kind == "fault.healed"))
    action = "resume after the partition ended"
    return check_time("served_again", stall, limit, "the slowest client", action, diagnosis, history=history)


def run_partial_partition(stage: Stage, workload: Workload, budget: Budgets, diagnose: Diagnoser) -> None:
    """Cut the link between the second and third brokers. Both or neither must pause, as the strategy prescribes."""
    cluster, (leader, a, b, *_) = stage.cluster, stage.cluster.nodes
    expected = expect_partial_partition(stage.line, read_partition_strategy(leader.evaluate))
    keeps_serving = expected.outcome == PartitionOutcome.SERVES

    with workload.running():
        with stage.chaos.inject(pair_cut(cluster, stage.links, a, b)):
            paused = watch_paused(cluster, WATCH_WITHOUT_PAUSE) if keeps_serving else await_pair_paused(cluster)
        workload.await_progress(within=seconds(30))

    diagnosis = diagnose(Symptom.PARTITION)
    reason = f"the link between {a} and {b} was cut; paused brokers: {format_names(paused)}"
    reason += f"; expected on {stage.line}: {expected.outcome.replace('_', ' ')} ({expected.reason})"
    judge(
        check("disconnected_pair_keeps_serving", not paused, reason, diagnosis, timed=True)
        if keeps_serving
        else check("disconnected_pair_pauses", paused == {str(a), str(b)}, reason, diagnosis, timed=True),
        check_recovery(stage, workload.history, budget.of(CLEAN_PARTITION, "recovery"), diagnosis),
    )
    checkers = build_checkers(budget, CLEAN_PARTITION, diagnose) if keeps_serving else build_safety_checkers(diagnose)
    verify(workload.history, *checkers)


@pytest.mark.rmq_scenario("P7")
@pytest.mark.rmq_on_servers(several_members=True)
@experiment(seconds=15, symptoms=[Symptom.PARTITION], under_load=True)
def test_after_a_partial_partition_everybody_is_served_again(rmq_stage, rmq_budget, rmq_diagnose):
    """The link between two followers is closed. Under ``pause_minority`` both must pause; on Khepri, neither may.
    Only a quorum queue is loaded: on RabbitMQ 3.x this cut can lose mirrored messages under any configuration."""
    rmq_stage.judges_classic_queues = (
        not rmq_stage.line.has_mirrors
    )  # the same race can stop an idle, empty mirrored queue
    workload = rmq_stage.workload(rmq_stage.quorum("quorum.load", home=rmq_stage.cluster.nodes[0]))

    run_partial_partition(rmq_stage, workload, rmq_budget, rmq_diagnose)


@pytest.mark.rmq_scenario("P7")
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_requires("mirroring_policy")
@experiment(seconds=15, symptoms=[Symptom.PARTITION])
def test_a_mirrored_queue_loses_no_confirmed_message_in_a_partial_partition(rmq_stage, rmq_budget, rmq_diagnose):
    """The connections between two mirrors' nodes (``ha-mode: all``) are closed; both still reach the leader's node.
    Those two, and no other, must pause, and clients must be served in time once the link is restored."""
    run_partial_partition(rmq_stage, rmq_stage.workload_led_by(rmq_stage.cluster.nodes[0]), rmq_budget, rmq_diagnose)


@pytest.mark.rmq_scenario("P14")
@pytest.mark.rmq_profile("nightly")
@experiment(seconds=23, symptoms=[Symptom.PARTITION])
def test_200_ms_of_latency_on_every_link_is_no_partition_and_no_election_storm(rmq_stage, rmq_budget, rmq_diagnose):
    """The latency outlasts the tick time. No broker may report a missing peer, and the queues keep their leaders."""
    cluster, home = rmq_stage.cluster, rmq_stage.cluster.nodes[0]
    workload = rmq_stage.workload_led_by(home)
    first_leader, term = cluster.replicas("ha.load").leader, read_raft_term(cluster, home, "quorum.load")
    duration = home.tick_time() * TICK_TIME_FACTOR

    with workload.running():
        await_confirms(workload, 400)  # 2.7 s at the load's rate
        fast_until = clock.now()
        with rmq_stage.chaos.inject(slowed(cluster, rmq_stage.links.all, milliseconds=200)):
            slow_from = clock.now()
            answers, missed = watch_cluster_status(rmq_stage, duration)
            workload.await_progress(within=seconds(15))
            slow_until = clock.now()
        last_leader = cluster.replicas("ha.load").leader
        elections = read_raft_term(cluster, home, "quorum.load") - term

    history, held_for, diagnosis = workload.history, slow_until - slow_from, rmq_diagnose(Symptom.PARTITION)
    before = measure_median_confirm(history, history.window[0], fast_until)
    during = measure_median_confirm(history, slow_from + 1, slow_until)
    require(held_for > duration, f"the latency lasted only {held_for:.1f} s")
    require(0 < before < SLOWED, f"the median confirm took {before:.3f} s before the latency")
    require(during > SLOWED, f"the median confirm took {during:.3f} s with the latency")
    require(sum(answers) >= 6, f"only {sum(answers)} of {len(answers)} status queries were answered")
    reports = f"{format_count(len(missed), 'report')} of a missing peer (limit 0)"
    reports += f": {format_list(missed, 5, '; ')}" if missed else ""
    led = f"ha.load was led by {first_leader or 'no node'}, then by {last_leader or 'no node'}; its leader must not change"
    elected = f"{format_count(elections, 'Raft election')} in {held_for:.0f} s (limit 1)"
    judge(
        check("latency_is_no_partition", not missed, reports, diagnosis, Count(len(missed), "reports"), timed=True),
        check("the_leader_stays", first_leader == last_leader, led, diagnosis, timed=True),
        check("no_election_storm", elections <= 1, elected, diagnosis, Count(elections, "elections", 1), timed=True),
    )
    verify(history, *build_checkers(rmq_budget, BROKER_KILL, rmq_diagnose))


@pytest.mark.rmq_scenario("P14")
@pytest.mark.rmq_profile("nightly")
@experiment(seconds=25, symptoms=[Symptom.PARTITION])
def test_cluster_recovers_from_one_way_partition(rmq_stage, rmq_budget, rmq_diagnose):
    """The traffic from one broker to another is dropped. These two may pause, but no other broker."""
    cluster, (sender, receiver, third, *_) = rmq_stage.cluster, rmq_stage.cluster.nodes
    workload = rmq_stage.workload_led_by(third)
    in_time = detection_budget(cluster.tick_time())

    with workload.running():
        with rmq_stage.chaos.inject(one_way_cut(cluster, rmq_stage.links, sender, receiver)):
            toxics = {
                str(link): tuple(toxic for proxy in link.proxies for toxic in link.server.toxics(proxy))
                for link in rmq_stage.links.between(sender, receiver)
            }
            noticed_after = await_any_pause(cluster, find_injection_time(rmq_stage.events), in_time)
            paused = watch_paused(cluster, WATCH_AFTER_FIRST_PAUSE) if math.isfinite(noticed_after) else frozenset()
        workload.await_progress(within=seconds(30))

    for link, drops in toxics.items():
        require(drops and len(set(drops)) == 1, f"{link} must drop one direction; it drops: {format_names(drops)}")
    require(len(set(toxics.values())) == 2, f"the links must drop opposite streams: {format_groups(toxics)}")
    diagnosis = rmq_diagnose(Symptom.PARTITION)
    reason = f"paused brokers: {format_names(paused)}; {third} was not cut off and must not pause"
    if rmq_stage.line.has_partition_strategies:
        limit = rmq_budget.of(SILENT_PARTITION, "noticed")
        judge(check_time("a_one_way_cut_is_noticed", noticed_after, limit, "brokers", "detect a cut", diagnosis))
    judge(
        check("third_broker_does_not_pause", paused <= {str(sender), str(receiver)}, reason, diagnosis, timed=True),
        check_recovery(rmq_stage, workload.history, rmq_budget.of(SILENT_PARTITION, "recovery"), diagnosis),
    )
    verify(workload.history, *build_safety_checkers(rmq_diagnose))


HANG_ADVICE = (
    "the balancers show the isolated broker as UP, so clients that are routed to it hang. Use a health check that writes to "
    "the metadata store (see docs/draining-an-isolated-node.md)"
)


def judge_isolated_broker(seen: IsolatedBackend, budget: Budgets, diagnose: Diagnoser) -> None:
    """Require that the balancers keep new clients away from the isolated broker, and from no other."""
    diagnosis = diagnose(Symptom.ISOLATED_BROKER)
    victim = f"{seen.victim}{', which led the metadata store,' if seen.led_the_metadata else ''}"
    require(seen.held, f"no client was connected to {seen.victim} when it was cut off")
    served = NEWCOMERS - len(seen.waiting)
    down = "was never marked DOWN" if seen.drained_after is None else f"went DOWN after {seen.drained_after:.1f} s"
    new = f"{served} of {NEWCOMERS} new clients were served (all are required) while {victim} was isolated; it {down}"
    new += f"; {HANG_ADVICE}" if seen.waiting else ""
    others = f"healthy brokers must stay UP; marked DOWN: {format_names(seen.others)}"
    judge(
        check("new_clients_are_served", not seen.waiting, new, diagnosis, timed=True),
        check("nobody_else_is_drained", not seen.others, others, diagnosis, timed=True),
    )
    verify(seen.through_the_vip, *build_checkers(budget, ISOLATED_BROKER, diagnose))


@pytest.mark.rmq_requires("khepri")
@pytest.mark.rmq_scenario("P3")
@pytest.mark.rmq_on_servers
def test_what_is_confirmed_by_a_broker_without_a_majority_survives(rmq_observe, rmq_diagnose):
    """All traffic between the Khepri leader's node and its peers is dropped with no TCP reset, and then restored.
    A publisher stays on that node and sends to a quorum queue that it led. No confirmed message may be lost."""
    seen = rmq_observe(isolate_metadata_leader_silently)

    judge(check_minority_confirms(seen, rmq_diagnose))


@pytest.mark.rmq_requires("khepri", "haproxy", "proxy_amqp")
@pytest.mark.rmq_scenario("P16")
@pytest.mark.rmq_on_servers
def test_clients_are_served_while_the_metadata_leader_is_silently_cut_off(rmq_observe, rmq_budget, rmq_diagnose):
    """All traffic between the Khepri leader's node and its peers is dropped with no TCP reset. It keeps listening,
    so HAProxy must mark it DOWN, and no other node, for 12 new publishers to a quorum queue to get their confirms."""
    judge_isolated_broker(rmq_observe(isolate_metadata_leader_silently), rmq_budget, rmq_diagnose)


@pytest.mark.rmq_requires("khepri", "haproxy", "proxy_amqp")
@pytest.mark.rmq_scenario("P16")
@pytest.mark.rmq_on_servers
@experiment(seconds=13, under_load=True)
def test_clients_are_served_while_a_metadata_follower_is_cleanly_cut_off(rmq_stage, rmq_budget, rmq_diagnose):
    """A Khepri follower's node has its connections to all peers closed, and new ones refused. It keeps listening,
    so HAProxy must mark it DOWN, and no other node, for 12 new publishers to a quorum queue to get their confirms."""
    judge_isolated_broker(isolate_backend(rmq_stage, "follower", silently=False), rmq_budget, rmq_diagnose)


@pytest.mark.rmq_requires("khepri", "haproxy", "proxy_amqp")
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("P16")
@pytest.mark.rmq_on_servers
@experiment(seconds=13, under_load=True)
def test_clients_are_served_while_the_metadata_leader_is_cleanly_cut_off(rmq_stage, rmq_budget, rmq_diagnose):
    """The Khepri leader's node has its connections to all peers closed, and new ones refused. It keeps listening,
    so HAProxy must mark it DOWN, and no other node, for 12 new publishers to a quorum queue to get their confirms."""
    judge_isolated_broker(isolate_backend(rmq_stage, "leader", silently=False), rmq_budget, rmq_diagnose)


@pytest.mark.rmq_requires("khepri", "haproxy", "proxy_amqp")
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("P16")
@pytest.mark.rmq_on_servers
@experiment(seconds=13, under_load=True)
def test_clients_are_served_while_a_metadata_follower_is_silently_cut_off(rmq_stage, rmq_budget, rmq_diagnose):
    """All traffic between a Khepri follower's node and its peers is dropped with no TCP reset. It keeps listening,
    so HAProxy must mark it DOWN, and no other node, for 12 new publishers to a quorum queue to get their confirms."""
    judge_isolated_broker(isolate_backend(rmq_stage, "follower", silently=True), rmq_budget, rmq_diagnose)


@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_requires("quorum")
@pytest.mark.rmq_scenario("P17")
@experiment(seconds=45)
def test_cluster_recovers_from_momentary_disconnection_of_a_broker(rmq_stage, rmq_budget, rmq_diagnose):
    """The connections between a replicated queue's leader and its peers are closed, and new ones are allowed at once."""
    keeper, victim, *_ = rmq_stage.cluster.nodes
    workload = rmq_stage.workload_led_by(victim, quorum_home=keeper)

    with workload.running():
        with rmq_stage.chaos.inject(drop_peer_connections(rmq_stage, victim)):
            pass
        workload.await_progress(within=seconds(30))

    served = new_connections_are_served_within(rmq_budget.of(CLEAN_PARTITION, "connecting"))
    verify(workload.history, *build_checkers(rmq_budget, CLEAN_PARTITION, rmq_diagnose), served)


def drop_peer_connections(stage: Stage, victim: Node) -> Fault:
    """Close all connections between a broker and its peers, and allow new ones at once.

    The fault is too short to probe, so the peers' logs confirm it. The cluster must recover by itself.
    """
    around = stage.links.around(victim)
    down = re.compile(rf"node '?{re.escape(victim.name)}'? down")
    began = clock.now()

    def inject() -> None:
        stage.links.close_at_once(around)
        stage.links.open_again(around)

    def is_logged() -> bool:
        return all(any(map(down.search, peer.read_log(began))) for peer in stage.cluster.others(victim))

    cut = isolated(stage.cluster, stage.links, victim)
    return dataclasses.replace(
        cut, title=f"a momentary disconnection between {victim} and its peers", inject=inject, in_effect=is_logged
    )


def await_confirms(workload: Workload, count: int) -> None:
    """Wait for ``count`` more confirms on every queue, as a baseline for the latency."""
    wanted = {stream: confirmed + count for stream, (confirmed, _) in workload.progress().items()}
    await_match(
        workload.progress,
        lambda counters: all(counters[stream][0] >= least for stream, least in wanted.items()),
        what=f"{count} more confirms on every queue",
        within=seconds(20),
    )


def watch_cluster_status(stage: Stage, duration: float) -> tuple[list[bool], list[str]]:
    """Poll each broker's view of the cluster. Return whether each query was answered, and every missing peer."""
    answers: list[bool] = []
    problems: list[str] = []
    until, what = clock.now() + duration, "the latency to outlast the tick time"

    def poll() -> float:
        for node in stage.cluster.nodes:
            try:
                view = node.api.get("nodes", timeout=8)
            except HarnessError:
                answers.append(False)
                continue
            answers.append(True)
            problems.extend(f"{node}: {n['name']} not running" for n in view if not n.get("running"))
            split = (n for n in view if n.get("partitions"))
            problems.extend(f"{node}: {n['name']} partitioned from {', '.join(n['partitions'])}" for n in split)
        return clock.now()

    with stage.timeline.waiting(what):
        await_match(poll, lambda at: at >= until, what=what, within=seconds(duration + 30), every=0.5)
    return answers, problems


def read_raft_term(cluster: Cluster, node: Node, queue: str) -> int:
    """Return the highest Raft term among the queue's members. Each election increases it."""
    ask = TERM.format(vhost=cluster.vhost, queue=queue)
    return await_match(
        lambda: int(node.evaluate(ask)),
        lambda term: term > 0,
        what=f"a Raft term of {queue} on {node}",
        within=seconds(15),
        every=0.5,
        ignore=(HarnessError, ValueError),
    )


def measure_median_confirm(history: History, start: float, end: float) -> float:
    """Return the median confirm latency over the full seconds between ``start`` and ``end``, or 0."""
    steps = sorted(
        step
        for second, found in history.latencies.get("publish", ())
        if start <= second and second + 1 <= end
        for step in found
    )
    half = sum(count for _, count in steps) / 2
    for micros, count in steps:
        half -= count
        if half <= 0:
            return micros / 1e6
    return 0.0
