"""Findings about configuration files, reported with file and line before anything starts.

Findings do not affect the verdict, and a clean check proves little: ``haproxy -c`` accepted 26 of 27 files that break a
stack. A finding is an error only if the program refuses to start with the file.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from pytest_rmqha.config.source.config_file import ConfigFile
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.location import Location
from pytest_rmqha.masking.known import clean

ERROR, WARNING, UNCHECKED = "error", "warning", "not checked"
MOST = 20
CORRECT = "Correct what the message names, and check the files again with 'rmqha config check'."


@dataclass(frozen=True)
class Finding:
    """A message about a file. ``line`` is 0 if unknown; ``source`` is the program or document it is based on."""

    file: str
    line: int
    severity: str
    text: str
    source: str = ""

    @property
    def place(self) -> str:
        return f"{self.file}:{self.line}" if self.line else self.file

    def __str__(self) -> str:
        return f"{self.place}: {self.severity}: {clean(self.text)}" + (f" [{self.source}]" if self.source else "")


def make_finding(file: ConfigFile, line: int, text: str, source: str, severity: str = WARNING) -> Finding:
    its, number = file.place(line)
    return Finding(str(its.origin), number, severity, text, source)


def select_errors(findings: Iterable[Finding]) -> list[Finding]:
    return [finding for finding in findings if finding.severity == ERROR]


def format_findings(findings: Sequence[Finding], most: int = MOST) -> list[str]:
    """Format up to ``most`` distinct findings: errors first, then unchecked items, then warnings."""
    order = (ERROR, UNCHECKED, WARNING)
    shown = [str(f) for f in sorted(dict.fromkeys(findings), key=lambda f: (order.index(f.severity), f.file, f.line))]
    return shown[:most] + ([f"and {len(shown) - most} more"] if len(shown) > most else [])


def refuse(findings: Sequence[Finding]) -> None:
    """Raise UserInputError with all findings if any of them is an error."""
    if wrong := select_errors(findings):
        error = UserInputError(
            "configuration",
            f"{len(wrong)} {'error' if len(wrong) == 1 else 'errors'} before anything was started:\n  "
            + "\n  ".join(format_findings(findings, most=200))
            + "\n",
            "files that RabbitMQ, HAProxy and keepalived accept",
            "correct the errors, and check the files again with 'rmqha config check'",
        )
        error.locations = tuple(
            Location(one.file, one.line or None, one.text + (f" [{one.source}]" if one.source else ""), fix=CORRECT)
            for one in dict.fromkeys(wrong)
        )
        raise error
