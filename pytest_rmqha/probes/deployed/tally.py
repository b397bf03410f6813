"""What the broker has shown about the routes or the rights of the deployed files.

A loss does not make a stack unsafe, so it fails no check. The run reports it, and ``--fail-on-new`` judges it. One that
the files show is the plan's already, and is not reported twice.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

from pytest_rmqha.formats.definitions.definitions import find_entry_line, read_definitions
from pytest_rmqha.model.findings.loss import Loss, QuotedLine
from pytest_rmqha.model.findings.notes import NOT_TESTED, Note, format_count, format_list
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.rules.changes.revision import Revision, quote_line
from pytest_rmqha.scenarios.checks import Count, check
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.scenarios.user_queues.declared_queues import TIMEOUT

Name = tuple[str, str]
"""The vhost and the name of a queue or an exchange."""


@dataclass
class Tally:
    """How many of the routes or rights were kept, and were lost."""

    kept: int = 0
    lost_as_planned: int = 0
    lost_on_broker: int = 0
    further_as_planned: int = 0
    """The routes that today's messages newly take to today's queues."""
    further_on_broker: int = 0
    losses: list[Loss] = field(default_factory=list)
    """Those that only the broker shows."""
    notes: list[Note] = field(default_factory=list)
    missing_evidence: list[str] = field(default_factory=list)
    """A sentence for each question that the broker should have answered, and did not."""

    @property
    def tried(self) -> int:
        return self.kept + self.lost_as_planned + self.lost_on_broker

    def note_untried(self, text: str, subjects: Iterable[str]) -> None:
        if names := tuple(dict.fromkeys(subjects)):
            self.notes.append(Note(NOT_TESTED, text, names))

    def summarise(self, name: str, noun: str) -> Verdict:
        """Return the check that states the counts."""
        if self.missing_evidence:
            return Verdict(Outcome.UNDECIDED, name, "; ".join(self.missing_evidence))
        parts = [f"the broker has kept {self.kept} of {format_count(self.tried, noun)} that the run has tried"]
        if self.lost_as_planned:
            parts.append(f"{self.lost_as_planned} lost, as the files show")
        if self.lost_on_broker:
            parts.append(f"{self.lost_on_broker} lost, although the files do not show it")
        if self.further_as_planned:
            parts.append(f"{self.further_as_planned} new to existing queues, as the files show")
        if self.further_on_broker:
            parts.append(f"{self.further_on_broker} new to existing queues, although the files do not show it")
        if untried := list(dict.fromkeys(subject for note in self.notes for subject in note.names)):
            parts.append(f"it has left out {noun}s of {format_list(untried)}")
        return check(name, self.tried, "; ".join(parts), count=Count(self.tried - self.kept, f"lost {noun}s"))


def list_objects(stage: Stage, section: str) -> dict[Name, Mapping[str, Any]]:
    """Return the queues or the exchanges that the broker has."""
    path = f"{section}?disable_stats=true&columns=vhost,name,internal"
    return {(entry["vhost"], entry["name"]): entry for entry in stage.cluster.any_answering().api.get(path, TIMEOUT)}


def quote_entries(revision: Revision, section: str, wanted: Mapping[str, str], key: str) -> Iterator[QuotedLine]:
    """Yield the line of ``key`` in each entry that has the ``wanted`` values."""
    for file in revision.stack.definitions.files:
        for entry in read_definitions(file).get(section, ()):
            if wanted.items() <= entry.items():
                yield quote_line(file, find_entry_line(file, section, entry, key), f'"{key}": "{entry.get(key)}"')
