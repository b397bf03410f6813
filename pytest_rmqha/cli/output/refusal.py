"""Describes for ``--json`` why a command was refused."""

from __future__ import annotations

from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.errors import UserInputError


def describe_refusal(error: BaseException) -> dict[str, object]:
    """Return the keys of a plan that have the message: ``errors`` if it names a line, and else ``obstacles``."""
    message = clean(str(error))
    cause = error if isinstance(error, UserInputError) else error.__context__  # a session raises pytest's UsageError
    if not isinstance(cause, UserInputError) or not cause.locations:
        return {"obstacles": message.splitlines()}
    first = cause.locations[0]
    return {"errors": [{"file": first.file, "line": first.line, "severity": "error", "message": message}]}
