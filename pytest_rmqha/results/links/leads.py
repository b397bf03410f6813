"""Gives a failed test the lines of each link at which it has failed: the programs' complaints, and the leads."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.model.findings.finding import Finding
from pytest_rmqha.model.findings.leads import Lead
from pytest_rmqha.model.findings.links import BrokenLink, FailureMode, Link
from pytest_rmqha.results.model import Check, Error, ScenarioRecord
from pytest_rmqha.rules.leads.complaints import find_complaints, locate_failed_checks
from pytest_rmqha.rules.leads.ranking import StackFiles, find_leads


def add_complaints(record: ScenarioRecord, warnings: Sequence[Finding], files: StackFiles) -> ScenarioRecord:
    """Return the record with each warning of the preflight that can explain a broken link before its suspect lines."""
    checks = tuple(replace(check, locations=_rank_lines(check, warnings, files)) for check in record.checks)
    error = record.exception
    if error:
        error = replace(error, locations=_rank_lines(error, warnings, files))
    return replace(record, checks=checks, exception=error)


def _rank_lines(problem: Check | Error, warnings: Sequence[Finding], files: StackFiles) -> tuple[Location, ...]:
    """Put the complaints first. A rule that has found the same line keeps it, because it knows the remedy."""
    broken = problem.broken_link
    if broken is None:
        return problem.locations
    suspects = list(problem.locations)
    leading: list[Location] = []
    for complaint in (*find_complaints(broken.mode, warnings, files), *locate_failed_checks(broken, files)):
        at_same_line = [suspect for suspect in suspects if suspect.position == complaint.position]
        known = [replace(suspect, text=complaint.text, is_reported=True) for suspect in at_same_line if suspect.rule]
        leading += known or [complaint]
        suspects = [suspect for suspect in suspects if suspect not in at_same_line]
    return (*leading, *suspects)


def add_leads(record: ScenarioRecord, files: StackFiles, deployed: StackFiles | None = None) -> ScenarioRecord:
    """Return the record with its leads. It must have its broken links already."""
    observed = [problem.broken_link or BrokenLink(FailureMode.UNKNOWN) for problem in record.problems]
    by_link: dict[Link | None, BrokenLink] = {}
    for broken in sorted(observed, key=lambda broken: broken.seconds is None):  # the timeline adds hosts and reasons
        by_link.setdefault(broken.link, broken)

    text = " \n".join(problem.summary for problem in record.problems)
    leads: list[Lead] = []
    for broken in by_link.values():
        leads += find_leads(broken, text, files, deployed)
    return replace(record, leads=tuple(leads))
