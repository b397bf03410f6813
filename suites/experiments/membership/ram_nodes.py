"""RAM nodes under load: the restart of one that hosts a durable queue, and a change of type, which resets it."""

from __future__ import annotations

from dataclasses import dataclass

from experiments.probes.stored_state import fill_queues, remaining_messages
from experiments.workloads.placement import load_led_by
from pytest_rmqha.cluster import Cluster, Node
from pytest_rmqha.errors import NoVerdict
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.node import stopped
from pytest_rmqha.faults.node_type import type_changed
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import seconds
from pytest_rmqha.workload.history import History

DISC, RAM = "disc", "ram"
QUEUE = "durable.on.ram"
PERSISTENT, TRANSIENT = 100, 40
ALONE, REPLICATED = "on.one.broker", "on.every.broker"
MESSAGES = 100


def read_node_types(cluster: Cluster) -> dict[str, str]:
    """Return the type of each broker, as reported by one of them."""
    view = cluster.any_answering().view()
    return {str(node): str(view[node.name].get("type", "")) for node in cluster.nodes}


def nodes_of_type(cluster: Cluster, kind: str) -> tuple[Node, ...]:
    """Return the nodes of this type. Raise NoVerdict if there is none."""
    node_types = read_node_types(cluster)
    found = tuple(node for node in cluster.nodes if node_types[str(node)] == kind)
    if not found:
        raise NoVerdict(f"the scenario needs a {kind} node, but the cluster has none")
    return found


@dataclass(frozen=True)
class RamNodeRestart:
    """Observations of a durable queue whose RAM node restarted."""

    history: History
    home: str
    front: str
    served_by: frozenset[str]  # the nodes that the publishers were connected to
    before: int  # messages in the queue
    left: int


@experiment(seconds=35)
def the_ram_node_of_a_queue_restarts(stage: Stage) -> RamNodeRestart:
    cluster = stage.cluster
    rams = nodes_of_type(cluster, RAM)
    if len(rams) < 2:
        raise NoVerdict(f"{rams[0]} is the only RAM node; the scenario needs a second one to serve clients")
    home, front = rams[:2]
    queue = cluster.declare(QUEUE, home=home)
    loaded = stage.replicated("ha.load", home=front), stage.quorum("quorum.load", home=front)
    workload = stage.workload(*loaded, host=front.address)
    workload.prepare()
    stage.expect_loss("transient", reason="they are not written to disk")
    workload.publish_some(queue, PERSISTENT, stream="persistent")
    workload.publish_some(queue, TRANSIENT, stream="transient", persistent=False)
    cluster.await_messages(queue, PERSISTENT + TRANSIENT)

    with workload.running():
        served_by = frozenset(at for name, at in cluster.clients().items() if name in _publishers(loaded))
        with stage.chaos.inject(stopped(cluster, home)):
            workload.await_progress(within=seconds(15))
        left = cluster.settled_messages(queue, front)
        workload.consume(queue)
    workload.leave_out(lambda stream: stream == "transient")
    return RamNodeRestart(workload.history, home.name, front.name, served_by, PERSISTENT + TRANSIENT, left)


def _publishers(queues: tuple[str, ...]) -> frozenset[str]:
    return frozenset(f"p.{queue}" for queue in queues)


@dataclass(frozen=True)
class TypeChange:
    """Node types before, during and after the change, and its effect on persistent messages."""

    history: History
    changed: str
    before: dict[str, str]
    during: dict[str, str]
    after: dict[str, str]
    confirmed: dict[str, int]  # by queue, before the first change
    left: dict[str, int | None]  # by queue, after it; None if the queue no longer exists


@experiment(seconds=60)
def a_ram_node_becomes_a_disc_node_and_back(stage: Stage) -> TypeChange:
    cluster = stage.cluster
    node, keeper = nodes_of_type(cluster, RAM)[0], nodes_of_type(cluster, DISC)[0]
    before = read_node_types(cluster)
    parked = cluster.declare(ALONE, home=node), stage.replicated(REPLICATED, home=node)
    workload = load_led_by(stage, keeper)
    workload.prepare()
    stage.expect_loss(ALONE, reason="their only replica is on the node that changes its type")
    confirmed = fill_queues(cluster, workload, parked, MESSAGES)

    with workload.running():
        with stage.chaos.inject(type_changed(cluster, node, DISC, through=keeper)):
            during = read_node_types(cluster)
            left = {queue: remaining_messages(cluster, queue, keeper) for queue in parked}
            workload.await_progress(within=seconds(15))
        workload.consume(REPLICATED)
    workload.leave_out(lambda stream: stream == ALONE)
    return TypeChange(workload.history, str(node), before, during, read_node_types(cluster), confirmed, left)
