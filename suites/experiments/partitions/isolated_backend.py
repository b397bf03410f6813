"""A broker that is isolated from its peers but still reachable from the balancers.

With Khepri no broker pauses. The isolated one keeps listening, and its publishers wait for confirms that never arrive.
Only the balancers can keep clients away from it.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Callable
from dataclasses import dataclass
from typing import Literal

from experiments.partitions.cuts import find_injection_time
from pytest_rmqha.testing import (
    Balancer,
    BudgetSpent,
    Cluster,
    HarnessError,
    History,
    Node,
    Stage,
    ToolFailed,
    await_match,
    clock,
    experiment,
    isolated,
    matches_in_time,
    poll_until,
    seconds,
)
from pytest_rmqha.workload.workload import Counters

LEADER = "ra_leaderboard:lookup_leader(rabbitmq_metadata)."
TRANSFER_LEADERSHIP = "ra:transfer_leadership({rabbitmq_metadata, node()}, {rabbitmq_metadata, '%s'})."
DRAINED_WITHIN = seconds(25)
HOLD_WITHOUT_HAPROXY = seconds(8)
"""About as long as HAProxy needs to drain the broker, so that the pinned publisher attempts as many messages."""
NEWCOMERS = 12
"""Opened in sequence, so round robin routes four to each of three brokers, or at least two to each of five."""
CONFIRM_TIMEOUT = 120.0
"""Seconds. Longer than the experiment, because a typical client waits for a confirm indefinitely."""


@dataclass(frozen=True)
class IsolatedBackend:
    """Observations of clients and balancers while a broker was isolated."""

    history: History
    victim: str
    led_the_metadata: bool
    drained_after: float | None  # seconds until every balancer had it DOWN; None on a timeout or without HAProxy
    waiting: tuple[str, ...]  # clients that connected after that and had no confirm 5 s later
    held: tuple[str, ...]  # publishers that were on the victim when it was isolated
    others: tuple[str, ...]  # servers of healthy brokers that were marked DOWN
    attempted_while_cut: int  # by a publisher pinned to the victim, to a queue that it led
    confirmed_while_cut: int

    @property
    def through_the_vip(self) -> History:
        return self.history.without_waits_of("pinned", "c.pinned")


@experiment(seconds=13, under_load=True)
def isolate_metadata_leader_silently(stage: Stage) -> IsolatedBackend:
    return isolate_backend(stage, "leader", silently=True)


def isolate_backend(stage: Stage, role: Literal["leader", "follower"], *, silently: bool) -> IsolatedBackend:
    """Isolate a broker with this role in the metadata store, wait for the balancers, and then connect new clients."""
    cluster = stage.cluster
    leader = move_metadata_leader_from(cluster.nodes[0], cluster)
    keeper, follower, *_ = cluster.others(leader)
    victim = leader if role == "leader" else follower
    workload = stage.workload(stage.quorum("quorum.load", home=keeper), patience=CONFIRM_TIMEOUT)
    pinned_queue = stage.quorum("quorum.pinned", home=victim)

    with workload.running():
        workload.pin_publisher(victim, pinned_queue)
        held = stage.place_publishers(workload, "quorum.load", victim, patience=CONFIRM_TIMEOUT)
        before = workload.count_messages()  # a silent cut is confirmed only seconds after it begins
        with stage.chaos.inject(isolated(cluster, stage.links, victim, silently=silently)):
            cut = find_injection_time(stage.events)
            drained_after = _await_drained(stage, victim, cut) if stage.balancers else None
            if not stage.balancers:
                until = cut + HOLD_WITHOUT_HAPROXY.seconds
                await_match(clock.now, lambda at: at >= until, what="the end of the partition", within=DRAINED_WITHIN)
            newcomers = [f"new.{number}" for number in range(NEWCOMERS)]
            for name in newcomers:
                workload.publish("quorum.load", stream=name, limit=1, rate=0, window=1, patience=CONFIRM_TIMEOUT)
            waiting = _find_unconfirmed(newcomers, workload.progress)
            others = _others_down(stage, victim, cut)
            attempted, confirmed = (now - then for now, then in zip(workload.count_messages(), before, strict=True))
        workload.stop(stream="pinned", within=22)
        workload.consume(pinned_queue, role="c.pinned")
    return IsolatedBackend(
        history=workload.history,
        victim=str(victim),
        led_the_metadata=victim == leader,
        drained_after=drained_after,
        waiting=waiting,
        held=held,
        others=others,
        attempted_while_cut=attempted,
        confirmed_while_cut=confirmed,
    )


def metadata_leader(cluster: Cluster) -> Node:
    """Return the leader of the metadata store."""
    node = cluster.any_answering()
    output = node.evaluate(LEADER)
    if (found := re.search(r"\{rabbitmq_metadata,\s*'?([^'}]+)'?\}", output)) is None:
        raise ToolFailed(f"could not read the metadata store's leader from {node}: {output.strip()[:100]!r}")
    return cluster.node(found[1])


def move_metadata_leader_from(spared: Node, cluster: Cluster) -> Node:
    """Try to move the metadata leadership away from ``spared``, and return the leader.

    G1's idle clients need one broker without a fault for 90 s, and earlier kills tend to make that one the leader. If
    the transfer fails, G1 only takes longer.
    """
    if metadata_leader(cluster) == spared:
        give_metadata_leadership(cluster.others(spared)[-1], cluster)
    return metadata_leader(cluster)


def give_metadata_leadership(successor: Node, cluster: Cluster) -> None:
    """Try to make ``successor`` the leader of the metadata store."""
    with contextlib.suppress(BudgetSpent, ToolFailed):
        if (leader := metadata_leader(cluster)) != successor:
            leader.evaluate(TRANSFER_LEADERSHIP % successor.name)
            what = f"{successor} to lead the metadata store"
            await_match(lambda: metadata_leader(cluster), lambda now: now == successor, what=what, within=seconds(5))


def _await_drained(stage: Stage, victim: Node, cut: float) -> float | None:
    servers = {balancer: balancer.servers_of(victim, victim.services.amqp.port) for balancer in stage.balancers}
    is_drained = matches_in_time(
        lambda: [str(b) for b, own in servers.items() if not _is_down(b, own)],
        lambda still: not still,
        what=f"{victim} to be marked DOWN on every balancer",
        within=DRAINED_WITHIN,
        ignore=(HarnessError,),
    )
    return clock.now() - cut if is_drained else None


def _is_down(balancer: Balancer, servers: frozenset[str]) -> bool:
    states = balancer.backends()
    return bool(servers) and all(states.get(server, "").startswith("DOWN") for server in servers)


def _find_unconfirmed(streams: list[str], progress: Callable[[], Counters]) -> tuple[str, ...]:
    def ask() -> tuple[str, ...]:
        known = progress()
        return tuple(name for name in streams if not known.get(name, (0, 0))[0])

    return poll_until(ask, lambda left: not left, what="a confirm for every new client", within=seconds(5))


def _others_down(stage: Stage, victim: Node, cut: float) -> tuple[str, ...]:
    own = {f"{b}/{server}" for b in stage.balancers for server in b.servers_of(victim)}
    downs = (e for e in stage.events if e.kind == "backend" and e.at > cut and e.data.get("state") == "DOWN")
    return tuple(sorted({e.subject for e in downs} - own))
