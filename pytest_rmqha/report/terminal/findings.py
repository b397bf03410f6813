"""Formats a plan's findings as a numbered list of causes, worst first, and counts them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from pathlib import Path

from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.base.text.escaping import escape
from pytest_rmqha.base.text.short_paths import join_copies
from pytest_rmqha.base.text.text_layout import get_width, wrap, wrap_all
from pytest_rmqha.model.findings.finding import (
    ERROR,
    WARNING,
    Finding,
    FindingKind,
    describe_expected_failure,
    group_findings,
    select_errors,
)
from pytest_rmqha.model.findings.notes import format_count, format_list
from pytest_rmqha.model.findings.replacement import Replacement
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.report.terminal.causes import HANGING, INDENT, format_blocks, format_quote
from pytest_rmqha.report.terminal.summary import MAX_PREFLIGHT
from pytest_rmqha.report.wording.causes import describe_step
from pytest_rmqha.report.wording.places import describe_blocks, describe_remedy, describe_title
from pytest_rmqha.results.verdict.causes import Cause, group_by_cause
from pytest_rmqha.results.verdict.places import JoinedCause, join_by_place
from pytest_rmqha.rules.catalogue import RULES_BY_ID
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
OTHER_HEADING = "other problems"
HANGING_INDENT = INDENT + HANGING
FIX_PREFIX = f"{INDENT}Fix:  "
FIX_MARGIN = " " * len(FIX_PREFIX)


def format_problems(
    findings: Sequence[Finding], *, verbose: bool, folder: Path | None = None, replacements: Sequence[Replacement] = ()
) -> list[str]:
    """Format each cause once, under its harm. The files of ``folder`` are named relative to it."""
    findings = _shorten_findings(findings, folder)
    lines = _format_without_rule(select_errors(findings), verbose=verbose)
    current_heading = OTHER_HEADING  # it is needed only after another one
    for number, cause in enumerate(join_by_place(group_by_cause(findings), replacements), 1):
        heading = HARMS.get(cause.predicted_harm, OTHER_HEADING)
        if heading != current_heading:
            lines += ["", f"{heading}:"] if lines else [f"{heading}:"]
            current_heading = heading
        lines += _format_cause(number, cause, verbose=verbose)

    remarks = _format_without_rule([finding for finding in findings if finding.severity != ERROR], verbose=verbose)
    if lines and remarks:
        lines.append("")
    return lines + remarks


def format_briefly(findings: Sequence[Finding], *, verbose: bool, folder: Path | None = None) -> list[str]:
    """Format the causes for the header of a session, without numbers and remedies."""
    findings = _shorten_findings(findings, folder)
    lines = []
    for cause in group_by_cause(findings):
        lines += wrap(_format_heading(cause), get_width(), rest=INDENT)
        lines += _format_statements(cause, verbose=verbose)
    return lines + _format_without_rule(findings, verbose=verbose)


def _shorten_findings(findings: Sequence[Finding], folder: Path | None) -> list[Finding]:
    if folder is not None and folder.is_file():  # a deployment may be named by one of its files
        folder = folder.parent
    return [finding.relative_to(folder) for finding in findings]


def _format_without_rule(findings: Sequence[Finding], *, verbose: bool) -> list[str]:
    groups = group_findings([finding for finding in findings if not finding.rule], by_rule=False)
    shown_groups = groups if verbose else groups[:MAX_PREFLIGHT]
    lines = []
    for first, *others in shown_groups:
        lines += wrap(f"preflight: {first}", get_width())
        lines += _format_further_places(first, others, verbose=verbose)
    if hidden_count := len(groups) - len(shown_groups):
        lines.append(f"preflight: {format_count(hidden_count, 'more message')} (-v)")
    return lines


def _format_cause(number: int, cause: Cause, *, verbose: bool) -> list[str]:
    if isinstance(cause, JoinedCause):
        return _format_joined_cause(number, cause, verbose=verbose)
    width = get_width()
    lines = wrap(_format_heading(cause), width, first=f"{number:>2}. ", rest=INDENT)
    lines += _format_statements(cause, verbose=verbose)
    lines += _format_predictions(cause)
    lines += wrap(cause.fix, width, first=FIX_PREFIX, rest=FIX_MARGIN)
    if cause.partners:
        lines += wrap(describe_step(ENGLISH, cause.step, cause.partners), width, first=FIX_MARGIN, rest=FIX_MARGIN)
    return lines


def _format_joined_cause(number: int, cause: JoinedCause, *, verbose: bool) -> list[str]:
    width = get_width()
    lines = wrap(describe_title(ENGLISH, cause), width, first=f"{number:>2}. ", rest=INDENT)
    for part in cause.parts:
        lines += wrap(_format_heading(part), width, first=f"{HANGING}- ", rest=INDENT)
        lines += _format_statements(part, verbose=verbose)
    lines += _format_predictions(cause)
    lines += wrap(describe_remedy(ENGLISH, cause), width, first=FIX_PREFIX, rest=FIX_MARGIN)
    return lines + format_blocks(describe_blocks(ENGLISH, cause), width)


def _format_predictions(cause: Cause) -> list[str]:
    predictions = dict.fromkeys(_describe_prediction(finding) for finding in cause.findings if finding.promise)
    return wrap_all(predictions, get_width(), first=INDENT, rest=HANGING_INDENT)


def _format_heading(cause: Cause) -> str:
    rule_ids = ", ".join(dict.fromkeys(finding.rule for finding in cause.findings))
    defects = [finding for finding in cause.findings if finding.kind is FindingKind.DEFECT]
    claim = cause.claim or WARNING
    if defects and all(finding.is_accepted for finding in defects):
        claim = f"accepted {claim}"
    return f"{RULES_BY_ID[cause.rule].title} ({claim}) [{rule_ids}]"


def _format_statements(cause: Cause, *, verbose: bool) -> list[str]:
    groups = group_findings(cause.findings, by_rule=not verbose)
    shown_groups = groups if verbose else groups[:MAX_PREFLIGHT]  # each error is a group, and there can be thousands
    lines = []
    for group in shown_groups:
        lines += _format_statement(group, cause.claim, verbose=verbose)
    if hidden_count := len(groups) - len(shown_groups):
        lines.append(f"{INDENT}and {format_count(hidden_count, 'more message')} (-v)")
    return lines


def _format_statement(group: Sequence[Finding], claim: FindingKind | None, *, verbose: bool) -> list[str]:
    """Format the first finding with all the places that have it, and name the places of the others."""
    first = group[0]
    same_places = []
    others = []
    for finding in group:
        if finding.statement == first.statement and _get_entry(finding) == _get_entry(first):
            same_places.append(finding.place)
        else:
            others.append(finding)

    places = _join_places(same_places, verbose=verbose)
    lines = format_quote(places, escape(_describe_finding(first, claim)), get_width())
    return lines + _format_further_places(first, others, verbose=verbose)


def _describe_finding(finding: Finding, claim: FindingKind | None) -> str:
    """Return the statement, with its own kind if the heading of its cause has another ``claim``."""
    statement = clean(finding.statement)
    if finding.severity == ERROR:
        return f"preflight error: {statement}{finding.citation}"
    return statement if finding.kind is claim else f"{finding.kind or WARNING}: {statement}"


def _describe_prediction(finding: Finding) -> str:
    expectation = describe_expected_failure(finding.promise)
    title = get_promise_title(finding)
    return f'{expectation} ("{title}").' if title else f"{expectation}."


def get_promise_title(finding: Finding) -> str:
    scenario = CATALOGUE.get(finding.promise)
    return scenario.title if scenario else ""


def _format_further_places(first: Finding, others: Sequence[Finding], *, verbose: bool) -> list[str]:
    """Name the further places of a finding, and say whether their details differ."""
    if not others:
        return []
    places = []
    for finding in others:
        is_other_entry = _get_entry(finding) != _get_entry(first)
        places.append(f"{finding.place} ({finding.subject})" if is_other_entry else finding.place)
    listed = _join_places(places, verbose=verbose)
    is_same = all(finding.statement == first.statement for finding in others)
    text = f"also in {listed}" if is_same else f"similar in {listed} (-v)"
    return wrap(text, get_width(), first=INDENT, rest=HANGING_INDENT)


def _join_places(places: Sequence[str], *, verbose: bool) -> str:
    distinct = join_copies(places)
    return escape(format_list(distinct, len(distinct) if verbose else MAX_PLACES))


def _get_entry(finding: Finding) -> str:
    """Return the queue, policy or other entry of the definitions that the finding is about, if any."""
    return finding.subject if finding.rule.startswith("definitions.") else ""


def count_findings(findings: Sequence[Finding]) -> Counter[str]:
    """Return the ``counts`` of the JSON. A mistake counts once for all hosts, but once for each queue or policy."""
    counts: Counter[str] = Counter()
    for group in group_findings(findings, by_rule=True):
        counts[group[0].kind or group[0].severity] += len({_get_entry(finding) for finding in group})
    return counts
