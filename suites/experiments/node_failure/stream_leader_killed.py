"""Kill the leader of two streams whose consumers use AMQP 0-9-1 and resume at the offset after their last message.

One consumer connects through the entry point. The other starts on the killed broker, so it must resume on another.
"""

from __future__ import annotations

from dataclasses import dataclass

from pytest_rmqha import clock
from pytest_rmqha.cluster import Node
from pytest_rmqha.errors import NoVerdict
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.node import killed
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import await_match, seconds
from pytest_rmqha.workload.history import History
from pytest_rmqha.workload.workload import Workload

SHARED, PINNED = "stream.shared", "stream.pinned"
READER = "reader.pinned"
START = {"x-stream-offset": "first"}


@dataclass(frozen=True)
class StreamLeaderKilled:
    """Observations of the loss of a stream's leader."""

    history: History
    has_resumed: bool  # whether the consumer on the killed broker connected again after the kill


@experiment(seconds=30)
def the_leader_of_a_stream_is_killed(stage: Stage) -> StreamLeaderKilled:
    cluster, victim = stage.cluster, stage.cluster.nodes[-1]
    streams = _declare_streams(stage, victim)
    # A stream keeps consumed messages and has no basic.get, so what its consumer skipped cannot be searched for.
    workload = stage.workload(*streams, holds=lambda _streams: False, broker=None)
    workload.prepare()
    workload.consume(SHARED, arguments=START)
    _consume_on(victim, stage, workload)
    for stream in streams:
        workload.publish(stream, rate=workload.rate)
    workload.await_progress(within=seconds(20))

    with stage.chaos.inject(killed(cluster, victim)):
        killed_at = clock.now()
        for stream in streams:
            cluster.await_leader(stream, other_than=victim, within=seconds(20))
        workload.await_progress(within=seconds(20))
    workload.await_progress(within=seconds(40))
    history = workload.collect()
    has_resumed = any(c.ok and c.role == READER and c.at > killed_at for c in history.connects)
    return StreamLeaderKilled(history, has_resumed)


def _consume_on(node: Node, stage: Stage, workload: Workload) -> None:
    """Start a consumer that knows every broker, until it has chosen ``node``. Each begins with the next address."""
    brokers = ",".join(one.address for one in stage.cluster.nodes)
    for _ in stage.cluster.nodes:
        workload.consume(PINNED, role=READER, host=brokers, arguments=START)
        clients = await_match(
            stage.cluster.clients, lambda found: READER in found, what="the consumer to connect", within=seconds(10)
        )
        if clients[READER] == node.name:
            return
        workload.stop(role=READER)
    raise NoVerdict(f"no consumer connected to {node}")


def _declare_streams(stage: Stage, home: Node) -> tuple[str, str]:
    brokers = len(stage.cluster.nodes)
    arguments = {"x_queue_type": "stream", "x_queue_leader_locator": "client-local", "x_initial_cluster_size": brokers}
    for name in (SHARED, PINNED):
        stage.cluster.declare(name, home=home, **arguments)
    for name in (SHARED, PINNED):
        stage.cluster.await_synced(name, copies=brokers)
    return SHARED, PINNED
