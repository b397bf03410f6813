"""Defines ``Loss``: something that clients have with the deployed files, and that the changed files take from them."""

from __future__ import annotations

import json
from collections.abc import Iterable
from dataclasses import dataclass, field, fields

LOSS = "loss"
"""The key of the entry of ``known_failures`` that confirms one."""
ON_BROKER = "on the broker: "
"""The start of the subject of a loss that only a run shows."""


@dataclass(frozen=True, kw_only=True)
class QuotedLine:
    """A line of the deployed or of the changed files."""

    file: str
    """The file, from the user's folder."""
    path: str
    """Its full path, for annotations in CI."""
    line: int = 0
    """0 stands for the file as a whole."""
    text: str = ""
    """What the line states, if it can be quoted."""

    @property
    def position(self) -> str:
        return f"{self.file}:{self.line}" if self.line else self.file


@dataclass(frozen=True, kw_only=True)
class Loss:
    """One loss, as a plan or a run stores it."""

    subject: str
    """The text by which an agreement confirms it, such as "connections to port 5672: 8000 -> 80".

    It states the whole loss, so that another or a larger one has another subject. It has no line number, and nothing
    else that an unrelated edit changes.
    """
    text: str
    """Who loses what, as a sentence without a full stop."""
    example: str = ""
    """What one client will see, worded to follow "For example,"."""
    before: QuotedLine | None = None
    """The deployed line that grants it. There is none if a default does."""
    after: QuotedLine | None = None
    """The new line that takes it away. There is none if the deployed line was only removed."""
    closed_port: int | None = None
    """The balancers' port that closes. The agreement's ``made_for`` then need not find it any more."""
    needs_confirmation: bool = True
    """False if it is only listed, as a statistics port that moves is."""
    is_certain: bool = True
    """False if the files cannot be compared. That leaves ``--fail-on-new`` undecided, and does not fail it."""
    is_confirmed: bool = False
    expires: str = ""
    """The last day of its confirmation, or of the one that the answer proposes, in ISO format."""


@dataclass(frozen=True, kw_only=True)
class ReplacedSecret(Loss):
    """A loss that a stored agreement may confirm by a digest of the old and the new secret."""

    former_subject: str = field(repr=False)
    """The subject with that digest. It is only compared, because it lets a reader test a guess."""

    def without_digest(self) -> Loss:
        return Loss(**{attribute.name: getattr(self, attribute.name) for attribute in fields(Loss)})


def select_unconfirmed(losses: Iterable[Loss]) -> list[Loss]:
    return [loss for loss in losses if loss.needs_confirmation and not loss.is_confirmed]


def select_failing(losses: Iterable[Loss]) -> list[Loss]:
    """Return those that fail ``--fail-on-new``."""
    return [loss for loss in select_unconfirmed(losses) if loss.is_certain]


def format_confirmation(loss: Loss) -> str:
    """Return the line of ``known_failures`` that confirms the loss. A JSON string is valid YAML."""
    subject = json.dumps(loss.subject, ensure_ascii=False)
    port = f" closed_port: {loss.closed_port}," if loss.closed_port else ""
    return f"  - {{{LOSS}: {subject},{port} expires: {loss.expires}}}"
