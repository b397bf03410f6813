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
"""Measures the load of the machine since the stack reached steady state."""


@pytest.fixture(scope="session", name="_rmq_stack")
def rmq_stack(request: pytest.FixtureRequest, rmq_settings: Settings, rmq_topology: Topology) -> Iterator[ManagedStack]:
    """Start the stack, and tear it down at the end of the session. ``fixtures.rmq_stack`` delegates to this."""
    config = request.config
    run = config.stash[RUN]
    try:
        files = config.stash.get(CONFIGURATION, None) or load_configuration(rmq_settings, rmq_topology)
        backend = get_backend(rmq_settings)
        stack = backend.make_stack(rmq_settings, files, run.name, run.folder, _print_progress)
    except UserInputError as error:
        pytest.exit(str(error), returncode=pytest.ExitCode.USAGE_ERROR)

    if CLEAN_STOP in config.stash:
        config.stash[CLEAN_STOP].defers = True  # from now on, Ctrl-C waits for a safe point
    began = time.monotonic()
    bring_up_cpu = CpuMonitor(files.queue_count)
    allure.write_categories(config.getoption("allure_report_dir", None))
    journal = Journal(stack.timeline, run.folder)

    try:
        _bring_up(config, stack, rmq_settings, began)
        config.stash[CPU] = CpuMonitor(files.queue_count)
        config.stash[STACK] = stack
        if obstacle := stack.cluster.nodes[0].without_disk:
            note_untested_power_cuts(config, obstacle)
        yield stack
    except UserInputError as error:
        lines = [f"{location.position}: error: {location.text}" for location in error.locations]
        run.facts |= {"refused": lines, "refused_locations": error.locations}
        failure_evidence.save_for_start_up(stack, run.folder, error)
        pytest.exit(str(error), returncode=pytest.ExitCode.USAGE_ERROR)
    except HarnessError as error:
        failure_evidence.save_for_start_up(stack, run.folder, error)
        if isinstance(error, UnsupportedSetting):
            # End the session as undecided. Setting shouldstop would report an interrupt instead.
            request.session.shouldfail = "no scenario can run with this setting"
        if isinstance(error, StackNotUp):
            _explain_not_up(stack, rmq_settings, error, bring_up_cpu)
        raise
    except BaseException as error:
        is_starting = STACK not in config.stash
        if is_starting:
            failure_evidence.save_for_start_up(stack, run.folder, error)
        raise
    finally:
        _tear_down(request, stack, rmq_settings, journal)


def _print_progress(text: str) -> None:
    print(f"rmqha: {text}")


def _bring_up(config: pytest.Config, stack: ManagedStack, settings: Settings, began: float) -> None:
    """Start the stack, and record in the manifest what it consists of."""
    rates = LoadRates()
    stack.follow_load(rates.record)
    live.follow(config, stack.timeline, rates)

    run = config.stash[RUN]
    run.facts |= stack.describe_files()
    lifecycle.start(stack, settings, lambda warnings: run.facts.update({"preflight": warnings}))
    run.facts["bring_up_seconds"] = round(time.monotonic() - began, 1)
    run.facts |= stack.describe_stack(settings.app)

    resumed_run.refuse_another_stack(config)
    allure_view.describe_stack(config)


def _explain_not_up(stack: ManagedStack, settings: Settings, error: StackNotUp, bring_up_cpu: CpuMonitor) -> None:
    """Raise what a failed bring-up means: no verdict on a starved machine, or a failure of the user's files.

    On the reference configuration it remains an error of the harness, which only gets a diagnosis.
    """
    # A program that exits ends bring-up at once, however busy the machine is.
    timed_out = isinstance(error.__context__, BudgetSpent)
    overload = bring_up_cpu.describe_overload() if timed_out else ""
    if overload:
        raise NoVerdict(explain_overload(overload, error.args[0])) from error
    if settings.is_reference:
        add_diagnosis(stack, error)
        return

    if isinstance(error, DefinitionsRejected):
        raise blame_configuration(error, findings=(), diagnosis=Diagnosis()) from None
    without_vip = replace(stack.topology, vip=None)
    findings = check_stack(without_vip, stack.config_files, settings.version, stack.imported)
    raise blame_configuration(error, findings, stack.diagnose(error.symptoms, error.hosts)) from error


def _tear_down(request: pytest.FixtureRequest, stack: ManagedStack, settings: Settings, journal: Journal) -> None:
    """Save the timeline, and remove or keep the stack."""
    config = request.config
    run = config.stash[RUN]
    interrupts = config.stash.get(CLEAN_STOP, None)
    if interrupts is not None:
        interrupts.forget_deadline()
    journal.finalise(run.folder / "timeline.jsonl")

    failed = request.session.testsfailed > 0
    try:
        instructions = lifecycle.leave_or_keep(stack, settings, is_up=STACK in config.stash, failed=failed)
        if instructions:
            run.facts["kept"] = instructions
    finally:
        if not is_disposable(settings):  # its description now has every change, and the final audit
            run.facts |= stack.describe_stack()
            allure_view.describe_stack(config, is_final=True)

    if interrupts is not None:
        interrupts.defers = False
        interrupts.check()  # raises an interrupt that was deferred during teardown


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """Note on every test how the files were adapted, so that no selection, shard or merge drops these notes."""
    if CONFIGURATION in item.config.stash and is_disposable(item.config.stash[SETTINGS]):
        add_notes(item, *item.config.stash[CONFIGURATION].site.notes)


def blame_configuration(error: StackNotUp, findings: Sequence[Finding], diagnosis: Diagnosis) -> InvariantNotUpheld:
    """Turn a failed bring-up into a failure of the user's configuration."""
    lint_findings = [finding for finding in findings if finding.file not in diagnosis.cleared]
    error_positions = {location.position for location in error.locations}
    suspects = [location for location in diagnosis.locations if location.position not in error_positions]

    failure = InvariantNotUpheld(f"this configuration does not come up: {error.args[0]}")
    failure.findings = diagnosis.findings
    failure.stack_not_up = True
    failure.locations = tuple(_rank_locations(error, suspects, lint_findings))
    return failure


def _rank_locations(error: StackNotUp, suspects: Sequence[Location], findings: Sequence[Finding]) -> Iterator[Location]:
    """Yield the lines to look at, the most likely cause first, with at most ``MAX_LINT_FINDINGS`` from the linter."""
    # First the lines on which the linter and the diagnosis agree.
    confirmed = [finding for finding in findings if _find_suspect_at(finding, suspects)]
    confirmed = confirmed[:MAX_LINT_FINDINGS]
    for finding in confirmed:
        yield _locate(finding, suspects)

    # Then the lines that the error names, and the rest of the diagnosis.
    yield from error.locations
    for suspect in suspects:
        if not any(_is_at(finding, suspect) for finding in confirmed):
            yield suspect

    # Last the other findings of the linter, which may be unrelated.
    others = _put_unchecked_last([finding for finding in findings if finding not in confirmed])
    room = MAX_LINT_FINDINGS - len(confirmed)
    for finding in others[:room]:
        yield _locate(finding, suspects=())


def _put_unchecked_last(findings: Sequence[Finding]) -> list[Finding]:
    checked = [finding for finding in findings if finding.severity != UNCHECKED]
    unchecked = [finding for finding in findings if finding.severity == UNCHECKED]
    return checked + unchecked


def _locate(finding: Finding, suspects: Sequence[Location]) -> Location:
    """Return a finding as a suspect line, with the advice of the suspect on the same line, if there is one."""
    suspect = _find_suspect_at(finding, suspects)
    _, _, short_path = finding.file.rpartition("/config/")
    return Location(
        file=short_path,
        line=finding.line or None,
        text=finding.text,
        fix=suspect.fix if suspect else CORRECT,
        rule=suspect.rule if suspect else "",
    )


def _find_suspect_at(finding: Finding, suspects: Sequence[Location]) -> Location | None:
    for suspect in suspects:
        if _is_at(finding, suspect):
            return suspect
    return None


def _is_at(finding: Finding, location: Location) -> bool:
    """Return whether both name the same line. The location may have only the end of the path."""
    is_same_file = f"/{finding.file}".endswith(f"/{location.file}")
    line = location.line or 0  # a finding about a whole file has line 0
    return is_same_file and finding.line == line
