"""The steps of a rollout or an upgrade, as the results store them for the operator's runbook."""

from __future__ import annotations

from dataclasses import dataclass

from pytest_rmqha.model.stored_number import Number

RETIRED_REMAINS = (
    "An import deletes nothing, and an old binding keeps filling its queue. First move the clients that use "
    "a retired user, exchange or key. Then delete the bindings, let the consumers empty the queues, and delete the rest"
)
"""The condition of a rollout that leaves objects behind. The answer to a pull request lists them."""


@dataclass(frozen=True)
class RunbookStep:
    """One step of a rollout, a rollback or an upgrade: the ``files`` to copy, then the ``commands`` to run."""

    action: str
    files: tuple[str, ...] = ()
    commands: tuple[str, ...] = ()
    held: Number = 0.0
    """The seconds for which the result was watched."""
    outage: Number = 0.0
    """The longest stall of any client, in seconds."""
    dropped: int = 0
    """The number of clients that had to reconnect."""
    problem: str = ""
    """Why the step failed, or "" if it did not."""
    host: str = ""
    """The host on which the commands of an upgrade run."""
    seconds: Number = 0.0
    """How long the step of an upgrade took."""
    is_point_of_no_return: bool = False
    """Whether this is the first step of an upgrade after which the old version cannot be restored in place."""
