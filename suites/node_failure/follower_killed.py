"""Kills a node that leads no loaded queue, after measuring throughput through a leader and through another node."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from pytest_rmqha.probes.queues.failover import await_replicas
from pytest_rmqha.probes.waits import await_connected
from pytest_rmqha.testing import (
    Cluster,
    History,
    InvariantNotUpheld,
    Node,
    Replicas,
    Stage,
    Workload,
    await_match,
    clock,
    experiment,
    killed,
    seconds,
)

MESSAGES = 3000


@dataclass(frozen=True)
class Throughput:
    """The time to publish and consume ``MESSAGES`` directly through one node, as fast as confirms allow."""

    queue: str
    through: Node
    is_leader: bool
    roles: tuple[str, str]  # publisher and consumer
    confirmed: int
    delivered: int
    seconds: float  # from the publish request until all were confirmed and delivered

    def find_peers(self, history: History) -> set[str]:
        """Return the addresses that the publisher and the consumer connected to."""
        endpoints = [attempt.peer for attempt in history.connects if attempt.ok and attempt.role in self.roles]
        return {endpoint.rsplit(":", 1)[0] for endpoint in endpoints}

    def __str__(self) -> str:
        route = "its leader" if self.is_leader else self.through.name
        return f"{self.queue} {self.delivered / self.seconds:.0f}/s through {route}"


@dataclass(frozen=True)
class FollowerKilled:
    """Replicas of each loaded queue before the kill, while the follower was down, and after its return."""

    history: History
    victim: str
    before: Mapping[str, Replicas]
    during: Mapping[str, Replicas]
    after: Mapping[str, Replicas]
    measurements: list[Throughput]


@experiment(seconds=20, faults=[killed])
def a_followers_node_is_killed(stage: Stage) -> FollowerKilled:
    """Measure the throughput of each type of queue, then kill and restart a follower under load."""
    home, other, *_, victim = stage.cluster.nodes
    cluster = stage.cluster
    workload = stage.workload_led_by(home)
    measured = [cluster.declare("rate.plain", home=home), stage.quorum("rate.quorum", home=home)]
    if stage.series.has_mirrors:
        measured.append(stage.mirrored("rate.mirrored", home=home))
    workload.prepare()

    measurements = []
    for queue in measured:
        for node in (home, other):
            measurements.append(_measure_throughput(stage, workload, queue, node))
    before = {queue: cluster.replicas(queue) for queue in workload.queues}

    with workload.running():
        with stage.chaos.inject(killed(cluster, victim)):
            during = {queue: _await_replica_offline(cluster, queue, victim) for queue in workload.queues}
            workload.await_progress(within=seconds(15))
        after = {queue: cluster.await_synced(queue, copies=len(cluster.nodes)) for queue in workload.queues}

    return FollowerKilled(
        history=workload.history,
        victim=victim.name,
        before=before,
        during=during,
        after=after,
        measurements=measurements,
    )


def _measure_throughput(stage: Stage, workload: Workload, queue: str, node: Node) -> Throughput:
    stream = f"{queue}.{node}"
    role = f"c.{queue}.{node}"
    is_leader = stage.cluster.replicas(queue).leader == node.name
    workload.consume(queue, role=role, host=node.address)
    await_connected(workload, role)
    began = clock.now()
    workload.publish(queue, stream=stream, host=node.address, limit=MESSAGES, rate=0, window=500)
    label = f"{MESSAGES} messages of {queue} to be confirmed and delivered through {node}"
    with stage.timeline.waiting(label):
        confirmed, delivered = await_match(
            lambda: workload.progress().get(stream, (0, 0)),
            lambda counts: min(counts) >= MESSAGES,
            what=label,
            within=seconds(30),
            every=0.02,
            error=InvariantNotUpheld,
        )

    took = clock.now() - began
    workload.stop(role=role, within=30)
    return Throughput(
        queue=queue,
        through=node,
        is_leader=is_leader,
        roles=(stream, role),
        confirmed=confirmed,
        delivered=delivered,
        seconds=took,
    )


def _await_replica_offline(cluster: Cluster, queue: str, victim: Node) -> Replicas:
    what = f"the replica of {queue} on {victim} to go offline"
    return await_replicas(cluster, queue, lambda replicas: victim.name not in replicas.in_sync, what, limit=15)
