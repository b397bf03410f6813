"""Prints the plan or the summary of a session, and keeps pytest from repeating the failures that it explains."""

from __future__ import annotations

import contextlib
from collections.abc import Generator, Iterator

import pytest

from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.base.text_layout import get_width
from pytest_rmqha.errors import InvariantNotUpheld, NoVerdict
from pytest_rmqha.report.terminal.final_line import format_final_lines
from pytest_rmqha.report.terminal.summary import count_deselected, format_deselected, format_summary
from pytest_rmqha.results.model import Manifest
from pytest_rmqha.results.overall import RunVerdict, overall_result
from pytest_rmqha.results.runs.manifest import DOCUMENT
from pytest_rmqha.session import ending, inapplicable, redundancy, resumed_run
from pytest_rmqha.session.experiments import group_by_experiment
from pytest_rmqha.session.markers import MARKS
from pytest_rmqha.session.output import plan
from pytest_rmqha.session.output.causes import attach_causes
from pytest_rmqha.session.recorder import PHASES, build_record, is_unsuccessful, to_error
from pytest_rmqha.session.stash import ACCEPTED, CHOSEN, DESELECTED, FINDINGS, MANIFEST, RUN, SETTINGS, is_dry_run

COLOURS = {
    RunVerdict.SAFE: "green",
    RunVerdict.CONDITIONS: "green",
    RunVerdict.NOT_SAFE: "red",
    RunVerdict.UNDECIDED: "red",
    RunVerdict.INCOMPLETE: "yellow",
}
EXPLAINED = "rmqha_is_explained"
"""An attribute of each report whose error the summary explains. It also travels from a pytest-xdist worker."""


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Attach the causes of a failure to a scenario's report, and mark whether the summary explains its error."""
    report = yield
    if PHASES not in item.stash:
        return report

    is_deselected = inapplicable.REASON in item.stash
    if is_unsuccessful(item) and not is_deselected:
        attach_causes(report, build_record(item))
    error = call.excinfo.value if call.excinfo else None
    if isinstance(error, InvariantNotUpheld | NoVerdict):
        setattr(report, EXPLAINED, _is_fully_recorded(item, error))
    return report


def _is_fully_recorded(item: pytest.Item, error: InvariantNotUpheld | NoVerdict) -> bool:
    """Return whether the traceback would add nothing. The record has the verdicts, and one line of the first error."""
    if hasattr(error, "__notes__"):
        return False
    has_several_lines = "\n" in str(error).strip()
    if has_several_lines and not error.verdicts:
        return False
    return to_error(error) == item.stash[PHASES].error


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_terminal_summary(
    terminalreporter: pytest.TerminalReporter, config: pytest.Config
) -> Generator[None, None, None]:
    """Print the summary last. Hide the explained reports from pytest's own sections, unless details are wanted.

    The reports themselves are not changed, so JUnit and Allure keep the traceback. pytest counts them afterwards.
    """
    if MANIFEST in config.stash and not _wants_details(config):
        with _hiding_explained_reports(terminalreporter):
            yield
    else:
        yield
    _write(terminalreporter, config)


@contextlib.contextmanager
def _hiding_explained_reports(reporter: pytest.TerminalReporter) -> Iterator[None]:
    stats = reporter.stats
    all_reports = {outcome: stats[outcome] for outcome in ("failed", "error") if outcome in stats}
    for outcome, reports in all_reports.items():
        stats[outcome] = [report for report in reports if not getattr(report, EXPLAINED, False)]
    try:
        yield
    finally:
        for outcome, reports in all_reports.items():
            stats[outcome] = reports


def _wants_details(config: pytest.Config) -> bool:
    option = config.option
    has_style = option.tbstyle != "auto" or any(str(word).startswith("--tb") for word in config.invocation_params.args)
    return bool(has_style or option.fulltrace or option.showlocals or config.get_verbosity() > 0)


def _write(reporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    chosen = config.stash.get(CHOSEN, [])
    deselected = config.stash[DESELECTED]
    is_refused = chosen and ACCEPTED not in config.stash  # pytest prints why
    if is_refused or not (chosen or deselected):
        return

    reporter.section("RabbitMQ HA plan" if is_dry_run(config) else "RabbitMQ HA verdict")
    if manifest := config.stash.get(MANIFEST, None):
        lines = resumed_run.format_earlier_problems(config) + _format_run(config, manifest)
        colour = COLOURS[overall_result(manifest).verdict] if format_final_lines(manifest) else None
    else:
        lines = _format_plan(config)
        predictions = _predict_problems(config)
        lines += predictions
        colour = "red" if predictions else None
    _write_lines(reporter, lines, colour)


def _write_lines(reporter: pytest.TerminalReporter, lines: list[str], colour: str | None) -> None:
    """Write the lines with secrets masked. With a ``colour``, the last one is highlighted as the conclusion."""
    for number, line in enumerate(lines, 1):
        is_last = number == len(lines)
        markup = {"bold": True, colour: True} if colour and is_last else {}
        reporter.write_line(clean(line), **markup)


def _format_plan(config: pytest.Config) -> list[str]:
    stash = config.stash
    chosen = stash.get(CHOSEN, [])
    findings = stash.get(FINDINGS, [])
    deselected = stash[DESELECTED]
    verbose = config.get_verbosity() > 0
    planned = group_by_experiment(chosen) if is_dry_run(config) else []

    lines = plan.format_problems(findings, verbose=verbose)
    estimates = ending.load_estimates(config)
    lines += plan.format_plan(planned, stash[SETTINGS], estimates, verbose=verbose)
    lines += plan.advise_workers(config, planned, estimates)
    lines += resumed_run.format_earlier_problems(config)
    if verbose or not planned:
        lines += format_deselected(deselected)
    else:
        lines += count_deselected(deselected)
    return lines


def _predict_problems(config: pytest.Config) -> list[str]:
    """Return the last lines of a plan whose run would fail or be refused."""
    failure = redundancy.predict_failure(config) if is_dry_run(config) else ""
    findings = config.stash.get(FINDINGS, [])
    refusal = plan.predict_refusal(findings, config.stash[SETTINGS])
    return [line for line in (failure, refusal) if line]


def _format_run(config: pytest.Config, manifest: Manifest) -> list[str]:
    lines = [f"ENDED: {manifest.ended_by}"] if manifest.ended_by else []
    unreached_ids: list[str] = []
    for item in config.stash[CHOSEN]:
        if item.nodeid in manifest.not_reached:
            unreached_ids += item.stash[MARKS].ids
    if unreached_ids:
        lines.append(f"not reached: {' '.join(dict.fromkeys(unreached_ids))}")

    document = config.stash[RUN].folder / DOCUMENT
    here = config.invocation_params.dir
    short_path = document.relative_to(here) if document.is_relative_to(here) else document
    verbose = config.get_verbosity() > 0
    return lines + format_summary(manifest, short_path if document.is_file() else None, get_width(), verbose=verbose)
