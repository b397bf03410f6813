"""A queue whose consumers wait in line (single active consumer): the broker of the active one is lost, the queue's leader is not."""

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
class TakenOver:
    """``after``: seconds from the loss until the next in line had everything; ``timeout``: how long the files let it wait."""

    delivered_before: int
    delivered: int
    after: float
    timeout: float


def line_up(stage: Stage, workload: Workload, lost: Node, keeper: Node) -> int:
    """The first consumer is on the broker that will be lost, the next on the leader's; how many messages the first one had."""
    stage.cluster.declare(QUEUE, home=keeper, x_queue_type="quorum", x_single_active_consumer=True)
    stage.cluster.await_synced(QUEUE, copies=min(len(stage.cluster.nodes), QUORUM_MEMBERS))
    for role, node in (("first", lost), ("next", keeper)):
        workload.consume(QUEUE, role=f"in-line.{role}", host=node.address, reconnect=role == "next")
        _await_connected(workload, f"in-line.{role}")
    workload.publish_some(QUEUE, MESSAGES, stream=f"{STREAM}.before")
    return await_match(
        lambda: workload.progress()[f"{STREAM}.before"][1],
        lambda delivered: delivered == MESSAGES,
        what="messages delivered to the first in line",
        within=seconds(10),
    )


def await_taken_over(workload: Workload, before: int, lost_at: float, timeout: float) -> TakenOver:
    workload.publish_some(QUEUE, MESSAGES, stream=STREAM)
    delivered = await_match(
        lambda: workload.progress()[STREAM][1],
        lambda count: count == MESSAGES,
        what="messages delivered to the next in line",
        within=seconds(20 + timeout),
        error=InvariantNotUpheld,
    )
    return TakenOver(before, delivered, clock.now() - lost_at, timeout)


def _await_connected(workload: Workload, role: str) -> None:
    await_match(
        lambda: workload.status()["roles"][role]["connected"],
        bool,
        what=f"{role} connected",
        within=seconds(10),
        every=0.05,
    )
