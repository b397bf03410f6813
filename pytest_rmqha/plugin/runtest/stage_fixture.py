"""The fixtures that lease the stack: ``rmq_stage`` for one test, ``rmq_observe`` for an experiment shared by tests.

A *lease* lends out the healthy stack as a ``Stage``. When it ends, it heals all faults, audits the stack and makes the
*safety checks*, such as that no confirmed message was lost. A fixture's teardown is too late to fail a test, so
``pytest_pyfunc_call`` wraps the test function in three layers. From the inside out:

1. ``end_lease_afterwards`` ends the test's own lease, and chooses between the test's error and the lease's.
2. ``_run_test`` saves the evidence of a failure, or deselects a test whose fault was withheld.
3. ``judge_safety_afterwards`` adds the safety checks to the result.

A feature may import this plugin before pytest loads it. This word prevents a warning: PYTEST_DONT_REWRITE
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Generator, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import TypeVar, cast

import pytest

from pytest_rmqha.backends.protocol import ManagedStack
from pytest_rmqha.checkers.verdict import recording
from pytest_rmqha.errors import FaultWithheld, InvariantNotUpheld
from pytest_rmqha.execution.client_access import set_default_queue_type
from pytest_rmqha.execution.experiments.companion import CompanionRun
from pytest_rmqha.execution.experiments.divergence import find_divergence
from pytest_rmqha.execution.experiments.experiment_runner import Observations
from pytest_rmqha.execution.experiments.observation import Observed
from pytest_rmqha.execution.leasing import ENDS_THE_SESSION, explain_by_known_bugs
from pytest_rmqha.execution.overload import describe_overload_so_far
from pytest_rmqha.execution.scenario import open_stage, prepare_stack
from pytest_rmqha.execution.shared_vhost import SharedVhost, VhostOptions
from pytest_rmqha.execution.stated_load import carry_load
from pytest_rmqha.faults.client import require_use
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.model.budgets import Budgets
from pytest_rmqha.model.findings.notes import NOT_TESTED, Note
from pytest_rmqha.model.load import Load
from pytest_rmqha.plan.selection.experiments import find_companion_test
from pytest_rmqha.plan.selection.tests import Marks
from pytest_rmqha.plugin import plain_tests
from pytest_rmqha.plugin.inputs import get_agreement, get_objectives
from pytest_rmqha.plugin.lifecycle import signals
from pytest_rmqha.plugin.lifecycle.mirroring import may_mirror
from pytest_rmqha.plugin.lifecycle.sampling import reduce_queues
from pytest_rmqha.plugin.lifecycle.stack_fixture import CPU, STACK
from pytest_rmqha.plugin.markers import MARKS, is_scenario
from pytest_rmqha.plugin.output import allure_view, failure_evidence
from pytest_rmqha.plugin.runtest.inapplicable import deselect
from pytest_rmqha.plugin.runtest.judgement import (
    LATEST_STAGE,
    LEASE,
    OBSERVED_SAFETY,
    STAGE,
    WANTS_LEASE,
    end_lease_afterwards,
    end_lease_if_uncalled,
    judge_safety_afterwards,
)
from pytest_rmqha.plugin.runtest.notes import CAMPAIGN, add_notes, describe_repetition, note_untested_power_cuts
from pytest_rmqha.plugin.runtest.observations import OBSERVED, judge_stated_load, report_observation
from pytest_rmqha.plugin.runtest.recorder import add_divergence, save_failures
from pytest_rmqha.plugin.runtest.repetition import allows_repetition
from pytest_rmqha.plugin.runtest.unfinished import report_early
from pytest_rmqha.plugin.stash import (
    INPUTS,
    MEASURED,
    RUN,
    SETTINGS,
    is_in_charge,
    list_scenario_tests,
)
from pytest_rmqha.plugin.unavailable import StackUnavailable
from pytest_rmqha.results.model import NO_DISKS, WITHHELD, Reason
from pytest_rmqha.results.runs.records import Measured
from pytest_rmqha.rules.definitions.missing_policies import find_unjudged_queues
from pytest_rmqha.scenarios.checks import Diagnoser, make_diagnoser
from pytest_rmqha.scenarios.experiment import get_declaration
from pytest_rmqha.scenarios.leased_stack import require_disposable
from pytest_rmqha.scenarios.new_queues import await_new_queues
from pytest_rmqha.scenarios.oracle import Oracle
from pytest_rmqha.scenarios.stage import Stage

T = TypeVar("T")
MAX_REBUILDS = 2
NO_ORDINARY_CLIENTS = "clients without timers of their own, whose quorum queue needs three brokers"
SHARED_VHOSTS: pytest.StashKey[list[SharedVhost]] = pytest.StashKey()
"""The vhosts of ``rmq_vhost_factory`` that are open."""


@pytest.fixture(name="_rmq_stage")
def rmq_stage(request: pytest.FixtureRequest, rmq_stack: ManagedStack) -> Stage:
    """Lease the stack to one test. ``fixtures.rmq_stage`` delegates to this."""
    item = request.node
    _require_disks(item, rmq_stack)
    if not is_in_charge(item.config):
        plain_tests.skip_unless_requirements_are_met(item)  # a fetched image may have changed the release series
    item.stash[WANTS_LEASE] = True
    leased = _lease_for(item.function, item.name, request, rmq_stack)
    stage = leased.__enter__()
    item.stash[STAGE] = stage
    item.stash[LEASE] = leased
    request.addfinalizer(lambda: end_lease_if_uncalled(request, leased))
    return stage


@contextlib.contextmanager
def open_shared_vhost(config: pytest.Config, stack: ManagedStack, options: VhostOptions) -> Iterator[SharedVhost]:
    """Open a vhost that outlasts the leases, on a stack that no earlier test has left dirty."""
    _repair_stack(config, stack)
    vhost = SharedVhost(stack, options)
    with vhost.open():
        _get_shared_vhosts(config).append(vhost)
        try:
            yield vhost
        finally:
            _get_shared_vhosts(config).remove(vhost)


@pytest.hookimpl(specname="pytest_runtest_setup")
def pytest_repair_shared_vhosts(item: pytest.Item) -> None:
    """Give a test of a long-lived application a working stack, even if it takes no lease."""
    uses_factory = "rmq_vhost_factory" in getattr(item, "fixturenames", ())
    if uses_factory and STACK in item.config.stash and _get_shared_vhosts(item.config):
        _repair_stack(item.config, item.config.stash[STACK])


def _get_shared_vhosts(config: pytest.Config) -> list[SharedVhost]:
    return config.stash.setdefault(SHARED_VHOSTS, [])


def _repair_stack(config: pytest.Config, stack: ManagedStack) -> None:
    if stack.needs_rebuild:
        if not is_in_charge(config):
            _require_repairable(stack)
        make_ready(stack, Marks())
    _restore_shared_vhosts(config)


def _restore_shared_vhosts(config: pytest.Config) -> None:
    for vhost in _get_shared_vhosts(config):
        vhost.restore()


def _await_shared_queues(config: pytest.Config, stage: Stage, fault: Fault) -> None:
    for vhost in _get_shared_vhosts(config):
        await_new_queues(vhost.cluster, stage.chaos, fault)


def _require_use_of_shared_links(config: pytest.Config, stage: Stage) -> None:
    for vhost in _get_shared_vhosts(config):
        if vhost.options.with_link:
            require_use(vhost.link, stage.chaos.confirmed)


def _require_disks(item: pytest.Item, stack: ManagedStack) -> None:
    """Leave a test that needs disks open if the stack has none, which is known only once it runs."""
    if "disks" not in item.stash[MARKS].requires:
        return
    if obstacle := stack.cluster.nodes[0].without_disk:
        note_untested_power_cuts(item.config, obstacle)
        deselect(item, Reason(f"requires disks: {obstacle}", NO_DISKS))


def _get_load(item: pytest.Item, function: object) -> Load | None:
    """Return the agreement's load if this test or experiment is declared to run under it."""
    load = get_agreement(item.config).load
    declaration = get_declaration(function)
    if load is None or not declaration.under_load:
        return None
    return replace(load, backlog=0) if declaration.places_backlog else load


@pytest.hookimpl(wrapper=True)
def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> Generator[None, object, object]:
    """End the lease within the call phase, so that a stack that does not recover fails the scenario itself."""
    if is_scenario(pyfuncitem):
        allure_view.begin(pyfuncitem)
    try:
        with judge_safety_afterwards(pyfuncitem):
            return (yield from _run_test(pyfuncitem))
    except (Exception, pytest.fail.Exception):
        _show_faults_and_logs(pyfuncitem)
        raise


def _show_faults_and_logs(item: pytest.Item) -> None:
    """Add a section to the failure of an ordinary test. A scenario has these in the reports of its run."""
    observed = item.stash.get(OBSERVED, None)
    if observed is None or is_scenario(item):
        return
    folder = item.config.stash[RUN].folder
    text = failure_evidence.describe_faults_and_logs(folder, observed.name, observed.events, observed.began)
    item.add_report_section("call", "rmqha", text)


def _run_test(item: pytest.Function) -> Generator[None, object, object]:
    """Run the test and end its lease. Deselect it if its fault was withheld, and save the evidence if it fails."""
    try:
        with end_lease_afterwards(item), recording(describe_overload=partial(_describe_overload, item)):
            return (yield)
    except (*ENDS_THE_SESSION, pytest.skip.Exception):
        raise
    except FaultWithheld as withheld:
        needs_rebuild = item.config.stash[STACK].needs_rebuild
        has_further_errors = hasattr(withheld, "__notes__")
        if needs_rebuild or has_further_errors:
            raise
        _discard_outages(item)
        deselect(item, Reason(withheld.args[0], WITHHELD))
    except BaseException as error:  # pytest.fail does not derive from Exception
        if observed := item.stash.get(OBSERVED, None):
            _explain_failure(item, observed, error)
        raise


def _discard_outages(item: pytest.Item) -> None:
    """Remove the test's experiment from the chart of outages, which shows only tests with a result."""
    if observed := item.stash.get(OBSERVED, None):
        outages = item.config.stash[RUN].facts.get("outages", {})
        outages.pop(observed.name, None)


def _explain_failure(item: pytest.Item, observed: Observed, error: BaseException) -> None:
    """Save the experiment's evidence. If known RabbitMQ bugs explain the failure, raise one that says so."""
    stack = item.config.stash[STACK]
    folder = item.config.stash[RUN].folder
    bugs = failure_evidence.save_for_experiment(
        stack, folder, observed.name, error, since=observed.began, until=observed.ended
    )
    if bugs and isinstance(error, InvariantNotUpheld):
        explained = explain_by_known_bugs(stack, error, bugs)
        if explained is not error:
            raise explained from error
    add_divergence(item, find_divergence(bugs, stack.series))


@pytest.fixture(scope="session")
def _rmq_observations() -> Observations:
    return Observations()


@pytest.fixture(name="_rmq_observe")
def rmq_observe(request: pytest.FixtureRequest, rmq_stack: ManagedStack, _rmq_observations: Observations) -> Observer:
    """Return the test's observer. ``fixtures.rmq_observe`` delegates to this."""
    return Observer(request, rmq_stack, _rmq_observations)


@dataclass(frozen=True, repr=False)
class Observer(Oracle):
    """Runs each experiment once per session. Its limits and checks are those for the one that it returned last."""

    _request: pytest.FixtureRequest
    _stack: ManagedStack
    _observations: Observations

    def __call__(self, play: Callable[[Stage], T]) -> T:
        item = self._request.node
        _require_disks(item, self._stack)
        variant = item.stash[MARKS].variant
        lease = partial(_lease_for, play, play.__name__, self._request, self._stack)
        with recording(deferred=None):  # its failure must reach every test that observes it
            observed = self._observations.of(play, lease, variant, may_repeat=partial(allows_repetition, item))
        if observed.first_error:
            add_notes(item, describe_repetition(observed.name, observed.first_error))
        item.stash[OBSERVED] = observed
        item.stash.setdefault(OBSERVED_SAFETY, []).extend(observed.safety)
        report_observation(item, observed)
        judge_stated_load(observed, observed.error)
        return cast("T", observed.outcome())

    @property
    def faults(self) -> Sequence[Fault]:
        observed = self._request.node.stash.get(OBSERVED, None)
        return observed.faults if observed else ()

    @property
    def budget(self) -> Budgets:
        return cast("Budgets", self._request.getfixturevalue("rmq_budget"))

    @property
    def diagnose(self) -> Diagnoser:
        return make_diagnoser(self._stack)


@contextlib.contextmanager
def _lease_for(function: object, name: str, request: pytest.FixtureRequest, stack: ManagedStack) -> Iterator[Stage]:
    """Lease the stack to a test or an experiment, with the load and the companion that it declares."""
    has_faults = get_declaration(function).faults != ()
    with open_lease(request.node, stack, name, _get_load(request.node, function), has_faults=has_faults) as stage:
        if companion_run := _prepare_companion(function, stage, request, stack):
            stage.sharing = companion_run
        yield stage


def _prepare_companion(
    function: object, lead: Stage, request: pytest.FixtureRequest, stack: ManagedStack
) -> CompanionRun | None:
    """Return the run of the function's companion, if a selected test has yet to observe it."""
    companion = get_declaration(function).companion
    config = request.config
    if companion is None or not config.stash[INPUTS].may_share_faults:
        return None
    planned = find_companion_test(function, request.node.stash[MARKS].variant, list_scenario_tests(config))
    if planned is None:
        return None
    test = next(item for item in request.session.items if item.nodeid == planned.nodeid)
    observations: Observations = request.getfixturevalue("_rmq_observations")
    variant = test.stash[MARKS].variant
    if observations.has(companion.experiment, variant):
        return None

    def record(observed: Observed) -> None:
        observations.add(companion.experiment, variant, observed)
        save_failures(test, observed.safety, observed.error)  # the session may end before that test runs

    return CompanionRun(
        lead,
        companion,
        open_lease=partial(_open_companion_lease, test, stack, companion.experiment.__name__),
        record=record,
    )


@contextlib.contextmanager
def _open_companion_lease(item: pytest.Item, stack: ManagedStack, name: str) -> Iterator[Stage]:
    with _open_stage_of(item, stack, name, is_loaded=False) as stage:
        _add_ordinary_clients(item, stage)
        yield stage


@contextlib.contextmanager
def open_lease(
    item: pytest.Item, stack: ManagedStack, name: str, load: Load | None, *, has_faults: bool = True
) -> Iterator[Stage]:
    """Lease the stack for an experiment of this test, with ``load`` running beside it."""
    config = item.config
    marks = item.stash[MARKS]
    if not is_in_charge(config):
        _prepare_plain_lease(config, stack)
    rollout = config.hook.pytest_rmqha_start_change(item=item, stack=stack)
    if rollout is None:
        make_ready(stack, marks)
        _restore_shared_vhosts(config)
        reduce_queues(item, stack)

    with _open_stage_of(item, stack, name, is_loaded=load is not None) as stage:
        stage.rollout = rollout
        if rollout is not None:
            stage.request_rebuild()
        elif has_faults:
            _add_ordinary_clients(item, stage)
        excess = config.stash[INPUTS].gate.explain_excess_connections(load.connections) if load else ""
        with carry_load(stage, load, excess):
            yield stage


def _prepare_plain_lease(config: pytest.Config, stack: ManagedStack) -> None:
    """Take the signals for this test. If the stack is beyond repair, end the test, where a run would end as a whole."""
    signals.defer_to_safe_points(config)
    _require_repairable(stack)


def _require_repairable(stack: ManagedStack) -> None:
    if _is_beyond_repair(stack):
        raise StackUnavailable(f"Rebuilding the RabbitMQ stack failed {MAX_REBUILDS} times: see the earlier errors")


def _is_beyond_repair(stack: ManagedStack) -> bool:
    return stack.disposable is not None and stack.disposable.failed_rebuilds >= MAX_REBUILDS


@contextlib.contextmanager
def _open_stage_of(item: pytest.Item, stack: ManagedStack, name: str, *, is_loaded: bool) -> Iterator[Stage]:
    """Lease the stack as it is, on the terms of the test's markers and of the agreement."""
    config = item.config
    marks = item.stash[MARKS]
    with open_stage(stack, config.stash[SETTINGS], name, marks.allowed_logs, is_loaded=is_loaded) as stage:
        item.stash[LATEST_STAGE] = stage
        stage.lease.report_early = partial(report_early, item, stage)
        _apply_agreement(config, stage)
        stage.stated_limits = marks.budgets
        stage.lossy_queues += find_unjudged_queues(stack.configuration, stack.series)
        stage.may_mirror = "mirrors" in marks.requires or may_mirror(config, stack)
        if marks.vhost_like is not None:
            require_disposable(stack.disposable).copy_policies(marks.vhost_like, stage.cluster.vhost)
        if marks.default_queue_type is not None:
            set_default_queue_type(stage.cluster, marks.default_queue_type)
        if not is_scenario(item):
            stage.chaos.before_injection.append(partial(await_new_queues, stage.cluster, stage.chaos))
            stage.chaos.before_injection.append(partial(_await_shared_queues, config, stage))
        stage.clean_up.callback(_require_use_of_shared_links, config, stage)
        yield stage


def _add_ordinary_clients(item: pytest.Item, stage: Stage) -> None:
    """Let ordinary clients witness the faults, if the test asks for them."""
    if not item.stash[MARKS].ordinary_clients or stage.ordinary_clients is None:
        return
    if stage.ordinary_clients.are_possible:
        stage.ordinary_clients.declare()
    else:
        add_notes(item, Note(NOT_TESTED, NO_ORDINARY_CLIENTS))


def _apply_agreement(config: pytest.Config, stage: Stage) -> None:
    """Give the stage the time limits, the load and the losses that the user has agreed to."""
    agreement = get_agreement(config)
    stage.objectives = get_objectives(config)
    stage.agreed_load = agreement.load
    stage.lossy_queues = agreement.lossy_queues
    stage.recovery_points = agreement.recovery_points


def _describe_overload(item: pytest.Item) -> str:
    """Return why the test's time limits cannot be judged, or "". After a loss, nothing is excused."""
    if observed := item.stash.get(OBSERVED, None):
        lost_messages = item.stash.get(MEASURED, Measured()).lost
        return "" if lost_messages else observed.overload
    if stage := item.stash.get(STAGE, None):
        return describe_overload_so_far(stage)
    # A test without a lease is exposed to the load of the whole run. A campaign excuses each episode by itself.
    is_watched = CPU in item.config.stash and CAMPAIGN not in item.stash
    return item.config.stash[CPU].describe_overload() if is_watched else ""


def make_ready(stack: ManagedStack, marks: Marks) -> None:
    """Rebuild the cluster if it is dirty or the test requires a fresh one, and switch to the variant of the test."""
    if _is_beyond_repair(stack):
        pytest.exit(
            f"rebuilding the stack failed {MAX_REBUILDS} times in a row; the remaining scenarios cannot run",
            returncode=pytest.ExitCode.TESTS_FAILED,
        )
    prepare_stack(stack, marks.variant, is_fresh=marks.fresh_cluster)
