"""Isolates a broker from its peers, while the balancers can still reach it.

With Khepri no broker pauses. The isolated one keeps listening, and its publishers wait for confirms that never arrive.
Only the balancers can keep clients away from it.

Three groups of publishers are observed. The *pinned* one connects directly to the isolated broker. The *held* ones had
reached it through the entry point before the cut. The *newcomers* connect once the balancers should have marked it
DOWN, which is called *drained* here.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from typing import Literal

from pytest_rmqha.probes.balancers.reaction import await_reaction
from pytest_rmqha.probes.balancers.slow_timers import await_late_detection
from pytest_rmqha.probes.events import find_injection_time, list_down_events
from pytest_rmqha.probes.queues.user_backlog import UserBacklog, UserTraffic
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
    require,
    seconds,
)
from pytest_rmqha.testing.stack import Counters

from .new_channel import inject_with_new_channel

Role = Literal["leader", "follower"]

# Erlang expressions that name the leader of the metadata store, and make the leader hand over to another node.
FIND_LEADER = "ra_leaderboard:lookup_leader(rabbitmq_metadata)."
TRANSFER_LEADERSHIP = "ra:transfer_leadership({rabbitmq_metadata, node()}, {rabbitmq_metadata, '%s'})."
# {rabbitmq_metadata,'rabbit@rmq-1'}
LEADER_ANSWER = re.compile(r"\{rabbitmq_metadata,\s*'?(?P<node>[^'}]+)'?\}")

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
    user_traffic: UserTraffic = field(default_factory=UserTraffic)

    @property
    def through_the_vip(self) -> History:
        """Return the history without the outages of the pinned publisher."""
        return self.history.without_waits_of("pinned")


@experiment(seconds=18, faults=[isolated], under_load=True, places_backlog=True)
def isolate_metadata_leader_silently(stage: Stage) -> IsolatedBackend:
    """Isolate the leader of the metadata store, which also leads the user's queues."""
    victim = choose_victim(stage, "leader")
    with UserBacklog(stage, victim, "a partition").at_risk() as user_backlog:
        isolation = _isolate(stage, victim, "leader", silently=True)
    return replace(isolation, user_traffic=user_backlog.traffic)


def isolate_backend(stage: Stage, role: Role, *, silently: bool) -> IsolatedBackend:
    """Isolate a broker with this role in the metadata store, wait for the balancers, and then connect new clients."""
    return _isolate(stage, choose_victim(stage, role), role, silently=silently)


def _isolate(stage: Stage, victim: Node, role: Role, *, silently: bool) -> IsolatedBackend:
    cluster = stage.cluster
    keeper = cluster.others(victim)[0]
    workload = stage.workload(stage.quorum("quorum.load", home=keeper), patience=CONFIRM_TIMEOUT)
    pinned_queue = stage.quorum("quorum.pinned", home=victim)
    stage.add_backlog(workload, victim, pinned_queue)
    cut = isolated(cluster, stage.links, victim, silently=silently)  # Toxiproxy drops all data, or closes the links

    # An ordinary publisher either opens its channel while its queue's leader is silent, or stays on a follower.
    if silently:
        stage.aim_ordinary_clients(victim)
    else:
        stage.connect_ordinary_publisher(victim)
        stage.await_ordinary_publisher()

    with workload.running():
        workload.pin_publisher(victim, pinned_queue)
        held = stage.place_publishers(workload, "quorum.load", victim, patience=CONFIRM_TIMEOUT)
        # Count now, because a silent cut is confirmed only seconds after it begins.
        attempted_before, confirmed_before = workload.count_messages()
        with inject_with_new_channel(stage, cut, keeper) if silently else stage.chaos.inject(cut):
            cut_at = find_injection_time(stage.events)
            if stage.balancers:
                drained_after = _await_drained(stage, victim, cut_at)
                if drained_after is not None:
                    await_reaction(stage, cut_at)
            else:
                drained_after = None
                until = cut_at + HOLD_WITHOUT_HAPROXY.seconds
                await_match(clock.now, lambda at: at >= until, what="the end of the partition", within=DRAINED_WITHIN)

            newcomers = [f"new.{number}" for number in range(NEWCOMERS)]
            for name in newcomers:
                workload.publish("quorum.load", stream=name, limit=1, rate=0, window=1, patience=CONFIRM_TIMEOUT)
            waiting = _find_unconfirmed(newcomers, workload.progress)
            others = _find_others_down(stage, victim, cut_at)
            attempted, confirmed = workload.count_messages()
            if silently:
                stage.await_ordinary_publisher()
        workload.stop(stream="pinned", within=22)

    return IsolatedBackend(
        history=workload.history,
        victim=str(victim),
        led_the_metadata=role == "leader",
        drained_after=drained_after,
        waiting=waiting,
        held=held,
        others=others,
        attempted_while_cut=attempted - attempted_before,
        confirmed_while_cut=confirmed - confirmed_before,
    )


def choose_victim(stage: Stage, role: Role) -> Node:
    """Return a broker that clients reach, after giving it this role in the metadata store if necessary."""
    cluster = stage.cluster
    leader = move_metadata_leader_from(cluster.nodes[0], cluster)
    preferred = leader if role == "leader" else cluster.others(leader)[1]
    victim = stage.choose_broker_with_clients(preferred)
    if victim == preferred:
        return victim

    if role == "leader":
        give_metadata_leadership(victim, cluster)
        has_role = metadata_leader(cluster) == victim
    else:
        has_role = move_metadata_leader_from(victim, cluster) != victim
    require(has_role, f"{victim}, which has the clients, could not be made the {role} of the metadata store")
    return victim


def metadata_leader(cluster: Cluster) -> Node:
    """Return the leader of the metadata store."""
    node = cluster.any_answering()
    output = node.evaluate(FIND_LEADER)
    match = LEADER_ANSWER.search(output)
    if match is None:
        raise ToolFailed(f"could not read the metadata store's leader from {node}: {output.strip()[:100]!r}")
    return cluster.node(match["node"])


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
        leader = metadata_leader(cluster)
        if leader != successor:
            leader.evaluate(TRANSFER_LEADERSHIP % successor.name)
            what = f"{successor} to lead the metadata store"
            await_match(lambda: metadata_leader(cluster), lambda now: now == successor, what=what, within=seconds(5))


def _await_drained(stage: Stage, victim: Node, cut_at: float) -> float | None:
    """Return the seconds from the cut until every balancer has the victim DOWN, or None on a timeout."""
    servers = {balancer: balancer.servers_of(victim, victim.services.amqp.port) for balancer in stage.balancers}

    def is_drained() -> bool:
        return all(_is_down(balancer, names) for balancer, names in servers.items())

    what = f"{victim} to be marked DOWN on every balancer"
    is_in_time = matches_in_time(is_drained, bool, what=what, within=DRAINED_WITHIN, ignore=(HarnessError,))
    if is_in_time or await_late_detection(stage, servers, is_drained):
        return clock.now() - cut_at
    return None


def _is_down(balancer: Balancer, servers: frozenset[str]) -> bool:
    states = balancer.backends()
    return bool(servers) and all(states.get(server, "").startswith("DOWN") for server in servers)


def _find_unconfirmed(streams: list[str], progress: Callable[[], Counters]) -> tuple[str, ...]:
    """Wait for a confirm on each stream, and return those that get none in time."""

    def ask() -> tuple[str, ...]:
        served = {name for name, (confirmed, _) in progress().items() if confirmed}
        return tuple(name for name in streams if name not in served)

    return poll_until(ask, lambda left: not left, what="a confirm for every new client", within=seconds(5))


def _find_others_down(stage: Stage, victim: Node, cut_at: float) -> tuple[str, ...]:
    """Return the servers of other brokers that were marked DOWN after the cut."""
    victim_servers: set[str] = set()
    for balancer in stage.balancers:
        victim_servers.update(f"{balancer}/{server}" for server in balancer.servers_of(victim))
    marked_down = {event.subject for event in list_down_events(stage.events) if event.at > cut_at}
    return tuple(sorted(marked_down - victim_servers))
