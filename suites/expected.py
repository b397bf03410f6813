"""The documented behaviour of each release series, which is printed with a verdict. It never excuses a loss or a stall."""

from __future__ import annotations

from typing import TYPE_CHECKING

from limits import check

from pytest_rmqha.checkers.observed import format_names
from pytest_rmqha.checkers.verdict import Verdict
from pytest_rmqha.expectations import Expectation, Line, expect_promotion
from pytest_rmqha.expectations.queues import QueueOutcome
from pytest_rmqha.expectations.scenarios import MIRRORED

if TYPE_CHECKING:
    from experiments.node_failure.failover import Failover

ACTIONS = {QueueOutcome.ELECTED: "elected", QueueOutcome.PROMOTED: "promoted"}


def describe_expectation(expected: Expectation, line: Line) -> str:
    """Return a clause to append to an observation."""
    return f"; expected on {line}: {expected.outcome.replace('_', ' ')} ({expected.reason})"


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
