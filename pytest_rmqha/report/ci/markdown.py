"""A run in short as Markdown: the summary of a job, or a comment on a change."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from pytest_rmqha.checkers.notes import summarise_notes
from pytest_rmqha.report.html.cover import SIGNS
from pytest_rmqha.report.html.markup import plain
from pytest_rmqha.results.document import Document
from pytest_rmqha.results.legacy import check_of, split_places
from pytest_rmqha.runs.manifest import REFUSED
from pytest_rmqha.runs.records import PASSED, ScenarioRecord
from pytest_rmqha.waiting import shortened

_MEANS_SOMETHING = re.compile(r"([\\`*_{}\[\]<>#|~&@])")
LONGEST = 300
MOST = 60
"""Changed lines of a file: a summary has room for some hundred kilobytes."""


def summary(doc: Document, verdict: Sequence[str]) -> str:
    """``verdict``: the last lines of the run's terminal, which say the result in a sentence."""
    words, standing = doc.words, doc.standing
    kept = words("n_of_m", n=standing.kept, m=standing.promises)
    lines = [
        f"## {SIGNS[standing.state]} RabbitMQ: {words(f'state_{standing.state}')}",
        *(text(line) for line in verdict),
        f"{words('promises_kept')}: {kept}",
        *(f"- {code(line)}" for line in doc.manifest.get(REFUSED, ())),
        *_red(doc),
        *(f"- {text(line)}" for line in summarise_notes(note for record in doc.records for note in record.notes)),
        *_changed(doc),
        f"{words('run_again')}: {code(str(doc.manifest.get('again', '')))}",
    ]
    return "\n\n".join(lines) + "\n"


def text(words: str) -> str:
    """Somebody's words on one line that means nothing to Markdown."""
    return _MEANS_SOMETHING.sub(r"\\\1", plain(" ".join(words.split())))


def code(words: str) -> str:
    """In a span whose fence is longer than any in the words."""
    said = plain(" ".join(words.split()))
    fence = "`" * (1 + max((len(run) for run in re.findall("`+", said)), default=0))
    return f"{fence} {said} {fence}" if "`" in said else f"`{said}`"


def _red(doc: Document) -> Iterator[str]:
    """A row for all promises that one play has left with the same result."""
    red = sorted((r for r in doc.promises if r.outcome != PASSED), key=lambda record: doc.result(record) != "broken")
    rows: dict[tuple[str, str, str], list[str]] = {}
    for record in red:
        rows.setdefault((doc.words(doc.result(record)), *_seen(record)), []).extend(record.ids)
    if red:
        heads = " | ".join(doc.words(key) for key in ("promise", "result", "what_happened", "where_to_look"))
        said = [f"| {_promises(doc, ids)} | {' | '.join(cells)} |" for cells, ids in rows.items()]
        yield "\n".join([f"| {heads} |", "|---|---|---|---|", *said])


def _promises(doc: Document, ids: Sequence[str]) -> str:
    return "<br>".join(f"**{text(name)}** {text(doc.title(name))}" for name in dict.fromkeys(ids))


def _seen(record: ScenarioRecord) -> tuple[str, str]:
    """What happened, and where to look."""
    checks = [check for check in map(check_of, record.verdicts) if check.is_red]
    said = [(check.reason, check.places) for check in checks] or [split_places(record.error)]
    reasons = dict.fromkeys(text(shortened(reason, LONGEST)) for reason, _ in said)
    places = dict.fromkeys(code(place).replace("|", "\\|") for _, places in said for place in places)
    return "<br>".join(reasons), "<br>".join(places)


def _changed(doc: Document) -> Iterator[str]:
    """The lines that differ from what is deployed, folded up."""
    for change in doc.manifest.get("config_changes") or ():
        lines = [plain(line) for line in change["lines"]]
        shown = [*lines[:MOST], *([f"… {len(lines) - MOST}"] if len(lines) > MOST else [])]
        head = text(doc.words("file_of", file=change["name"], members=" ".join(change["members"])))
        said = text(change["note"] or ("" if lines else change["what"]))
        fence = "`" * max(3, 1 + max((len(run) for run in re.findall("`+", "".join(shown))), default=0))
        diff = f"\n\n{fence}diff\n" + "\n".join(shown) + f"\n{fence}" if shown else ""
        yield f"<details><summary>{head}</summary>{diff}\n\n{said}\n</details>"
