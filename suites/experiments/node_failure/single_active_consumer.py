"""Single active consumer: the active consumer's broker is lost, while the queue leader survives."""

from __future__ import annotations

from dataclasses import dataclass

from pytest_rmqha import clock
from pytest_rmqha.cluster import Node
from pytest_rmqha.errors import InvariantNotUpheld
from pytest_rmqha.expectations.line import QUORUM_MEMBERS
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import await_match, seconds
from pytest_rmqha.workload.workload import Workload

QUEUE, STREAM, MESSAGES = "quorum.in-line", "in-line", 20


@dataclass(frozen=True)
class ConsumerTakeover:
    """The takeover by the waiting consumer."""

    delivered_before: int
    delivered: int
    after: float  # seconds from the loss until it had received every message
    timeout: float  # the delay that the configuration allows


def start_consumers(stage: Stage, workload: Workload, lost: Node, keeper: Node) -> int:
    """Start the active consumer on ``lost`` and a waiting one on the leader. Return the first one's deliveries."""
    stage.cluster.declare(QUEUE, home=keeper, x_queue_type="quorum", x_single_active_consumer=True)
    stage.cluster.await_synced(QUEUE, copies=min(len(stage.cluster.nodes), QUORUM_MEMBERS))
    for role, node in (("first", lost), ("next", keeper)):
        workload.consume(QUEUE, role=f"in-line.{role}", host=node.address, reconnect=role == "next")
        _await_connected(workload, f"in-line.{role}")
    workload.publish_some(QUEUE, MESSAGES, stream=f"{STREAM}.before")
    return await_match(
        lambda: workload.progress()[f"{STREAM}.before"][1],
        lambda delivered: delivered == MESSAGES,
        what="deliveries to the active consumer",
        within=seconds(10),
    )


def await_takeover(workload: Workload, before: int, lost_at: float, timeout: float) -> ConsumerTakeover:
    workload.publish_some(QUEUE, MESSAGES, stream=STREAM)
    delivered = await_match(
        lambda: workload.progress()[STREAM][1],
        lambda count: count == MESSAGES,
        what="deliveries to the waiting consumer",
        within=seconds(20 + timeout),
        error=InvariantNotUpheld,
    )
    return ConsumerTakeover(before, delivered, clock.now() - lost_at, timeout)


def _await_connected(workload: Workload, role: str) -> None:
    await_match(
        lambda: workload.status()["roles"][role]["connected"],
        bool,
        what=f"{role} to connect",
        within=seconds(10),
        every=0.05,
    )
