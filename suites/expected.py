"""How the line under test keeps a promise: elected or promoted, paused or served on. It is printed with the verdict.

An expectation says what the broker does by its documents; it never makes a loss or a stall green.
"""

from __future__ import annotations

from limits import kept

from pytest_rmqha.checkers.observed import format_names
from pytest_rmqha.checkers.verdict import Verdict
from pytest_rmqha.expectations import Expectation, Line, expect_promotion
from pytest_rmqha.expectations.queues import QueueOutcome
from pytest_rmqha.expectations.scenarios import MIRRORED

DONE = {QueueOutcome.ELECTED: "elected, not promoted", QueueOutcome.PROMOTED: "promoted, not elected"}


def in_words(expected: Expectation, line: Line) -> str:
    """``; 3.10 (mnesia): pauses, because …``, to follow what was seen."""
    return f"; expected of {line}: {expected.outcome.replace('_', ' ')} ({expected.reason})"


def survivors_lead(seen, line: Line, *, ends: str = "crash") -> tuple[Verdict, Verdict]:
    """Of the two loaded queues: the replicated one as this line has it, and the quorum queue."""
    kind, policy = ("classic", MIRRORED) if line.has_mirrors else ("quorum", {})
    expected = expect_promotion(line, kind, policy, ends=ends)
    took_over = f"{seen.mirror_promoted} was {DONE[QueueOutcome(expected.outcome)]}: {expected.reason}"
    elected = f"the quorum queue is led by {seen.quorum_leader_elected}, struck was {seen.victim}"
    name = "a_mirror_in_sync_is_promoted" if line.has_mirrors else "a_member_in_sync_is_elected"
    return (
        kept(
            name,
            seen.mirror_promoted in seen.mirrors_in_sync_before,
            f"{took_over}; in sync were {format_names(seen.mirrors_in_sync_before)}",
        ),
        kept("another_leader_is_elected", seen.quorum_leader_elected != seen.victim, elected),
    )
