"""Kills the node that leads the loaded queues, and restarts it.

The scenarios N1, N5, N15, S10, V11, C9, K1 and K12 (docs/scenarios.md) share this one kill, so it has a queue for each
question. The ``victim`` is the node that is killed, and the ``keeper`` is one that stays up.

- ``ha.load`` and ``quorum.load`` are led by the victim, and must get new leaders.
- ``ha.elsewhere`` is led by the keeper. Its clients on the victim must reconnect.
- ``ha.flooded`` is published to at full speed through the victim, so that confirms are outstanding at the kill.
- ``ha.two.*`` has its only mirror on the victim, and must get a new one. It exists only where mirroring does.
- ``plain.durable`` exists only on the victim, and must return with its messages.
"""

from __future__ import annotations

import math
import secrets
from collections.abc import Mapping
from dataclasses import dataclass

from experiments.clients import default_publisher
from experiments.clients.default_publisher import DefaultPublisherResult
from experiments.events import list_client_events, list_down_events, list_events
from experiments.node_failure.failover import Failover, await_failover, await_replicas
from experiments.partitions.cuts import find_injection_time
from experiments.probes import unreplicated_queues
from experiments.waits import await_counter
from pytest_rmqha.testing import (
    Cluster,
    History,
    InvariantNotUpheld,
    Node,
    NoVerdict,
    Replicas,
    Stage,
    Stream,
    Symptom,
    Workload,
    await_match,
    experiment,
    killed,
    poll_until,
    seconds,
    with_grace,
)

PLAIN_PERSISTENT = 200  # messages that wait in the unreplicated queue, and in the one with two replicas
DOWN_WITHIN = seconds(15)


@dataclass(frozen=True)
class LeaderKilled:
    """Observations of the kill. Nodes are given by node name, and times in seconds after the kill."""

    history: History
    victim: str
    failover: Failover
    # A queue that another node leads, and its clients
    leaders_elsewhere: tuple[str, str]  # before and after the kill
    clients_on_victim: tuple[str, ...]
    reconnected: set[str]
    # The unreplicated queue
    plain_redeclared: str
    plain_counts_after: dict[str, int]  # as each node reports it
    # The queue with two replicas; None without mirroring
    two_replicas_before: Replicas | None
    two_replicas_during: Replicas | None
    # The balancers
    backend_down_after: dict[str, float]  # empty without HAProxy
    others_stayed_up: bool
    clients_elsewhere: int
    broken_elsewhere: tuple[str, ...]
    # Definitions
    declared_during: dict[str, frozenset[str]]
    exports_after: dict[str, dict[str, frozenset[str]]]
    # Publishers
    unknown_after_kill: int
    flood: Stream
    ordinary: DefaultPublisherResult


@experiment(seconds=34, symptoms=[Symptom.MARKED_DOWN, Symptom.SESSIONS], under_load=True)
def the_leaders_node_is_killed(stage: Stage) -> LeaderKilled:
    """Kill the leader's node under load, and observe queues, clients, balancers and definitions."""
    keeper, victim, *_ = stage.cluster.nodes
    cluster = stage.cluster
    replicated = stage.replicated("ha.load", home=victim)
    quorum = stage.quorum("quorum.load", home=victim)
    led_elsewhere = stage.replicated("ha.elsewhere", home=keeper)
    flooded = stage.replicated("ha.flooded", home=keeper)
    pair_queue = _declare_with_mirror_on(victim, keeper, stage) if stage.series.has_mirrors else ""
    plain = cluster.declare("plain.durable", home=victim)
    workload = stage.workload(replicated, quorum, led_elsewhere)
    servers = _servers_of(stage, victim)
    in_sync = cluster.replicas(replicated).in_sync
    pair_before = cluster.replicas(pair_queue) if pair_queue else None
    workload.prepare()
    workload.publish_some(plain, PLAIN_PERSISTENT, stream="plain")
    if pair_queue:
        workload.publish_some(pair_queue, PLAIN_PERSISTENT, stream="two")

    with workload.running():
        clients = stage.place_publishers(workload, led_elsewhere, victim)
        default_publisher.begin(workload, quorum)
        client_nodes = dict(cluster.clients(excluded=(victim,)))
        _flood(workload, flooded, victim)
        with stage.chaos.inject(killed(cluster, victim)):
            failover = await_failover(cluster, victim, in_sync)
            workload.await_progress(within=seconds(15))
            reconnected = _await_reconnected(stage, clients)
            _, redeclared = unreplicated_queues.try_declarations(stage, workload, plain, victim)
            leader_elsewhere = cluster.leader_of(led_elsewhere).name
            pair_during = _await_new_mirror(cluster, pair_queue, keeper, victim) if pair_queue else None
            down_after = await_marked_down(stage, servers)
            declared = declare_everything(cluster, keeper, f"rmqha-during.{stage.started:.0f}")
        served_at_last = default_publisher.is_served(workload)
        default_publisher.end(workload)
        unanswered = _count_unanswered(workload, "flood")
        workload.republish("flood", host=workload.access.host)
        counts = {str(node): cluster.settled_messages(plain, node) for node in cluster.nodes}
        workload.consume(plain)
        workload.consume(flooded)
        if pair_queue:
            workload.consume(pair_queue)

    history = workload.history
    return LeaderKilled(
        history=history.without_waits_of(default_publisher.NAME),
        victim=victim.name,
        failover=failover,
        leaders_elsewhere=(keeper.name, leader_elsewhere),
        clients_on_victim=clients,
        reconnected=reconnected,
        plain_redeclared=redeclared,
        plain_counts_after=counts,
        two_replicas_before=pair_before,
        two_replicas_during=pair_during,
        backend_down_after=down_after,
        others_stayed_up=only_victim_was_down(stage, servers),
        clients_elsewhere=len([node for node in client_nodes.values() if node != victim.name]),
        broken_elsewhere=_find_disconnected_elsewhere(stage, client_nodes, victim),
        declared_during=declared,
        exports_after={str(node): exported_names(node, cluster.vhost) for node in cluster.nodes},
        unknown_after_kill=unanswered,
        flood=next(stream for stream in history.streams if stream.name == "flood"),
        ordinary=default_publisher.summarise(stage, history, served_at_last),
    )


def _await_new_mirror(cluster: Cluster, queue: str, home: Node, victim: Node) -> Replicas:
    def is_replaced(replicas: Replicas) -> bool:
        mirrors = replicas.members - {home.name}
        is_victim_listed = victim.name in replicas.members or victim.name in replicas.in_sync
        return bool(mirrors) and not is_victim_listed

    what = f"a new mirror of {queue} to replace the one on {victim}"
    return await_replicas(cluster, queue, is_replaced, what, limit=15)


def _declare_with_mirror_on(victim: Node, home: Node, stage: Stage) -> str:
    """Declare ``exactly 2`` queues until RabbitMQ places a mirror on the victim, and return that queue."""
    attempts = 12 * (len(stage.cluster.nodes) - 2)
    for number in range(attempts):
        name = stage.mirrored(f"ha.two.{number}", home=home, ha_mode="exactly", ha_params=2, ha_sync_mode="manual")
        if victim.name in stage.cluster.replicas(name).members:
            return name
    raise NoVerdict(f"none of {attempts} queues with two replicas had its mirror placed on {victim}")


def _flood(workload: Workload, queue: str, node: Node) -> None:
    """Start a publisher with many unconfirmed messages, which is pinned to ``node`` and does not reconnect."""
    workload.publish(queue, stream="flood", host=node.address, window=500, rate=0, limit=100_000, reconnect=False)
    await_counter(workload, "flood", "confirmed", what="the flooding publisher's first confirm", within=seconds(10))


def _count_unanswered(workload: Workload, stream: str) -> int:
    counters = workload.status()["streams"][stream]
    answered = int(counters["confirmed"]) + int(counters["nacked"]) + int(counters["returned"])
    return int(counters["attempted"]) - answered


def _await_reconnected(stage: Stage, clients: tuple[str, ...]) -> set[str]:
    """Wait for these clients to reconnect, and return all that have connected since the kill."""
    killed_at = find_injection_time(stage.events)
    return await_match(
        lambda: {event.subject for event in list_client_events(stage.events, "connected") if event.at > killed_at},
        lambda reconnected: set(clients) <= reconnected,
        what=f"{', '.join(clients)} to reconnect",
        within=with_grace(seconds(15)),
        error=InvariantNotUpheld,
    )


def _find_disconnected_elsewhere(stage: Stage, placed: Mapping[str, str], victim: Node) -> tuple[str, ...]:
    """Return the clients of other nodes that were disconnected while the victim was down, except by own timeouts."""
    injected_at = find_injection_time(stage.events)
    healed_at = list_events(stage.events, "fault.healed")[0].at
    during = [event for event in list_events(stage.events, "client") if injected_at < event.at < healed_at]
    timed_out = {event.subject for event in during if event.text in ("confirm_timeout", "delivery_timeout")}
    disconnected = {event.subject for event in during if event.text == "disconnected"} - timed_out
    on_other_nodes = {client for client, node in placed.items() if node != victim.name}
    return tuple(sorted(disconnected & on_other_nodes))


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


def _servers_of(stage: Stage, victim: Node) -> dict[str, frozenset[str]]:
    """Return the victim's servers on each balancer. Raise NoVerdict if a balancer has none."""
    by_balancer = {str(balancer): balancer.servers_of(victim) for balancer in stage.balancers}
    lacking = [balancer for balancer, servers in by_balancer.items() if not servers]
    if lacking:
        raise NoVerdict(f"no server at {victim.address} is configured on {' and '.join(lacking)}")
    return by_balancer


def only_victim_was_down(stage: Stage, servers: Mapping[str, frozenset[str]]) -> bool:
    """Return whether only the victim's servers were marked DOWN."""
    victim_servers: set[str] = set()
    for balancer, names in servers.items():
        victim_servers.update(f"{balancer}/{name}" for name in names)
    return all(event.subject in victim_servers for event in list_down_events(stage.events))


def declare_everything(cluster: Cluster, via: Node, user: str) -> dict[str, frozenset[str]]:
    """Declare one resource of each kind. ``user`` must be unique, because users outlive the scenario's vhost."""
    api = via.api
    vhost = cluster.vhost
    api.put_queue(vhost, "during.queue", {})
    api.put_exchange(vhost, "during.exchange")
    api.put_binding(vhost, "during.exchange", "during.queue", "during.key")
    api.put_policy(vhost, "during.policy", "^nothing-is-called-this$", {"max-length": 10})
    api.put_user(user, secrets.token_urlsafe())
    return {
        "queues": frozenset({"during.queue"}),
        "exchanges": frozenset({"during.exchange"}),
        "bindings": frozenset({"during.exchange→during.queue"}),
        "policies": frozenset({"during.policy"}),
        "users": frozenset({user}),
    }


def exported_names(node: Node, vhost: str) -> dict[str, frozenset[str]]:
    """Return the names in the node's definitions export, by kind: all users, and the resources of ``vhost``."""
    export = node.api.definitions()
    names = {}
    for kind in ("queues", "exchanges", "policies", "users"):
        names[kind] = frozenset(entry["name"] for entry in export[kind] if entry.get("vhost", vhost) == vhost)
    bindings = [binding for binding in export["bindings"] if binding["vhost"] == vhost]
    names["bindings"] = frozenset(f"{binding['source']}→{binding['destination']}" for binding in bindings)
    return names
