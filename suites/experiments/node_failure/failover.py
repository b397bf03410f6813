"""Steps and checks that the scenarios of node failure and mirroring share."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from pytest_rmqha.expectations import expect_promotion
from pytest_rmqha.expectations.queues import QueueOutcome
from pytest_rmqha.expectations.scenarios import MIRRORED
from pytest_rmqha.testing import (
    Cluster,
    InvariantNotUpheld,
    Line,
    Node,
    Replicas,
    ToolFailed,
    Verdict,
    await_match,
    check,
    format_names,
    seconds,
)

ACTIONS = {QueueOutcome.ELECTED: "elected", QueueOutcome.PROMOTED: "promoted"}


@dataclass(frozen=True)
class Failover:
    """The node names of the old and new leaders of the standard workload's queues."""

    victim: str
    mirrors_in_sync_before: frozenset[str]
    mirror_promoted: str
    quorum_leader_elected: str


def await_failover(cluster: Cluster, victim: Node, in_sync_before: frozenset[str]) -> Failover:
    """Wait until other nodes lead ``ha.load`` and ``quorum.load``."""
    return Failover(
        victim=victim.name,
        mirrors_in_sync_before=in_sync_before - {victim.name},
        mirror_promoted=cluster.await_leader("ha.load", other_than=victim, within=seconds(15)).name,
        quorum_leader_elected=cluster.await_leader("quorum.load", other_than=victim, within=seconds(15)).name,
    )


def check_new_leaders(seen: Failover, line: Line, *, ends: str = "crash") -> tuple[Verdict, Verdict]:
    """Check the new leaders of the replicated queue (mirrored, if the series has mirrors) and of the quorum queue."""
    kind, policy = ("classic", MIRRORED) if line.has_mirrors else ("quorum", {})
    expected = expect_promotion(line, kind, policy, ends=ends)
    action, in_sync = ACTIONS[QueueOutcome(expected.outcome)], seen.mirrors_in_sync_before
    replicated = f"{seen.mirror_promoted} was {action} ({expected.reason}); required: one of {format_names(in_sync)}, which were synchronised"
    quorum = f"the quorum queue is led by {seen.quorum_leader_elected}; required: a node other than {seen.victim}"
    name = "a_mirror_in_sync_is_promoted" if line.has_mirrors else "a_member_in_sync_is_elected"
    return (
        check(name, seen.mirror_promoted in in_sync, replicated),
        check("another_leader_is_elected", seen.quorum_leader_elected != seen.victim, quorum),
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
