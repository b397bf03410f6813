"""Prints the plan or the summary of a session, and keeps pytest from repeating the failures that it explains."""

from __future__ import annotations

import contextlib
from collections.abc import Generator, Iterator

import pytest

from pytest_rmqha.errors import DiagnosedError, InvariantNotUpheld, NoVerdict
from pytest_rmqha.plan.output.outlook import format_outlook
from pytest_rmqha.plugin.inputs import wants_only_answer
from pytest_rmqha.plugin.lifecycle import new_failures
from pytest_rmqha.plugin.output.causes import NOTES, attach_causes, list_unrecorded_notes
from pytest_rmqha.plugin.output.summary import build_summary, format_short_answer, has_plan, has_summary, write_lines
from pytest_rmqha.plugin.runtest import inapplicable
from pytest_rmqha.plugin.runtest.error_record import to_error
from pytest_rmqha.plugin.runtest.recorder import PHASES, build_record, is_unsuccessful
from pytest_rmqha.plugin.stash import (
    ASSESSMENT,
    INPUTS,
    PLAN,
    get_verbosity,
    is_command_output,
    is_dry_run,
)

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
        record = build_record(item)
        new_failures.mark_report(item.config, report, record)
        is_known = getattr(report, new_failures.IS_KNOWN, False) and wants_only_answer(item.config)
        attach_causes(report, record, is_known=is_known)
    error = call.excinfo.value if call.excinfo else None
    if isinstance(error, DiagnosedError) and is_command_output(item.config):
        # The user of a command has not written the test. They need its notes, such as a failed heal, but no traceback.
        setattr(report, NOTES, list_unrecorded_notes(error))
        setattr(report, EXPLAINED, _is_recorded(item, error))
    elif isinstance(error, InvariantNotUpheld | NoVerdict):
        setattr(report, EXPLAINED, _is_recorded(item, error) and not list_unrecorded_notes(error))
    return report


def _is_recorded(item: pytest.Item, error: DiagnosedError) -> bool:
    """Return whether the record has the whole message. It has the verdicts, and one line of the first error."""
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
    if ASSESSMENT in config.stash and not _wants_details(config):
        with _hiding_explained_reports(terminalreporter):
            yield
    else:
        yield
    if has_summary(config) and not is_command_output(config):
        terminalreporter.section("RabbitMQ HA plan" if is_dry_run(config) else "RabbitMQ HA verdict")
        if answer := format_short_answer(config):
            write_lines(terminalreporter, answer)
            return
        summary = build_summary(config)
        write_lines(terminalreporter, summary.body)
        write_lines(terminalreporter, summary.conclusion, summary.colour)
        if has_plan(config) and config.stash[INPUTS].files.own:
            write_lines(terminalreporter, format_outlook(config.stash[PLAN], verbose=get_verbosity(config) > 0))


@contextlib.contextmanager
def _hiding_explained_reports(reporter: pytest.TerminalReporter) -> Iterator[None]:
    stats = reporter.stats
    all_reports = {outcome: stats[outcome] for outcome in ("failed", "error") if outcome in stats}
    for outcome, reports in all_reports.items():
        stats[outcome] = [report for report in reports if not getattr(report, EXPLAINED, False)]
    try:
        yield
    finally:
        stats.update(all_reports.items())


def _wants_details(config: pytest.Config) -> bool:
    option = config.option
    has_style = option.tbstyle != "auto" or any(str(word).startswith("--tb") for word in config.invocation_params.args)
    return bool(has_style or option.fulltrace or option.showlocals or get_verbosity(config) > 0)
