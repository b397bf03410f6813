"""Adds the safety checks to the result of a test that has the marker ``rmq_safety_checks``.

These checks, such as that no confirmed message was lost, are made after each experiment, whatever its tests assert.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence
from dataclasses import replace

import pytest

from pytest_rmqha.checkers.deferral import to_unfinished
from pytest_rmqha.checkers.messages.delivery import ACCOUNTED_FOR, AT_RISK
from pytest_rmqha.checkers.verdict import judge
from pytest_rmqha.errors import (
    UNCHECKED_REST,
    DiagnosedError,
    NoVerdict,
    RecordedNote,
    add_further_error,
    get_further_errors,
)
from pytest_rmqha.execution.experiments.divergence import find_divergence
from pytest_rmqha.execution.leasing import ENDS_THE_SESSION
from pytest_rmqha.execution.overload import CLOCKS
from pytest_rmqha.execution.safety import find_unreported
from pytest_rmqha.model.findings.verdict import RECOVERS, SAFETY_IS_CHECKED, Outcome, Verdict
from pytest_rmqha.plugin.inputs import compares_failures
from pytest_rmqha.plugin.lifecycle.stack_fixture import STACK
from pytest_rmqha.plugin.markers import MARKS
from pytest_rmqha.plugin.output import failure_evidence
from pytest_rmqha.plugin.runtest.observations import OBSERVED, ORDINARY_VERDICTS
from pytest_rmqha.plugin.runtest.own_lease import STAGE
from pytest_rmqha.plugin.runtest.recorder import (
    PHASES,
    Phases,
    add_divergence,
    add_verdicts,
    classify,
    save_failures,
)
from pytest_rmqha.plugin.stash import RUN
from pytest_rmqha.results.model import FAILED, SKIPPED
from pytest_rmqha.scenarios.stage import Stage

LATEST_STAGE: pytest.StashKey[Stage] = pytest.StashKey()
"""The stage that was last leased for the test, even if an interrupt has prevented its observation."""
OBSERVED_SAFETY: pytest.StashKey[list[Verdict]] = pytest.StashKey()
"""The safety checks that did not pass in the experiments that the test observes."""
UNEXPLAINED_BY_FAILURE = (ACCOUNTED_FOR, AT_RISK, CLOCKS)
"""If one of these checks is undecided, that is not because a failure has ended the test or left a queue unreadable."""


@contextlib.contextmanager
def judge_safety_afterwards(item: pytest.Item) -> Iterator[None]:
    """Add the lease's safety checks to the test's result. A failure replaces any outcome but another failure.

    The test runs first, because its own checks can name a more exact cause.
    """
    wants_safety_checks = MARKS in item.stash and item.stash[MARKS].safety_checks
    if not wants_safety_checks:
        yield
        if MARKS in item.stash:
            _judge_clocks(item)  # this one check applies even without the marker
            ordinary_verdicts = item.stash.get(ORDINARY_VERDICTS, [])  # these have a marker of their own
            _judge_safety_verdicts(item, ordinary_verdicts)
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
    """Note the safety checks on the test's error. If that error is not a failure, raise failed ones in its place."""
    unreported = _find_unreported(item)
    failures = [verdict for verdict in unreported if verdict.outcome is Outcome.BROKEN]
    undecided = [verdict for verdict in unreported if verdict.outcome is Outcome.UNDECIDED]
    if compares_failures(item.config) and classify(error) != SKIPPED:
        # The test's own result may be known, and must not hide a missing verdict.
        add_verdicts(item, [_attribute_to_failure(verdict, error) for verdict in undecided])
    for verdict in undecided:
        error.add_note(RecordedNote(f"Also: {verdict}"))
    if classify(error) != FAILED:
        _judge_safety_verdicts(item, failures, cause=error)
    add_verdicts(item, failures)
    for verdict in failures:
        error.add_note(RecordedNote(f"Also: {verdict}"))


def _attribute_to_failure(verdict: Verdict, error: BaseException) -> Verdict:
    """Rename an undecided check that the test's failure explains. The comparison then reports it as not guarded."""
    if _has_aborted_test(error) and verdict.checker not in UNEXPLAINED_BY_FAILURE:
        return replace(verdict, checker=SAFETY_IS_CHECKED)
    return verdict


def _has_aborted_test(error: BaseException) -> bool:
    """Return whether a failure has ended the test early, or left the stack unreadable."""
    if classify(error) != FAILED:
        return False
    return not isinstance(error, DiagnosedError) or (not error.verdicts and error.check in ("", RECOVERS))


def _judge_clocks(item: pytest.Item) -> None:
    """Make the test undecided if a clock has stepped, because no time that it has judged can then be trusted."""
    verdicts = [verdict for verdict in _list_safety_verdicts(item) if verdict.checker == CLOCKS]
    _judge_safety_verdicts(item, verdicts)


def _save_safety_failures(item: pytest.Item) -> None:
    """Save the failed safety checks of an interrupted test, so that they still count."""
    verdicts = _list_safety_verdicts(item)
    if LATEST_STAGE in item.stash:
        verdicts += [verdict for verdict in item.stash[LATEST_STAGE].safety if verdict not in verdicts]
    save_failures(item, verdicts)


def _list_safety_verdicts(item: pytest.Item) -> list[Verdict]:
    """Return the safety checks that did not pass, in the test's own lease or in the experiments that it observes."""
    own = item.stash[STAGE].safety if STAGE in item.stash else ()
    return [*own, *item.stash.get(OBSERVED_SAFETY, ()), *item.stash.get(ORDINARY_VERDICTS, ())]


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
            stack = item.config.stash[STACK]
            folder = item.config.stash[RUN].folder
            bugs = failure_evidence.save_for_experiment(
                stack, folder, observed.name, error, since=observed.began, until=observed.ended
            )
            add_divergence(item, find_divergence(bugs, stack.series))
        if isinstance(cause, Exception) and compares_failures(item.config):
            _keep_replaced_error(item, error, cause)
        raise error from cause


def _keep_replaced_error(item: pytest.Item, failure: DiagnosedError, replaced: Exception) -> None:
    """Record the error that has ended the test early, because the failure that replaces it may be known."""
    if isinstance(replaced, NoVerdict) and replaced.verdicts and not get_further_errors(replaced):
        return  # the test has run to its end, and its checks are recorded
    if verdict := to_unfinished(replaced):
        add_verdicts(item, [verdict])
    else:
        add_further_error(failure, UNCHECKED_REST, replaced)
