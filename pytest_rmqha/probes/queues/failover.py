"""Steps and checks that the scenarios of node failure and mirroring share."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from pytest_rmqha.base.waiting import Budget, await_match, seconds
from pytest_rmqha.checkers.observed import format_names
from pytest_rmqha.errors import InvariantNotUpheld, ToolFailed
from pytest_rmqha.model.findings.verdict import Verdict
from pytest_rmqha.model.releases.queues import QueueOutcome, expect_promotion
from pytest_rmqha.model.releases.scenarios import MIRRORED
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.model.replicas import Replicas
from pytest_rmqha.scenarios.checks import check
from pytest_rmqha.stack.cluster import Cluster, Node

FAILOVER_WITHIN = seconds(15)
ACTIONS = {QueueOutcome.ELECTED: "elected", QueueOutcome.PROMOTED: "promoted"}


@dataclass(frozen=True)
class Failover:
    """The node names of the old and new leaders of the standard workload's queues."""

    victim: str
    mirrors_in_sync_before: frozenset[str]
    mirror_promoted: str
    quorum_leader_elected: str


def await_failover(
    cluster: Cluster, victim: Node, in_sync_before: frozenset[str], within: Budget = FAILOVER_WITHIN
) -> Failover:
    """Wait until other nodes lead ``ha.load`` and ``quorum.load``."""
    return Failover(
        victim=victim.name,
        mirrors_in_sync_before=in_sync_before - {victim.name},
        mirror_promoted=cluster.await_leader("ha.load", other_than=victim, within=within).name,
        quorum_leader_elected=cluster.await_leader("quorum.load", other_than=victim, within=within).name,
    )


def check_new_leaders(failover: Failover, series: Series, *, ends: str = "crash") -> tuple[Verdict, Verdict]:
    """Check the new leaders of the replicated queue (mirrored, if the series has mirrors) and of the quorum queue."""
    if series.has_mirrors:
        name = "a_mirror_in_sync_is_promoted"
        expected = expect_promotion(series, "classic", MIRRORED, ends=ends)
    else:
        name = "a_member_in_sync_is_elected"
        expected = expect_promotion(series, "quorum", {}, ends=ends)

    action = ACTIONS[QueueOutcome(expected.outcome)]
    in_sync = failover.mirrors_in_sync_before
    replicated_reason = (
        f"{failover.mirror_promoted} was {action} ({expected.reason}); "
        f"required: one of {format_names(in_sync)}, which were synchronised"
    )
    quorum_leader = failover.quorum_leader_elected
    quorum_reason = f"the quorum queue is led by {quorum_leader}; required: a node other than {failover.victim}"
    return (
        check(name, failover.mirror_promoted in in_sync, replicated_reason),
        check("another_leader_is_elected", quorum_leader != failover.victim, quorum_reason),
    )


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
