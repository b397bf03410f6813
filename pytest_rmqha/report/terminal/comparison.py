"""A comparison as lines for the terminal: the worst first, and the rule by which small differences were passed over.

The matrix for the terminal: the table, then why something is not as it should be, line by line.
"""

from __future__ import annotations

from collections.abc import Iterator

from pytest_rmqha.catalogue import DEMONSTRATION
from pytest_rmqha.checkers.notes import format_list
from pytest_rmqha.masking.words import sanitise
from pytest_rmqha.report.locales.translator import LANGUAGES
from pytest_rmqha.results.compare.comparison import AnswerChange, Comparison, RunFolder
from pytest_rmqha.results.compare.matrix import Column, Matrix
from pytest_rmqha.results.compare.outcomes import BROKEN, KEPT, NOT_ASKED, NOT_JUDGED
from pytest_rmqha.results.compare.times import RULE, Time
from pytest_rmqha.results.model import ACCEPTED
from pytest_rmqha.waiting import truncate

LONGEST = 200
MOST_LINES = 20
"""Of one file. Whoever wants all of them has both folders."""
WORDS = LANGUAGES["en"]
WORST_FIRST = (BROKEN, NOT_JUDGED, NOT_ASKED, ACCEPTED, KEPT)
SHOWN = {KEPT: "damage seen", BROKEN: "damage not seen"}
"""What the answer of a demonstration means."""


def format_comparison(found: Comparison) -> list[str]:
    """Sections that have nothing to say are left out."""
    sections = (
        ("promises and demonstrations", _answers(found)),
        ("times", _times(found)),
        ("versions, images and settings", _setup(found)),
        ("configuration", _files(found)),
    )
    said = [f"before: {_run(found.before)}", f"now:    {_run(found.now)}"]
    for head, rows in sections:
        if known := [truncate(sanitise(row), LONGEST) for row in rows]:
            said += ["", f"{head}:", *(f"  {row}" for row in known)]
    if len(said) == 2:
        said += ["", "nothing has changed beyond noise"]
    few = "measured time is" if found.within_noise == 1 else "measured times are"
    noise = f"{found.within_noise} {few} within noise: {RULE}"
    return [*said, "", noise, _verdict(found)]


def _run(run: RunFolder) -> str:
    made_of = (f"{name} {run.manifest.setting(name)}" for name in ("topology", "version", "profile"))
    return sanitise(f"{run.name}, {', '.join(made_of)}: {run.standing.state}")


def _verdict(found: Comparison) -> str:
    if found.broken:
        return f"WORSE: {' '.join(one.id for one in found.broken)} kept before, broken now"
    worse = [one.id for one in found.answers if one.is_worse]
    return f"OPEN: {' '.join(worse)} kept before, without an answer now" if worse else "no promise is worse than before"


def _answers(found: Comparison) -> Iterator[str]:
    """What changed alike for the same reason is one line: a run that ended early has dozens."""
    alike: dict[tuple[str, str], list[str]] = {}
    for one in sorted(found.answers, key=lambda one: WORST_FIRST.index(one.now.state)):
        alike.setdefault((_change(one), one.now.reason), []).append(one.id)
    own = {**found.before.manifest.own_scenarios, **found.now.manifest.own_scenarios}
    for (change, reason), ids in alike.items():
        title = f" {WORDS.title(ids[0]) or own.get(ids[0], '')}" if len(ids) == 1 else ""
        yield f"{change}: {' '.join(ids)}{title}"
        if reason:
            yield f"    {reason}"


def _change(one: AnswerChange) -> str:
    was, now = one.before.state, one.now.state
    if one.kind == DEMONSTRATION:
        was, now = (f"demonstration {SHOWN.get(state, state)}" for state in (was, now))
    if not one.before.is_asked:
        return f"{now}, newly asked"
    return f"{'not asked any more' if not one.now.is_asked else now}, was {was.removeprefix('demonstration ')}"


def _times(found: Comparison) -> Iterator[str]:
    for time, phases in found.times.items():
        yield f"{WORDS.check(time.name)}: {time.before:.1f} s, now {time.now:.1f} s, {_limit(time)} ({' '.join(time.ids)})"
        for phase in phases:
            yield f"    {phase.fault}: {WORDS.phase(phase.label)} {phase.before:.1f} s, now {phase.now:.1f} s"


def _limit(time: Time) -> str:
    was, now = time.limits
    return f"limit {now:g} s" if was == now else f"limit {was:g} s, now {now:g} s"


def _setup(found: Comparison) -> Iterator[str]:
    yield from (f"{what}: {was}, now {now}" for what, was, now in found.setup)
    if found.code:
        yield f"tests and what they import: {format_list(found.code, 5)}"


def _files(found: Comparison) -> Iterator[str]:
    for file in found.files:
        yield f"{file.name} of {', '.join(file.members)}: {file.note or file.what}"
        yield from (f"    {line}" for line in file.lines[:MOST_LINES])
        if len(file.lines) > MOST_LINES:
            yield f"    and {len(file.lines) - MOST_LINES} more"


TITLE, LONGEST_REASON = 56, 180


def format_matrix(matrix: Matrix) -> list[str]:
    columns = matrix.columns
    widths = [
        max(len(column.name), len(column.state), *(len(column.answer(n).state) for n in matrix.questions), 0)
        for column in columns
    ]
    rows = [("", [column.name for column in columns]), ("", [column.state for column in columns])]
    rows += [(_title(matrix, name), [column.answer(name).state for column in columns]) for name in matrix.questions]
    table = [
        f"{head:<{TITLE}}  {'  '.join(cell.ljust(width) for cell, width in zip(cells, widths, strict=True))}".rstrip()
        for head, cells in rows
    ]
    said = [truncate(line, LONGEST_REASON) for column in columns for line in _reasons(column, matrix)]
    nowhere = [f"  {reason}: {' '.join(ids)}" for reason, ids in matrix.nowhere.items()]
    return [sanitise(line) for line in (*table, "", *said, *(["asked of no line:", *nowhere] if nowhere else []))]


def _title(matrix: Matrix, name: str) -> str:
    title = f"{name:<3} {WORDS.title(name) or matrix.titles.get(name, '')}"
    return title if len(title) <= TITLE else f"{title[: TITLE - 1]}…"


def _reasons(column: Column, matrix: Matrix) -> Iterator[str]:
    """One line for each reason, with all that it holds for."""
    if column.missing:
        yield f"{column.name}: no run: {column.missing}"
        return
    found: dict[tuple[str, str], list[str]] = {}
    for name in matrix.questions:
        answer = column.answer(name)
        if answer.state != KEPT:
            found.setdefault((answer.state, answer.reason), []).append(name)
    yield from (f"{column.name}: {state}: {' '.join(ids)}: {reason}" for (state, reason), ids in found.items())
