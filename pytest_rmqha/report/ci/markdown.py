"""Formats a run as short Markdown, for a job summary or a comment on a pull request."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence

from pytest_rmqha.base.masking.words import sanitise
from pytest_rmqha.model.known_failures import Baseline
from pytest_rmqha.procedures.upgrade.findings import ReleaseNote
from pytest_rmqha.report.caveats import list_assumptions, list_note_lines, list_substitutions
from pytest_rmqha.report.document import Document
from pytest_rmqha.report.known_draft import DRAFT, draft_run
from pytest_rmqha.report.known_failures import (
    MOST_SHOWN,
    ComparedCause,
    describe_groups,
    state_answer,
    state_run_result,
)
from pytest_rmqha.report.locales.translator import ENGLISH, Words
from pytest_rmqha.report.ordinary import list_client_rows
from pytest_rmqha.report.terminal.final_line import format_final_lines
from pytest_rmqha.report.upgrade import STEP_HEADS, UpgradeView
from pytest_rmqha.results.known.comparison import compare_run
from pytest_rmqha.results.model import (
    ACCEPTED,
    FAILED,
    UNDECIDED,
    FileChange,
    Manifest,
    RunbookStep,
)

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
    manifest = doc.manifest
    verdict = doc.words(f"verdict_{doc.verdict}")
    paragraphs = []
    if manifest.baseline:
        paragraphs.append(f"## {state_answer(doc.words, manifest)}")
        paragraphs.append(_escape(state_run_result(doc.words, manifest)))
    paragraphs.append(f"## {doc.sign} RabbitMQ: {verdict}")
    paragraphs += [_escape(line) for line in format_final_lines(manifest, doc.overall)]
    paragraphs.append(doc.describe_counts())

    if manifest.baseline:
        paragraphs += _format_known_failures(doc, manifest.baseline)
    paragraphs += _format_causes(doc)
    if doc.upgrade:
        paragraphs += _format_upgrade(doc.upgrade)
        paragraphs += _format_checklist(doc.upgrade)
    paragraphs += _format_checks(doc)
    if doc.upgrade and doc.upgrade.result.has_runbook:
        paragraphs += _format_runbook(doc.upgrade)

    paragraphs += [f"- {_escape(note)}" for note in _list_notes(manifest)]
    paragraphs += [_format_change(doc, change) for change in manifest.config_changes or ()]
    paragraphs.append(f"{doc.words('run_again')}: {_format_code(manifest.again)}")
    return "\n\n".join(paragraphs) + "\n"


def _format_known_failures(doc: Document, baseline: Baseline) -> Iterator[str]:
    words = doc.words
    for heading, causes in describe_groups(words, baseline, compare_run(doc.manifest)).items():
        yield "### " + words(f"standing_{heading}")
        yield "\n".join(_format_compared_cause(words, cause) for cause in causes)

    if draft := draft_run(doc.manifest).splitlines():
        content = _format_block(draft, "yaml") if len(draft) <= MAX_DRAFT_LINES else _format_code(DRAFT)
        yield f"<details><summary>{words('known_draft')}</summary>\n\n{content}\n</details>"


def _format_compared_cause(words: Words, cause: ComparedCause) -> str:
    parts = [f"- **{_escape(cause.title)}** {_format_code(cause.id)}"]
    parts += [_escape(detail) for detail in cause.details[:MOST_SHOWN]]
    if len(cause.details) > MOST_SHOWN:
        parts.append(words("known_more", n=len(cause.details) - MOST_SHOWN))
    return "<br>".join(parts)


def _list_notes(manifest: Manifest) -> list[str]:
    notes = [f"{heading.lower()}: {text}" for heading, text in list_client_rows(ENGLISH, manifest)]
    notes += [f"preflight: {finding}" for finding in manifest.preflight]
    notes += list_note_lines(manifest)
    if manifest.deployment:
        notes += [f"assumption: {text}" for text in list_assumptions(manifest)]
        notes += [f"substitution: {text}" for text in list_substitutions(manifest)]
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
    for problem in doc.problems:
        if problem.ids:
            result = UNDECIDED if problem.is_undecided_part else problem.result
            lines.append(_format_check(doc, problem.ids, result, problem.summary))
    if lines:
        content = "\n".join(dict.fromkeys(lines))
        yield f"<details><summary>{doc.words('failed_checks')}</summary>\n\n{content}\n</details>"


def _format_check(doc: Document, ids: Sequence[str], result: str, message: str) -> str:
    titles = "; ".join(f"**{_escape(name)}** {_escape(doc.title(name))}" for name in ids)
    return f"- {titles} ({doc.words(result)}): {_escape(message)}"


def _format_row(cells: Iterable[str]) -> str:
    return "| " + " | ".join(cells) + " |"


def _format_causes(doc: Document) -> Iterator[str]:
    if doc.causes:
        yield f"### {doc.words('causes')}"
    for number, cause in enumerate(doc.describe_causes(), 1):
        parts = [f"{number}. **{_escape(cause.title)}**"]
        for line in cause.lines:
            quote = _format_code(f"{line.positions}: {line.text}")
            parts.append(f"{quote} ({_escape(line.why)})" if line.why else quote)
        if cause.more_lines:
            parts.append(cause.more_lines)
        for label, texts in cause.rows:
            parts.append(f"**{doc.words(label)}** " + "<br>".join(map(_escape, texts)))
        yield "<br>".join(parts)


def _format_change(doc: Document, change: FileChange) -> str:
    """Return a collapsed diff of a file that differs from the deployed configuration."""
    summary = _escape(doc.words("file_of", file=change.name, members=" ".join(change.members)))
    if change.lines:
        content = f"{_format_diff(change.lines)}\n\n{_escape(change.note)}"
    else:
        content = _escape(change.note or change.what)
    return f"<details><summary>{summary}</summary>\n\n{content}\n</details>"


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
