"""Formats the output of ``rmqha report compare`` and ``rmqha report matrix``."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from pytest_rmqha.base.masking.words import sanitise
from pytest_rmqha.base.text.text_layout import format_table, wrap
from pytest_rmqha.model.findings.notes import format_count, format_list
from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.report.terminal.final_line import name_result
from pytest_rmqha.results.compare.comparison import Comparison, ResultChange, RunFolder
from pytest_rmqha.results.compare.matrix import Column, Matrix
from pytest_rmqha.results.compare.outcomes import NOT_RUN, Result
from pytest_rmqha.results.compare.times import RULE
from pytest_rmqha.results.model import ACCEPTED, FAILED, NO_RECOVERY, PASSED, UNDECIDED
from pytest_rmqha.results.runs.identity import MAX_NAMED_FILES
from pytest_rmqha.results.runs.saved_config import name_file
from pytest_rmqha.scenarios.catalogue import DEMONSTRATION

MAX_DIFF_LINES = 20
TITLE_WIDTH = 56
STATE_NAMES = {FAILED: "FAILED", UNDECIDED: "undecided", NOT_RUN: "not run", ACCEPTED: "accepted", PASSED: "passed"}
WORST_FIRST = tuple(STATE_NAMES)


def format_comparison(comparison: Comparison) -> list[str]:
    """Return the changes, the worst first."""
    changes = [
        *_format_section("scenarios and demonstrations", _list_results(comparison)),
        *_format_section("further failures", _list_new_harms(comparison)),
        *_format_section("confirmed messages", _list_losses(comparison)),
        *_format_section("times", _list_times(comparison)),
        *_format_section("versions, images and settings", _list_setup(comparison)),
        *_format_section("configuration", _list_files(comparison)),
    ]
    if not changes:
        changes = ["", "nothing has changed beyond noise"]

    unchanged_times = format_count(comparison.within_noise, "measured time")
    return [
        f"before: {_describe_run(comparison.before)}",
        f"now:    {_describe_run(comparison.now)}",
        *changes,
        "",
        f"{unchanged_times} within noise: {RULE}",
        _conclude(comparison),
    ]


def _format_section(heading: str, rows: Iterator[str]) -> list[str]:
    """Return the rows under their heading, or nothing if there are none."""
    lines = [f"  {sanitise(row)}" for row in rows]
    return ["", f"{heading}:", *lines] if lines else []


def _describe_run(run: RunFolder) -> str:
    subject = "deployment" if run.manifest.setting("deployment") else "topology"
    settings = ", ".join(f"{name} {run.manifest.setting(name)}" for name in (subject, "version", "profile"))
    return sanitise(f"{run.name}, {settings}: {name_result(run.assessment.verdict)}")


def _conclude(comparison: Comparison) -> str:
    if comparison.newly_failed:
        failed_ids = " ".join(change.id for change in comparison.newly_failed)
        if all(change.is_worse for change in comparison.newly_failed):
            return f"WORSE: {failed_ids} passed before and failed now"
        return f"WORSE: {failed_ids} failed now, and had not failed before"
    if comparison.worse_losses:
        losing_ids = dict.fromkeys(name for loss in comparison.worse_losses for name in loss.ids)
        return f"WORSE: more confirmed messages were lost in {' '.join(losing_ids)}"
    if comparison.new_harms:
        return f"WORSE: {' '.join(comparison.new_harms)} failed for a further reason"
    open_ids = " ".join(change.id for change in comparison.results if change.is_worse)
    if open_ids:
        return f"OPEN: {open_ids} passed before, but there is no result now"
    if comparison.before.manifest.altered or comparison.now.manifest.altered:
        return "OPEN: files were changed or removed after their run"
    if comparison.is_open:
        return "OPEN: nothing is seen to be worse, but the later run has not judged everything"
    return "no scenario is worse than before"


def _list_new_harms(comparison: Comparison) -> Iterator[str]:
    for name, messages in comparison.new_harms.items():
        for message in messages:
            yield f"{name}: {message}"


def _list_losses(comparison: Comparison) -> Iterator[str]:
    for loss in sorted(comparison.losses, key=lambda loss: loss.before - loss.now):
        fate = "unverified" if loss.is_unverified else "lost"
        yield f"{loss.title}: {loss.before:,} {fate}, now {loss.now:,} ({' '.join(loss.ids)})"


def _list_results(comparison: Comparison) -> Iterator[str]:
    """Yield the changed results. Equal changes share a line, because a run that ended early has dozens of them."""
    groups: dict[tuple[str, str], list[str]] = {}
    for change in sorted(comparison.results, key=lambda change: WORST_FIRST.index(change.now.state)):
        groups.setdefault((_describe_change(change), change.now.reason), []).append(change.id)

    own_titles = comparison.before.manifest.own_scenarios | comparison.now.manifest.own_scenarios
    for (description, reason), ids in groups.items():
        scenarios = " ".join(ids)
        if len(ids) == 1:
            scenarios += " " + _find_title(ids[0], own_titles)
        yield f"{description}: {scenarios}"
        if reason:
            yield f"    {reason}"


def _find_title(name: str, own_titles: Mapping[str, str]) -> str:
    return ENGLISH.title(name) or own_titles.get(name, "")


def _describe_change(change: ResultChange) -> str:
    kind = "demonstration " if change.kind == DEMONSTRATION else ""
    return f"{kind}{STATE_NAMES[change.now.state]} (before: {STATE_NAMES[change.before.state]})"


def _list_times(comparison: Comparison) -> Iterator[str]:
    for time, phases in comparison.times.items():
        limits = f"limit {time.limit_before:g} s"
        if time.limit_now != time.limit_before:
            limits += f", now {time.limit_now:g} s"
        ids = " ".join(time.ids)
        before = NO_RECOVERY if time.needed_repair_before else _format_time(time.before, time.is_lower_limit_before)
        now = NO_RECOVERY if time.needed_repair_now else _format_time(time.now, time.is_lower_limit_now)
        yield f"{ENGLISH.check(time.name)}: {before}, now {now}, {limits} ({ids})"
        for phase in phases:
            yield f"    {phase.fault}: {ENGLISH.phase(phase.label)} {phase.before:.1f} s, now {phase.now:.1f} s"


def _format_time(seconds: float, is_lower_limit: bool) -> str:
    return ENGLISH.outage(seconds, is_lower_limit=True) if is_lower_limit else ENGLISH.seconds(seconds)


def _list_setup(comparison: Comparison) -> Iterator[str]:
    for what, before, now in comparison.setup:
        yield f"{what}: {before}, now {now}"
    if comparison.code:
        yield f"test code: {format_list(comparison.code, MAX_NAMED_FILES)}"


def _list_files(comparison: Comparison) -> Iterator[str]:
    for file in comparison.files:
        description = file.note or file.what
        yield f"{name_file(file.name, file.members)}: {description}"
        for line in file.lines[:MAX_DIFF_LINES]:
            yield f"    {line}"
        if len(file.lines) > MAX_DIFF_LINES:
            yield f"    and {len(file.lines) - MAX_DIFF_LINES} more"


def format_matrix(matrix: Matrix) -> list[str]:
    """Return the table, followed by the reason for each result other than a pass."""
    lines = format_table(_build_rows(matrix))
    lines.append("")
    for column in matrix.columns:
        lines += _list_reasons(column, matrix)
    if matrix.never_run:
        lines.append("not run on any series:")
        lines += [f"  {reason}: {' '.join(ids)}" for reason, ids in matrix.never_run.items()]
    return [sanitise(line) for line in lines]


def _build_rows(matrix: Matrix) -> list[list[str]]:
    series = [column.name for column in matrix.columns]
    verdicts = [name_result(column.assessment.verdict) if column.assessment else "no run" for column in matrix.columns]
    empty_cells = [""] * len(matrix.columns)

    rows = [["", *series], ["", *verdicts]]
    for name in matrix.ids:
        title = _find_title(name, matrix.titles)
        first_line, *more_lines = wrap(title, TITLE_WIDTH, first=f"{name:<3} ", rest="    ")
        results = [STATE_NAMES[column.result(name).state] for column in matrix.columns]
        rows.append([first_line, *results])
        rows += [[line, *empty_cells] for line in more_lines]
    return rows


def _list_reasons(column: Column, matrix: Matrix) -> Iterator[str]:
    if column.missing:
        yield f"{column.name}: no run: {column.missing}"
        return

    ids_by_result: dict[Result, list[str]] = {}
    for name in matrix.ids:
        ids_by_result.setdefault(column.result(name), []).append(name)
    for result, ids in ids_by_result.items():
        if result.state != PASSED:
            yield f"{column.name}: {STATE_NAMES[result.state]}: {' '.join(ids)}: {result.reason}"
