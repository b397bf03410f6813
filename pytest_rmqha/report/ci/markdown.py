"""Formats a run or a plan as short Markdown, for a job summary or a comment on a pull request."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence

from pytest_rmqha.base.masking.words import sanitise
from pytest_rmqha.model.findings.known_failures import Baseline
from pytest_rmqha.model.findings.loss import select_failing
from pytest_rmqha.model.setting_changes import ListedDifference
from pytest_rmqha.report.ci.saved_plan import SavedPlan
from pytest_rmqha.report.html.document import Document
from pytest_rmqha.report.locales.translator import ENGLISH, Words
from pytest_rmqha.report.terminal.final_line import format_final_lines
from pytest_rmqha.report.wording.answer import TO_REMOVE, Answer, answer_plan, answer_run
from pytest_rmqha.report.wording.assumptions import AssumptionList
from pytest_rmqha.report.wording.causes import CauseText
from pytest_rmqha.report.wording.caveats import list_assumptions, list_note_lines, list_substitutions
from pytest_rmqha.report.wording.differences import SUMMARY, describe_differences
from pytest_rmqha.report.wording.known_draft import DRAFT, draft_run, is_partial
from pytest_rmqha.report.wording.known_failures import StandingText, describe_groups, is_unconfirmed, select_details
from pytest_rmqha.report.wording.losses import LossList, describe_losses, describe_run_losses
from pytest_rmqha.report.wording.ordinary import list_client_rows
from pytest_rmqha.report.wording.repeated_advice import omit_repeated_advice
from pytest_rmqha.report.wording.selection import describe_selection
from pytest_rmqha.report.wording.upgrade.result import STEP_HEADS, UpgradeView
from pytest_rmqha.results.known.entries import FAILING, ComparedFailure, Standing
from pytest_rmqha.results.model import ACCEPTED, FAILED, UNDECIDED, FileChange
from pytest_rmqha.results.runbook import RETIRED_REMAINS, RunbookStep
from pytest_rmqha.results.runs.saved_config import IMPORTED
from pytest_rmqha.results.upgrade_findings import ReleaseNote
from pytest_rmqha.results.verdict.assessment import Assessment
from pytest_rmqha.results.verdict.exit_code import SAFE, UNSAFE

_SPECIAL = re.compile(r"([\\`*_{}\[\]<>#|~&@])")
"""Matches a character that Markdown, HTML or a mention would interpret, such as ``*`` or ``@``."""
_BACKTICKS = re.compile("`+")
"""Matches a run of backticks, which could close a code span or block."""
MAX_DIFF_LINES = 60
"""For each file. A job summary is limited to a few hundred kilobytes."""
MAX_DRAFT_LINES = 1000
MAX_FINDINGS = 25
"""For each impact of an upgrade."""


def format_markdown(doc: Document) -> str:
    assessment = doc.assessment
    manifest = doc.manifest
    verdict = doc.words(f"verdict_{doc.verdict}")
    paragraphs: list[str] = []
    if manifest.baseline:
        paragraphs += _format_answer(doc.words, answer_run(doc.words, assessment), manifest.differences)
        paragraphs += _format_draft(doc.words, draft_run(assessment), otherwise=DRAFT)
        if draft_run(assessment) and is_partial(manifest):
            paragraphs.append(doc.words("known_partial_draft"))
        paragraphs += _format_other_entries(doc.words, manifest.baseline, assessment.known_failures)
    if manifest.selection:
        paragraphs.append(_escape(describe_selection(doc.words, manifest.selection)))
    paragraphs.append(f"## {doc.sign} RabbitMQ: {verdict}")
    paragraphs += [_escape(line) for line in format_final_lines(assessment)]
    paragraphs.append(doc.describe_counts())
    if not manifest.baseline:
        paragraphs += _format_losses(describe_run_losses(doc.words, manifest))
        paragraphs += _format_differences(doc.words, manifest.differences)

    if assessment.causes and not manifest.baseline:
        paragraphs += [f"### {doc.words('causes')}", *_format_causes(doc.words, doc.describe_causes())]
    if doc.upgrade:
        paragraphs += _format_upgrade(doc.upgrade)
        paragraphs += _format_checklist(doc.upgrade)
    paragraphs += _format_checks(doc)
    if doc.upgrade and doc.upgrade.result.has_runbook:
        paragraphs += _format_runbook(doc.upgrade)

    notes = [f"- {_escape(note)}" for note in _list_notes(assessment)]
    paragraphs += [_collapse(doc.words("summary_notes"), "\n".join(notes))] if notes and manifest.baseline else notes
    if manifest.differences is None:  # an older run, or one that could not read the deployed files
        paragraphs += [_format_change(doc, change) for change in manifest.config_changes or ()]
    paragraphs.append(f"{doc.words('run_again')}: {_format_code(manifest.again)}")
    return "\n\n".join(paragraphs) + "\n"


def format_plan_markdown(words: Words, plan: SavedPlan) -> str:
    """Return the answer of a plan. One without known failures has every defect as new."""
    items = plan.list_compared()
    answer = answer_plan(
        words,
        items,
        plan.exit_code,
        plan.queue_changes,
        plan.new_assumptions,
        losses=plan.losses,
        unused_confirmations=plan.unused_confirmations,
    )
    if plan.exit_code not in (SAFE, UNSAFE) and not is_unconfirmed(plan.exit_code, plan.new_assumptions, plan.losses):
        messages = [*(error.message for error in plan.errors), *plan.obstacles]
        paragraphs = [f"## {answer.headline}", *map(_escape, messages), *_format_causes(words, answer.causes)]
        paragraphs += _format_differences(words, plan.differences)
    elif plan.known_failures is None:
        exit_code = UNSAFE if items or select_failing(plan.losses) else SAFE
        answer = answer_plan(words, items, exit_code, losses=plan.losses)
        paragraphs = [f"## {answer.headline}", *_format_causes(words, answer.causes)]
        paragraphs += _format_losses(describe_losses(words, plan.losses, is_judged=False))
        paragraphs += [*_format_differences(words, plan.differences), words("plan_only_files")]
    else:
        paragraphs = [*_format_answer(words, answer, plan.differences), words("plan_only_files")]
        paragraphs += _format_draft(words, plan.draft, otherwise="jq -r .draft plan.json")
        paragraphs += _format_other_entries(words, None, items)
    if plan.selection:
        paragraphs.append(_escape(describe_selection(words, plan.selection)))
    return "\n\n".join(paragraphs) + "\n"


def _format_answer(words: Words, answer: Answer, differences: Sequence[ListedDifference] | None) -> Iterator[str]:
    yield f"## {answer.headline}"
    yield from _format_causes(words, answer.causes)
    yield from _format_losses(answer.losses)
    for listed in answer.assumptions:
        yield from _format_assumptions(listed)
    yield from _format_differences(words, differences)
    if answer.queue_changes:
        yield "### " + words("queue_changes")
        yield "\n".join(f"- {_format_code(text)}" for text in answer.queue_changes)
    if answer.retired:
        yield "### " + words("retired_remains")
        yield "\n".join(f"- {_format_code(name)}" for name in answer.retired)
        yield words.note(RETIRED_REMAINS)
    yield from _format_groups(words, answer.to_remove)
    yield _escape(answer.result)


def _format_differences(words: Words, differences: Sequence[ListedDifference] | None) -> Iterator[str]:
    lines = describe_differences(words, differences, SUMMARY)
    if differences:
        yield "### " + words("differences")
        yield _format_block([sanitise(line) for line in lines], "diff")
    else:
        yield from lines


def _format_losses(lists: Sequence[LossList]) -> Iterator[str]:
    for listed in lists:
        yield f"### {_escape(listed.heading)}"
        yield "\n".join("- " + "<br>".join(map(_escape, [item.statement, *item.details])) for item in listed.items)
        if listed.advice:
            yield _escape(listed.advice)
        if listed.confirmations:
            yield _format_block(listed.confirmations, "yaml")


def _format_assumptions(listed: AssumptionList) -> Iterator[str]:
    yield f"### {_escape(listed.heading)}"
    lines = []
    for item in listed.items:
        command = f" {_format_code(item.command)}" if item.command else ""
        lines.append(f"- {_escape(item.statement)}{command}")
    yield "\n".join(lines)
    if listed.advice:
        yield _escape(listed.advice)


def _format_draft(words: Words, draft: str, *, otherwise: str) -> Iterator[str]:
    """Yield the collapsed draft or, if it is too long, where to find it."""
    if lines := draft.splitlines():
        content = _format_block(lines, "yaml") if len(lines) <= MAX_DRAFT_LINES else _format_code(otherwise)
        yield _collapse(words("known_draft"), content)


def _format_other_entries(words: Words, baseline: Baseline | None, items: Sequence[ComparedFailure]) -> Iterator[str]:
    others = [item for item in items if item.standing not in (*FAILING, *TO_REMOVE)]
    if others:
        groups = _format_groups(words, describe_groups(words, baseline, others))
        yield _collapse(words("known_list"), "\n\n".join(groups))


def _format_groups(words: Words, groups: Mapping[Standing, Sequence[StandingText]]) -> Iterator[str]:
    for heading, causes in groups.items():
        yield "### " + words(f"standing_{heading}")
        lines = []
        for cause in causes:
            details = map(_escape, select_details(words, heading, cause))
            lines.append("<br>".join([f"- **{_escape(cause.title)}** {_format_code(cause.id)}", *details]))
        yield "\n".join(lines)


def _collapse(summary: str, content: str) -> str:
    return f"<details><summary>{summary}</summary>\n\n{content}\n</details>"


def _list_notes(assessment: Assessment) -> list[str]:
    manifest = assessment.manifest
    notes = [f"{heading.lower()}: {text}" for heading, text in list_client_rows(ENGLISH, manifest)]
    notes += [f"preflight: {finding}" for finding in manifest.preflight]
    notes += list_note_lines(assessment)
    if manifest.deployment:
        notes += [f"assumption: {text}" for text in (*list_assumptions(manifest), *list_substitutions(manifest))]
    return notes


def _format_upgrade(upgrade: UpgradeView) -> Iterator[str]:
    """Yield the table of steps, and a list for each kind of finding."""
    words = upgrade.words
    yield f"### {_escape(upgrade.heading)}"
    rows = [_format_row(map(_escape, row)) for row in upgrade.list_rows()]
    yield "\n".join([_format_row(map(words, STEP_HEADS)), "|---|---|---|---|", *rows])

    for impact, findings in upgrade.result.group_findings().items():
        heading = words(f"impact_{impact}")
        yield f"#### {heading} ({len(findings)})"
        for report, finding in findings[:MAX_FINDINGS]:
            step = _escape(upgrade.name_step(report))
            parts = [f"- **{step}**: {_escape(finding.text)}", _format_code(str(finding.location))]
            if finding.location.fix:
                parts.append(_escape(words("fix", text=finding.location.fix)))
            yield "<br>".join(parts)
        if len(findings) > MAX_FINDINGS:
            yield words("more_findings", n=len(findings) - MAX_FINDINGS)


def _format_checklist(upgrade: UpgradeView) -> Iterator[str]:
    """Yield the hosts' needs, the breaking changes and the limits of a rehearsal."""
    words = upgrade.words
    if needs := upgrade.list_host_needs():
        yield f"#### {words('host_needs')}"
        yield "\n".join(f"- {_escape(need)}" for need in needs)
    if untested := upgrade.result.changes_to_check:
        yield f"#### {words('changes_to_check')} ({len(untested)})"
        yield words("changes_to_check_lead")
        yield "\n".join(_format_release_note(upgrade, note) for note in untested)
    if tested := upgrade.result.tested_changes:
        yield f"#### {words('changes_tested')} ({len(tested)})"
        yield "\n".join(_format_release_note(upgrade, note) for note in tested)
    yield f"#### {words('uncovered')}"
    yield "\n".join(f"- {_escape(text)}" for text in upgrade.list_uncovered())


def _format_release_note(upgrade: UpgradeView, note: ReleaseNote) -> str:
    link = f"[{_escape(note.version)}]({upgrade.link_source(note)})"
    return f"- {link} {_escape(upgrade.describe_change(note))}"


def _format_runbook(upgrade: UpgradeView) -> Iterator[str]:
    words = upgrade.words
    yield f"<details><summary>{words('upgrade_runbook')}</summary>"
    if upgrade.runbook_warning:
        yield f"> **{upgrade.runbook_warning}**"
    yield from map(_escape, upgrade.introduce_runbook())
    for step in upgrade.result.steps:
        for number, entry in enumerate(step.runbook, step.first_entry):
            if entry.is_point_of_no_return:
                yield f"> **{words('no_return')}**<br>{upgrade.explain_no_return(number)}"
            yield from _format_runbook_entry(words, number, entry)
    yield "</details>"


def _format_runbook_entry(words: Words, number: int, entry: RunbookStep) -> Iterator[str]:
    parts = [f"**{number}. {_escape(entry.action)}**"]
    if entry.host:
        parts.append(_escape(words("on_host", host=entry.host)))
    if entry.problem:
        parts.append(f"**{words(FAILED)}**: {_escape(entry.problem)}")
    parts += [f"{words('file')}: {_format_code(file)}" for file in entry.files]
    yield "<br>".join(parts)
    if entry.commands:
        yield _format_block([sanitise(command) for command in entry.commands], "sh")


def _format_checks(doc: Document) -> Iterator[str]:
    """Yield the accepted failures, and a collapsed list of the checks behind the causes."""
    for record in doc.promises:
        if doc.result(record) == ACCEPTED:
            for problem in doc.list_problems(record):
                yield _format_check(doc, record.ids, ACCEPTED, problem.summary)

    lines = []
    for problem in doc.assessment.problems_outside_upgrade:
        if problem.ids:
            result = UNDECIDED if problem.is_undecided_part else problem.result
            lines.append(_format_check(doc, problem.ids, result, problem.summary))
    if lines:
        yield _collapse(doc.words("failed_checks"), "\n".join(dict.fromkeys(lines)))


def _format_check(doc: Document, ids: Sequence[str], result: str, message: str) -> str:
    titles = "; ".join(f"**{_escape(name)}** {_escape(doc.title(name))}" for name in ids)
    return f"- {titles} ({doc.words(result)}): {_escape(message)}"


def _format_row(cells: Iterable[str]) -> str:
    return "| " + " | ".join(cells) + " |"


def _format_causes(words: Words, causes: Sequence[CauseText]) -> Iterator[str]:
    for number, cause in enumerate(omit_repeated_advice(words, causes), 1):
        parts = [f"{number}. **{_escape(cause.title)}**"]
        for line in cause.lines:
            quote = _format_code(f"{line.positions}: {line.text}")
            parts.append(f"{quote} ({_escape(line.why)})" if line.why else quote)
        if cause.more_lines:
            parts.append(cause.more_lines)
        for label, texts in cause.rows:
            parts.append(f"**{words(label)}** " + "<br>".join(map(_escape, texts)))
        yield "<br>".join(parts)
        for block in cause.blocks:
            yield _escape(block.instruction)
            yield _format_block(block.lines, "text")


def _format_change(doc: Document, change: FileChange) -> str:
    """Return a collapsed diff of a file that differs from the deployed configuration."""
    title = change.name
    if change.members != (IMPORTED,):  # imported definitions belong to no member
        title = doc.words("file_of", file=change.name, members=" ".join(change.members))
    summary = _escape(title)
    if change.lines:
        content = f"{_format_diff(change.lines)}\n\n{_escape(change.note)}"
    else:
        content = _escape(change.note or change.what)
    return _collapse(summary, content)


def _format_diff(lines: Sequence[str]) -> str:
    excerpt = [sanitise(line) for line in lines[:MAX_DIFF_LINES]]
    if len(lines) > MAX_DIFF_LINES:
        excerpt.append(f"and {len(lines) - MAX_DIFF_LINES} more lines")
    return _format_block(excerpt, "diff")


def _format_block(lines: Sequence[str], language: str) -> str:
    fence = _build_fence("".join(lines), shortest=3)
    return "\n".join([fence + language, *lines, fence])


def _format_code(text: str) -> str:
    """Return the text as a code span."""
    content = _to_single_line(text)
    if "`" not in content:
        return f"`{content}`"
    fence = _build_fence(content, shortest=1)
    return f"{fence} {content} {fence}"


def _build_fence(content: str, *, shortest: int) -> str:
    """Return a run of backticks that is longer than any in the content."""
    longest_run = max((len(run) for run in _BACKTICKS.findall(content)), default=0)
    return "`" * max(shortest, longest_run + 1)


def _escape(text: str) -> str:
    """Return the text on one line, with Markdown syntax escaped."""
    return _SPECIAL.sub(r"\\\1", _to_single_line(text))


def _to_single_line(text: str) -> str:
    return sanitise(" ".join(text.split()))
