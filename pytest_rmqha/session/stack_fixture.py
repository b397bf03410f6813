"""The session's stack: started for the first scenario that needs it, and removed or kept at the end."""

from __future__ import annotations

import time
from collections.abc import Iterator, Sequence
from dataclasses import replace

import pytest

from pytest_rmqha.adapters import allure
from pytest_rmqha.backends.choice import get_backend, is_disposable
from pytest_rmqha.backends.common.files import load_configuration
from pytest_rmqha.backends.protocol import ManagedStack
from pytest_rmqha.config.lint.consistency import check_stack
from pytest_rmqha.config.source.findings import CORRECT, UNCHECKED, Finding
from pytest_rmqha.errors import (
    BudgetSpent,
    DefinitionsRejected,
    HarnessError,
    InvariantNotUpheld,
    NoVerdict,
    StackNotUp,
    UnsupportedSetting,
    UserInputError,
)
from pytest_rmqha.execution import lifecycle
from pytest_rmqha.execution.leasing import add_diagnosis
from pytest_rmqha.execution.overload import CpuMonitor, explain_overload
from pytest_rmqha.location import Diagnosis, Location
from pytest_rmqha.runs.settings import Settings
from pytest_rmqha.session import resumed_run
from pytest_rmqha.session.clean_stop import CLEAN_STOP
from pytest_rmqha.session.notes import add_notes, note_untested_power_cuts
from pytest_rmqha.session.output import allure_view, failure_evidence, live
from pytest_rmqha.session.output.status import LoadRates
from pytest_rmqha.session.stash import CONFIGURATION, RUN, SETTINGS
from pytest_rmqha.timeline import Journal
from pytest_rmqha.topology import Topology

MAX_LINT_FINDINGS = 2
STACK: pytest.StashKey[ManagedStack] = pytest.StashKey()
"""Set once the stack has reached steady state."""
CPU: pytest.StashKey[CpuMonitor] = pytest.StashKey()
"""Measures from that moment on."""


@pytest.fixture(scope="session", name="_rmq_stack")
def rmq_stack(request: pytest.FixtureRequest, rmq_settings: Settings, rmq_topology: Topology) -> Iterator[ManagedStack]:
    """Implement the fixture of this name in ``fixtures``."""
    run, backend = request.config.stash[RUN], get_backend(rmq_settings)
    try:
        files = request.config.stash.get(CONFIGURATION, None) or load_configuration(rmq_settings, rmq_topology)
        stack: ManagedStack = backend.make_stack(
            rmq_settings, files, run.name, run.folder, lambda text: print(f"rmqha: {text}")
        )
    except UserInputError as error:
        pytest.exit(f"{error}", returncode=pytest.ExitCode.USAGE_ERROR)
    interrupts = request.config.stash.get(CLEAN_STOP, None)
    if interrupts is not None:
        interrupts.defers = True
    began, cpu = time.monotonic(), CpuMonitor(files.queue_count)
    allure.write_categories(request.config.getoption("allure_report_dir", None))
    journal = Journal(stack.timeline, run.folder)
    try:
        rates = LoadRates()
        stack.follow_load(rates.counted)
        live.follow(request.config, stack.timeline, rates)
        run.facts |= stack.describe_files()
        lifecycle.start(stack, rmq_settings, lambda warnings: run.facts.update({"preflight": warnings}))
        run.facts["bring_up_seconds"] = round(time.monotonic() - began, 1)
        run.facts |= stack.describe_stack(rmq_settings.app)
        resumed_run.refuse_another_stack(request.config)
        allure_view.describe_stack(request.config)
        request.config.stash[STACK], request.config.stash[CPU] = stack, CpuMonitor(files.queue_count)
        if obstacle := stack.cluster.nodes[0].without_disk:
            note_untested_power_cuts(request.config, obstacle)
        yield stack
    except UserInputError as error:
        lines = [f"{one.position}: error: {one.text}" for one in error.locations]
        run.facts |= {"refused": lines, "refused_locations": error.locations}
        failure_evidence.save_for_start_up(stack, run.folder, error)
        pytest.exit(f"{error}", returncode=pytest.ExitCode.USAGE_ERROR)
    except HarnessError as error:
        failure_evidence.save_for_start_up(stack, run.folder, error)
        if isinstance(error, UnsupportedSetting):  # unlike shouldstop, this gives the exit code of an undecided run
            request.session.shouldfail = "no scenario can run with this setting"
        # A program that exits ends bring-up at once, however busy the machine is.
        timed_out = isinstance(error, StackNotUp) and isinstance(error.__context__, BudgetSpent)
        if timed_out and (overload := cpu.describe_overload()):
            raise NoVerdict(explain_overload(overload, error.args[0])) from error
        if isinstance(error, DefinitionsRejected) and not rmq_settings.is_reference:
            raise blame_configuration(error, (), Diagnosis()) from None
        if isinstance(error, StackNotUp) and not rmq_settings.is_reference:
            without_vip = replace(stack.topology, vip=None)
            findings = check_stack(without_vip, stack.config_files, rmq_settings.version, stack.imported)
            raise blame_configuration(error, findings, stack.diagnose(error.measures, error.hosts)) from error
        if isinstance(error, StackNotUp):
            add_diagnosis(stack, error)
        raise
    except BaseException as error:
        if STACK not in request.config.stash:
            failure_evidence.save_for_start_up(stack, run.folder, error)
        raise
    finally:
        if interrupts is not None:
            interrupts.forget_deadline()
        journal.finalise(run.folder / "timeline.jsonl")
        is_up, failed = STACK in request.config.stash, request.session.testsfailed > 0
        try:
            if instructions := lifecycle.leave_or_keep(stack, rmq_settings, is_up=is_up, failed=failed):
                run.facts["kept"] = instructions
        finally:
            if not is_disposable(rmq_settings):  # now with every change, and the final audit
                run.facts |= stack.describe_stack()
                allure_view.describe_stack(request.config, is_final=True)
        if interrupts is not None:
            interrupts.defers = False
            interrupts.check()  # raises an interrupt that was deferred during teardown


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """List the adaptations in every record, so that no selection, shard or merge drops them."""
    if CONFIGURATION in item.config.stash and is_disposable(item.config.stash[SETTINGS]):
        add_notes(item, *item.config.stash[CONFIGURATION].site.notes)


def blame_configuration(error: StackNotUp, findings: Sequence[Finding], diagnosis: Diagnosis) -> InvariantNotUpheld:
    """Turn a failed bring-up into a failure of the user's configuration.

    The suspect lines come first, as lint findings where there are any for them. Other lint findings come last, because they may
    be unrelated.
    """
    findings = [finding for finding in findings if finding.file not in diagnosis.cleared]
    named = {location.position for location in error.locations}
    suspects = [location for location in diagnosis.locations if location.position not in named]
    related = [finding for finding in findings if any(_is_at(finding, one) for one in suspects)][:MAX_LINT_FINDINGS]
    others = sorted((one for one in findings if one not in related), key=lambda one: one.severity == UNCHECKED)
    failure = InvariantNotUpheld(f"this configuration does not come up: {error.args[0]}")
    failure.findings, failure.stack_not_up = diagnosis.findings, True
    failure.locations = (
        *(_locate(finding, suspects) for finding in related),
        *error.locations,
        *(one for one in suspects if not any(_is_at(finding, one) for finding in related)),
        *(_locate(finding, ()) for finding in others[: MAX_LINT_FINDINGS - len(related)]),
    )
    return failure


def _locate(finding: Finding, suspects: Sequence[Location]) -> Location:
    fix, rule = next(((one.fix, one.rule) for one in suspects if _is_at(finding, one)), (CORRECT, ""))
    return Location(finding.file.rpartition("/config/")[2], finding.line or None, finding.text, fix=fix, rule=rule)


def _is_at(finding: Finding, location: Location) -> bool:
    return f"/{finding.file}".endswith(f"/{location.file}") and finding.line == (location.line or 0)
