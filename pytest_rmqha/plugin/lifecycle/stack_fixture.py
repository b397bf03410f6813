"""The session's stack: started for the first scenario that needs it, and removed or kept at the end.

``testing.run`` may import this plugin before pytest loads it. This word prevents a warning: PYTEST_DONT_REWRITE
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from typing import NoReturn

import pytest

from pytest_rmqha.backends.choice import get_backend, is_disposable
from pytest_rmqha.backends.common.files import load_configuration
from pytest_rmqha.backends.protocol import ManagedStack
from pytest_rmqha.base.timeline import Journal
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.errors import (
    HarnessError,
    MissingImages,
    StackNotUp,
    UnsupportedSetting,
    UserInputError,
)
from pytest_rmqha.execution import lifecycle
from pytest_rmqha.execution.overload import CpuMonitor
from pytest_rmqha.model.findings.difference import DifferenceKind, group_differences
from pytest_rmqha.model.findings.finding import Finding, format_each_once
from pytest_rmqha.model.findings.notes import ASSUMPTION, Note
from pytest_rmqha.model.topology import Topology
from pytest_rmqha.plugin import plain_tests
from pytest_rmqha.plugin.collection import resumed_run
from pytest_rmqha.plugin.lifecycle import signals
from pytest_rmqha.plugin.lifecycle.clean_stop import CLEAN_STOP
from pytest_rmqha.plugin.lifecycle.images import fetch_images
from pytest_rmqha.plugin.lifecycle.start_failure import explain_start_failure
from pytest_rmqha.plugin.output import allure_view, failure_evidence, live
from pytest_rmqha.plugin.output.status import LoadRates
from pytest_rmqha.plugin.runtest.notes import add_notes, add_run_notes, follow_stack_notes, note_untested_power_cuts
from pytest_rmqha.plugin.stash import INPUTS, PREFLIGHT, RUN, SETTINGS, is_in_charge
from pytest_rmqha.plugin.unavailable import StackUnavailable
from pytest_rmqha.report.allure import allure
from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.report.wording.assumptions import describe_assumption
from pytest_rmqha.settings.settings import Settings
from pytest_rmqha.stack.readiness import read_script_results

STACK: pytest.StashKey[ManagedStack] = pytest.StashKey()
"""Set once the stack has reached steady state."""
CPU: pytest.StashKey[CpuMonitor] = pytest.StashKey()
"""Measures the load of the machine since the stack reached steady state."""


@pytest.fixture(scope="session", name="_rmq_stack")
def rmq_stack(request: pytest.FixtureRequest, rmq_settings: Settings, rmq_topology: Topology) -> Iterator[ManagedStack]:
    """Start the stack, and tear it down at the end of the session. ``fixtures.rmq_stack`` delegates to this."""
    config = request.config
    is_overridden = rmq_settings != config.stash[SETTINGS]
    plain_tests.prepare_stack(config)  # an image that it fetches can state another release series
    settings = rmq_settings if is_overridden else config.stash[SETTINGS]
    with signals.guard_stack(config):
        yield from _provide_stack(request, settings, rmq_topology)


def _provide_stack(request: pytest.FixtureRequest, settings: Settings, topology: Topology) -> Iterator[ManagedStack]:
    config = request.config
    run = config.stash[RUN]
    try:
        files = config.stash[INPUTS].files if INPUTS in config.stash else load_configuration(settings, topology)
        stack = _make_stack(config, settings, files)
    except UserInputError as error:
        _refuse(config, error)

    signals.defer_to_safe_points(config)
    began = time.monotonic()
    bring_up_cpu = CpuMonitor(files.queue_count)
    allure.write_categories(config.getoption("allure_report_dir", None))
    journal = Journal(stack.timeline, run.folder)

    try:
        _bring_up(config, stack, settings, began)
        config.stash[CPU] = CpuMonitor(files.queue_count)
        config.stash[STACK] = stack
        if obstacle := stack.cluster.nodes[0].without_disk:
            note_untested_power_cuts(config, obstacle)
        yield stack
    except UserInputError as error:
        _record_refusal(config, error)
        failure_evidence.save_for_start_up(stack, run.folder, error)
        _refuse(config, error)
    except HarnessError as error:
        failure_evidence.save_for_start_up(stack, run.folder, error)
        if isinstance(error, UnsupportedSetting) and is_in_charge(config):
            # End the session as undecided. Setting shouldstop would report an interrupt instead.
            request.session.shouldfail = "no scenario can run with this setting"
        if isinstance(error, StackNotUp):
            _record_keepalived_checks(config, stack)
            explain_start_failure(stack, settings, error, bring_up_cpu)
        raise
    except BaseException as error:
        is_starting = STACK not in config.stash
        if is_starting:
            failure_evidence.save_for_start_up(stack, run.folder, error)
        raise
    finally:
        _tear_down(request, stack, settings, journal)


def _refuse(config: pytest.Config, error: UserInputError) -> NoReturn:
    """End a run of scenarios, or else only the tests that need the stack."""
    if is_in_charge(config):
        pytest.exit(str(error), returncode=pytest.ExitCode.USAGE_ERROR)
    raise StackUnavailable(plain_tests.describe_problem(error)) from None


def _make_stack(config: pytest.Config, settings: Settings, files: Configuration) -> ManagedStack:
    """Create the stack. Its images can still be missing if a test has asked for it with ``getfixturevalue``."""
    run = config.stash[RUN]
    backend = get_backend(settings)
    try:
        return backend.make_stack(settings, files, run.name, run.folder, _print_progress)
    except MissingImages as missing:
        fetch_images(config, settings, files.topology, missing)
    return backend.make_stack(settings, files, run.name, run.folder, _print_progress)


def _record_refusal(config: pytest.Config, error: UserInputError) -> None:
    """Record in the manifest the configuration lines that prevented the start."""
    lines = [f"{location.position}: error: {location.text}" for location in error.locations]
    config.stash[RUN].facts |= {"refused": lines, "refused_locations": error.locations}


def _record_inventions(config: pytest.Config) -> None:
    """Name in the reports what the copy makes up, and store what of that keeps the run from a verdict."""
    inputs = config.stash.get(INPUTS, None)
    if inputs is None:
        return
    for group in group_differences(inputs.inventions):
        description = describe_assumption(ENGLISH, group)
        add_run_notes(config, Note(ASSUMPTION, f"{description.statement} {description.command}".rstrip(". ")))
    if inputs.unconfirmed_inventions:
        config.stash[RUN].facts["unconfirmed"] = list(inputs.unconfirmed_inventions)


def _record_keepalived_checks(config: pytest.Config, stack: ManagedStack) -> None:
    """Record which checks pass in a copy before any fault. ``rmqha fix`` gives no other one power over the VIP."""
    if is_disposable(config.stash[SETTINGS]) and stack.vip is not None:
        facts = config.stash[RUN].facts
        results = read_script_results(stack.balancers)
        replaced = [part.subject for part in facts.get("missing_parts", []) if part.kind is DifferenceKind.CHECK]
        for own_results in results.values():  # what passes there is only a stand-in
            own_results.update(dict.fromkeys(own_results.keys() & replaced, False))
        facts["keepalived_checks"] = results


def _record_preflight(config: pytest.Config, warnings: list[Finding]) -> None:
    config.stash[PREFLIGHT] = warnings
    config.stash[RUN].facts["preflight"] = format_each_once(warnings)


def _print_progress(text: str) -> None:
    print(f"rmqha: {text}")


def _bring_up(config: pytest.Config, stack: ManagedStack, settings: Settings, began: float) -> None:
    """Start the stack, and record in the manifest what it consists of."""
    rates = LoadRates()
    stack.follow_load(rates.record)
    live.follow(config, stack.timeline, rates)

    run = config.stash[RUN]
    run.facts |= stack.describe_files()
    _record_inventions(config)
    follow_stack_notes(config, stack.notes)
    lifecycle.start(stack, settings, lambda warnings: _record_preflight(config, warnings))
    run.facts["bring_up_seconds"] = round(time.monotonic() - began, 1)
    run.facts |= stack.describe_stack(settings.app)
    _record_keepalived_checks(config, stack)

    resumed_run.refuse_another_stack(config)
    allure_view.describe_stack(config)


def _tear_down(request: pytest.FixtureRequest, stack: ManagedStack, settings: Settings, journal: Journal) -> None:
    """Save the timeline, and remove or keep the stack."""
    config = request.config
    run = config.stash[RUN]
    interrupts = config.stash[CLEAN_STOP]
    interrupts.forget_deadline()
    signals.defer_to_safe_points(config)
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

    interrupts.defers = False
    interrupts.check()  # raises an interrupt that was deferred during teardown


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """Note on every test how the files were adapted, so that no selection, shard or merge drops these notes."""
    if INPUTS in item.config.stash and is_disposable(item.config.stash[SETTINGS]):
        add_notes(item, *item.config.stash[INPUTS].files.site.notes)
