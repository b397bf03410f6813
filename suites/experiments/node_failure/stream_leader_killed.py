"""Kill the leader of two streams whose consumers use AMQP 0-9-1 and resume at the offset after their last message.

One consumer connects through the entry point. The other can only connect to the killed broker, so it must resume on a replica
that has caught up.
"""

from __future__ import annotations

from dataclasses import dataclass

from pytest_rmqha import clock
from pytest_rmqha.cluster import Node
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.node import killed
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import seconds
from pytest_rmqha.workload.history import History

SHARED, PINNED = "stream.shared", "stream.pinned"
READER = "reader.pinned"
START = {"x-stream-offset": "first"}


@dataclass(frozen=True)
class StreamLeaderKilled:
    """Observations of the loss of a stream's leader."""

    history: History  # without the waits of the pinned consumer
    has_resumed: bool  # whether that consumer connected again after the kill


@experiment(seconds=30)
def the_leader_of_a_stream_is_killed(stage: Stage) -> StreamLeaderKilled:
    cluster, victim = stage.cluster, stage.cluster.nodes[-1]
    streams = _declare_streams(stage, victim)
    # A stream keeps consumed messages and has no basic.get, so what its consumer skipped cannot be searched for.
    workload = stage.workload(*streams, holds=lambda _streams: False, broker=None)
    workload.prepare()
    workload.consume(SHARED, arguments=START)
    workload.consume(PINNED, role=READER, host=victim.address, arguments=START)
    for stream in streams:
        workload.publish(stream, rate=workload.rate)
    workload.await_progress(within=seconds(20))

    with stage.chaos.inject(killed(cluster, victim)):
        killed_at = clock.now()
        for stream in streams:
            cluster.await_leader(stream, other_than=victim, within=seconds(20))
        workload.await_progress(within=seconds(20), streams=[workload.stream_of(SHARED)])
        workload.await_progress(within=seconds(20), deliveries=False)
    workload.await_progress(within=seconds(40))
    history = workload.collect()
    has_resumed = any(c.ok and c.role == READER and c.at > killed_at for c in history.connects)
    return StreamLeaderKilled(history.without_waits_of(READER), has_resumed)


def _declare_streams(stage: Stage, home: Node) -> tuple[str, str]:
    brokers = len(stage.cluster.nodes)
    arguments = {"x_queue_type": "stream", "x_queue_leader_locator": "client-local", "x_initial_cluster_size": brokers}
    for name in (SHARED, PINNED):
        stage.cluster.declare(name, home=home, **arguments)
    for name in (SHARED, PINNED):
        stage.cluster.await_synced(name, copies=brokers)
    return SHARED, PINNED
