"""Prints the plan or the summary of a session, and keeps pytest from repeating the failures that the summary explains."""

from __future__ import annotations

from collections.abc import Generator

import pytest

from pytest_rmqha.errors import InvariantNotUpheld, NoVerdict
from pytest_rmqha.masking.known import clean
from pytest_rmqha.report.terminal.final_line import format_final_lines
from pytest_rmqha.report.terminal.layout import get_width
from pytest_rmqha.report.terminal.summary import count_deselected, format_deselected, format_summary
from pytest_rmqha.results.model import Manifest
from pytest_rmqha.results.overall import overall_result
from pytest_rmqha.runs.manifest import DOCUMENT
from pytest_rmqha.session import ending, inapplicable, redundancy, resumed_run
from pytest_rmqha.session.experiments import group_by_experiment
from pytest_rmqha.session.markers import MARKS
from pytest_rmqha.session.output import plan
from pytest_rmqha.session.output.causes import attach_causes
from pytest_rmqha.session.recorder import PHASES, build_record, is_unsuccessful, to_error
from pytest_rmqha.session.stash import ACCEPTED, CHOSEN, FINDINGS, LEFT_OUT, MANIFEST, RUN, SETTINGS, is_dry_run

COLOURS = {"safe": "green", "conditions": "green", "not_safe": "red", "undecided": "red", "incomplete": "yellow"}
EXPLAINED = "rmqha_is_explained"
"""An attribute of each report whose error the summary explains. It travels with the report of a pytest-xdist worker."""


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Attach the causes of a failure, and note a verdict that ends a scenario.

    The record has one line of a test's first error; any more needs the traceback.
    """
    report = yield
    if PHASES in item.stash and is_unsuccessful(item) and inapplicable.REASON not in item.stash:
        attach_causes(report, build_record(item))
    error = call.excinfo.value if call.excinfo and PHASES in item.stash else None
    if isinstance(error, InvariantNotUpheld | NoVerdict):
        has_more = hasattr(error, "__notes__") or (not error.verdicts and "\n" in str(error).strip())
        setattr(report, EXPLAINED, not has_more and to_error(error) == item.stash[PHASES].error)
    return report


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_terminal_summary(
    terminalreporter: pytest.TerminalReporter, config: pytest.Config
) -> Generator[None, None, None]:
    """Print the summary last. While pytest prints its sections, hide the explained reports, unless details are wanted.

    The reports themselves are not changed, so JUnit and Allure keep the traceback. pytest counts them afterwards.
    """
    option, stats = config.option, terminalreporter.stats
    has_style = option.tbstyle != "auto" or any(str(word).startswith("--tb") for word in config.invocation_params.args)
    wants_details = has_style or option.fulltrace or option.showlocals or config.get_verbosity() > 0
    hides = MANIFEST in config.stash and not wants_details
    reports = {key: found for key, found in stats.items() if hides and key in ("failed", "error")}
    stats |= {key: [r for r in found if not getattr(r, EXPLAINED, False)] for key, found in reports.items()}
    try:
        yield
    finally:
        stats |= reports
    _write(terminalreporter, config)


def _write(reporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    chosen, left_out = config.stash.get(CHOSEN, []), config.stash[LEFT_OUT]
    is_refused = chosen and ACCEPTED not in config.stash  # pytest prints why
    if is_refused or not (chosen or left_out):
        return
    reporter.section(f"RabbitMQ HA {'plan' if is_dry_run(config) else 'verdict'}")
    lines, markup = resumed_run.lines(config), {}
    if manifest := config.stash.get(MANIFEST, None):
        lines += _format_run(config, manifest)
        if format_final_lines(manifest):
            markup = {"bold": True, COLOURS[overall_result(manifest).verdict]: True}
    else:
        planned = group_by_experiment(chosen) if is_dry_run(config) else []
        verbose = config.get_verbosity() > 0
        lines[:0] = plan.plan_lines(planned, config.stash[SETTINGS], ending.estimates(config), verbose=verbose)
        findings = config.stash.get(FINDINGS, [])
        lines[:0] = plan.format_problems(findings, verbose=verbose)
        lines += format_deselected(left_out) if verbose or not planned else count_deselected(left_out)
        if is_dry_run(config) and (failure := redundancy.predict_failure(config)):
            lines, markup = [*lines, failure], {"bold": True, COLOURS["not_safe"]: True}
        if refusal := plan.predict_refusal(findings, config.stash[SETTINGS]):
            lines.append(refusal)
            markup = {"bold": True, "red": True}
    for number, line in enumerate(lines, 1):
        reporter.write_line(clean(line), **(markup if number == len(lines) else {}))


def _format_run(config: pytest.Config, manifest: Manifest) -> list[str]:
    lines = [f"ENDED: {manifest.ended_by}"] if manifest.ended_by else []
    unreached = (item for item in config.stash[CHOSEN] if item.nodeid in manifest.not_reached)
    if ids := dict.fromkeys(name for item in unreached for name in item.stash[MARKS].ids):
        lines.append(f"not reached: {' '.join(ids)}")
    document, here = config.stash[RUN].folder / DOCUMENT, config.invocation_params.dir
    shown = document.relative_to(here) if document.is_relative_to(here) else document
    verbose = config.get_verbosity() > 0
    return lines + format_summary(manifest, shown if document.is_file() else None, get_width(), verbose=verbose)
