"""Times how clients reconnect after a kill: through a broker list, a DNS name with a short TTL, and the entry point.

DNS is imitated by two names in the load client's /etc/hosts:

- ``LIST_HOST`` resolves to three brokers, of which the first is the one that is killed.
- ``SINGLE_HOST`` resolves to that broker alone. It is repointed when the balancers mark the broker DOWN, as a DNS
  monitor would do. That happens after 8 s at the latest, so that a slow balancer is not blamed on the clients. Without
  HAProxy, it is repointed once a surviving broker has noticed the kill.
"""

from __future__ import annotations

from dataclasses import dataclass

from pytest_rmqha.probes.clients.host_names import write_hosts
from pytest_rmqha.probes.clients.reconnects import await_first_events
from pytest_rmqha.probes.events import find_injection_time
from pytest_rmqha.testing import (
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
    matches_in_time,
    poll_until,
    seconds,
)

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
        write_hosts(stage, {LIST_HOST: (victim, keeper, third), SINGLE_HOST: (victim,)})
        with workload.running():
            streams = _start_publishers(stage, workload, victim)
            client_nodes = cluster.clients()
            on_victim = {method: client_nodes.get(stream) == victim.name for method, stream in streams.items()}
            consumer, consumer_count = _place_consumer(victim, workload, cluster)
            consumers_before = _await_consumers(cluster, consumer_count)

            with stage.chaos.inject(killed(cluster, victim)):
                killed_at = find_injection_time(stage.events)
                _await_down(stage, victim)
                write_hosts(stage, {LIST_HOST: (victim, keeper, third), SINGLE_HOST: (keeper,)})
                repointed_at = clock.now()
                confirmed_at = await_first_events(
                    stage, ClientEventKind.FIRST_CONFIRM, tuple(streams.values()), killed_at
                )
                delivered_at = await_first_events(stage, ClientEventKind.FIRST_DELIVERY, (consumer,), killed_at)

            workload.await_progress(within=seconds(15))
            consumers_after = _await_consumers(cluster, consumer_count)
    finally:
        write_hosts(stage, {})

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
