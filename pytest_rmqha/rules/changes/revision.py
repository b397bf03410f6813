"""Holds one side of a comparison: the deployed files, or the changed ones."""

from __future__ import annotations

from dataclasses import dataclass
from functools import cached_property
from textwrap import shorten

from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.model.findings.loss import QuotedLine
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.rules.changes.effective_queues import EffectiveQueues
from pytest_rmqha.rules.engine.stack_context import StackContext

MAX_QUOTE_LENGTH = 160


@dataclass(frozen=True)
class Revision:
    """The files of one stack, and the series that runs them."""

    files: Configuration
    series: Series

    @cached_property
    def queues(self) -> EffectiveQueues:
        return EffectiveQueues(self.files, self.series)

    @property
    def stack(self) -> StackContext:
        return self.queues.stack

    @property
    def version(self) -> str:
        """The release that the files state, if it is one of the series, or else the series."""
        stated = self.files.deployment.version
        return stated if stated.startswith(f"{self.series.name}.") else self.series.version


def quote_line(file: ConfigFile, number: int, text: str = "") -> QuotedLine:
    """Cite a line in the user's own file. ``text`` is what it states: a whole line of definitions may hold a secret."""
    source, line = file.place(number)
    quote = shorten(clean(text), MAX_QUOTE_LENGTH, placeholder=" ...")
    return QuotedLine(file=source.shown_path, path=str(source.origin), line=line, text=quote)
