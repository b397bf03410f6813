"""Formats a run as short Markdown, for a job summary or a comment on a pull request."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from pytest_rmqha.checkers.notes import summarise_notes
from pytest_rmqha.masking.words import sanitise
from pytest_rmqha.report.caveats import list_substitutions
from pytest_rmqha.report.document import Document
from pytest_rmqha.report.terminal.final_line import format_final_lines
from pytest_rmqha.results.model import FAILED, PASSED, ScenarioRecord

_SPECIAL = re.compile(r"([\\`*_{}\[\]<>#|~&@])")
MAX_DIFF_LINES = 60
"""For each file. A job summary is limited to a few hundred kilobytes."""


def format_markdown(doc: Document) -> str:
    words, deployment = doc.words, doc.manifest.deployment
    notes = summarise_notes(note for record in doc.manifest.scenarios for note in record.notes)
    if deployment:
        notes += [f"assumption: {text}" for text in deployment.assumptions]
        notes += [f"substitution: {text}" for text in list_substitutions(doc.manifest)]
    lines = [
        f"## {doc.sign} RabbitMQ: {words(f'verdict_{doc.verdict}')}",
        *(_escape(line) for line in format_final_lines(doc.manifest, doc.overall)),
        doc.describe_counts(),
        *(f"- {_format_code(line)}" for line in doc.manifest.refused),
        *_format_failures(doc),
        *_format_fixes(doc),
        *(f"- {_escape(line)}" for line in notes),
        *_format_changes(doc),
        f"{words('run_again')}: {_format_code(doc.manifest.again)}",
    ]
    return "\n\n".join(lines) + "\n"


def _escape(words: str) -> str:
    """Return the text on one line, with Markdown syntax escaped."""
    return _SPECIAL.sub(r"\\\1", sanitise(" ".join(words.split())))


def _format_code(words: str) -> str:
    """Return the text as a code span, with a fence longer than any that it contains."""
    content = sanitise(" ".join(words.split()))
    fence = "`" * (1 + max((len(run) for run in re.findall("`+", content)), default=0))
    return f"{fence} {content} {fence}" if "`" in content else f"`{content}`"


def _format_fixes(doc: Document) -> Iterator[str]:
    items = [
        " ".join((f"{number}. **{_escape(' '.join(one.ids))}**: {_escape(one.fix)}", *map(_format_code, one.positions)))
        for number, one in enumerate(doc.list_changes(), 1)
    ]
    if items:
        yield "\n".join((f"### {doc.words('what_to_change')}", "", *items))


def _format_failures(doc: Document) -> Iterator[str]:
    """Yield the table of the promises that did not pass. Those with the same result and message share a row."""
    records = sorted((r for r in doc.promises if r.outcome != PASSED), key=lambda record: doc.result(record) != FAILED)
    rows: dict[tuple[str, str, str], list[str]] = {}
    for record in records:
        rows.setdefault((doc.words(doc.result(record)), *_describe(record)), []).extend(record.ids)
    if rows:
        heads = " | ".join(doc.words(key) for key in ("promise", "result", "what_happened", "where_to_look"))
        content = [f"| {_format_titles(doc, ids)} | {' | '.join(cells)} |" for cells, ids in rows.items()]
        yield "\n".join([f"| {heads} |", "|---|---|---|---|", *content])


def _format_titles(doc: Document, ids: Sequence[str]) -> str:
    return "<br>".join(f"**{_escape(name)}** {_escape(doc.title(name))}" for name in dict.fromkeys(ids))


def _describe(record: ScenarioRecord) -> tuple[str, str]:
    """Return the cells for what happened and where to look."""
    messages = dict.fromkeys(_escape(problem.summary) for problem in record.problems)
    places = (_format_code(str(one)).replace("|", "\\|") for one in record.locations)
    return "<br>".join(messages), "<br>".join(places)


def _format_changes(doc: Document) -> Iterator[str]:
    """Yield a collapsed diff for each file that differs from the deployed configuration."""
    for change in doc.manifest.config_changes or ():
        lines = [sanitise(line) for line in change.lines]
        shown = lines[:MAX_DIFF_LINES]
        if len(lines) > MAX_DIFF_LINES:
            shown.append(f"and {len(lines) - MAX_DIFF_LINES} more lines")
        head = _escape(doc.words("file_of", file=change.name, members=" ".join(change.members)))
        content = _escape(change.note or ("" if lines else change.what))
        fence = "`" * max(3, 1 + max((len(run) for run in re.findall("`+", "".join(shown))), default=0))
        diff = f"\n\n{fence}diff\n" + "\n".join(shown) + f"\n{fence}" if shown else ""
        yield f"<details><summary>{head}</summary>{diff}\n\n{content}\n</details>"
