"""The fixtures that lease the stack: ``rmq_stage`` for one test, ``rmq_observe`` for an experiment shared by tests.

A *lease* lends out the healthy stack as a ``Stage``. When it ends, it heals all faults, audits the stack and makes the
*safety checks*, such as that no confirmed message was lost. A fixture's teardown is too late to fail a test, so
``pytest_pyfunc_call`` wraps the test function in three layers. From the inside out:

1. ``_ending_lease`` ends the test's own lease, and chooses between the test's error and the lease's.
2. ``_run_test`` saves the evidence of a failure, or deselects a test whose fault was withheld.
3. ``_judging_safety`` adds the safety checks to the result.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Generator, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Any

import pytest

from pytest_rmqha.adapters import allure
from pytest_rmqha.backends.protocol import ManagedStack, RolloutControl
from pytest_rmqha.checkers.verdict import Outcome, Verdict, judge, recording
from pytest_rmqha.errors import (
    DiagnosedError,
    FaultWithheld,
    InvariantNotUpheld,
    NoVerdict,
    UnsupportedSetting,
    UserInputError,
)
from pytest_rmqha.execution.leasing import ENDS_THE_SESSION, explain_by_known_bugs
from pytest_rmqha.execution.observation import Observations, Observed, present, to_fault_outages
from pytest_rmqha.execution.overload import CLOCKS, describe_overload_so_far, excuse_time_limits
from pytest_rmqha.execution.safety import find_unreported
from pytest_rmqha.execution.scenario import open_stage, prepare_stack
from pytest_rmqha.execution.stated_load import carry_load, judge_load
from pytest_rmqha.experiment import get_declaration
from pytest_rmqha.lease import Stage
from pytest_rmqha.results.model import FAILED, WITHHELD, Reason
from pytest_rmqha.runs.records import Measured
from pytest_rmqha.session.agreement import get_objectives
from pytest_rmqha.session.clean_stop import CLEAN_STOP
from pytest_rmqha.session.config_base import read_deployed
from pytest_rmqha.session.inapplicable import deselect
from pytest_rmqha.session.markers import MARKS, Marks
from pytest_rmqha.session.mirroring import may_mirror
from pytest_rmqha.session.notes import CAMPAIGN, note_untested_power_cuts
from pytest_rmqha.session.output import allure_view, failure_evidence
from pytest_rmqha.session.recorder import PHASES, Phases, add_verdicts, classify, is_scenario, save_failures
from pytest_rmqha.session.sampling import reduce_queues
from pytest_rmqha.session.stack_fixture import CPU, STACK
from pytest_rmqha.session.stash import AGREEMENT, MEASURED, RUN, SETTINGS
from pytest_rmqha.workload.load import Load

MAX_REBUILDS = 2

STAGE: pytest.StashKey[Stage] = pytest.StashKey()
"""The stage of a test that has a lease of its own."""
_LEASE: pytest.StashKey[contextlib.AbstractContextManager[Stage]] = pytest.StashKey()
"""That lease. The fixture enters it, and the test's call phase ends it."""
CALL_ENDS_LEASE: pytest.StashKey[bool] = pytest.StashKey()
"""Set once the call phase has taken charge of ending the lease."""
OBSERVED: pytest.StashKey[Observed] = pytest.StashKey()
"""The observation of the test's own lease, or of the last experiment that it observed."""
_LATEST_STAGE: pytest.StashKey[Stage] = pytest.StashKey()
"""The stage that was last leased for the test, even if an interrupt has prevented its observation."""
_SAFETY: pytest.StashKey[list[Verdict]] = pytest.StashKey()
"""The safety checks that did not pass in the experiments that the test observes."""


@pytest.fixture(name="_rmq_stage")
def rmq_stage(request: pytest.FixtureRequest, rmq_stack: ManagedStack) -> Stage:
    """Lease the stack to one test. ``fixtures.rmq_stage`` delegates to this."""
    item = request.node
    _require_disks(item, rmq_stack)
    load = _get_load(item, item.function)
    leased = open_lease(item, rmq_stack, item.name, load)
    stage = leased.__enter__()
    item.stash[STAGE] = stage
    item.stash[_LEASE] = leased
    request.addfinalizer(lambda: _leave_uncalled(request, leased))
    return stage


def _require_disks(item: pytest.Item, stack: ManagedStack) -> None:
    """Deselect a test that needs disks if the stack has none, which is known only once it runs."""
    if "disks" not in item.stash[MARKS].requires:
        return
    if obstacle := stack.cluster.nodes[0].without_disk:
        note_untested_power_cuts(item.config, obstacle)
        deselect(item, f"requires disks: {obstacle}")


def _get_load(item: pytest.Item, function: object) -> Load | None:
    """Return the agreement's load if this test or experiment is declared to run under it."""
    return item.config.stash[AGREEMENT].load if get_declaration(function).under_load else None


def _leave_uncalled(request: pytest.FixtureRequest, leased: contextlib.AbstractContextManager[Stage]) -> None:
    """End the lease of a test that was never called, because another fixture failed or the session is ending."""
    if CALL_ENDS_LEASE in request.node.stash:
        return
    stop = request.config.stash.get(CLEAN_STOP, None)
    request.node.stash[STAGE].is_broken_off = True
    if stop is not None and stop.signal_count:
        leased.__exit__(KeyboardInterrupt, KeyboardInterrupt("the session ends"), None)
    else:
        leased.__exit__(None, None, None)


@pytest.hookimpl(wrapper=True)
def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> Generator[None, object, object]:
    """End the lease within the call phase, so that a stack that does not recover fails the scenario itself."""
    if is_scenario(pyfuncitem):
        allure_view.begin(pyfuncitem)
    with _judging_safety(pyfuncitem):
        return (yield from _run_test(pyfuncitem))


@contextlib.contextmanager
def _judging_safety(item: pytest.Item) -> Iterator[None]:
    """Add the lease's safety checks to the test's result. A failure replaces any outcome but another failure.

    The test runs first, because its own checks can name a more exact cause.
    """
    wants_safety_checks = MARKS in item.stash and item.stash[MARKS].safety_checks
    if not wants_safety_checks:
        yield
        if MARKS in item.stash:
            _judge_clocks(item)  # this one check applies even without the marker
        return

    try:
        yield
    except (*ENDS_THE_SESSION, pytest.exit.Exception):
        _save_safety_failures(item)
        raise
    except BaseException as error:  # pytest.fail does not derive from Exception
        _add_safety_failures(item, error)
        raise
    _judge_safety_verdicts(item, _find_unreported(item))


def _add_safety_failures(item: pytest.Item, error: BaseException) -> None:
    """Note the failed safety checks on the test's error. If that error is not a failure, raise them in its place."""
    failures = [verdict for verdict in _find_unreported(item) if verdict.outcome is Outcome.BROKEN]
    if classify(error) != FAILED:
        _judge_safety_verdicts(item, failures, cause=error)
    add_verdicts(item, failures)
    for verdict in failures:
        error.add_note(f"Also: {verdict}")


def _judge_clocks(item: pytest.Item) -> None:
    """Make the test undecided if a clock has stepped, because no time that it has judged can then be trusted."""
    verdicts = [verdict for verdict in _list_safety_verdicts(item) if verdict.checker == CLOCKS]
    _judge_safety_verdicts(item, verdicts)


def _save_safety_failures(item: pytest.Item) -> None:
    """Save the failed safety checks of an interrupted test, so that they still count."""
    verdicts = _list_safety_verdicts(item)
    if _LATEST_STAGE in item.stash:
        verdicts += [verdict for verdict in item.stash[_LATEST_STAGE].safety if verdict not in verdicts]
    save_failures(item, verdicts)


def _list_safety_verdicts(item: pytest.Item) -> list[Verdict]:
    """Return the safety checks that did not pass, in the test's own lease or in the experiments that it observes."""
    own = item.stash[STAGE].safety if STAGE in item.stash else ()
    return [*own, *item.stash.get(_SAFETY, ())]


def _find_unreported(item: pytest.Item) -> list[Verdict]:
    return find_unreported(_list_safety_verdicts(item), item.stash.get(PHASES, Phases()).verdicts)


def _judge_safety_verdicts(item: pytest.Item, verdicts: Sequence[Verdict], cause: BaseException | None = None) -> None:
    """Record the verdicts on the test. Unless they pass, save the evidence and raise their error."""
    if not verdicts:
        return
    add_verdicts(item, verdicts)
    try:
        judge(*verdicts)
    except DiagnosedError as error:
        if observed := item.stash.get(OBSERVED, None):
            folder = item.config.stash[RUN].folder
            failure_evidence.save_for_experiment(item.config.stash[STACK], folder, observed.name, error, observed.began)
        raise error from cause


def _run_test(item: pytest.Function) -> Generator[None, object, object]:
    """Run the test and end its lease. Deselect it if its fault was withheld, and save the evidence if it fails."""
    try:
        with _ending_lease(item), excuse_time_limits(lambda: _describe_overload(item)):
            return (yield)
    except ENDS_THE_SESSION:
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
            _explain_failure(item.config, observed, error)
        raise


def _discard_outages(item: pytest.Item) -> None:
    """Remove the test's experiment from the chart of outages, which shows only tests with a result."""
    if observed := item.stash.get(OBSERVED, None):
        outages = item.config.stash[RUN].facts.get("outages", {})
        outages.pop(observed.name, None)


def _explain_failure(config: pytest.Config, observed: Observed, error: BaseException) -> None:
    """Save the experiment's evidence. If known RabbitMQ bugs explain the failure, raise one that says so."""
    stack = config.stash[STACK]
    folder = config.stash[RUN].folder
    bugs = failure_evidence.save_for_experiment(stack, folder, observed.name, error, observed.began, observed.ended)
    if bugs and isinstance(error, InvariantNotUpheld):
        explained = explain_by_known_bugs(stack, error, bugs)
        if explained is not error:
            raise explained from error


@dataclass
class _LeaseEnding:
    """How a test with a lease of its own has ended."""

    may_defer: bool
    """Whether a check that did not pass waits for the audit and the stated load."""
    deferred: DiagnosedError | None = None
    """The error of that check."""
    error: BaseException | None = None
    """Any other error of the test or of the lease."""
    is_over: bool = False
    """Whether the test ran to its end, or to the deferred check."""


@contextlib.contextmanager
def _ending_lease(item: pytest.Function) -> Iterator[None]:
    """End the test's own lease, if it has one, and give the test the result that a shared experiment would.

    A shared experiment is audited before its tests check anything. To match that, a check that does not pass is held
    back until the lease has ended.
    """
    if _LEASE not in item.stash:
        yield
        return

    stage = item.stash[STAGE]
    item.stash[CALL_ENDS_LEASE] = True
    ending = _LeaseEnding(may_defer=item.stash[MARKS].safety_checks or stage.load is not None)
    try:
        with contextlib.ExitStack() as leaving:
            leaving.push(item.stash[_LEASE])  # the fixture has entered it, so it is only exited here
            try:
                yield
            except DiagnosedError as error:
                if not (_is_finished_check(error, stage) and ending.may_defer):
                    raise
                ending.deferred = error
            ending.is_over = True
    except ENDS_THE_SESSION:
        raise
    except BaseException as error:  # pytest.fail does not derive from Exception
        ending.error = error

    _observe_own_lease(item, stage, ending)
    if worst := _choose_error(ending.deferred, ending.error):
        raise worst


def _is_finished_check(error: DiagnosedError, stage: Stage) -> bool:
    """Return whether the error comes from a check, and has not aborted a workload."""
    is_aborted = any(history.is_broken_off for history in stage.histories)
    return bool(error.verdicts) and not is_aborted


def _is_experiment_invalid(stage: Stage) -> bool:
    """Return whether the test's checks prove nothing: a fault missed, events are lacking, or the load fell short."""
    load_fell_short = stage.load and stage.load.problem
    return bool(stage.chaos.missed or stage.is_timeline_incomplete or load_fell_short)


def _observe_own_lease(item: pytest.Item, stage: Stage, ending: _LeaseEnding) -> None:
    """Present what happened under the lease, discard checks that prove nothing, and judge the stated load."""
    phases = item.stash.setdefault(PHASES, Phases())
    # A test that reached a verdict has got past its workload.
    observed = Observed.of(stage, result=None, error=None, is_over=ending.is_over or bool(phases.verdicts))
    item.stash[OBSERVED] = observed
    show(item, observed)

    if _is_experiment_invalid(stage) and ending.may_defer:
        # Discarding the checks hides no loss: the safety checks or the stated load still report it.
        phases.verdicts = ()
        phases.outcomes = []
        ending.deferred = None

    with recording() as verdicts:
        try:
            _judge_load(observed, ending.error)
        finally:
            add_verdicts(item, verdicts)


def _choose_error(deferred: BaseException | None, later: BaseException | None) -> BaseException | None:
    """Return the later error, unless only the deferred one is a failure of the stack. The other becomes a note."""
    if deferred is None or later is None:
        return later or deferred
    if classify(deferred) == FAILED and classify(later) != FAILED:
        worst = deferred
        other = later
    else:
        worst = later
        other = deferred
    worst.add_note(f"Also: {type(other).__name__}: {other}")
    return worst


def _judge_load(observed: Observed, error: BaseException | None) -> None:
    """Judge the stated load. If ``error`` says that the fault was withheld, only a loss counts."""
    if not observed.load:
        return
    try:
        judge_load(observed.load, observed.histories)
    except NoVerdict:
        if not isinstance(error, FaultWithheld):
            raise


def show(item: pytest.Item, observed: Observed) -> None:
    """Add an experiment's chart, ledger and figures to the test's reports."""
    run = item.config.stash[RUN]
    try:
        achieved = observed.load.achieved if observed.load else None
        item.stash[MEASURED] = replace(present(observed, run.folder), play=observed.name, load=achieved)
        run.facts.setdefault("outages", {})[observed.name] = to_fault_outages(observed.outages())
        item.user_properties += observed.properties()
        allure.write_performance(
            item.config.getoption("allure_report_dir", None), observed.name, observed.performance()
        )
    except Exception as error:  # a charting error must not hide the verdict
        problem = f"could not write the chart and ledger of {observed.name}: {type(error).__name__}: {error}"
        item.add_report_section("call", "rmqha", problem)


@pytest.fixture(scope="session")
def _rmq_observations() -> Observations:
    return Observations()


@pytest.fixture(name="_rmq_observe")
def rmq_observe(
    request: pytest.FixtureRequest, rmq_stack: ManagedStack, _rmq_observations: Observations
) -> Callable[[Callable[[Stage], Any]], Any]:
    """Return a function that runs each experiment once per session. ``fixtures.rmq_observe`` delegates to this."""

    def observe(play: Callable[[Stage], Any]) -> Any:
        _require_disks(request.node, rmq_stack)
        load = _get_load(request.node, play)
        variant = request.node.stash[MARKS].variant
        observed = _rmq_observations.of(play, lambda: open_lease(request.node, rmq_stack, play.__name__, load), variant)
        request.node.stash[OBSERVED] = observed
        request.node.stash.setdefault(_SAFETY, []).extend(observed.safety)
        show(request.node, observed)
        _judge_load(observed, observed.error)
        return observed.outcome()

    return observe


@contextlib.contextmanager
def open_lease(item: pytest.Item, stack: ManagedStack, name: str, load: Load | None) -> Iterator[Stage]:
    """Lease the stack for an experiment of this test, with ``load`` running beside it."""
    config = item.config
    marks = item.stash[MARKS]
    if "rollout" in marks.requires:
        rollout = _start_rollout(config, stack)
    else:
        rollout = None
        make_ready(stack, marks)
        reduce_queues(item, stack)

    with open_stage(stack, config.stash[SETTINGS], name, marks.allowed_logs, is_loaded=load is not None) as stage:
        item.stash[_LATEST_STAGE] = stage
        _apply_agreement(config, stage)
        stage.may_mirror = "mirrors" in marks.requires or may_mirror(config, stack)
        stage.rollout = rollout
        stage.is_used_up = rollout is not None
        with carry_load(stage, load):
            yield stage


def _apply_agreement(config: pytest.Config, stage: Stage) -> None:
    """Give the stage the time limits and the losses that the user has agreed to."""
    stage.objectives = get_objectives(config)
    stage.lossy_queues = config.stash[AGREEMENT].lossy_queues
    stage.recovery_points = config.stash[AGREEMENT].recovery_points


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


def _start_rollout(config: pytest.Config, stack: ManagedStack) -> RolloutControl:
    try:
        return stack.start_rollout(read_deployed(config.stash[SETTINGS], stack.tested_configuration))
    except UserInputError as error:
        reason = f"the rollout was not tested, because the deployed files are unusable: {error}"
        raise UnsupportedSetting(reason) from None


def make_ready(stack: ManagedStack, marks: Marks) -> None:
    """Rebuild the cluster if it is dirty or the test requires a fresh one, and switch to the variant of the test."""
    if stack.failed_rebuilds >= MAX_REBUILDS:
        pytest.exit(
            f"rebuilding the stack failed {MAX_REBUILDS} times in a row; the remaining scenarios cannot run",
            returncode=pytest.ExitCode.TESTS_FAILED,
        )
    prepare_stack(stack, marks.variant, is_fresh=marks.fresh_cluster)
