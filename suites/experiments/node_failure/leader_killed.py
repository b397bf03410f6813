"""Kills the node that leads the loaded queues, and restarts it.

Tests of queues, clients, balancers and definitions share this one kill, because a restart takes a long time.
The *victim* is the node that is killed, and the *keeper* is one that stays up. A *server* is a broker's entry in an
HAProxy backend.
"""

from __future__ import annotations

import math
from collections.abc import Mapping
from dataclasses import dataclass

from experiments.balancers.detection import find_misrouted, find_slowest_detections, omit_misrouted
from experiments.balancers.reaction import await_lasting_service
from experiments.clients import default_publisher
from experiments.events import find_last_event, list_down_events, list_events
from experiments.node_failure.failover import FAILOVER_WITHIN, await_failover, await_replicas
from experiments.partitions.cuts import find_injection_time
from experiments.probes import unreplicated_queues
from experiments.probes.definitions import declare_everything, read_exports
from experiments.waits import await_counter, makes_progress
from pytest_rmqha.scenarios.experiment import Companion, Steps
from pytest_rmqha.testing import (
    Cluster,
    EventKind,
    Fault,
    Node,
    NoVerdict,
    Replicas,
    Stage,
    Symptom,
    UnsupportedSetting,
    Workload,
    clock,
    experiment,
    find_clients,
    find_stream,
    killed,
    poll_until,
    seconds,
    with_grace,
)

RATE = 20
"""Messages per second to each of three queues. At the usual rate, they and a lead's load starve two cores."""
PLAIN_PERSISTENT = 200  # messages that wait in the unreplicated queue, and in the one with two replicas
DOWN_WITHIN = seconds(15)
NEW_MIRROR_WITHIN = seconds(15)
FLOOD = "flood"  # the publisher that sends at full speed, and its stream of messages
ATTEMPTS_PER_OTHER_NODE = 12  # declarations for each other node on which RabbitMQ may place a mirror


@experiment(seconds=34, faults=[killed], symptoms=[Symptom.MARKED_DOWN, Symptom.SESSIONS], under_load=True)
def kill_leader_node(stage: Stage) -> LeaderKilled:
    """Kill the leader's node under load, and observe queues, clients, balancers and definitions."""
    victim = stage.choose_broker_with_clients(get_victim(stage.cluster))
    observed = LeaderKilled(stage, victim)  # declares a replicated and a quorum queue that the victim leads

    with observed.workload.running():
        observed.start_further_publishers()
        with stage.chaos.inject(killed(stage.cluster, victim)):
            observed.await_new_leaders()
            observed.probe_during_outage()
        observed.probe_after_restart()

    observed.summarise()
    return observed


def _observe_kill(stage: Stage, kill: Fault) -> Steps[LeaderKilled]:
    """Take the steps of ``kill_leader_node`` around the kill of another experiment, which saves the gate a boot."""
    observed = LeaderKilled(stage, stage.cluster.node(kill.targets[0]))

    def observe_outage() -> None:
        observed.await_new_leaders()
        observed.probe_during_outage()

    with observed.workload.running():
        observed.start_further_publishers()
        yield observe_outage
        observed.probe_after_restart()

    observed.summarise()
    return observed


@dataclass(frozen=True, kw_only=True)
class Queues:
    """The names of the experiment's queues. Each shows a different effect of the kill."""

    replicated: str  # led by the victim, and must get a new leader; mirrored if the release series has mirrors
    quorum: str  # led by the victim, and must get a new leader
    led_elsewhere: str  # led by the keeper; its clients on the victim must reconnect
    flooded: str  # published to at full speed through the victim, so that confirms are outstanding at the kill
    two_replicas: str | None  # has its only mirror on the victim, and must get a new one; None without mirroring
    unreplicated: str  # exists only on the victim, and must return with its messages


class LeaderKilled:
    """The steps of the experiment, in their order. Each keeps what it observes in public attributes, for the tests.

    Nodes are given by node name, and times in seconds after the kill.
    """

    def __init__(self, stage: Stage, victim: Node) -> None:
        """Declare the queues, note their replicas, and leave a backlog in those that have no live traffic."""
        self._stage = stage
        self._victim = victim
        self._keeper = stage.cluster.others(victim)[0]
        self.victim = victim.name
        self.other_leader_before = self._keeper.name

        queues = _declare_queues(stage, victim=victim, keeper=self._keeper)
        self._queues = queues
        self.workload = stage.workload(queues.replicated, queues.quorum, queues.led_elsewhere, rate=RATE)
        self._victim_servers = _find_servers(stage, victim)
        self._in_sync = stage.cluster.replicas(queues.replicated).in_sync
        self.two_replicas_before = stage.cluster.replicas(queues.two_replicas) if queues.two_replicas else None
        self.workload.prepare()
        _leave_backlogs(self.workload, queues)

    def start_further_publishers(self) -> None:
        """Start publishers on the victim, one with a library's defaults, and one that sends at full speed."""
        self.clients_on_victim = self._stage.place_publishers(self.workload, self._queues.led_elsewhere, self._victim)
        default_publisher.begin(self.workload, self._queues.quorum)
        self._other_clients = _list_clients_elsewhere(self._stage.cluster, self.workload, self._victim)
        _start_flood(self.workload, self._queues.flooded, self._victim)

    def await_new_leaders(self) -> None:
        """Wait until other nodes lead the victim's queues and serve the clients, whose outages the history records."""
        self._hand_over = _measure_hand_over(self._stage)
        within = FAILOVER_WITHIN.minus(self._hand_over)
        self.failover = await_failover(self._stage.cluster, self._victim, self._in_sync, within)
        self._led_at = clock.now()
        makes_progress(self.workload, seconds(15))
        self.reconnected = _await_reconnected(self._stage, self.clients_on_victim)

    def probe_during_outage(self) -> None:
        """Look at the other queues and the balancers, and declare definitions that the victim misses."""
        stage = self._stage
        queues = self._queues
        responses = unreplicated_queues.try_declarations(stage, self.workload, queues.unreplicated, self._victim)
        self.unreplicated_response = responses.active
        self.other_leader_after = stage.cluster.leader_of(queues.led_elsewhere).name

        self.two_replicas_during: Replicas | None = None
        self.may_be_replaced_late = False
        if queues.two_replicas:
            earliest_deadline_alone = clock.now() + NEW_MIRROR_WITHIN.minus(self._hand_over).seconds
            self.two_replicas_during = _await_new_mirror(stage.cluster, queues.two_replicas, self._keeper, self._victim)
            # The wait begins later if the kill is shared, and the mirror may have met its limit only because of that.
            self.may_be_replaced_late = stage.is_companion and clock.now() > earliest_deadline_alone

        self.backend_down_after = await_marked_down(stage, self._victim_servers)
        self.slowest_detection = find_slowest_detections(stage, self._victim_servers, self.backend_down_after)
        self.declared_during = declare_everything(stage.cluster, self._keeper, user=f"rmqha-during.{stage.started:.0f}")
        await_lasting_service(stage, self.workload, self._led_at)

    def probe_after_restart(self) -> None:
        """Republish the messages that the kill left without an answer, and count and consume the backlogs."""
        self._is_default_served = default_publisher.is_served(self.workload)
        default_publisher.end(self.workload)

        self.flood_unanswered = _count_unanswered(self.workload, FLOOD)
        self.workload.republish(FLOOD, host=self.workload.access.host)

        cluster = self._stage.cluster
        unreplicated = self._queues.unreplicated
        self.unreplicated_counts = {str(node): cluster.settled_messages(unreplicated, node) for node in cluster.nodes}
        _consume_backlogs(self.workload, self._queues)

    def summarise(self) -> None:
        """Read the history, the timeline and each node's definitions, once the workload has ended."""
        history = self.workload.history
        standard_history = history.without_waits_of(default_publisher.NAME)  # its outage is judged separately
        self.history = omit_misrouted(self._stage, standard_history)
        self.misrouted = find_misrouted(self._stage, standard_history)
        self.others_stayed_up = only_victim_was_down(self._stage, self._victim_servers)
        self.clients_elsewhere = len(self._other_clients)
        self.disconnected_elsewhere = _find_disconnected(self._stage, self._other_clients)
        self.exports_after = read_exports(self._stage.cluster)
        self.flood = find_stream(history, FLOOD)
        self.default_publisher = default_publisher.summarise(self._stage, history, self._is_default_served)


def get_victim(cluster: Cluster) -> Node:
    """Return the second broker, which is killed if it has clients. Most other experiments strike the last."""
    return cluster.nodes[1]


def _has_suitable_victim(stage: Stage, kill: Fault) -> bool:
    """Refuse the last broker, whose health check V12 measures already, and one that has no clients."""
    victim = stage.cluster.node(kill.targets[0])
    return victim != stage.cluster.nodes[-1] and victim in stage.find_serving_brokers()


LEADER_KILL = Companion(experiment=kill_leader_node, steps=_observe_kill, accepts=_has_suitable_victim)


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
        flooded=stage.replicated("ha.flooded", home=keeper),
        two_replicas=_declare_with_mirror_on(victim, keeper, stage) if stage.series.has_mirrors else None,
        unreplicated=stage.cluster.declare("plain.durable", home=victim),
    )


def _leave_backlogs(workload: Workload, queues: Queues) -> None:
    """Publish the messages that wait without a consumer until the victim is back."""
    workload.publish_some(queues.unreplicated, PLAIN_PERSISTENT, stream="plain")
    if queues.two_replicas:
        workload.publish_some(queues.two_replicas, PLAIN_PERSISTENT, stream="two")


def _consume_backlogs(workload: Workload, queues: Queues) -> None:
    """Start a consumer on each queue that has had none, so that the history accounts for its messages."""
    workload.consume(queues.unreplicated)
    workload.consume(queues.flooded)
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


def _start_flood(workload: Workload, queue: str, node: Node) -> None:
    """Start a publisher with many unconfirmed messages, which is pinned to ``node`` and does not reconnect."""
    workload.publish(queue, stream=FLOOD, host=node.address, window=500, rate=0, limit=100_000, reconnect=False)
    await_counter(workload, FLOOD, "confirmed", what="the flooding publisher's first confirm", within=seconds(10))


def _count_unanswered(workload: Workload, stream: str) -> int:
    counters = workload.status()["streams"][stream]
    answered = int(counters["confirmed"]) + int(counters["nacked"]) + int(counters["returned"])
    return int(counters["attempted"]) - answered


def _await_reconnected(stage: Stage, clients: tuple[str, ...]) -> set[str]:
    """Wait for these clients to reconnect, and return all that have connected since the kill."""
    killed_at = find_injection_time(stage.events)
    return poll_until(
        lambda: find_clients(stage.events, "connected", since=killed_at),
        lambda reconnected: set(clients) <= reconnected,
        what=f"{', '.join(clients)} to reconnect",
        within=with_grace(seconds(15)),
    )


def _find_disconnected(stage: Stage, clients: set[str]) -> tuple[str, ...]:
    """Return those of the clients that were disconnected while the victim was down, except by their own timeout."""
    injected_at = find_injection_time(stage.events)
    healed_at = list_events(stage.events, EventKind.FAULT_HEALED)[0].at
    during = [event for event in list_events(stage.events, EventKind.CLIENT) if injected_at < event.at < healed_at]
    timed_out = {event.subject for event in during if event.text in ("confirm_timeout", "delivery_timeout")}
    disconnected = {event.subject for event in during if event.text == "disconnected"} - timed_out
    return tuple(sorted(disconnected & clients))


def await_marked_down(stage: Stage, servers: Mapping[str, frozenset[str]]) -> dict[str, float]:
    """Return the seconds from the kill until each balancer had all its ``servers`` DOWN, or infinity on a timeout."""
    injected_at = find_injection_time(stage.events)

    def measure_delays() -> dict[str, float]:
        by_server: dict[str, float] = {}
        for event in list_down_events(stage.events):
            if event.at > injected_at:
                by_server.setdefault(event.subject, event.at - injected_at)

        by_balancer = {}
        for balancer, names in servers.items():
            by_balancer[balancer] = max(by_server.get(f"{balancer}/{name}", math.inf) for name in names)
        return by_balancer

    return poll_until(
        measure_delays,
        lambda delays: math.inf not in delays.values(),
        what="the killed broker to be marked DOWN on every balancer",
        within=with_grace(DOWN_WITHIN),
    )


def _find_servers(stage: Stage, victim: Node) -> dict[str, frozenset[str]]:
    """Return the victim's servers on each balancer. Raise NoVerdict if a balancer has none."""
    by_balancer = {str(balancer): balancer.servers_of(victim) for balancer in stage.balancers}
    lacking = [balancer for balancer, servers in by_balancer.items() if not servers]
    if lacking:
        raise UnsupportedSetting(f"no server at {victim.address} is configured on {' and '.join(lacking)}")
    return by_balancer


def only_victim_was_down(stage: Stage, servers: Mapping[str, frozenset[str]]) -> bool:
    """Return whether only the victim's servers were marked DOWN."""
    victim_servers: set[str] = set()
    for balancer, names in servers.items():
        victim_servers.update(f"{balancer}/{name}" for name in names)
    return all(event.subject in victim_servers for event in list_down_events(stage.events))


the_leaders_node_is_killed = kill_leader_node  # the released name
