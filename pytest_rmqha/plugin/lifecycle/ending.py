"""Ends a session: sets its exit status, and writes the manifest, the sign-off document and Allure's verdict."""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from pathlib import Path

import pytest

from pytest_rmqha.backends.choice import is_disposable
from pytest_rmqha.deployment.facts.stack_timers import read_stack_timers
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.plugin.collection import resumed_run
from pytest_rmqha.plugin.collection.companions import list_companion_tests
from pytest_rmqha.plugin.collection.uncollected import list_collection_errors
from pytest_rmqha.plugin.lifecycle.clean_stop import CLEAN_STOP
from pytest_rmqha.plugin.lifecycle.upgrade_script import complete_script
from pytest_rmqha.plugin.planning import plan
from pytest_rmqha.plugin.planning.durations import Durations, StackPace
from pytest_rmqha.plugin.planning.known_failures import judge_plan
from pytest_rmqha.plugin.runtest import recorder
from pytest_rmqha.plugin.stash import (
    ACCEPTED,
    AGREEMENT,
    ASSESSMENT,
    CHOSEN,
    CONFIGURATION,
    DEFECTS,
    FINDINGS,
    ORDINARY,
    RECORDS,
    RUN,
    SETTINGS,
    is_dry_run,
)
from pytest_rmqha.report.html import page
from pytest_rmqha.report.wording.known_draft import write_draft
from pytest_rmqha.results.model import SUCCESSFUL, WITHHELD, Manifest
from pytest_rmqha.results.runs import manifest
from pytest_rmqha.results.runs.digests import compute_config_digest
from pytest_rmqha.results.runs.estimates import Estimates
from pytest_rmqha.results.runs.manifest import newest_first, read_manifest
from pytest_rmqha.results.verdict.assessment import Assessment, assess
from pytest_rmqha.results.verdict.exit_code import SAFE


def load_estimates(config: pytest.Config, items: Sequence[pytest.Item]) -> Durations:
    """Return the estimates for these tests, from the stack's files and its earlier runs."""
    settings = config.stash[SETTINGS]
    manifests = newest_first(settings.reports)
    has_inputs = CONFIGURATION in config.stash and AGREEMENT in config.stash  # they may have been refused
    if not items or not has_inputs:
        return Durations(Estimates(manifests, topology=settings.subject, version=settings.version), StackPace())

    files = config.stash[CONFIGURATION]
    digest = compute_config_digest(settings, files) if manifests else ""
    history = Estimates(manifests, topology=settings.subject, version=settings.version, config_digest=digest)
    stack = StackPace(
        timers=read_stack_timers(files),
        brokers=len(files.topology.brokers),
        turns=len(files.topology.balancers) + len(files.other_vips),
        is_copy=is_disposable(settings),
        failing_promises=plan.predict_failures(config, items),
    )
    return Durations(history, stack, companions={item.nodeid for item in list_companion_tests(items)})


def finish(session: pytest.Session) -> None:
    """Set the exit status and write the manifest. A missing verdict fails the session, as do unclean servers."""
    config = session.config
    if CLEAN_STOP in config.stash:
        config.stash[CLEAN_STOP].forget_deadline()
    if resumed_run.has_failed(config) and not is_dry_run(config):
        fail_if_successful(session)
    if config.stash.get(ORDINARY, []) and CONFIGURATION in config.stash:  # a plan, which may have no scenario
        _check_planned_files(session)
        return
    if ACCEPTED not in config.stash:  # no scenario was collected, or the run was refused
        return

    selected_nodeids = [item.nodeid for item in config.stash.get(CHOSEN, [])]
    if is_dry_run(config):
        if selected_nodeids:
            _check_planned_files(session)
    elif not hasattr(config, "workerinput"):
        _finish_run(session, selected_nodeids)


def fail_if_successful(session: pytest.Session) -> None:
    """Fail the session, but keep any other exit status, such as that of an interrupt."""
    if session.exitstatus == pytest.ExitCode.OK:
        session.exitstatus = pytest.ExitCode.TESTS_FAILED


def _finish_run(session: pytest.Session, selected_nodeids: list[str]) -> None:
    config = session.config
    if any(record.outcome not in SUCCESSFUL for record in config.stash.get(RECORDS, [])):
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
        complete_script(run.folder, assessment)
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


def _check_planned_files(session: pytest.Session) -> None:
    """Keep the findings for the summary. A plan ends with a usage error if its run would."""
    stash = session.config.stash
    settings = stash[SETTINGS]
    findings = plan.check_files(stash[CONFIGURATION], settings)
    stash[FINDINGS] = findings
    chosen = stash.get(CHOSEN, [])
    stash[DEFECTS] = plan.list_defects(session.config, findings, chosen)
    if settings.plan and plan.predict_refusal(findings, settings):
        session.exitstatus = pytest.ExitCode.USAGE_ERROR
    elif judge_plan(session.config) != SAFE:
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
