"""Kills the node that leads the loaded queues, and restarts it.

Tests of queues, clients, balancers and definitions share this one kill, because a restart takes a long time.
The *victim* is the node that is killed, and the *keeper* is one that stays up.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from dataclasses import dataclass

from pytest_rmqha.probes.balancers.detection import find_misrouted, omit_attempts_routed_to_victim
from pytest_rmqha.probes.balancers.marked_down import (
    Detection,
    await_marked_down,
    find_servers,
    measure_detection,
    only_victim_was_down,
)
from pytest_rmqha.probes.balancers.reaction import await_lasting_service
from pytest_rmqha.probes.brokers.exports import NamesByKind, declare_everything, read_exports
from pytest_rmqha.probes.clients import default_publisher
from pytest_rmqha.probes.clients.burst import BURST_STREAM, republish_burst, start_burst_before_next_fault
from pytest_rmqha.probes.clients.reconnects import (
    await_reconnected_after_kill,
    find_disconnected,
    list_clients_elsewhere,
)
from pytest_rmqha.probes.queues.failover import await_replicas
from pytest_rmqha.probes.queues.unreplicated_queues import try_declarations
from pytest_rmqha.testing import (
    Cluster,
    Companion,
    Connect,
    EventKind,
    Fault,
    History,
    Node,
    NoVerdict,
    Replicas,
    Stage,
    Stream,
    Symptom,
    Workload,
    clock,
    experiment,
    find_last_event,
    find_stream,
    killed,
    makes_progress,
    seconds,
)

RATE = 20
"""Messages per second to each of three queues. At the usual rate, they and a lead's load starve two cores."""
PLAIN_PERSISTENT = 200  # messages that wait in the unreplicated queue, and in the one with two replicas
LED_WITHIN = seconds(15)
NEW_MIRROR_WITHIN = seconds(15)
ATTEMPTS_PER_OTHER_NODE = 12  # declarations for each other node on which RabbitMQ may place a mirror


@experiment(seconds=34, faults=[killed], symptoms=[Symptom.MARKED_DOWN, Symptom.SESSIONS], under_load=True)
def kill_leader_node(stage: Stage) -> LeaderKilled:
    """Kill the leader's node under load, and observe queues, clients, balancers and definitions."""
    victim = stage.choose_broker_with_clients(get_victim(stage.cluster))
    steps = LeaderKillSteps(stage, victim)

    with steps.running(), stage.chaos.inject(killed(stage.cluster, victim)):
        steps.during_fault()

    return steps.result


@dataclass(frozen=True, kw_only=True)
class LeaderKilled:
    """The observations of the experiment. Nodes are given by node name."""

    victim: str
    history: History

    # The queues
    other_leader_before: str
    other_leader_after: str
    two_replicas_before: Replicas | None
    two_replicas_during: Replicas | None
    may_be_replaced_late: bool
    unreplicated_response: str
    unreplicated_counts: dict[str, int]

    # The definitions
    declared_during: NamesByKind
    exports_after: dict[str, NamesByKind]

    # The clients
    clients_on_victim: tuple[str, ...]
    reconnected: set[str]
    clients_elsewhere: int
    disconnected_elsewhere: tuple[str, ...]
    burst: Stream
    burst_unanswered: int
    default_publisher: default_publisher.DefaultPublisherResult | None

    # The balancers
    misrouted: tuple[Connect, ...]
    detection: Detection
    others_stayed_up: bool


@dataclass(frozen=True, kw_only=True)
class Queues:
    """The names of the experiment's queues. Each shows a different effect of the kill."""

    replicated: str  # led by the victim, and must get a new leader; mirrored if the release series has mirrors
    quorum: str  # led by the victim, and must get a new leader
    led_elsewhere: str  # led by the keeper; its clients on the victim must reconnect
    two_replicas: str | None  # has its only mirror on the victim, and must get a new one; None without mirroring
    unreplicated: str  # exists only on the victim, and must return with its messages


class LeaderKillSteps:
    """The steps around the kill, without the kill itself, so that they can also accompany another experiment's."""

    result: LeaderKilled

    def __init__(self, stage: Stage, victim: Node) -> None:
        self._stage = stage
        self._victim = victim
        self._keeper = stage.cluster.others(victim)[0]

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        """Run live traffic, and give the victim a backlog, unacknowledged deliveries and unconfirmed publishes."""
        stage = self._stage
        cluster = stage.cluster
        victim = self._victim
        if stage.ordinary_clients:  # K12 needs them, whichever test happens to run this experiment
            stage.ordinary_clients.declare()
        queues = _declare_queues(stage, victim=victim, keeper=self._keeper)
        workload = stage.workload(queues.replicated, queues.quorum, queues.led_elsewhere, rate=RATE)
        self._queues = queues
        self._workload = workload
        backlog = stage.add_backlog(workload, victim)
        self._servers = find_servers(stage, victim)
        two_replicas_before = cluster.replicas(queues.two_replicas) if queues.two_replicas else None
        workload.prepare()
        _park_messages(workload, queues)

        with workload.running():
            self._clients_on_victim = stage.place_publishers(workload, queues.led_elsewhere, victim)
            other_clients = list_clients_elsewhere(cluster, workload, victim)
            start_burst_before_next_fault(stage, workload, backlog.queues[0], victim)

            yield  # the victim is killed, observed by during_fault, and started again

            burst_unanswered = republish_burst(workload)
            counts = {str(node): cluster.settled_messages(queues.unreplicated, node) for node in cluster.nodes}
            _consume_parked(workload, queues)

        history = workload.history
        self.result = LeaderKilled(
            victim=victim.name,
            history=omit_attempts_routed_to_victim(stage, history),
            other_leader_before=self._keeper.name,
            other_leader_after=self._other_leader.name,
            two_replicas_before=two_replicas_before,
            two_replicas_during=self._two_replicas,
            may_be_replaced_late=self._may_be_replaced_late,
            unreplicated_response=self._responses.active,
            unreplicated_counts=counts,
            clients_on_victim=self._clients_on_victim,
            reconnected=self._reconnected,
            clients_elsewhere=len(other_clients),
            disconnected_elsewhere=find_disconnected(stage, other_clients),
            misrouted=find_misrouted(stage, history),
            detection=measure_detection(stage, self._servers, self._down_after),
            others_stayed_up=only_victim_was_down(stage, self._servers.all),
            declared_during=self._declared,
            exports_after=read_exports(cluster),
            burst=find_stream(history, BURST_STREAM),
            burst_unanswered=burst_unanswered,
            default_publisher=default_publisher.summarise(stage),
        )

    def during_fault(self) -> None:
        """Wait for new leaders, look at the other queues and the balancers, and declare what the victim then misses."""
        stage = self._stage
        cluster = stage.cluster
        queues = self._queues
        hand_over = _measure_hand_over(stage)
        for queue in (queues.replicated, queues.quorum):
            cluster.await_leader(queue, other_than=self._victim, within=LED_WITHIN.minus(hand_over))
        led_at = clock.now()
        makes_progress(self._workload, seconds(15))
        self._reconnected = await_reconnected_after_kill(stage, self._clients_on_victim)

        self._responses = try_declarations(stage, self._workload, queues.unreplicated, self._victim)
        self._other_leader = cluster.leader_of(queues.led_elsewhere)

        self._two_replicas = None
        self._may_be_replaced_late = False
        if queues.two_replicas:
            earliest_deadline_alone = clock.now() + NEW_MIRROR_WITHIN.minus(hand_over).seconds
            self._two_replicas = _await_new_mirror(cluster, queues.two_replicas, self._keeper, self._victim)
            # The wait begins later if the kill is shared, and the mirror may have met its limit only because of that.
            self._may_be_replaced_late = stage.is_companion and clock.now() > earliest_deadline_alone

        self._down_after = await_marked_down(stage, self._servers.amqp)
        self._declared = declare_everything(cluster, self._keeper, user=f"rmqha-during.{stage.started:.0f}")
        await_lasting_service(stage, self._workload, led_at)


def get_victim(cluster: Cluster) -> Node:
    """Return the second broker, which is killed if it has clients. Most other experiments strike the last."""
    return cluster.nodes[1]


def _has_suitable_victim(stage: Stage, kill: Fault) -> bool:
    """Refuse the last broker, whose health check V12 measures already, and one that has no clients."""
    victim = stage.cluster.node(kill.targets[0])
    return victim != stage.cluster.nodes[-1] and victim in stage.find_serving_brokers()


def _share_kill(stage: Stage, kill: Fault) -> LeaderKillSteps:
    return LeaderKillSteps(stage, stage.cluster.node(kill.targets[0]))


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


def _declare_with_mirror_on(victim: Node, home: Node, stage: Stage) -> str:
    """Declare ``exactly 2`` queues until RabbitMQ places a mirror on the victim, and return that queue."""
    other_nodes = len(stage.cluster.nodes) - 2  # neither the victim nor the home
    attempts = ATTEMPTS_PER_OTHER_NODE * other_nodes
    for number in range(attempts):
        name = stage.mirrored(f"ha.two.{number}", home=home, ha_mode="exactly", ha_params=2, ha_sync_mode="manual")
        if victim.name in stage.cluster.replicas(name).members:
            return name
    raise NoVerdict(f"none of {attempts} queues with two replicas had its mirror placed on {victim}")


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


def _await_new_mirror(cluster: Cluster, queue: str, home: Node, victim: Node) -> Replicas:
    def is_replaced(replicas: Replicas) -> bool:
        mirrors = replicas.members - {home.name}
        is_victim_listed = victim.name in replicas.members or victim.name in replicas.in_sync
        return bool(mirrors) and not is_victim_listed

    what = f"a new mirror of {queue} to replace the one on {victim}"
    return await_replicas(cluster, queue, is_replaced, what, limit=NEW_MIRROR_WITHIN.stated)
