"""Ends a session: sets its exit status, writes the manifest and the document, and prints the summary."""

from __future__ import annotations

from pathlib import Path

import pytest

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.masking.known import clean
from pytest_rmqha.report.html import page
from pytest_rmqha.report.terminal.final_line import INCOMPLETE, NOT_SAFE, SAFE, UNDECIDED
from pytest_rmqha.results.model import SUCCESSFUL, Deselected
from pytest_rmqha.runs import manifest
from pytest_rmqha.runs.estimates import Estimates
from pytest_rmqha.runs.manifest import newest_first, read_manifest
from pytest_rmqha.runs.records import NOT_REACHED
from pytest_rmqha.session import plan, recorder, resumed_run, selection
from pytest_rmqha.session.clean_stop import CLEAN_STOP
from pytest_rmqha.session.experiments import group_by_experiment
from pytest_rmqha.session.markers import MARKS
from pytest_rmqha.session.stash import (
    ACCEPTED,
    CHOSEN,
    LEFT_OUT,
    MANIFEST,
    PARALLEL,
    RECORDS,
    RUN,
    SETTINGS,
    is_dry_run,
)
from pytest_rmqha.session.terminal_summary import left_out_lines, summary
from pytest_rmqha.session.uncollected import not_collected

COLOURS = {SAFE: {"green": True}, NOT_SAFE: {"red": True}, UNDECIDED: {"red": True}, INCOMPLETE: {"yellow": True}}


def estimates(config: pytest.Config) -> Estimates:
    settings = config.stash[SETTINGS]
    return Estimates(newest_first(settings.reports), topology=settings.topology, version=settings.version)


def finish(session: pytest.Session) -> None:
    """Set the exit status and write the manifest. A scenario without a verdict fails the session."""
    config = session.config
    if CLEAN_STOP in config.stash:
        config.stash[CLEAN_STOP].forget_deadline()
    if config.stash.get(PARALLEL, False):
        session.exitstatus = pytest.ExitCode.USAGE_ERROR
    records = config.stash.get(RECORDS, [])
    if resumed_run.has_failed(config) and not is_dry_run(config):
        session.exitstatus = session.exitstatus or pytest.ExitCode.TESTS_FAILED
    chosen = [item.nodeid for item in config.stash.get(CHOSEN, [])]
    if ACCEPTED not in config.stash or is_dry_run(config) or hasattr(config, "workerinput"):
        return
    if session.exitstatus == pytest.ExitCode.OK and any(record.outcome not in SUCCESSFUL for record in records):
        session.exitstatus = pytest.ExitCode.TESTS_FAILED
    run = config.stash[RUN]
    if ended_by := config.stash[CLEAN_STOP].ended_by:
        run.facts["ended_by"] = ended_by
    if uncollected := not_collected(config):
        run.facts["uncollected"] = uncollected
    config.stash[MANIFEST] = recorder.build_manifest(config, chosen, int(session.exitstatus))
    if not chosen:
        return
    data = config.stash[MANIFEST].as_dict()
    config.hook.pytest_rmqha_manifest(config=config, manifest=data)
    try:
        manifest.write(run.folder, data)
    except OSError as error:
        session.exitstatus = pytest.ExitCode.INTERNAL_ERROR
        lost = UserInputError(
            "evidence of the run",
            f"{run.folder}, where it could not be written ({error})",
            "a folder that can be written until the run ends",
            "free some space or name another place with --rmq-reports, and run again",
        )
        raise pytest.UsageError(str(lost)) from error
    _write_document(config, run.folder)


def _write_document(config: pytest.Config, folder: Path) -> None:
    """Render the manifest as it is on disk. A failure to do so is reported, but does not change the verdict."""
    try:
        page.write(read_manifest(folder, asked_by="the sign-off document"), folder)
    except Exception as error:
        if reporter := config.pluginmanager.get_plugin("terminalreporter"):
            problem = f"{type(error).__name__}: {error}"
            reporter.write_line(
                f"\nrmqha: no sign-off document: {problem}; try rmqha report verdict {folder}", yellow=True
            )


def sum_up(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    if config.stash.get(PARALLEL, False):
        terminalreporter.write_line(f"ERROR: {selection.PARALLEL}", red=True)
    chosen = config.stash.get(CHOSEN, [])
    left_out, records = config.stash[LEFT_OUT], config.stash[RECORDS]
    if not chosen and not left_out:
        return
    if is_dry_run(config):
        if chosen and ACCEPTED not in config.stash:  # the session was refused, and pytest prints why
            return
        terminalreporter.section("RabbitMQ HA plan")
        planned = plan.plan_lines(group_by_experiment(chosen), config.stash[SETTINGS], estimates(config))
        lines = [*planned, *resumed_run.lines(config), *left_out_lines(left_out)]
    else:
        done = {record.nodeid for record in records}
        waiting = [
            Deselected(item.nodeid, marks.ids, NOT_REACHED, marks.kind)
            for item in chosen
            if item.nodeid not in done and (marks := item.stash[MARKS])
        ]
        terminalreporter.section("RabbitMQ HA verdict")
        ended_by = config.stash[CLEAN_STOP].ended_by if CLEAN_STOP in config.stash else ""
        lines = [f"ENDED: {ended_by}"] if ended_by else []
        found = config.stash.get(MANIFEST, None)
        lines += [*resumed_run.lines(config), *summary(records, left_out, waiting, config.stash[RUN], found)]
    for line in lines:
        colour = COLOURS.get(line.partition(":")[0].partition(",")[0], {})
        terminalreporter.write_line(clean(line), bold=bool(colour), **colour)
