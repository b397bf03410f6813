"""Formats the steps, findings and runbook of an upgrade as Markdown."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from pytest_rmqha.base.masking.words import sanitise
from pytest_rmqha.report.ci.markdown_syntax import escape, format_block, format_code
from pytest_rmqha.report.locales.translator import Words
from pytest_rmqha.results.model import FAILED
from pytest_rmqha.results.runbook import RunbookStep
from pytest_rmqha.results.upgrade_findings import ReleaseNote
from pytest_rmqha.upgrade.report.view import STEP_HEADS, UpgradeView

MAX_FINDINGS = 25
"""For each impact."""


def format_upgrade_markdown(upgrade: UpgradeView) -> Iterator[str]:
    """Yield the table of steps, a list for each kind of finding, and the checklist."""
    words = upgrade.words
    yield f"### {escape(upgrade.heading)}"
    rows = [_format_row(map(escape, row)) for row in upgrade.list_rows()]
    yield "\n".join([_format_row(map(words, STEP_HEADS)), "|---|---|---|---|", *rows])

    for impact, findings in upgrade.result.group_findings().items():
        heading = words(f"impact_{impact}")
        yield f"#### {heading} ({len(findings)})"
        for report, finding in findings[:MAX_FINDINGS]:
            step = escape(upgrade.name_step(report))
            parts = [f"- **{step}**: {escape(finding.text)}", format_code(str(finding.location))]
            if finding.location.fix:
                parts.append(escape(words("fix", text=finding.location.fix)))
            yield "<br>".join(parts)
        if len(findings) > MAX_FINDINGS:
            yield words("more_findings", n=len(findings) - MAX_FINDINGS)
    yield from _format_checklist(upgrade)


def _format_checklist(upgrade: UpgradeView) -> Iterator[str]:
    """Yield the hosts' needs, the breaking changes and the limits of a rehearsal."""
    words = upgrade.words
    if needs := upgrade.list_host_needs():
        yield f"#### {words('host_needs')}"
        yield "\n".join(f"- {escape(need)}" for need in needs)
    if untested := upgrade.result.changes_to_check:
        yield f"#### {words('changes_to_check')} ({len(untested)})"
        yield words("changes_to_check_lead")
        yield "\n".join(_format_release_note(upgrade, note) for note in untested)
    if tested := upgrade.result.tested_changes:
        yield f"#### {words('changes_tested')} ({len(tested)})"
        yield "\n".join(_format_release_note(upgrade, note) for note in tested)
    yield f"#### {words('uncovered')}"
    yield "\n".join(f"- {escape(text)}" for text in upgrade.list_uncovered())


def _format_release_note(upgrade: UpgradeView, note: ReleaseNote) -> str:
    link = f"[{escape(note.version)}]({upgrade.link_source(note)})"
    return f"- {link} {escape(upgrade.describe_change(note))}"


def format_runbook_markdown(upgrade: UpgradeView) -> Iterator[str]:
    words = upgrade.words
    yield f"<details><summary>{words('upgrade_runbook')}</summary>"
    if upgrade.runbook_warning:
        yield f"> **{upgrade.runbook_warning}**"
    yield from map(escape, upgrade.introduce_runbook())
    for step in upgrade.result.steps:
        for number, entry in enumerate(step.runbook, step.first_entry):
            if entry.is_point_of_no_return:
                yield f"> **{words('no_return')}**<br>{upgrade.explain_no_return(number)}"
            yield from _format_runbook_entry(words, number, entry)
    yield "</details>"


def _format_runbook_entry(words: Words, number: int, entry: RunbookStep) -> Iterator[str]:
    parts = [f"**{number}. {escape(entry.action)}**"]
    if entry.host:
        parts.append(escape(words("on_host", host=entry.host)))
    if entry.problem:
        parts.append(f"**{words(FAILED)}**: {escape(entry.problem)}")
    parts += [f"{words('file')}: {format_code(file)}" for file in entry.files]
    yield "<br>".join(parts)
    if entry.commands:
        yield format_block([sanitise(command) for command in entry.commands], "sh")


def _format_row(cells: Iterable[str]) -> str:
    return "| " + " | ".join(cells) + " |"
