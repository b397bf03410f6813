"""Formats a run or a plan as short Markdown, for a job summary or a comment on a pull request."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from pytest_rmqha import features
from pytest_rmqha.base.masking.words import sanitise
from pytest_rmqha.model.findings.known_failures import Baseline
from pytest_rmqha.model.findings.loss import select_failing
from pytest_rmqha.model.setting_changes import ListedDifference
from pytest_rmqha.report.ci.markdown_syntax import escape, format_block, format_code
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
from pytest_rmqha.results.known.entries import FAILING, ComparedFailure, Standing
from pytest_rmqha.results.model import ACCEPTED, UNDECIDED, FileChange
from pytest_rmqha.results.runbook import RETIRED_REMAINS
from pytest_rmqha.results.runs.saved_config import IMPORTED
from pytest_rmqha.results.verdict.assessment import Assessment
from pytest_rmqha.results.verdict.exit_code import SAFE, UNSAFE

MAX_DIFF_LINES = 60
"""For each file. A job summary is limited to a few hundred kilobytes."""
MAX_DRAFT_LINES = 1000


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
        paragraphs.append(escape(describe_selection(doc.words, manifest.selection)))
    paragraphs.append(f"## {doc.sign} RabbitMQ: {verdict}")
    paragraphs += [escape(line) for line in format_final_lines(assessment)]
    paragraphs.append(doc.describe_counts())
    if not manifest.baseline:
        paragraphs += _format_losses(describe_run_losses(doc.words, manifest))
        paragraphs += _format_differences(doc.words, manifest.differences)

    if assessment.causes and not manifest.baseline:
        paragraphs += [f"### {doc.words('causes')}", *_format_causes(doc.words, doc.describe_causes())]
    if doc.upgrade:
        paragraphs += features.load("format_upgrade_markdown")(doc.upgrade)
    paragraphs += _format_checks(doc)
    if doc.upgrade and doc.upgrade.result.has_runbook:
        paragraphs += features.load("format_runbook_markdown")(doc.upgrade)

    notes = [f"- {escape(note)}" for note in _list_notes(assessment)]
    paragraphs += [_collapse(doc.words("summary_notes"), "\n".join(notes))] if notes and manifest.baseline else notes
    if manifest.differences is None:  # an older run, or one that could not read the deployed files
        paragraphs += [_format_change(doc, change) for change in manifest.config_changes or ()]
    paragraphs.append(f"{doc.words('run_again')}: {format_code(manifest.again)}")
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
        paragraphs = [f"## {answer.headline}", *map(escape, messages), *_format_causes(words, answer.causes)]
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
        paragraphs.append(escape(describe_selection(words, plan.selection)))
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
        yield "\n".join(f"- {format_code(text)}" for text in answer.queue_changes)
    if answer.retired:
        yield "### " + words("retired_remains")
        yield "\n".join(f"- {format_code(name)}" for name in answer.retired)
        yield words.note(RETIRED_REMAINS)
    yield from _format_groups(words, answer.to_remove)
    yield escape(answer.result)


def _format_differences(words: Words, differences: Sequence[ListedDifference] | None) -> Iterator[str]:
    lines = describe_differences(words, differences, SUMMARY)
    if differences:
        yield "### " + words("differences")
        yield format_block([sanitise(line) for line in lines], "diff")
    else:
        yield from lines


def _format_losses(lists: Sequence[LossList]) -> Iterator[str]:
    for listed in lists:
        yield f"### {escape(listed.heading)}"
        yield "\n".join("- " + "<br>".join(map(escape, [item.statement, *item.details])) for item in listed.items)
        if listed.advice:
            yield escape(listed.advice)
        if listed.confirmations:
            yield format_block(listed.confirmations, "yaml")


def _format_assumptions(listed: AssumptionList) -> Iterator[str]:
    yield f"### {escape(listed.heading)}"
    lines = []
    for item in listed.items:
        command = f" {format_code(item.command)}" if item.command else ""
        lines.append(f"- {escape(item.statement)}{command}")
    yield "\n".join(lines)
    if listed.advice:
        yield escape(listed.advice)


def _format_draft(words: Words, draft: str, *, otherwise: str) -> Iterator[str]:
    """Yield the collapsed draft or, if it is too long, where to find it."""
    if lines := draft.splitlines():
        content = format_block(lines, "yaml") if len(lines) <= MAX_DRAFT_LINES else format_code(otherwise)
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
            details = map(escape, select_details(words, heading, cause))
            lines.append("<br>".join([f"- **{escape(cause.title)}** {format_code(cause.id)}", *details]))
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
    titles = "; ".join(f"**{escape(name)}** {escape(doc.title(name))}" for name in ids)
    return f"- {titles} ({doc.words(result)}): {escape(message)}"


def _format_causes(words: Words, causes: Sequence[CauseText]) -> Iterator[str]:
    for number, cause in enumerate(omit_repeated_advice(words, causes), 1):
        parts = [f"{number}. **{escape(cause.title)}**"]
        for line in cause.lines:
            quote = format_code(f"{line.positions}: {line.text}")
            parts.append(f"{quote} ({escape(line.why)})" if line.why else quote)
        if cause.more_lines:
            parts.append(cause.more_lines)
        for label, texts in cause.rows:
            parts.append(f"**{words(label)}** " + "<br>".join(map(escape, texts)))
        yield "<br>".join(parts)
        for block in cause.blocks:
            yield escape(block.instruction)
            yield format_block(block.lines, "text")


def _format_change(doc: Document, change: FileChange) -> str:
    """Return a collapsed diff of a file that differs from the deployed configuration."""
    title = change.name
    if change.members != (IMPORTED,):  # imported definitions belong to no member
        title = doc.words("file_of", file=change.name, members=" ".join(change.members))
    summary = escape(title)
    if change.lines:
        content = f"{_format_diff(change.lines)}\n\n{escape(change.note)}"
    else:
        content = escape(change.note or change.what)
    return _collapse(summary, content)


def _format_diff(lines: Sequence[str]) -> str:
    excerpt = [sanitise(line) for line in lines[:MAX_DIFF_LINES]]
    if len(lines) > MAX_DIFF_LINES:
        excerpt.append(f"and {len(lines) - MAX_DIFF_LINES} more lines")
    return format_block(excerpt, "diff")
