"""Checks the new leaders of queues, and waits for their replicas, after a broker has failed."""

from __future__ import annotations

from collections.abc import Callable

from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.checkers.observed import format_names
from pytest_rmqha.errors import InvariantNotUpheld, ToolFailed
from pytest_rmqha.model.findings.verdict import Verdict
from pytest_rmqha.model.releases.queues import QueueOutcome, expect_promotion
from pytest_rmqha.model.releases.scenarios import MIRRORED
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.model.replicas import Replicas
from pytest_rmqha.scenarios.checks import check
from pytest_rmqha.stack.cluster import Cluster, Node

ACTIONS = {QueueOutcome.ELECTED: "elected", QueueOutcome.PROMOTED: "promoted"}


def check_leader_was_in_sync(leader: Node, in_sync: frozenset[str], series: Series, *, ends: str = "crash") -> Verdict:
    """Check that the new leader of a queue from ``Stage.replicated`` is among the nodes that were ``in_sync``.

    ``ends`` says how the old leader has ended: by a "crash" or by a "shutdown".
    """
    if series.has_mirrors:
        name = "a_mirror_in_sync_is_promoted"
        expected = expect_promotion(series, "classic", MIRRORED, ends=ends)
    else:
        name = "a_member_in_sync_is_elected"
        expected = expect_promotion(series, "quorum", {}, ends=ends)

    action = ACTIONS[QueueOutcome(expected.outcome)]
    reason = (
        f"{leader.name} was {action} ({expected.reason}); "
        f"required: one of {format_names(in_sync)}, which were synchronised"
    )
    return check(name, leader.name in in_sync, reason)


def check_leader_has_changed(leader: Node, victim: Node) -> Verdict:
    """Check that a quorum queue is no longer led by the node that has failed."""
    reason = f"the quorum queue is led by {leader.name}; required: a node other than {victim.name}"
    return check("another_leader_is_elected", leader.name != victim.name, reason)


def await_replicas(
    cluster: Cluster, queue: str, match: Callable[[Replicas], bool], what: str, limit: float
) -> Replicas:
    """Return the queue's replicas once they match. The scenario fails if that takes more than ``limit`` seconds."""
    return await_match(
        lambda: cluster.replicas(queue),
        match,
        what=what,
        within=seconds(limit),
        ignore=(ToolFailed, KeyError),
        error=InvariantNotUpheld,
    )
