"""Formats a plan's findings as a numbered list of causes, worst first, and counts them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.base.text.escaping import escape
from pytest_rmqha.base.text.short_paths import join_copies, shorten_paths
from pytest_rmqha.base.text.text_layout import get_width, wrap, wrap_all
from pytest_rmqha.formats.findings import (
    ERROR,
    WARNING,
    Finding,
    FindingKind,
    describe_expected_failure,
    group_findings,
    select_errors,
    sort_worst_first,
)
from pytest_rmqha.model.findings.notes import format_count, format_list
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.report.terminal.causes import HANGING, INDENT, format_quote
from pytest_rmqha.report.terminal.summary import MAX_PREFLIGHT
from pytest_rmqha.report.wording.causes import describe_step
from pytest_rmqha.rules.catalogue import RULES_BY_ID
from pytest_rmqha.rules.engine.rule import Rule
from pytest_rmqha.rules.engine.steps import find_step, keep_steps_together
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
HANGING_INDENT = INDENT + HANGING
FIX_PREFIX = f"{INDENT}Fix:  "


@dataclass(frozen=True)
class PlanItem:
    """One thing to change: the rule that has its title and remedy, and its findings, worst first."""

    cause: Rule
    findings: Sequence[Finding]

    @property
    def kind(self) -> str:
        """The strongest claim among its findings: a defect, a risk or a warning."""
        kinds = {finding.kind for finding in self.findings}
        return next((kind.value for kind in FindingKind if kind in kinds), WARNING)

    @property
    def harm(self) -> Severity:
        worst = self.findings[0]
        return worst.harm if worst.kind else Severity.OTHER

    @property
    def step(self) -> str:
        return find_step(self.cause.id, {finding.promise for finding in self.findings})

    @property
    def heading(self) -> str:
        rule_ids = ", ".join(dict.fromkeys(finding.rule for finding in self.findings))
        defects = [finding for finding in self.findings if finding.kind is FindingKind.DEFECT]
        is_accepted = bool(defects) and all(finding.is_accepted for finding in defects)
        kind = f"accepted {self.kind}" if is_accepted else self.kind
        return f"{self.cause.title} ({kind}) [{rule_ids}]"


def group_by_cause(findings: Sequence[Finding]) -> list[PlanItem]:
    """Return an item for each cause, worst first. A finding without a rule belongs to none."""
    findings_by_cause: dict[str, list[Finding]] = {}
    for finding in sort_worst_first(findings):
        if finding.rule:
            findings_by_cause.setdefault(RULES_BY_ID[finding.rule].cause, []).append(finding)
    items = [PlanItem(RULES_BY_ID[cause], its_findings) for cause, its_findings in findings_by_cause.items()]
    return keep_steps_together(items, lambda item: item.step and (item.step, item.harm))


def format_problems(findings: Sequence[Finding], *, verbose: bool, folder: Path | None = None) -> list[str]:
    """Format each cause once, under its harm. The files of ``folder`` are named relative to it."""
    findings = _shorten_findings(findings, folder)
    lines = _format_without_rule(select_errors(findings), verbose=verbose)
    current_heading = OTHER_HEADING  # it is needed only after another one
    items = group_by_cause(findings)
    for number, item in enumerate(items, 1):
        heading = HARMS.get(item.harm, OTHER_HEADING)
        if heading != current_heading:
            lines += ["", f"{heading}:"] if lines else [f"{heading}:"]
            current_heading = heading
        lines += _format_item(number, item, verbose=verbose)
        lines += _format_step(item, items)

    remarks = _format_without_rule([finding for finding in findings if finding.severity != ERROR], verbose=verbose)
    if lines and remarks:
        lines.append("")
    return lines + remarks


def format_briefly(findings: Sequence[Finding], *, verbose: bool, folder: Path | None = None) -> list[str]:
    """Format the causes for the header of a session, without numbers and remedies."""
    findings = _shorten_findings(findings, folder)
    lines = []
    for item in group_by_cause(findings):
        lines += wrap(item.heading, get_width(), rest=INDENT)
        lines += _format_statements(item, verbose=verbose)
    return lines + _format_without_rule(findings, verbose=verbose)


def _shorten_findings(findings: Sequence[Finding], folder: Path | None) -> list[Finding]:
    if folder is not None and folder.is_file():  # a deployment may be named by one of its files
        folder = folder.parent
    return [
        replace(finding, file=shorten_paths(finding.file, folder), text=shorten_paths(finding.text, folder))
        for finding in findings
    ]


def _format_without_rule(findings: Sequence[Finding], *, verbose: bool) -> list[str]:
    groups = group_findings([finding for finding in findings if not finding.rule], by_rule=False)
    shown_groups = groups if verbose else groups[:MAX_PREFLIGHT]
    lines = []
    for first, *others in shown_groups:
        lines += wrap(f"preflight: {first}", get_width())
        lines += _format_further_places(first, others, verbose=verbose)
    if hidden_count := len(groups) - len(shown_groups):
        lines.append(f"preflight: {format_count(hidden_count, 'more finding')} (-v)")
    return lines


def _format_item(number: int, item: PlanItem, *, verbose: bool) -> list[str]:
    width = get_width()
    predictions = dict.fromkeys(_describe_prediction(finding) for finding in item.findings if finding.promise)
    lines = wrap(item.heading, width, first=f"{number:>2}. ", rest=INDENT)
    lines += _format_statements(item, verbose=verbose)
    lines += wrap_all(predictions, width, first=INDENT, rest=HANGING_INDENT)
    fix = item.cause.choose_fix(finding.fix_variant for finding in item.findings)
    return lines + wrap(fix, width, first=FIX_PREFIX, rest=" " * len(FIX_PREFIX))


def _format_step(item: PlanItem, items: Sequence[PlanItem]) -> list[str]:
    partners = [other.cause.id for other in items if other is not item and other.step == item.step]
    if not item.step or not partners:
        return []
    margin = " " * len(FIX_PREFIX)
    return wrap(describe_step(ENGLISH, item.step, partners), get_width(), first=margin, rest=margin)


def _format_statements(item: PlanItem, *, verbose: bool) -> list[str]:
    groups = group_findings(item.findings, by_rule=not verbose)
    shown_groups = groups if verbose else groups[:MAX_PREFLIGHT]  # each error is a group, and there can be thousands
    lines = []
    for group in shown_groups:
        lines += _format_statement(group, item.kind, verbose=verbose)
    if hidden_count := len(groups) - len(shown_groups):
        lines.append(f"{INDENT}and {format_count(hidden_count, 'more finding')} (-v)")
    return lines


def _format_statement(group: Sequence[Finding], item_kind: str, *, verbose: bool) -> list[str]:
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
    lines = format_quote(places, escape(_describe_finding(first, item_kind)), get_width())
    return lines + _format_further_places(first, others, verbose=verbose)


def _describe_finding(finding: Finding, item_kind: str) -> str:
    """Return the statement, with its own kind if the item's heading names another."""
    statement = clean(finding.statement)
    if finding.severity == ERROR:
        return f"preflight error: {statement}{finding.citation}"
    kind = finding.kind or WARNING
    return statement if kind == item_kind else f"{kind}: {statement}"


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
