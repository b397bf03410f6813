"""The largest number of queues that a run accepts."""

from __future__ import annotations

from pytest_rmqha.errors import UserInputError

MAX_QUEUES = 2000


def refuse_too_many_queues(count: int) -> None:
    if count > MAX_QUEUES:
        raise UserInputError(
            "queues in the definitions",
            count,
            f"at most {MAX_QUEUES}, because all brokers share one machine",
            "verify some vhosts at a time, or keep a few queues of each kind",
        )
