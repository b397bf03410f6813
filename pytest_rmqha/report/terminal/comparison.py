"""Formats the output of ``rmqha report compare`` and ``rmqha report matrix``."""

from __future__ import annotations

from collections.abc import Iterator

from pytest_rmqha.catalogue import DEMONSTRATION
from pytest_rmqha.checkers.notes import format_count, format_list
from pytest_rmqha.masking.words import sanitise
from pytest_rmqha.report.locales.translator import LANGUAGES
from pytest_rmqha.report.terminal.final_line import name_result
from pytest_rmqha.report.terminal.layout import format_table, wrap
from pytest_rmqha.results.model import ACCEPTED, FAILED, PASSED, UNDECIDED
from pytest_rmqha.runs.compare.comparison import Comparison, ResultChange, RunFolder
from pytest_rmqha.runs.compare.matrix import Column, Matrix
from pytest_rmqha.runs.compare.outcomes import NOT_RUN
from pytest_rmqha.runs.compare.times import RULE

MAX_DIFF_LINES, TITLE_WIDTH = 20, 56
WORDS = LANGUAGES["en"]
RESULTS = {FAILED: "FAILED", UNDECIDED: "undecided", NOT_RUN: "not run", ACCEPTED: "accepted", PASSED: "passed"}
"""The worst result comes first."""


def format_comparison(comparison: Comparison) -> list[str]:
    """Return the changes, the worst first. Empty sections are omitted."""
    sections = {
        "promises and demonstrations": _list_results(comparison),
        "times": _list_times(comparison),
        "versions, images and settings": _list_setup(comparison),
        "configuration": _list_files(comparison),
    }
    changes = []
    for heading, rows in sections.items():
        if indented := [f"  {sanitise(row)}" for row in rows]:
            changes += ["", f"{heading}:", *indented]
    return [
        f"before: {_describe_run(comparison.before)}",
        f"now:    {_describe_run(comparison.now)}",
        *(changes or ["", "nothing has changed beyond noise"]),
        "",
        f"{format_count(comparison.within_noise, 'measured time')} within noise: {RULE}",
        _conclude(comparison),
    ]


def _describe_run(run: RunFolder) -> str:
    subject = "deployment" if run.manifest.setting("deployment") else "topology"
    settings = (f"{name} {run.manifest.setting(name)}" for name in (subject, "version", "profile"))
    return sanitise(f"{run.name}, {', '.join(settings)}: {name_result(run.overall)}")


def _conclude(comparison: Comparison) -> str:
    if comparison.newly_failed:
        return f"WORSE: {' '.join(one.id for one in comparison.newly_failed)} passed before and failed now"
    worse = " ".join(one.id for one in comparison.results if one.is_worse)
    return f"OPEN: {worse} passed before, but there is no result now" if worse else "no promise is worse than before"


def _list_results(comparison: Comparison) -> Iterator[str]:
    """Group the scenarios that changed in the same way, because a run that ended early has dozens of them."""
    groups: dict[tuple[str, str], list[str]] = {}
    for one in sorted(comparison.results, key=lambda one: list(RESULTS).index(one.now.state)):
        groups.setdefault((_describe_change(one), one.now.reason), []).append(one.id)
    own = {**comparison.before.manifest.own_scenarios, **comparison.now.manifest.own_scenarios}
    for (change, reason), ids in groups.items():
        title = f" {WORDS.title(ids[0]) or own.get(ids[0], '')}" if len(ids) == 1 else ""
        yield f"{change}: {' '.join(ids)}{title}"
        if reason:
            yield f"    {reason}"


def _describe_change(change: ResultChange) -> str:
    kind = "demonstration " if change.kind == DEMONSTRATION else ""
    return f"{kind}{RESULTS[change.now.state]} (before: {RESULTS[change.before.state]})"


def _list_times(comparison: Comparison) -> Iterator[str]:
    for time, phases in comparison.times.items():
        before, now = time.limits
        limit = f"limit {before:g} s" + ("" if before == now else f", now {now:g} s")
        yield f"{WORDS.check(time.name)}: {time.before:.1f} s, now {time.now:.1f} s, {limit} ({' '.join(time.ids)})"
        for phase in phases:
            yield f"    {phase.fault}: {WORDS.phase(phase.label)} {phase.before:.1f} s, now {phase.now:.1f} s"


def _list_setup(comparison: Comparison) -> Iterator[str]:
    yield from (f"{what}: {before}, now {now}" for what, before, now in comparison.setup)
    if comparison.code:
        yield f"test code: {format_list(comparison.code, 5)}"


def _list_files(comparison: Comparison) -> Iterator[str]:
    for file in comparison.files:
        yield f"{file.name} of {', '.join(file.members)}: {file.note or file.what}"
        yield from (f"    {line}" for line in file.lines[:MAX_DIFF_LINES])
        if len(file.lines) > MAX_DIFF_LINES:
            yield f"    and {len(file.lines) - MAX_DIFF_LINES} more"


def format_matrix(matrix: Matrix) -> list[str]:
    """Return the table, followed by the reason for each result other than a pass."""
    columns = matrix.columns
    rows = [["", *(column.name for column in columns)]]
    rows.append(["", *(name_result(column.overall) if column.overall else "no run" for column in columns)])
    for name in matrix.ids:
        title, *rest = wrap(WORDS.title(name) or matrix.titles.get(name, ""), TITLE_WIDTH, f"{name:<3} ", "    ")
        rows.append([title, *(RESULTS[column.result(name).state] for column in columns)])
        rows += [[line, *[""] * len(columns)] for line in rest]
    lines = [*format_table(rows), "", *(line for column in columns for line in _list_reasons(column, matrix))]
    if matrix.never_run:
        lines += ["not run on any series:", *(f"  {why}: {' '.join(ids)}" for why, ids in matrix.never_run.items())]
    return list(map(sanitise, lines))


def _list_reasons(column: Column, matrix: Matrix) -> list[str]:
    if column.missing:
        return [f"{column.name}: no run: {column.missing}"]
    groups: dict[tuple[str, str], list[str]] = {}
    for name in matrix.ids:
        if (result := column.result(name)).state != PASSED:
            groups.setdefault((RESULTS[result.state], result.reason), []).append(name)
    return [f"{column.name}: {result}: {' '.join(ids)}: {reason}" for (result, reason), ids in groups.items()]
