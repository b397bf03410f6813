"""Kills the node that leads the loaded queues, and restarts it.

Tests of queues, clients, balancers and definitions share this one kill, because a restart takes a long time.
The *victim* is the node that is killed, and the *keeper* is one that stays up. A *server* is a broker's entry in an
HAProxy backend.
"""

from __future__ import annotations

import contextlib
import math
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from pytest_rmqha.probes.balancers.detection import (
    find_misrouted,
    find_slowest_detections,
    list_messaging_servers,
    list_non_amqp_servers,
    omit_attempts_routed_to_victim,
)
from pytest_rmqha.probes.balancers.reaction import await_lasting_service
from pytest_rmqha.probes.balancers.slow_timers import await_late_detection
from pytest_rmqha.probes.brokers.exports import NamesByKind, declare_everything, read_exports
from pytest_rmqha.probes.clients import default_publisher
from pytest_rmqha.probes.events import find_injection_time, list_down_events
from pytest_rmqha.probes.queues import unreplicated_queues
from pytest_rmqha.probes.queues.failover import FAILOVER_WITHIN, Failover, await_failover, await_replicas
from pytest_rmqha.probes.waits import await_counter
from pytest_rmqha.testing import (
    ClientEventKind,
    Cluster,
    Connect,
    EventKind,
    Fault,
    HarnessError,
    History,
    Node,
    NoVerdict,
    Replicas,
    Stage,
    Stream,
    Symptom,
    UnsupportedSetting,
    Workload,
    clock,
    experiment,
    find_clients,
    find_last_event,
    find_stream,
    killed,
    list_events,
    makes_progress,
    matches_in_time,
    poll_until,
    seconds,
    with_grace,
)
from pytest_rmqha.testing.queues import BURST
from pytest_rmqha.testing.stack import TIMEOUTS, Companion

RATE = 20
"""Messages per second to each of three queues. At the usual rate, they and a lead's load starve two cores."""
PLAIN_PERSISTENT = 200  # messages that wait in the unreplicated queue, and in the one with two replicas
DOWN_WITHIN = seconds(15)
NEW_MIRROR_WITHIN = seconds(15)
BURST_STREAM = "burst"  # the publisher that keeps its window full, and its stream of messages
ATTEMPTS_PER_OTHER_NODE = 12  # declarations for each other node on which RabbitMQ may place a mirror


@experiment(seconds=34, faults=[killed], symptoms=[Symptom.MARKED_DOWN, Symptom.SESSIONS], under_load=True)
def kill_leader_node(stage: Stage) -> LeaderKilled:
    """Kill the leader's node under load, and observe queues, clients, balancers and definitions."""
    victim = stage.choose_broker_with_clients(get_victim(stage.cluster))
    load = LeaderLoad(stage, victim)

    # The broker gets SIGKILL once the load runs, and the end of the block starts it again.
    with load.running(), stage.chaos.inject(killed(stage.cluster, victim)):
        load.during_fault()

    return load.result


class LeaderLoad:
    """The steps before, during and after the kill. The kill may be another experiment's, which saves a boot."""

    result: LeaderKilled

    def __init__(self, stage: Stage, victim: Node) -> None:
        self._stage = stage
        self._victim = victim
        self._keeper = stage.cluster.others(victim)[0]

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        """Run live traffic, and give the victim a backlog, unacknowledged deliveries and unconfirmed publishes."""
        self._prepare()
        with self._workload.running():
            self._before_fault()
            yield
            self._after_fault()
        self.result = self._summarise()

    def _prepare(self) -> None:
        stage = self._stage
        if stage.ordinary_clients:  # K12 needs them, whichever test happens to run this experiment
            stage.ordinary_clients.declare()
        queues = _declare_queues(stage, victim=self._victim, keeper=self._keeper)
        self._queues = queues
        self._workload = stage.workload(queues.replicated, queues.quorum, queues.led_elsewhere, rate=RATE)
        self._backlog = stage.add_backlog(self._workload, self._victim)
        self._servers = _find_servers(stage, self._victim)
        self._in_sync = stage.cluster.replicas(queues.replicated).in_sync
        self._two_replicas_before = stage.cluster.replicas(queues.two_replicas) if queues.two_replicas else None
        self._workload.prepare()
        _park_messages(self._workload, queues)

    def _before_fault(self) -> None:
        self._clients_on_victim = self._stage.place_publishers(self._workload, self._queues.led_elsewhere, self._victim)
        self._other_clients = _list_clients_elsewhere(self._stage.cluster, self._workload, self._victim)
        self._stage.chaos.on_strike.append(self._start_burst)  # the last listener, so that the kill follows at once

    def _start_burst(self, _kill: Fault) -> None:
        """Start a publisher on the victim that keeps its window of unconfirmed messages full for a few seconds."""
        self._stage.chaos.on_strike.remove(self._start_burst)
        with contextlib.suppress(HarnessError):  # K1 then lacks its evidence, but a shared kill must go on
            self._workload.publish(
                self._backlog.queues[0],
                stream=BURST_STREAM,
                host=self._victim.address,
                window=500,
                rate=0,
                limit=BURST,
                reconnect=False,
                timed=False,
            )
            what = "the first confirm of the burst"
            await_counter(self._workload, BURST_STREAM, "confirmed", what=what, within=seconds(10), every=0.02)

    def during_fault(self) -> None:
        self._outage = _observe_outage(
            self._stage,
            self._workload,
            self._queues,
            self._victim,
            self._servers.amqp,
            self._in_sync,
            self._clients_on_victim,
        )

    def _after_fault(self) -> None:
        cluster = self._stage.cluster
        self._burst_unanswered = _count_unanswered(self._workload, BURST_STREAM)
        self._workload.republish(BURST_STREAM, host=self._workload.access.host)
        unreplicated = self._queues.unreplicated
        self._unreplicated_counts = {str(node): cluster.settled_messages(unreplicated, node) for node in cluster.nodes}
        _consume_parked(self._workload, self._queues)

    def _summarise(self) -> LeaderKilled:
        stage = self._stage
        servers = self._servers
        history = self._workload.history
        plugin_delays = _measure_delays(stage, servers.plugins)
        other_delays = _measure_delays(stage, servers.others)
        return LeaderKilled(
            **vars(self._outage),
            victim=self._victim.name,
            workload=self._workload,
            other_leader_before=self._keeper.name,
            two_replicas_before=self._two_replicas_before,
            clients_on_victim=self._clients_on_victim,
            flood_unanswered=self._burst_unanswered,
            unreplicated_counts=self._unreplicated_counts,
            history=omit_attempts_routed_to_victim(stage, history),
            misrouted=find_misrouted(stage, history),
            plugin_ports_detection=find_slowest_detections(stage, servers.plugins, plugin_delays),
            other_ports_detection=find_slowest_detections(stage, servers.others, other_delays),
            others_stayed_up=only_victim_was_down(stage, servers.all),
            clients_elsewhere=len(self._other_clients),
            disconnected_elsewhere=_find_disconnected(stage, self._other_clients),
            exports_after=read_exports(stage.cluster),
            flood=find_stream(history, BURST_STREAM),
            default_publisher=default_publisher.summarise(stage),
        )


def _observe_outage(
    stage: Stage,
    workload: Workload,
    queues: Queues,
    victim: Node,
    servers: Mapping[str, frozenset[str]],
    in_sync: frozenset[str],
    clients_on_victim: tuple[str, ...],
) -> LeaderDown:
    """Wait for new leaders, look at the other queues and the balancers, and declare what the victim then misses."""
    cluster = stage.cluster
    keeper = cluster.others(victim)[0]
    hand_over = _measure_hand_over(stage)
    failover = await_failover(cluster, victim, in_sync, FAILOVER_WITHIN.minus(hand_over))
    led_at = clock.now()
    makes_progress(workload, seconds(15))
    reconnected = _await_reconnected(stage, clients_on_victim)

    responses = unreplicated_queues.try_declarations(stage, workload, queues.unreplicated, victim)
    other_leader = cluster.leader_of(queues.led_elsewhere)

    two_replicas = None
    may_be_replaced_late = False
    if queues.two_replicas:
        earliest_deadline_alone = clock.now() + NEW_MIRROR_WITHIN.minus(hand_over).seconds
        two_replicas = _await_new_mirror(cluster, queues.two_replicas, keeper, victim)
        # The wait begins later if the kill is shared, and the mirror may have met its limit only because of that.
        may_be_replaced_late = stage.is_companion and clock.now() > earliest_deadline_alone

    down_after = await_marked_down(stage, servers)
    slowest_detection = find_slowest_detections(stage, servers, down_after)
    declared = declare_everything(cluster, keeper, user=f"rmqha-during.{stage.started:.0f}")
    await_lasting_service(stage, workload, led_at)
    return LeaderDown(
        failover=failover,
        reconnected=reconnected,
        unreplicated_response=responses.active,
        other_leader_after=other_leader.name,
        two_replicas_during=two_replicas,
        may_be_replaced_late=may_be_replaced_late,
        backend_down_after=down_after,
        slowest_detection=slowest_detection,
        declared_during=declared,
    )


@dataclass(frozen=True, kw_only=True)
class Queues:
    """The names of the experiment's queues. Each shows a different effect of the kill."""

    replicated: str  # led by the victim, and must get a new leader; mirrored if the release series has mirrors
    quorum: str  # led by the victim, and must get a new leader
    led_elsewhere: str  # led by the keeper; its clients on the victim must reconnect
    two_replicas: str | None  # has its only mirror on the victim, and must get a new one; None without mirroring
    unreplicated: str  # exists only on the victim, and must return with its messages


@dataclass(frozen=True, kw_only=True)
class Servers:
    """The victim's servers on each balancer."""

    all: Mapping[str, frozenset[str]]
    amqp: Mapping[str, frozenset[str]]
    plugins: Mapping[str, frozenset[str]]  # for MQTT, STOMP and streams
    others: Mapping[str, frozenset[str]]  # those that carry no messages


@dataclass(frozen=True, kw_only=True)
class LeaderDown:
    """Observations while the victim was down. Nodes are given by node name, and times in seconds after the kill."""

    # The queues and definitions
    failover: Failover
    unreplicated_response: str
    other_leader_after: str
    two_replicas_during: Replicas | None
    may_be_replaced_late: bool
    declared_during: NamesByKind

    # The clients
    reconnected: set[str]

    # The balancers, each by its name
    backend_down_after: dict[str, float]
    slowest_detection: dict[str, float]


@dataclass(frozen=True, kw_only=True)
class LeaderKilled(LeaderDown):
    """All observations of the experiment, including those from before the kill and after the restart."""

    victim: str
    workload: Workload
    history: History

    # The queues and definitions
    other_leader_before: str
    two_replicas_before: Replicas | None
    unreplicated_counts: dict[str, int]
    exports_after: dict[str, NamesByKind]

    # The clients
    clients_on_victim: tuple[str, ...]
    clients_elsewhere: int
    disconnected_elsewhere: tuple[str, ...]
    flood: Stream  # the messages of the burst
    flood_unanswered: int
    default_publisher: default_publisher.DefaultPublisherResult | None

    # The balancers
    misrouted: tuple[Connect, ...]
    plugin_ports_detection: dict[str, float]  # as slowest_detection, for MQTT, STOMP and streams
    other_ports_detection: dict[str, float]  # the same for the servers that carry no messages
    others_stayed_up: bool


def get_victim(cluster: Cluster) -> Node:
    """Return the second broker, which is killed if it has clients. Most other experiments strike the last."""
    return cluster.nodes[1]


def _has_suitable_victim(stage: Stage, kill: Fault) -> bool:
    """Refuse the last broker, whose health check V12 measures already, and one that has no clients."""
    victim = stage.cluster.node(kill.targets[0])
    return victim != stage.cluster.nodes[-1] and victim in stage.find_serving_brokers()


def _share_kill(stage: Stage, kill: Fault) -> LeaderLoad:
    return LeaderLoad(stage, stage.cluster.node(kill.targets[0]))


LEADER_KILL = Companion(experiment=kill_leader_node, steps=_share_kill, accepts=_has_suitable_victim)


def _measure_hand_over(stage: Stage) -> float:
    """Return the seconds that a lead has taken since the kill, by which sharing it would widen a limit."""
    if not stage.is_companion:
        return 0.0
    confirmed_at = find_last_event(stage.events, EventKind.FAULT_SEEN).at
    return round(clock.now() - confirmed_at, 1)


def _declare_queues(stage: Stage, *, victim: Node, keeper: Node) -> Queues:
    return Queues(
        replicated=stage.replicated("ha.load", home=victim),
        quorum=stage.quorum("quorum.load", home=victim),
        led_elsewhere=stage.replicated("ha.elsewhere", home=keeper),
        two_replicas=_declare_with_mirror_on(victim, keeper, stage) if stage.series.has_mirrors else None,
        unreplicated=stage.cluster.declare("plain.durable", home=victim),
    )


def _park_messages(workload: Workload, queues: Queues) -> None:
    """Publish the messages that wait without a consumer until the victim is back."""
    workload.publish_some(queues.unreplicated, PLAIN_PERSISTENT, stream="plain")
    if queues.two_replicas:
        workload.publish_some(queues.two_replicas, PLAIN_PERSISTENT, stream="two")


def _consume_parked(workload: Workload, queues: Queues) -> None:
    """Start a consumer on each queue that has had none, so that the history accounts for its messages."""
    workload.consume(queues.unreplicated)
    if queues.two_replicas:
        workload.consume(queues.two_replicas)


def _list_clients_elsewhere(cluster: Cluster, workload: Workload, victim: Node) -> set[str]:
    """Return the workload's clients that are connected to a node other than the victim."""
    nodes_by_client = cluster.clients(excluded=(victim,))
    elsewhere = {client for client, node in nodes_by_client.items() if node != victim.name}
    status = workload.status()
    return elsewhere & {*status["streams"], *status["roles"]}


def _await_new_mirror(cluster: Cluster, queue: str, home: Node, victim: Node) -> Replicas:
    def is_replaced(replicas: Replicas) -> bool:
        mirrors = replicas.members - {home.name}
        is_victim_listed = victim.name in replicas.members or victim.name in replicas.in_sync
        return bool(mirrors) and not is_victim_listed

    what = f"a new mirror of {queue} to replace the one on {victim}"
    return await_replicas(cluster, queue, is_replaced, what, limit=NEW_MIRROR_WITHIN.stated)


def _declare_with_mirror_on(victim: Node, home: Node, stage: Stage) -> str:
    """Declare ``exactly 2`` queues until RabbitMQ places a mirror on the victim, and return that queue."""
    other_nodes = len(stage.cluster.nodes) - 2  # neither the victim nor the home
    attempts = ATTEMPTS_PER_OTHER_NODE * other_nodes
    for number in range(attempts):
        name = stage.mirrored(f"ha.two.{number}", home=home, ha_mode="exactly", ha_params=2, ha_sync_mode="manual")
        if victim.name in stage.cluster.replicas(name).members:
            return name
    raise NoVerdict(f"none of {attempts} queues with two replicas had its mirror placed on {victim}")


def _count_unanswered(workload: Workload, stream: str) -> int:
    counters = workload.status()["streams"][stream]
    answered = int(counters["confirmed"]) + int(counters["nacked"]) + int(counters["returned"])
    return int(counters["attempted"]) - answered


def _await_reconnected(stage: Stage, clients: tuple[str, ...]) -> set[str]:
    """Wait for these clients to reconnect, and return all that have connected since the kill."""
    killed_at = find_injection_time(stage.events)
    return poll_until(
        lambda: find_clients(stage.events, ClientEventKind.CONNECTED, since=killed_at),
        lambda reconnected: set(clients) <= reconnected,
        what=f"{', '.join(clients)} to reconnect",
        within=with_grace(seconds(15)),
    )


def _find_disconnected(stage: Stage, clients: set[str]) -> tuple[str, ...]:
    """Return those of the clients that were disconnected while the victim was down, except by their own timeout."""
    injected_at = find_injection_time(stage.events)
    healed_at = list_events(stage.events, EventKind.FAULT_HEALED)[0].at
    during = [event for event in list_events(stage.events, EventKind.CLIENT) if injected_at < event.at < healed_at]
    timed_out = {event.subject for event in during if event.text in TIMEOUTS}
    disconnected = {event.subject for event in during if event.text == ClientEventKind.DISCONNECTED} - timed_out
    return tuple(sorted(disconnected & clients))


def await_marked_down(stage: Stage, servers: Mapping[str, frozenset[str]]) -> dict[str, float]:
    """Return the seconds from the kill until each balancer had all its ``servers`` DOWN, or infinity on a timeout."""

    def is_down() -> bool:
        return math.inf not in _measure_delays(stage, servers).values()

    what = "the killed broker to be marked DOWN on every balancer"
    if not matches_in_time(is_down, bool, what=what, within=with_grace(DOWN_WITHIN)):
        by_balancer = {balancer: servers.get(str(balancer), frozenset()) for balancer in stage.balancers}
        await_late_detection(stage, by_balancer, is_down)
    return _measure_delays(stage, servers)


def _measure_delays(stage: Stage, servers: Mapping[str, frozenset[str]]) -> dict[str, float]:
    injected_at = find_injection_time(stage.events)
    by_server: dict[str, float] = {}
    for event in list_down_events(stage.events):
        if event.at > injected_at:
            by_server.setdefault(event.subject, event.at - injected_at)

    by_balancer = {}
    for balancer, names in servers.items():
        by_balancer[balancer] = max((by_server.get(f"{balancer}/{name}", math.inf) for name in names), default=0.0)
    return by_balancer


def _find_servers(stage: Stage, victim: Node) -> Servers:
    """Return the victim's servers on each balancer. Raise NoVerdict if a balancer has none."""
    by_balancer = {str(balancer): balancer.servers_of(victim) for balancer in stage.balancers}
    lacking = [balancer for balancer, servers in by_balancer.items() if not servers]
    if lacking:
        raise UnsupportedSetting(f"no server at {victim.address} is configured on {' and '.join(lacking)}")

    non_amqp = {str(balancer): list_non_amqp_servers(stage, balancer, victim) for balancer in stage.balancers}
    plugins = {str(balancer): list_messaging_servers(stage, balancer, victim) for balancer in stage.balancers}
    return Servers(
        all=by_balancer,
        amqp={balancer: names - non_amqp[balancer] for balancer, names in by_balancer.items()},
        plugins=plugins,
        others={balancer: names - plugins[balancer] for balancer, names in non_amqp.items()},
    )


def only_victim_was_down(stage: Stage, servers: Mapping[str, frozenset[str]]) -> bool:
    """Return whether only the victim's servers were marked DOWN, apart from those that the run ignores."""
    excused: set[str] = set()
    for balancer_name, names in servers.items():
        excused.update(f"{balancer_name}/{name}" for name in names)
    for balancer in stage.balancers:
        excused.update(f"{balancer}/{name}" for name in balancer.elsewhere)
    return all(event.subject in excused for event in list_down_events(stage.events))
