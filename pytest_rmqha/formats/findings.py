"""Cites a line of a parsed file at its position in the user's own file: as a finding, or as a location."""

from __future__ import annotations

from pytest_rmqha.base.masking.known import mask_opaque
from pytest_rmqha.base.text.location import Location
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.model.findings.finding import UNCHECKED, WARNING, Finding


def make_finding(file: ConfigFile, line: int, text: str, source: str, severity: str = WARNING) -> Finding:
    """Return a finding at the line's position in the user's own file, even if ``file`` joins several."""
    original, number = file.place(line)
    return Finding(file=str(original.origin), line=number, severity=severity, text=mask_opaque(text), source=source)


def report_unchecked(file: ConfigFile, line: int, text: str) -> Finding:
    """Return the finding for a line that could not be checked. It cites no manual."""
    return make_finding(file, line, text, source="", severity=UNCHECKED)


def locate(file: ConfigFile, number: int, text: str, why: str, fix: str, rule: str = "") -> Location:
    """Return the location of a line, or of the whole file for 0."""
    source, number_in_source = file.place(number)
    return Location(file=source.shown_path, line=number_in_source or None, text=text, why=why, fix=fix, rule=rule)
