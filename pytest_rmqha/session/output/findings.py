"""Formats a plan's findings, worst first, and their counts."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from pytest_rmqha.base.escaping import escape
from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.base.short_paths import shorten_paths
from pytest_rmqha.base.text_layout import get_width, wrap
from pytest_rmqha.config.source.findings import WARNING, Finding, describe_expected_failure, group_findings
from pytest_rmqha.model.notes import format_count, format_list
from pytest_rmqha.model.severity import Severity
from pytest_rmqha.report.terminal.summary import MAX_PREFLIGHT
from pytest_rmqha.scenarios.catalogue import CATALOGUE

MAX_PLACES = 6
HARMS = {
    Severity.LOSS: "can lose messages",
    Severity.NO_START: "can keep the stack from starting",
    Severity.INCONSISTENCY: "can leave the hosts in disagreement",
    Severity.OUTAGE: "can cause an outage",
    Severity.RISK: "can make a later fault worse",
    Severity.EXPOSURE: "can let strangers in",
}
OTHER_HEADING = "other findings"


def format_problems(findings: Sequence[Finding], *, verbose: bool, folder: Path | None = None) -> list[str]:
    """Format each finding once, under its harm. The files of ``folder`` are named relative to it."""
    if folder is not None and folder.is_file():  # a deployment may be named by one of its files
        folder = folder.parent
    lines: list[str] = []
    current_heading = OTHER_HEADING  # it is needed only after another one
    preflight_count = 0
    for first, *others in group_findings(findings, by_rule=not verbose):
        if not _is_worded_by_rule(first):  # a rule has few groups, but these can have thousands
            preflight_count += 1
            if preflight_count > MAX_PREFLIGHT and not verbose:
                continue
        heading = HARMS.get(first.harm, OTHER_HEADING) if first.kind else OTHER_HEADING
        if heading != current_heading:
            lines += ["", f"{heading}:"] if lines else [f"{heading}:"]
            current_heading = heading
        short_finding = replace(first, file=shorten_paths(first.file, folder), text=shorten_paths(first.text, folder))
        lines += wrap(_format_finding(short_finding), get_width())
        lines += _format_places(others, first, folder, most=len(others) if verbose else MAX_PLACES)
    if preflight_count > MAX_PREFLIGHT and not verbose:
        lines.append(f"preflight: {format_count(preflight_count - MAX_PREFLIGHT, 'more finding')} (-v)")
    return lines


def _is_worded_by_rule(finding: Finding) -> bool:
    return bool(finding.rule) and finding.severity == WARNING


def _format_finding(finding: Finding) -> str:
    if not _is_worded_by_rule(finding):
        return f"preflight: {finding}"
    text = f"{finding.place}: [{finding.rule}] {finding.kind or WARNING}: {clean(finding.statement)}"
    if finding.promise:
        text += f". {describe_expected_failure(finding.promise)}"
    if title := get_promise_title(finding):
        text += f' ("{title}")'
    return escape(f"{text}.")


def get_promise_title(finding: Finding) -> str:
    scenario = CATALOGUE.get(finding.promise)
    return scenario.title if scenario else ""


def _format_places(others: Sequence[Finding], first: Finding, folder: Path | None, most: int) -> list[str]:
    """Name the further places of a finding, and say whether their details differ."""
    places = []
    for finding in others:
        place = shorten_paths(finding.place, folder)
        if _get_entry(finding) != _get_entry(first):
            places.append(f"{place} ({finding.subject})")
        elif (finding.place, finding.text) != (first.place, first.text):
            places.append(place)
    if not places:
        return []
    listed = format_list(list(dict.fromkeys(places)), most)
    is_same = all(finding.text == first.text for finding in others)
    return wrap(f"also in {listed}" if is_same else f"similar in {listed} (-v)", get_width(), first="  ")


def _get_entry(finding: Finding) -> str:
    """Return the queue, policy or other entry of the definitions that the finding is about, if any."""
    return finding.subject if finding.rule.startswith("definitions.") else ""


def count_findings(findings: Sequence[Finding]) -> Counter[str]:
    """Count the defects, risks and warnings. A mistake counts once for all hosts, but once for each queue or policy."""
    counts: Counter[str] = Counter()
    for group in group_findings(findings, by_rule=True):
        counts[group[0].kind or group[0].severity] += len({_get_entry(finding) for finding in group})
    return counts
