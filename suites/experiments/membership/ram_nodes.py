"""Disc and RAM nodes, as the brokers themselves tell them.

A durable queue has its home on a RAM node, which restarts, while clients are served by another RAM node only.

A RAM node becomes a disc node and a RAM node again, under load. What only it had is gone: the change is a reset.
"""

from __future__ import annotations

from dataclasses import dataclass

from experiments.probes.stored_state import remaining
from pytest_rmqha.cluster import Cluster, Node
from pytest_rmqha.errors import NoVerdict
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.node import stopped
from pytest_rmqha.faults.node_type import type_changed
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import seconds
from pytest_rmqha.workload.history import History

DISC, RAM = "disc", "ram"


def types(cluster: Cluster) -> dict[str, str]:
    """broker -> its type, as one of them tells it of all."""
    view = cluster.any_answering().view()
    return {str(node): str(view[node.name].get("type", "")) for node in cluster.nodes}


def of_type(cluster: Cluster, kind: str) -> tuple[Node, ...]:
    """At least one; NoVerdict where there is none."""
    told = types(cluster)
    found = tuple(node for node in cluster.nodes if told[str(node)] == kind)
    if not found:
        raise NoVerdict(f"nobody is a {kind} node: {told}")
    return found


QUEUE = "durable.on.ram"
PERSISTENT, TRANSIENT = 100, 40


@dataclass(frozen=True)
class RamHome:
    """``before`` and ``left``: messages in the queue. ``served_by``: the nodes that the load's clients were connected to."""

    history: History
    home: str
    front: str
    served_by: frozenset[str]
    before: int
    left: int


@experiment(seconds=35)
def the_ram_node_of_a_queue_restarts(stage: Stage) -> RamHome:
    cluster = stage.cluster
    rams = of_type(cluster, RAM)
    if len(rams) < 2:
        raise NoVerdict(f"{rams[0]} is the only RAM node: nobody else of its kind can serve clients")
    home, front = rams[:2]
    queue = cluster.declare(QUEUE, home=home)
    loaded = stage.replicated("ha.load", home=front), stage.quorum("quorum.load", home=front)
    workload = stage.workload(*loaded, host=front.address)
    workload.prepare()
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
    return RamHome(workload.history, home.name, front.name, served_by, PERSISTENT + TRANSIENT, left)


def _publishers(queues: tuple[str, ...]) -> frozenset[str]:
    return frozenset(f"p.{queue}" for queue in queues)


ALONE, REPLICATED = "on.one.broker", "on.every.broker"
MESSAGES = 100


@dataclass(frozen=True)
class Changed:
    """``before``, ``during`` and ``after``: broker -> its type. ``confirmed`` and ``left``: persistent messages by queue, before the
    first change and after it; None: nobody knows the queue any more.
    """

    history: History
    changed: str
    before: dict[str, str]
    during: dict[str, str]
    after: dict[str, str]
    confirmed: dict[str, int]
    left: dict[str, int | None]


@experiment(seconds=60)
def a_ram_node_becomes_a_disc_node_and_back(stage: Stage) -> Changed:
    cluster = stage.cluster
    node, keeper = of_type(cluster, RAM)[0], of_type(cluster, DISC)[0]
    before = types(cluster)
    parked = cluster.declare(ALONE, home=node), stage.replicated(REPLICATED, home=node)
    workload = stage.workload(stage.replicated("ha.load", home=keeper), stage.quorum("quorum.load", home=keeper))
    workload.prepare()
    for queue in parked:
        workload.publish_some(queue, MESSAGES, stream=queue)
        cluster.await_messages(queue, MESSAGES)
    confirmed = {queue: workload.progress()[queue][0] for queue in parked}

    with workload.running():
        with stage.chaos.inject(type_changed(cluster, node, DISC, through=keeper)):
            during = types(cluster)
            left = {queue: remaining(cluster, queue, keeper) for queue in parked}
            workload.await_progress(within=seconds(15))
        workload.consume(REPLICATED)
    workload.leave_out(lambda stream: stream == ALONE)
    return Changed(workload.history, str(node), before, during, types(cluster), confirmed, left)
