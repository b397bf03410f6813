"""Hands a test to the judge of safety (``execution.judge``), and records on the test what that has decided.

With ``rmq_stage``, a test has a *lease* of its own. With ``rmq_observe``, it observes experiments that had one each.
When a lease ends, it heals all faults, audits the stack and makes the safety checks.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

import pytest

from pytest_rmqha.checkers.verdict import recording
from pytest_rmqha.errors import DiagnosedError
from pytest_rmqha.execution.experiments.divergence import find_divergence
from pytest_rmqha.execution.experiments.observation import Observed
from pytest_rmqha.execution.judge import Judge, LeaseEnding
from pytest_rmqha.execution.leasing import ENDS_THE_SESSION
from pytest_rmqha.model.findings.verdict import Verdict
from pytest_rmqha.plugin.inputs import compares_failures
from pytest_rmqha.plugin.lifecycle.clean_stop import CLEAN_STOP
from pytest_rmqha.plugin.lifecycle.stack_fixture import STACK
from pytest_rmqha.plugin.markers import MARKS, is_scenario
from pytest_rmqha.plugin.output import failure_evidence
from pytest_rmqha.plugin.runtest.error_record import classify
from pytest_rmqha.plugin.runtest.observations import OBSERVED, ORDINARY_VERDICTS, judge_stated_load, report_observation
from pytest_rmqha.plugin.runtest.recorder import PHASES, Phases, add_divergence, add_verdicts, save_failures
from pytest_rmqha.plugin.runtest.unfinished import keep_early_failures, save_interrupted
from pytest_rmqha.plugin.stash import RUN
from pytest_rmqha.scenarios.catalogue import PROMISE
from pytest_rmqha.scenarios.stage import Stage

WANTS_LEASE: pytest.StashKey[bool] = pytest.StashKey()
"""Set once a test has asked for a lease of its own, even if that could not begin."""
STAGE: pytest.StashKey[Stage] = pytest.StashKey()
"""The stage of a test that has a lease of its own."""
LEASE: pytest.StashKey[contextlib.AbstractContextManager[Stage]] = pytest.StashKey()
"""That lease. The fixture enters it, and the test's call phase ends it."""
CALL_ENDS_LEASE: pytest.StashKey[bool] = pytest.StashKey()
"""Set once the call phase has taken charge of ending the lease."""
LATEST_STAGE: pytest.StashKey[Stage] = pytest.StashKey()
"""The stage that was last leased for the test, even if an interrupt has prevented its observation."""
OBSERVED_SAFETY: pytest.StashKey[list[Verdict]] = pytest.StashKey()
"""The safety checks that did not pass in the experiments that the test observes."""


def _make_judge(item: pytest.Item) -> Judge:
    return Judge(
        has_safety_checks=item.stash[MARKS].safety_checks,
        compares_failures=compares_failures(item.config),
        classify=classify,
    )


@contextlib.contextmanager
def end_lease_afterwards(item: pytest.Function) -> Iterator[None]:
    """End the test's own lease after the block, if it has one, and raise the error that the test is to report.

    The test may take its lease within the block, with ``getfixturevalue``.
    """
    raised = None
    try:
        yield
    except BaseException as error:  # pytest.fail does not derive from Exception
        if LEASE not in item.stash:
            raise
        raised = error
    if LEASE not in item.stash:
        return

    stage = item.stash[STAGE]
    item.stash[CALL_ENDS_LEASE] = True
    ending = _make_judge(item).end_lease(item.stash[LEASE], stage, raised)

    observed = _observe_lease(item, stage, ending)
    if ending.are_checks_void:
        _discard_checks(item)
    _record_load_verdicts(item, observed, ending.error)
    if ending.worst is not None:
        raise ending.worst


def _observe_lease(item: pytest.Item, stage: Stage, ending: LeaseEnding) -> Observed:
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


def end_lease_if_uncalled(request: pytest.FixtureRequest, leased: contextlib.AbstractContextManager[Stage]) -> None:
    """End the lease of a test that was never called, because another fixture failed or the session is ending."""
    if CALL_ENDS_LEASE in request.node.stash:
        return
    stop = request.config.stash.get(CLEAN_STOP, None)
    request.node.stash[STAGE].lease.is_broken_off = True
    if stop is not None and stop.signal_count:
        # An interrupted lease does not wait for the stack to recover.
        leased.__exit__(KeyboardInterrupt, KeyboardInterrupt("the session ends"), None)
    else:
        leased.__exit__(None, None, None)


@contextlib.contextmanager
def judge_safety_afterwards(item: pytest.Item) -> Iterator[None]:
    """Add the safety checks of the test's leases to its result, however the block ends."""
    if MARKS not in item.stash:
        yield
        return

    try:
        yield
    except (*ENDS_THE_SESSION, pytest.exit.Exception) as interrupt:
        _save_what_was_seen(item, interrupt)
        raise
    except BaseException as error:  # pytest.fail does not derive from Exception
        _conclude(item, error)
        keep_early_failures(item)
        raise
    _conclude(item, error=None)


def _conclude(item: pytest.Item, error: BaseException | None) -> None:
    """Record the judgement on a test that has raised ``error``, or none. If it has an error of its own, raise that."""
    ordinary = item.stash.get(ORDINARY_VERDICTS, [])
    reported = item.stash.get(PHASES, Phases()).verdicts
    judgement = _make_judge(item).conclude(_list_safety_verdicts(item), error, ordinary=ordinary, reported=reported)
    if judgement.verdicts:
        add_verdicts(item, judgement.verdicts)
    if judgement.error is not None:
        _save_evidence(item, judgement.error)
        raise judgement.error from error


def _list_safety_verdicts(item: pytest.Item) -> list[Verdict]:
    """Return the safety checks that did not pass, in the test's own lease or in the experiments that it observes."""
    own = item.stash[STAGE].lease.safety if STAGE in item.stash else ()
    return [*own, *item.stash.get(OBSERVED_SAFETY, ())]


def _save_what_was_seen(item: pytest.Item, interrupt: BaseException) -> None:
    """Save the failures of an interrupted test, so that they still count. A demonstration's outage is intended."""
    marks = item.stash[MARKS]
    stage = item.stash.get(LATEST_STAGE, None)
    safety: list[Verdict] = []
    if marks.safety_checks:
        safety = [*_list_safety_verdicts(item), *item.stash.get(ORDINARY_VERDICTS, ())]
        safety += stage.lease.safety if stage else ()
    if is_scenario(item) and marks.kind == PROMISE:
        save_interrupted(item, stage, interrupt, safety)
    else:
        save_failures(item, safety)


def _save_evidence(item: pytest.Item, error: DiagnosedError) -> None:
    """Save the logs of the test's experiment, and note a diverged queue that they show."""
    if observed := item.stash.get(OBSERVED, None):
        stack = item.config.stash[STACK]
        folder = item.config.stash[RUN].folder
        bugs = failure_evidence.save_for_experiment(
            stack, folder, observed.name, error, since=observed.began, until=observed.ended
        )
        add_divergence(item, find_divergence(bugs, stack.series))
