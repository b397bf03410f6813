"""Ends the lease of a test that has one of its own, through ``rmq_stage``.

A *lease* lends out the healthy stack. When it ends, it heals all faults and audits the stack, which can fail. Both the
test and its lease can therefore raise an error, and this module chooses the one to report.
"""

from __future__ import annotations

import contextlib
from collections.abc import Generator, Iterator
from dataclasses import dataclass

import pytest

from pytest_rmqha.checkers.verdict import recording
from pytest_rmqha.errors import (
    DiagnosedError,
    RecordedNote,
    add_further_error,
    describe_error,
    get_further_errors,
)
from pytest_rmqha.execution.experiments.observation import Observed
from pytest_rmqha.execution.leasing import ENDS_THE_SESSION
from pytest_rmqha.plugin.lifecycle.clean_stop import CLEAN_STOP
from pytest_rmqha.plugin.markers import MARKS
from pytest_rmqha.plugin.runtest.observations import OBSERVED, judge_stated_load, report_observation
from pytest_rmqha.plugin.runtest.recorder import PHASES, Phases, add_verdicts, classify
from pytest_rmqha.results.model import FAILED
from pytest_rmqha.scenarios.stage import Stage

WANTS_LEASE: pytest.StashKey[bool] = pytest.StashKey()
"""Set once a test has asked for a lease of its own, even if that could not begin."""
STAGE: pytest.StashKey[Stage] = pytest.StashKey()
"""The stage of a test that has a lease of its own."""
LEASE: pytest.StashKey[contextlib.AbstractContextManager[Stage]] = pytest.StashKey()
"""That lease. The fixture enters it, and the test's call phase ends it."""
CALL_ENDS_LEASE: pytest.StashKey[bool] = pytest.StashKey()
"""Set once the call phase has taken charge of ending the lease."""


@dataclass
class _LeaseEnding:
    """How a test and its lease have ended."""

    deferred: DiagnosedError | None = None
    """The error of a check that did not pass, which was held back so that the lease could end normally."""
    error: BaseException | None = None
    """Any other error of the test or of the lease."""
    is_over: bool = False
    """Whether the test ran to its end, or to the deferred check."""


@contextlib.contextmanager
def end_lease_afterwards(item: pytest.Function) -> Iterator[None]:
    """End the test's own lease after the block, if it has one, and raise the error that the test is to report.

    An experiment that several tests share is audited before they check anything. To give this test the same result,
    a check that does not pass is held back until the lease has ended.
    """
    if LEASE not in item.stash:
        yield
        return
    stage = item.stash[STAGE]
    item.stash[CALL_ENDS_LEASE] = True
    has_later_checks = item.stash[MARKS].safety_checks or stage.load is not None

    ending = yield from _run_and_end_lease(item, stage, may_defer=has_later_checks)

    observed = _observe_lease(item, stage, ending)
    if _is_experiment_invalid(stage) and has_later_checks:
        # This hides no loss: the safety checks or the check of the background load still report it.
        stage.begin_disturbance()  # a repetition would retry the checks that are discarded here
        _discard_checks(item)
        ending.deferred = None
    _record_load_verdicts(item, observed, ending.error)
    if worst := _choose_error(ending.deferred, ending.error):
        raise worst


def _run_and_end_lease(item: pytest.Item, stage: Stage, *, may_defer: bool) -> Generator[None, None, _LeaseEnding]:
    """Yield while the test runs, and then end its lease. Only an error that ends the session is raised."""
    ending = _LeaseEnding()
    try:
        with contextlib.ExitStack() as exit_stack:
            exit_stack.push(item.stash[LEASE])  # the fixture has entered it, so it is only exited here
            try:
                yield
            except DiagnosedError as error:
                if not (_is_finished_check(error, stage) and may_defer):
                    raise
                ending.deferred = error
            ending.is_over = True
    except ENDS_THE_SESSION:
        raise
    except BaseException as error:  # pytest.fail does not derive from Exception
        ending.error = error
    return ending


def _is_finished_check(error: DiagnosedError, stage: Stage) -> bool:
    """Return whether the error comes from a check, and has not aborted a workload."""
    is_aborted = any(history.is_broken_off for history in stage.histories)
    return bool(error.verdicts) and not is_aborted


def _observe_lease(item: pytest.Item, stage: Stage, ending: _LeaseEnding) -> Observed:
    """Return what happened under the lease, and add it to the test's reports."""
    phases = item.stash.setdefault(PHASES, Phases())
    # A test that reached a verdict has got past its workload.
    observed = Observed.of(stage, result=None, error=None, is_over=ending.is_over or bool(phases.verdicts))
    item.stash[OBSERVED] = observed
    report_observation(item, observed)
    return observed


def _discard_checks(item: pytest.Item) -> None:
    phases = item.stash[PHASES]
    phases.verdicts = ()
    phases.outcomes = []


def _record_load_verdicts(item: pytest.Item, observed: Observed, error: BaseException | None) -> None:
    """Judge the background load, and keep its verdicts even if that raises an error."""
    with recording() as verdicts:
        try:
            judge_stated_load(observed, error)
        finally:
            add_verdicts(item, verdicts)


def _is_experiment_invalid(stage: Stage) -> bool:
    """Return whether the test's checks prove nothing: a fault missed, events are lacking, or the load fell short."""
    load_fell_short = stage.load and stage.load.problem
    return bool(stage.chaos.missed or stage.is_timeline_incomplete or load_fell_short)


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
    if other is deferred and not get_further_errors(other):  # it says no more than its recorded checks
        worst.add_note(RecordedNote(f"Also: {describe_error(other)}"))
    else:
        add_further_error(worst, "Also", other)
    return worst


def end_lease_if_uncalled(request: pytest.FixtureRequest, leased: contextlib.AbstractContextManager[Stage]) -> None:
    """End the lease of a test that was never called, because another fixture failed or the session is ending."""
    if CALL_ENDS_LEASE in request.node.stash:
        return
    stop = request.config.stash.get(CLEAN_STOP, None)
    request.node.stash[STAGE].is_broken_off = True
    if stop is not None and stop.signal_count:
        # An interrupted lease does not wait for the stack to recover.
        leased.__exit__(KeyboardInterrupt, KeyboardInterrupt("the session ends"), None)
    else:
        leased.__exit__(None, None, None)
