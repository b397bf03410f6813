"""Kill a node that leads no loaded queue, after measuring throughput through a leader and through another node."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping
from dataclasses import dataclass

from pytest_rmqha import clock
from pytest_rmqha.cluster import Node
from pytest_rmqha.errors import InvariantNotUpheld, ToolFailed
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.node import killed
from pytest_rmqha.lease import Stage
from pytest_rmqha.replicas import Replicas
from pytest_rmqha.waiting import await_match, seconds
from pytest_rmqha.workload.history import History
from pytest_rmqha.workload.workload import Workload

MESSAGES = 3000


@dataclass(frozen=True)
class Throughput:
    """The time to publish and consume ``MESSAGES`` directly through one node, as fast as confirms allow."""

    queue: str
    leader: str | None
    through: str
    address: str
    roles: tuple[str, str]  # publisher and consumer
    confirmed: int
    delivered: int
    seconds: float  # from the publish request until all were confirmed and delivered
    peers: frozenset[str] = frozenset()  # the addresses that the roles connected to

    @property
    def is_home(self) -> bool:
        return self.through == self.leader

    @property
    def rate(self) -> float:
        """Return the messages published and consumed per second."""
        return self.delivered / self.seconds

    def __str__(self) -> str:
        return f"{self.queue} {self.rate:.0f}/s through {'its leader' if self.is_home else self.through}"


@dataclass(frozen=True)
class FollowerKilled:
    """Replicas of each loaded queue before the kill, while the follower was down, and after its return."""

    history: History
    victim: str
    before: Mapping[str, Replicas]
    during: Mapping[str, Replicas]
    after: Mapping[str, Replicas]
    measurements: tuple[Throughput, ...]


@experiment(seconds=20)
def a_followers_node_is_killed(stage: Stage) -> FollowerKilled:
    home, other, *_, victim = stage.cluster.nodes
    cluster = stage.cluster
    queues = (stage.replicated("ha.load", home=home), stage.quorum("quorum.load", home=home))
    measured = [cluster.declare("rate.plain", home=home), stage.quorum("rate.quorum", home=home)]
    if stage.line.has_mirrors:
        measured.append(stage.mirrored("rate.mirrored", home=home))
    workload = stage.workload(*queues)
    workload.prepare()
    measurements = [_measure_throughput(stage, workload, queue, node) for queue in measured for node in (home, other)]
    before = {queue: cluster.replicas(queue) for queue in queues}

    with workload.running():
        with stage.chaos.inject(killed(cluster, victim)):
            during = {queue: _await_replica_offline(stage, queue, victim) for queue in queues}
            workload.await_progress(within=seconds(15))
        after = {queue: cluster.await_synced(queue, copies=len(cluster.nodes)) for queue in queues}
    history = workload.history
    return FollowerKilled(
        history,
        victim.name,
        before,
        during,
        after,
        tuple(dataclasses.replace(p, peers=_peers(history, p)) for p in measurements),
    )


def _measure_throughput(stage: Stage, workload: Workload, queue: str, node: Node) -> Throughput:
    stream, role = f"{queue}.{node}", f"c.{queue}.{node}"
    leader = stage.cluster.replicas(queue).leader
    workload.consume(queue, role=role, host=node.address)
    await_match(
        lambda: workload.status()["roles"][role]["connected"],
        bool,
        what=f"the consumer of {queue} on {node}",
        within=seconds(10),
        every=0.05,
    )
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
    return Throughput(queue, leader, node.name, node.address, (stream, role), confirmed, delivered, took)


def _await_replica_offline(stage: Stage, queue: str, victim: Node) -> Replicas:
    """Return the queue's replicas once the victim no longer counts as synchronised or online."""
    return await_match(
        lambda: stage.cluster.replicas(queue),
        lambda r: victim.name not in r.in_sync,
        what=f"the replica of {queue} on {victim} to go offline",
        within=seconds(15),
        ignore=(ToolFailed, KeyError),
        error=InvariantNotUpheld,
    )


def _peers(history: History, measurement: Throughput) -> frozenset[str]:
    return frozenset(c.peer.rsplit(":", 1)[0] for c in history.connects if c.ok and c.role in measurement.roles)
