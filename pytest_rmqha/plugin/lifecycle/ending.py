"""Ends a session: sets its exit status, and writes the manifest, the sign-off document and Allure's verdict."""

from __future__ import annotations

import shlex
from pathlib import Path

import pytest

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.plan.forecast import Forecast
from pytest_rmqha.plugin.collection import resumed_run
from pytest_rmqha.plugin.collection.uncollected import list_collection_errors
from pytest_rmqha.plugin.lifecycle.clean_stop import CLEAN_STOP
from pytest_rmqha.plugin.runtest import recorder
from pytest_rmqha.plugin.stash import (
    ACCEPTED,
    ASSESSMENT,
    RUN,
    get_forecast,
    is_dry_run,
    list_scenario_tests,
)
from pytest_rmqha.report.html import page
from pytest_rmqha.report.wording.known_draft import write_draft
from pytest_rmqha.results.model import SUCCESSFUL, WITHHELD, Manifest
from pytest_rmqha.results.runs import manifest
from pytest_rmqha.results.runs.manifest import read_manifest
from pytest_rmqha.results.verdict.assessment import Assessment, assess
from pytest_rmqha.results.verdict.exit_code import SAFE


def finish(session: pytest.Session) -> None:
    """Set the exit status and write the manifest. A missing verdict fails the session, as do unclean servers."""
    config = session.config
    if CLEAN_STOP in config.stash:
        config.stash[CLEAN_STOP].forget_deadline()
    if resumed_run.has_failed(config) and not is_dry_run(config):
        fail_if_successful(session)
    if is_dry_run(config):
        if forecast := get_forecast(config):
            _finish_plan(session, forecast)
    elif ACCEPTED in config.stash and not hasattr(config, "workerinput"):
        _finish_run(session, [test.nodeid for test in list_scenario_tests(config)])


def fail_if_successful(session: pytest.Session) -> None:
    """Fail the session, but keep any other exit status, such as that of an interrupt."""
    if session.exitstatus == pytest.ExitCode.OK:
        session.exitstatus = pytest.ExitCode.TESTS_FAILED


def _finish_run(session: pytest.Session, selected_nodeids: list[str]) -> None:
    config = session.config
    if any(record.outcome not in SUCCESSFUL for record in config.stash[RUN].records):
        fail_if_successful(session)

    run = config.stash[RUN]
    if ended_by := config.stash[CLEAN_STOP].ended_by:
        run.facts["ended_by"] = ended_by
    if uncollected := list_collection_errors(config):
        run.facts["uncollected"] = uncollected
    result = recorder.build_manifest(config, selected_nodeids, int(session.exitstatus))
    if selected_nodeids and session.exitstatus == pytest.ExitCode.OK and _prevents_success(result, selected_nodeids):
        session.exitstatus = pytest.ExitCode.TESTS_FAILED
        # The manifest records the exit status, so it is built again.
        result = recorder.build_manifest(config, selected_nodeids, int(session.exitstatus))
    assessment = assess(result)
    config.stash[ASSESSMENT] = assessment
    if not selected_nodeids:
        return

    _write_manifest(session, assessment)
    _write_document(config, run.folder)
    _write_allure_verdict(config)
    if assessment.fails_session:
        fail_if_successful(session)


def _write_manifest(session: pytest.Session, assessment: Assessment) -> None:
    config = session.config
    run = config.stash[RUN]
    data = manifest.serialise(assessment.manifest)
    config.hook.pytest_rmqha_manifest(config=config, manifest=data)
    try:
        config.hook.pytest_rmqha_run_assessed(folder=run.folder, assessment=assessment)
        write_draft(assessment, run.folder)
        manifest.write(run.folder, data)
    except OSError as error:
        session.exitstatus = pytest.ExitCode.INTERNAL_ERROR
        problem = UserInputError(
            "evidence of the run",
            f"{run.folder}, where it could not be written ({error})",
            "a folder that can be written until the run ends",
            "free some space or name another place with --rmq-reports, and run again",
        )
        raise pytest.UsageError(str(problem)) from error


def _finish_plan(session: pytest.Session, forecast: Forecast) -> None:
    """End a plan with a usage error if its run would end so, and fail one that has something new."""
    if forecast.inputs.settings.plan and forecast.refusing_errors:
        session.exitstatus = pytest.ExitCode.USAGE_ERROR
    elif forecast.exit_code != SAFE:
        fail_if_successful(session)


def _prevents_success(result: Manifest, selected_nodeids: list[str]) -> bool:
    """Return whether the copy lacks a part, the final audit has findings, or a fault was withheld (a mere skip)."""
    was_withheld = any(test.code == WITHHELD and test.nodeid in selected_nodeids for test in result.left_out)
    if any(record.outcome not in SUCCESSFUL for record in result.scenarios):  # an attempt of a resumed run counts
        return True
    return was_withheld or result.has_audit_findings or bool(result.missing_parts)


def _write_document(config: pytest.Config, folder: Path) -> None:
    """Render the manifest as it is on disk. A failure to do so is reported, but does not change the verdict."""
    try:
        page.write(read_manifest(folder, asked_by="the sign-off document"), folder)
    except Exception as error:
        command = shlex.join(["rmqha", "report", "verdict", str(folder)])
        _warn(config, f"no sign-off document: {type(error).__name__}: {error}; try {command}")


def _write_allure_verdict(config: pytest.Config) -> None:
    """Replace the verdict so far with the final one. A failure to do so is only reported."""
    try:
        recorder.write_allure_verdict(config)
    except Exception as error:
        _warn(config, f"the Allure results lack the final verdict: {type(error).__name__}: {error}")


def _warn(config: pytest.Config, text: str) -> None:
    if reporter := config.pluginmanager.get_plugin("terminalreporter"):
        reporter.write_line(f"\nrmqha: {text}", yellow=True)
