"""The edit with which a rule corrects its defect. ``edits/`` declares them, and several rules may share one.

An edit is a function from a match to the changes that correct it, on every host that needs them::

    @edit("Retry a failed connection on another broker.")
    def enable_retries(match: Match, files: Configuration) -> Iterator[Change]: ...

It is called again on the changed files until it yields nothing. It raises NotEditable if it knows no safe change.
"""

from __future__ import annotations

import secrets
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import cache
from typing import TYPE_CHECKING

from pytest_rmqha.base.masking.known import learn
from pytest_rmqha.config.editing.changes import Change
from pytest_rmqha.config.loading.configuration import Configuration

if TYPE_CHECKING:
    from pytest_rmqha.config.diagnosis.rule import Match

MakeChanges = Callable[["Match", Configuration], Iterable[Change]]


@dataclass(frozen=True, kw_only=True)
class Edit:
    purpose: str  # one imperative sentence that says what it repairs
    make: MakeChanges
    caution: str = ""  # what it needs or does in production that a run on a copy cannot show
    question: str = ""  # if set, only the user can decide on the change, so it is drafted and never applied


def edit(purpose: str, *, caution: str = "", question: str = "") -> Callable[[MakeChanges], Edit]:
    """Turn a function into an ``Edit`` with these fields."""

    def declare(make: MakeChanges) -> Edit:
        return Edit(purpose=purpose, make=make, caution=caution, question=question)

    return declare


@cache
def draft_password(user: str) -> str:  # noqa: ARG001 - the key of the cache, so that every host gets the same one
    """Return a random password for a draft. A placeholder could reach production."""
    password = secrets.token_hex(16)
    learn([password])
    return password
