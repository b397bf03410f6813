"""Kill the node that leads the loaded queues, and restart it.

It also hosts an unreplicated queue, a mirror of a two-replica queue and a flooding publisher. N1, N5, N15, S10, V11,
C9, K1 and K12 share this experiment.
"""

from __future__ import annotations

import math
import secrets
from collections.abc import Mapping
from dataclasses import dataclass

from experiments.clients import default_publisher as ordinary
from experiments.clients.default_publisher import DefaultPublisherResult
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

PLAIN_PERSISTENT = 200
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
    keeper, victim, *_ = stage.cluster.nodes
    cluster = stage.cluster
    ha, quorum = stage.replicated("ha.load", home=victim), stage.quorum("quorum.load", home=victim)
    elsewhere, flooded = stage.replicated("ha.elsewhere", home=keeper), stage.replicated("ha.flooded", home=keeper)
    two = _declare_with_mirror_on(victim, keeper, stage) if stage.line.has_mirrors else ""
    plain = cluster.declare("plain.durable", home=victim)
    workload = stage.workload(ha, quorum, elsewhere)
    servers = _servers_of(stage, victim)
    in_sync = cluster.replicas(ha).in_sync
    two_before = cluster.replicas(two) if two else None
    workload.prepare()
    workload.publish_some(plain, PLAIN_PERSISTENT, stream="plain")
    if two:
        workload.publish_some(two, PLAIN_PERSISTENT, stream="two")

    with workload.running():
        clients = stage.place_publishers(workload, elsewhere, victim)
        ordinary.begin(workload, quorum)
        placed = dict(cluster.clients(excluded=(victim,)))
        _flood(workload, flooded, victim)
        with stage.chaos.inject(killed(cluster, victim)):
            failover = await_failover(cluster, victim, in_sync)
            workload.await_progress(within=seconds(15))
            reconnected = _await_reconnected(stage, clients)
            _, redeclared = unreplicated_queues.try_declarations(stage, workload, plain, victim)
            elsewhere_after = cluster.leader_of(elsewhere).name
            during = _await_new_mirror(cluster, two, keeper, victim) if two else None
            down = await_marked_down(stage, servers)
            declared = declare_everything(cluster, keeper, f"rmqha-during.{stage.started:.0f}")
        served_at_last = ordinary.is_served(workload)
        ordinary.end(workload)
        unknown = _count_unanswered(workload, "flood")
        workload.republish("flood", host=workload.access.host)
        counts = {str(node): cluster.settled_messages(plain, node) for node in cluster.nodes}
        for queue in filter(None, (plain, flooded, two)):
            workload.consume(queue)
    history = workload.history
    return LeaderKilled(
        history=history.without_waits_of(ordinary.NAME),
        victim=victim.name,
        failover=failover,
        leaders_elsewhere=(keeper.name, elsewhere_after),
        clients_on_victim=clients,
        reconnected=reconnected,
        plain_redeclared=redeclared,
        plain_counts_after=counts,
        two_replicas_before=two_before,
        two_replicas_during=during,
        backend_down_after=down,
        others_stayed_up=only_victim_was_down(stage, servers),
        clients_elsewhere=sum(node != victim.name for node in placed.values()),
        broken_elsewhere=_find_disconnected_elsewhere(stage, placed, victim),
        declared_during=declared,
        exports_after={str(n): exported_names(n, cluster.vhost) for n in cluster.nodes},
        unknown_after_kill=unknown,
        flood=next(s for s in history.streams if s.name == "flood"),
        ordinary=ordinary.summarise(stage, history, served_at_last),
    )


def _await_new_mirror(cluster: Cluster, queue: str, home: Node, victim: Node) -> Replicas:
    def is_replaced(replicas: Replicas) -> bool:
        return bool(replicas.members - {home.name}) and victim.name not in replicas.members | replicas.in_sync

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
    return int(counters["attempted"]) - int(counters["confirmed"]) - int(counters["nacked"]) - int(counters["returned"])


def _await_reconnected(stage: Stage, clients: tuple[str, ...]) -> set[str]:
    killed_at = find_injection_time(stage.events)
    return await_match(
        lambda: {e.subject for e in stage.events if e.kind == "client" and e.text == "connected" and e.at > killed_at},
        lambda back: set(clients) <= back,
        what=f"{', '.join(clients)} to reconnect",
        within=with_grace(seconds(15)),
        error=InvariantNotUpheld,
    )


def _find_disconnected_elsewhere(stage: Stage, placed: Mapping[str, str], victim: Node) -> tuple[str, ...]:
    """Return the clients of other nodes that were disconnected while the victim was down, except by own timeouts."""
    injected_at = find_injection_time(stage.events)
    healed = next(e.at for e in stage.events if e.kind == "fault.healed")
    during = [e for e in stage.events if e.kind == "client" and injected_at < e.at < healed]
    timed_out = {e.subject for e in during if e.text in ("confirm_timeout", "delivery_timeout")}
    cut = {e.subject for e in during if e.text == "disconnected"} - timed_out
    return tuple(sorted(name for name in cut if placed.get(name) not in (None, victim.name)))


def await_marked_down(stage: Stage, servers: Mapping[str, frozenset[str]]) -> dict[str, float]:
    """Return the seconds from the kill until each balancer had all its ``servers`` DOWN, or infinity on a timeout."""
    injected_at = find_injection_time(stage.events)

    def ask() -> dict[str, float]:
        first: dict[str, float] = {}
        for e in stage.events:
            if e.kind == "backend" and e.at > injected_at and e.data.get("state") == "DOWN":
                first.setdefault(e.subject, e.at - injected_at)
        return {b: max(first.get(f"{b}/{server}", math.inf) for server in own) for b, own in servers.items()}

    return poll_until(
        ask,
        lambda seen: math.inf not in seen.values(),
        what="the killed broker to be marked DOWN on every balancer",
        within=with_grace(DOWN_WITHIN),
    )


def _servers_of(stage: Stage, victim: Node) -> dict[str, frozenset[str]]:
    found = {str(balancer): balancer.servers_of(victim) for balancer in stage.balancers}
    if without := [balancer for balancer, servers in found.items() if not servers]:
        raise NoVerdict(f"no server at {victim.address} is configured on {' and '.join(without)}")
    return found


def only_victim_was_down(stage: Stage, servers: Mapping[str, frozenset[str]]) -> bool:
    """Return whether only the victim's servers were marked DOWN."""
    own = {f"{balancer}/{server}" for balancer, names in servers.items() for server in names}
    downs = (e for e in stage.events if e.kind == "backend" and e.data.get("state") == "DOWN")
    return all(e.subject in own for e in downs)


def declare_everything(cluster: Cluster, via: Node, user: str) -> dict[str, frozenset[str]]:
    """Declare one resource of each kind. ``user`` must be unique, because users outlive the scenario's vhost."""
    api, vhost = via.api, cluster.vhost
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
    found = {
        kind: frozenset(o["name"] for o in export[kind] if o.get("vhost", vhost) == vhost)
        for kind in ("queues", "exchanges", "policies", "users")
    }
    found["bindings"] = frozenset(
        f"{b['source']}→{b['destination']}" for b in export["bindings"] if b["vhost"] == vhost
    )
    return found
