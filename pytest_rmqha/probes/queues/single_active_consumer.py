"""Measures how a waiting consumer takes over when the broker of a queue's single active consumer fails."""

from __future__ import annotations

from pytest_rmqha.base import clock
from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.errors import InvariantNotUpheld
from pytest_rmqha.model.findings.verdict import Verdict
from pytest_rmqha.model.objectives import describe_consumer_timeout_cost
from pytest_rmqha.model.releases.series import QUORUM_MEMBERS
from pytest_rmqha.probes.waits import await_connected, await_delivered
from pytest_rmqha.scenarios.checks import add_cost
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.cluster import Node
from pytest_rmqha.workload.workload import Workload

IN_LINE = "quorum.in-line"  # a queue with a single active consumer, and a second one waiting in line
IN_LINE_MESSAGES = 20


def start_single_active_consumers(stage: Stage, workload: Workload, victim: Node, keeper: Node) -> int:
    """Start the active consumer on the victim and a waiting one on the keeper. Return the first one's deliveries."""
    stage.cluster.declare(IN_LINE, home=keeper, x_queue_type="quorum", x_single_active_consumer=True)
    stage.cluster.await_synced(IN_LINE, copies=min(len(stage.cluster.nodes), QUORUM_MEMBERS))

    workload.consume(IN_LINE, role="in-line.first", host=victim.address, reconnect=False)
    await_connected(workload, "in-line.first")
    workload.consume(IN_LINE, role="in-line.next", host=keeper.address, reconnect=True)
    await_connected(workload, "in-line.next")

    workload.publish_some(IN_LINE, IN_LINE_MESSAGES, stream="in-line.before")
    what = "deliveries to the active consumer"
    return await_delivered(workload, "in-line.before", IN_LINE_MESSAGES, what=what, within=seconds(10))


def add_consumer_timeout_cost(verdict: Verdict, timeout: float) -> Verdict:
    """Report what a long ``consumer_disconnected_timeout`` costs, because the limit of the verdict allows for it."""
    return add_cost(verdict, describe_consumer_timeout_cost(timeout))


def time_takeover(workload: Workload, timeout: float, *, since: float) -> float:
    """Return the seconds from ``since`` until the waiting consumer has received a batch of new messages."""
    _await_takeover(workload, timeout)
    return clock.now() - since


def _await_takeover(workload: Workload, timeout: float) -> None:
    """Wait until the waiting consumer receives new messages. The configuration allows a delay of ``timeout``."""
    workload.publish_some(IN_LINE, IN_LINE_MESSAGES, stream="in-line")
    what = "deliveries to the waiting consumer"
    within = seconds(20 + timeout)
    await_delivered(workload, "in-line", IN_LINE_MESSAGES, what=what, within=within, error=InvariantNotUpheld)
