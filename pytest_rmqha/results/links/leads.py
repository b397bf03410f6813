"""Gives a failed test the leads of each link at which it has failed."""

from __future__ import annotations

from dataclasses import replace

from pytest_rmqha.model.findings.leads import Lead
from pytest_rmqha.model.findings.links import BrokenLink, FailureMode, Link
from pytest_rmqha.results.model import ScenarioRecord
from pytest_rmqha.rules.leads.ranking import StackFiles, find_leads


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
