"""Findings about configuration files, reported with file and line before anything starts.

A defect that loses messages or causes an outage fails the run, but a clean check proves little: ``haproxy -c`` accepted
26 of 27 files that break a stack. A finding is an error only if the program refuses to start with the file.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum
from pathlib import Path

from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.base.text.escaping import escape, format_items
from pytest_rmqha.base.text.location import Location
from pytest_rmqha.base.text.short_paths import shorten_paths
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.model.findings.severity import Severity

ERROR = "error"
WARNING = "warning"
UNCHECKED = "not checked"
START = "start"
"""Stands for a promise if the stack does not come up, which concerns every test."""
_SEVERITY_ORDER = (ERROR, UNCHECKED, WARNING)

MAX_SHOWN = 20
MAX_SHOWN_IN_ERROR = 200
CORRECT = "Correct what the message names, and check the files again with 'rmqha config check'."


class FindingKind(StrEnum):
    """What the plan claims. The files prove a defect; a risk depends on something that they do not show."""

    DEFECT = "defect"
    RISK = "risk"


_KIND_ORDER = (FindingKind.DEFECT, FindingKind.RISK, None)


@dataclass(frozen=True)
class Finding:
    """What a rule, a program's own checker or an inspection says about a line. ``line`` is 0 for a whole file.

    ``text`` is not masked yet, because code still classifies it. ``source`` is the program or the document on which it
    is based. Two findings are equal if they say the same about the same line and subject.
    """

    file: str
    line: int
    severity: str
    text: str
    source: str = ""
    rule: str = field(default="", compare=False)
    """The id of the diagnosis rule, if one found it."""
    promise: str = field(default="", compare=False)
    """The id of the promise that it is expected to break, if any."""
    kind: FindingKind | None = field(default=None, compare=False)
    """None for a plain warning, and for a line that is not checked."""
    harm: Severity = field(default=Severity.OTHER, compare=False)
    subject: str = ""
    """What it is about, without a line number. With ``rule``, it identifies the finding across edits."""
    depends_on: str = field(default="", compare=False)
    """For a risk: what the files do not show, unless ``text`` says it."""
    fix: str = field(default=CORRECT, compare=False)
    """The remedy, as its rule words it for this stack."""
    is_accepted: bool = field(default=False, compare=False)
    """Whether a deviation of the agreement accepts this defect."""

    @property
    def statement(self) -> str:
        """The text, with what a risk depends on."""
        return f"{self.text}; the harm depends on {self.depends_on}" if self.depends_on else self.text

    @property
    def place(self) -> str:
        return f"{self.file}:{self.line}" if self.line else self.file

    @property
    def location(self) -> Location:
        """The finding as a failure or a refusal cites it, with its secrets masked."""
        return Location(file=self.file, line=self.line or None, text=self.text, fix=self.fix, rule=self.rule)

    @property
    def citation(self) -> str:
        """Return the suffix that names the source, or "" if there is none."""
        return f" [{self.source}]" if self.source else ""

    def relative_to(self, folder: Path | None) -> Finding:
        """Return the finding with its file, and those that its text names, relative to the user's folder."""
        return replace(self, file=shorten_paths(self.file, folder), text=shorten_paths(self.text, folder))

    def __str__(self) -> str:
        return escape(f"{self.place}: {self.severity}: {clean(self.statement)}{self.citation}")


def describe_expected_failure(promise: str) -> str:
    return "The stack is expected not to become healthy" if promise == START else f"{promise} is expected to fail"


def select_errors(findings: Iterable[Finding]) -> list[Finding]:
    return [finding for finding in findings if finding.severity == ERROR]


def format_findings(findings: Sequence[Finding], most: int = MAX_SHOWN) -> list[str]:
    """Format up to ``most`` distinct findings: errors first, then unchecked items, then warnings."""
    distinct = _sort_distinct(findings)
    lines = [str(finding) for finding in distinct[:most]]
    if len(distinct) > most:
        lines.append(f"and {len(distinct) - most} more")
    return lines


def format_each_once(findings: Sequence[Finding]) -> list[str]:
    """Return a line for each text, worst first, with all the places that have it."""
    lines = []
    for group in group_findings(findings, by_rule=False):
        _, *other_places = dict.fromkeys(escape(finding.place) for finding in group)
        suffix = f" (also in {', '.join(other_places)})" if other_places else ""
        lines.append(f"{group[0]}{suffix}")
    return lines


def group_findings(findings: Sequence[Finding], *, by_rule: bool) -> list[list[Finding]]:
    """Group the findings that have the same text, worst first. ``by_rule`` also groups the warnings of one rule."""
    groups: dict[tuple[object, ...], list[Finding]] = {}
    for finding in sort_worst_first(findings):
        if by_rule and finding.rule and finding.severity == WARNING:
            key: tuple[object, ...] = (finding.kind, finding.promise, finding.rule)
        else:
            key = (finding.kind, finding.promise, finding.severity, finding.statement, finding.source)
        groups.setdefault(key, []).append(finding)
    return list(groups.values())


def sort_worst_first(findings: Iterable[Finding]) -> list[Finding]:
    """Return the distinct findings: errors, which prevent a run, then defects and risks by harm, then the rest."""

    def rank(finding: Finding) -> tuple[bool, int, int, bool]:
        harm = finding.harm if finding.kind else Severity.OTHER
        return finding.severity != ERROR, harm.rank, _KIND_ORDER.index(finding.kind), not finding.promise

    return sorted(_sort_distinct(findings), key=rank)


def _sort_distinct(findings: Iterable[Finding]) -> list[Finding]:
    distinct = dict.fromkeys(findings)
    return sorted(distinct, key=lambda finding: (_SEVERITY_ORDER.index(finding.severity), finding.file, finding.line))


def refuse(findings: Sequence[Finding]) -> None:
    """Raise UserInputError with all findings if any of them is an error."""
    errors = select_errors(findings)
    if not errors:
        return

    noun = "error" if len(errors) == 1 else "errors"
    lines = format_findings(findings, most=MAX_SHOWN_IN_ERROR)
    refusal = UserInputError(
        "configuration",
        format_items(f"{len(errors)} {noun} before anything was started:", lines, marker=""),
        "files that RabbitMQ, HAProxy and keepalived accept",
        "correct the errors, and check the files again with 'rmqha config check'",
    )
    refusal.locations = tuple(_locate(error, findings) for error in dict.fromkeys(errors))
    raise refusal


def _locate(error: Finding, findings: Sequence[Finding]) -> Location:
    """Return the error's location. A program knows no rule, so it gets the one that has warned of the same line."""
    rules = [finding.rule for finding in findings if finding.rule and error.line and finding.place == error.place]
    rule = error.rule or next(iter(rules), "")
    return replace(error, text=error.text + error.citation, fix=CORRECT, rule=rule).location
