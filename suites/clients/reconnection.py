"""Times how clients reconnect after a kill: through a broker list, a DNS name with a short TTL, and the entry point.

DNS is imitated by two names in the load client's /etc/hosts:

- ``LIST_HOST`` resolves to three brokers, of which the first is the one that is killed.
- ``SINGLE_HOST`` resolves to that broker alone. It is repointed when the balancers mark the broker DOWN, as a DNS
  monitor would do. That happens after 8 s at the latest, so that a slow balancer is not blamed on the clients. Without
  HAProxy, it is repointed once a surviving broker has noticed the kill.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from pytest_rmqha.probes.events import find_injection_time
from pytest_rmqha.probes.waits import poll_for_last_answer
from pytest_rmqha.testing import (
    Budget,
    ClientEventKind,
    Cluster,
    History,
    Node,
    NoVerdict,
    Stage,
    ToolFailed,
    Workload,
    await_match,
    clock,
    experiment,
    killed,
    list_client_events,
    matches_in_time,
    poll_until,
    seconds,
)
from pytest_rmqha.testing.stack import SHORT_HEARTBEAT

LIST_HOST = "brokers.rmqha"
SINGLE_HOST = "broker.rmqha"
BY_LIST = "by a list of brokers"
BY_NAME = "by a DNS name with a short TTL"
BY_ENTRY_POINT = "by the entry point"
MAX_CONSUMERS = 12
REPOINTED_WITHIN = seconds(8)
QUEUE = "ha.consumed"


@dataclass(frozen=True)
class Reconnections:
    """Observations of reconnecting clients. Times are seconds after the kill, or infinity for never."""

    history: History
    back_after: dict[str, float]  # connection method -> first confirm on the new connection
    name_changed_after: float  # when the DNS name was repointed
    on_victim_before: dict[str, bool]  # connection method -> whether its publisher was on the killed broker
    consumer_on_victim: str
    consumers_started: int
    consumers_before: int  # as counted by the broker
    consumers_after: int
    delivered_again_after: float


@experiment(seconds=25, faults=[killed])
def kill_broker_of_clients(stage: Stage) -> Reconnections:
    """Kill a broker that serves a consumer, and a publisher for each method of connecting."""
    cluster = stage.cluster
    victim = stage.choose_broker_with_clients(cluster.nodes[1])
    keeper, third, *_ = cluster.others(victim)
    publishers_queue = stage.replicated("ha.load", home=keeper)
    consumers_queue = stage.replicated(QUEUE, home=keeper)
    workload = stage.workload(publishers_queue, consumers_queue)
    try:
        _write_hosts(stage, {LIST_HOST: (victim, keeper, third), SINGLE_HOST: (victim,)})
        with workload.running():
            streams = _start_publishers(stage, workload, victim)
            client_nodes = cluster.clients()
            on_victim = {method: client_nodes.get(stream) == victim.name for method, stream in streams.items()}
            consumer, consumer_count = _place_consumer(victim, workload, cluster)
            consumers_before = _await_consumers(cluster, consumer_count)

            with stage.chaos.inject(killed(cluster, victim)):
                killed_at = find_injection_time(stage.events)
                _await_down(stage, victim)
                _write_hosts(stage, {LIST_HOST: (victim, keeper, third), SINGLE_HOST: (keeper,)})
                repointed_at = clock.now()
                confirmed_at = _await_events(stage, ClientEventKind.FIRST_CONFIRM, tuple(streams.values()), killed_at)
                delivered_at = _await_events(stage, ClientEventKind.FIRST_DELIVERY, (consumer,), killed_at)

            workload.await_progress(within=seconds(15))
            consumers_after = _await_consumers(cluster, consumer_count)
    finally:
        _write_hosts(stage, {})

    return Reconnections(
        history=workload.history,
        back_after={method: confirmed_at[stream] - killed_at for method, stream in streams.items()},
        name_changed_after=repointed_at - killed_at,
        on_victim_before=on_victim,
        consumer_on_victim=consumer,
        consumers_started=consumer_count,
        consumers_before=consumers_before,
        consumers_after=consumers_after,
        delivered_again_after=delivered_at[consumer] - killed_at,
    )


def _write_hosts(stage: Stage, names: dict[str, tuple[Node, ...]]) -> None:
    """Replace the load client's ``.rmqha`` host entries. The file is a mount, so it is written in place."""
    entries = ""
    for name, nodes in names.items():
        for node in nodes:
            entries += f"{node.address} {name}\\n"
    commands = [
        "echo 'multi on' >/etc/host.conf",  # resolve a name to all its addresses, not only to the first
        "grep -v '\\.rmqha$' /etc/hosts >/tmp/hosts",
        f"printf '{entries}' >>/tmp/hosts",
        "cat /tmp/hosts >/etc/hosts",
    ]
    stage.stack.client.run("sh", "-c", "; ".join(commands))


def _start_publishers(stage: Stage, workload: Workload, victim: Node) -> dict[str, str]:
    """Return a publisher's stream per connection method. Their queue is led elsewhere, to time only reconnection."""
    for stream, host in (("by.list", LIST_HOST), ("by.name", SINGLE_HOST)):
        workload.publish("ha.load", stream=stream, host=host, rate=20, window=100)
    for stream in ("by.list", "by.name"):
        _await_connected(stage.cluster, stream)
    placed = stage.place_publishers(workload, "ha.load", victim)
    if not placed:
        raise NoVerdict(f"none of 20 connections through the entry point was routed to {victim}")
    return {BY_LIST: "by.list", BY_NAME: "by.name", BY_ENTRY_POINT: placed[0]}


def _await_connected(cluster: Cluster, client: str) -> str:
    """Return the name of the client's node, once the API lists its connection."""
    return await_match(
        lambda: cluster.clients().get(client, ""),
        bool,
        what=f"the connection of {client} in the API",
        within=seconds(10),
        every=0.1,
        ignore=(ToolFailed,),
    )


def _place_consumer(victim: Node, workload: Workload, cluster: Cluster) -> tuple[str, int]:
    """Return a consumer on the victim, and the queue's number of consumers.

    Consumers connect in batches of one per broker. If they alternated with the workload's connection probes, round
    robin could send them all to the same broker.
    """
    brokers = len(cluster.nodes)
    consumer_count = 1  # the workload's own
    for first in range(0, MAX_CONSUMERS, brokers):
        roles = [f"c.again.{first + number}" for number in range(brokers)]
        for role in roles:
            workload.consume(QUEUE, role=role)
            consumer_count += 1
        for role in roles:
            if _await_connected(cluster, role) == victim.name:
                return role, consumer_count
    raise NoVerdict(f"none of {MAX_CONSUMERS} consumers was routed to {victim}")


def _await_consumers(cluster: Cluster, wanted: int) -> int:
    """Return the broker's consumer count once it equals ``wanted``, or on a timeout. Stale consumers inflate it."""
    return poll_until(
        lambda: cluster.any_answering().api.consumers(cluster.vhost, QUEUE),
        lambda count: count == wanted,
        what=f"exactly {wanted} consumers on {QUEUE}",
        within=seconds(25),
        ignore=(ToolFailed, KeyError),
    )


def _await_down(stage: Stage, node: Node) -> bool:
    """Return whether every balancer marked the node DOWN in time."""
    return matches_in_time(
        lambda: [balancer.sees(node) for balancer in stage.balancers],
        lambda pages: all(page == {"DOWN"} for page in pages),
        what=f"{node} to be marked DOWN on every balancer",
        within=REPOINTED_WITHIN,
    )


def _await_events(stage: Stage, kind: str, clients: tuple[str, ...], since: float) -> dict[str, float]:
    """Return when each client first reported the event ``kind`` after ``since``, or infinity on a timeout."""

    def find_first_times() -> dict[str, float]:
        times: dict[str, float] = {}
        for event in list_client_events(stage.events, kind):
            if event.subject in clients and event.at > since:
                times.setdefault(event.subject, event.at)
        return times

    times = poll_until(
        find_first_times,
        lambda times: set(times) == set(clients),
        what=f"{kind} of {', '.join(clients)} after the kill",
        within=seconds(20),
    )
    return {client: times.get(client, math.inf) for client in clients}


# The functions below count subscriptions after clients have reconnected. A broker includes those of abandoned
# connections until their heartbeats expire, so the count first rises and then falls back.
COUNTED_WITHIN = seconds(10)
STABLE_FOR = SHORT_HEARTBEAT  # seconds in which every client notices that its connection is dead
# Two missed heartbeats, the check that detects them, and the time that the count must then be stable.
GONE_WITHIN = seconds(3 * SHORT_HEARTBEAT + 10 + STABLE_FOR)


def await_more_subscriptions(cluster: Cluster, queues: Sequence[str], *, than: int) -> int:
    """Return the number of subscriptions to the queues once it exceeds ``than``, or on a timeout."""
    return _poll_count(cluster, queues, lambda count: count > than, COUNTED_WITHIN)


def await_stable_subscriptions(cluster: Cluster, queues: Sequence[str], wanted: int) -> int:
    """Wait for the count to stay at ``wanted``: a stale and a missing consumer can briefly cancel each other out."""
    return _poll_count(cluster, queues, _StableCount(wanted).observe, GONE_WITHIN)


@dataclass
class _StableCount:
    """Tracks how long a count has had the wanted value."""

    wanted: int
    correct_since: float | None = None

    def observe(self, count: int) -> bool:
        """Record a count, and return whether it has been correct for ``STABLE_FOR`` seconds."""
        if count != self.wanted:
            self.correct_since = None
            return False
        if self.correct_since is None:
            self.correct_since = clock.now()
        return clock.now() - self.correct_since >= STABLE_FOR


def _poll_count(cluster: Cluster, queues: Sequence[str], is_expected: Callable[[int], bool], within: Budget) -> int:
    """Return the first count that ``is_expected``, the last one on a timeout, or 0 if no broker answered."""

    def count_subscriptions() -> int:
        api = cluster.any_answering().api
        return sum(api.consumers(cluster.vhost, queue) for queue in queues)

    return poll_for_last_answer(
        count_subscriptions,
        is_expected,
        default=0,
        what="the expected number of subscriptions",
        within=within,
        every=0.5,
        ignore=(ToolFailed, KeyError),
    )
