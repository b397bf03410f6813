"""The largest number of queues that a run accepts."""

from __future__ import annotations

from pytest_rmqha.errors import UserInputError

MAX_QUEUES = 2000
_EXPECTED = f"at most {MAX_QUEUES}, because all brokers share one machine"
_REMEDY = "verify some vhosts at a time, or keep a few queues of each kind"


def refuse_too_many_queues(count: int) -> None:
    if count > MAX_QUEUES:
        raise UserInputError("queues in the definitions", count, _EXPECTED, _REMEDY)


def describe_excess(count: int) -> list[str]:
    """Return the lines with which a plan says that a run needs fewer queues, if it does."""
    if count <= MAX_QUEUES:
        return []
    return [f"A run needs fewer than these {count} queues: {_EXPECTED}.", f"To run it, {_REMEDY}."]
