"""Formats the steps, runbook and findings of an upgrade for the terminal, and its part of the last line."""

from __future__ import annotations

from collections.abc import Iterator

from pytest_rmqha.base.masking.words import sanitise
from pytest_rmqha.base.text.text_layout import format_table, wrap, wrap_all
from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.report.terminal.final_line import refer_to
from pytest_rmqha.report.terminal.steps import format_runbook_table
from pytest_rmqha.results.model import FAILED
from pytest_rmqha.results.runbook import RunbookStep
from pytest_rmqha.results.upgrade_findings import UpgradeFinding, UpgradeImpact, UpgradeStepReport
from pytest_rmqha.results.verdict.assessment import Assessment
from pytest_rmqha.results.verdict.upgrade import omit_upgrade_findings
from pytest_rmqha.upgrade.report.view import STEP_HEADS, UpgradeView, name_step, view_upgrade

MAX_FINDINGS = {
    UpgradeImpact.STOPS_UPGRADE: 10,
    UpgradeImpact.BREAKS_APPLICATIONS: 10,
    UpgradeImpact.CHANGES_BEHAVIOUR: 5,
}
INDENT = "    "
CONTINUATION = "      "


def format_upgrade_blocks(assessment: Assessment, width: int, *, verbose: bool) -> Iterator[list[str]]:
    """Yield the runbook, the table of steps, the hosts' needs and each kind of finding."""
    upgrade = view_upgrade(ENGLISH, assessment.manifest, assessment.verdict)
    if upgrade.result.has_runbook:
        yield _format_upgrade_runbook(upgrade, width, verbose)

    heads = [ENGLISH(key).lower() for key in STEP_HEADS]
    heads[0] = upgrade.heading.lower()
    yield [sanitise(line) for line in format_table([heads, *upgrade.list_rows()], right=(2, 3))]

    if upgrade.result.host_needs:
        yield _format_host_needs(upgrade, width)
        yield wrap(ENGLISH.count("n_changes_to_check", len(upgrade.result.changes_to_check)), width)

    for impact, findings in upgrade.result.group_findings().items():
        heading = ENGLISH(f"impact_{impact}").lower()
        lines = [f"{heading} ({len(findings)}):"]
        first_findings = findings if verbose else findings[: MAX_FINDINGS[impact]]
        for report, finding in first_findings:
            lines += _format_finding(report, finding, width)
        if len(first_findings) < len(findings):
            lines.append(f"  and {len(findings) - len(first_findings)} more (-v, or the report)")
        yield lines


def _format_host_needs(upgrade: UpgradeView, width: int) -> list[str]:
    heading = ENGLISH("host_needs").lower()
    return [f"{heading}:", *wrap_all(upgrade.list_host_needs(), width, first="  ", rest=CONTINUATION)]


def _format_finding(report: UpgradeStepReport, finding: UpgradeFinding, width: int) -> list[str]:
    lines = wrap(f"{name_step(ENGLISH, report)}: {finding.text}", width, first="  ", rest=CONTINUATION)
    lines += wrap(str(finding.location), width, first=INDENT, rest=CONTINUATION)
    if finding.location.fix:
        lines += wrap(finding.location.fix, width, first=f"{INDENT}Fix: ", rest=CONTINUATION)
    return lines


def _format_upgrade_runbook(upgrade: UpgradeView, width: int, verbose: bool) -> list[str]:
    """Return the runbook. Commands that must not be followed yet are shown only if ``verbose`` is set."""
    entries: list[RunbookStep] = []
    for step in upgrade.result.steps:
        entries += step.runbook
    shows_commands = verbose or upgrade.has_script or not upgrade.runbook_warning
    title = "runbook" if shows_commands else "runbook (commands: -v, or the report)"
    heading, *rows = format_runbook_table(title, entries)

    paragraphs = filter(None, [upgrade.runbook_warning, *upgrade.introduce_runbook()])
    lines = wrap_all(paragraphs, width)
    lines.append(heading)
    for number, (entry, row) in enumerate(zip(entries, rows, strict=True), 1):
        if entry.is_point_of_no_return:
            advice = upgrade.explain_no_return(number)
            lines += wrap(f"{ENGLISH('no_return')}. {advice}", width, first="!!! ", rest="!!! ")
        lines.append(row)
        if shows_commands:
            lines += [sanitise(f"{INDENT}file: {file}") for file in entry.files]
            lines += [sanitise(INDENT + command) for command in entry.commands]
    return lines


def add_upgrade_conclusion(assessment: Assessment, explanation: list[str]) -> list[str]:
    """Add the conclusion about an upgrade to the explanation. It comes first if the run was made for the upgrade."""
    manifest = assessment.manifest
    upgrade = view_upgrade(ENGLISH, manifest, assessment.verdict)
    if not upgrade.precedes_gate:
        return [*explanation, *upgrade.conclude()]

    conclusion, *remarks = upgrade.conclude()
    sentences = [conclusion]
    if counts := upgrade.count_findings():
        sentences.append(f"{counts}.")

    has_other_failures = any(record.outcome == FAILED for record in omit_upgrade_findings(manifest.scenarios))
    if upgrade.result.is_blocked and not has_other_failures:
        most_severe, *_ = upgrade.result.group_findings().values()
        sentences += refer_to([finding.location for _, finding in most_severe])
    else:
        reason, *details = explanation
        sentences += [reason[0].upper() + reason[1:], *details]
    return sentences + remarks
