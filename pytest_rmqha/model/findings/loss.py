"""Defines ``Loss``: something that clients have with the deployed files, and that the changed files take from them."""

from __future__ import annotations

from dataclasses import dataclass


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
    is_confirmed: bool = False
