"""The one judge of safety: decides a scenario's result from how it has ended and from what its lease has found.

Every lease makes the safety checks (``execution.safety``), and leaves those that did not pass in ``stage.lease``. A
test, each test that observes a shared experiment, and a lease without pytest all get their result from these rules:

=====================  ===============================  =========================
the scenario has       a safety check has failed        one is only undecided
=====================  ===============================  =========================
passed                 it fails                         it is undecided
failed                 both failures count              a note on its error
ended in another way   it fails, in place of its error  a note on its error
=====================  ===============================  =========================

The judge knows nothing of pytest. Its caller records the verdicts that it returns, and raises the error.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace

from pytest_rmqha.checkers.deferral import to_unfinished
from pytest_rmqha.checkers.messages.delivery import ACCOUNTED_FOR, AT_RISK
from pytest_rmqha.checkers.verdict import judge
from pytest_rmqha.errors import (
    UNCHECKED_REST,
    DiagnosedError,
    InvariantNotUpheld,
    NoVerdict,
    RecordedNote,
    add_further_error,
    describe_error,
    get_further_errors,
)
from pytest_rmqha.execution.leasing import ENDS_THE_SESSION
from pytest_rmqha.execution.overload import CLOCKS
from pytest_rmqha.model.findings.verdict import RECOVERS, SAFETY_IS_CHECKED, Outcome, Verdict
from pytest_rmqha.results.model import FAILED, HARNESS, SKIPPED
from pytest_rmqha.scenarios.stage import Stage

UNEXPLAINED_BY_FAILURE = (ACCOUNTED_FOR, AT_RISK, CLOCKS)
"""If one of these checks is undecided, that is not because a failure has ended the test or left a queue unreadable."""


@dataclass(frozen=True)
class Judgement:
    """What the safety checks add to a scenario's result."""

    verdicts: Sequence[Verdict] = ()
    """To be recorded after the scenario's own."""
    error: DiagnosedError | None = None
    """To be raised in place of the scenario's own outcome. With None, that outcome stands."""


@dataclass(frozen=True, kw_only=True)
class LeaseEnding:
    """How a scenario and its own lease have ended."""

    error: BaseException | None
    """The error that aborted the scenario, or that of the lease."""
    worst: BaseException | None
    """The error to report: ``error``, or that of a check which did not pass. The other is a note on it."""
    is_over: bool
    """Whether the scenario ran to its end, or to such a check."""
    are_checks_void: bool
    """Whether the scenario's own checks prove nothing, and must be discarded."""


def _classify_without_pytest(error: BaseException) -> str:
    """Let only an interrupt or ``InvariantNotUpheld`` stand, because a caller relies on that class to see a loss."""
    return FAILED if isinstance(error, InvariantNotUpheld) or not isinstance(error, Exception) else HARNESS


@dataclass(frozen=True, kw_only=True)
class Judge:
    """The terms on which one scenario is judged. The defaults are those of a lease without pytest."""

    has_safety_checks: bool = True
    """False for a test without the marker ``rmq_safety_checks``."""
    compares_failures: bool = False
    """Whether the scenario's failure may be a known one, which must not excuse what it has left unchecked."""
    classify: Callable[[BaseException], str] = _classify_without_pytest
    """Returns the outcome that an error stands for, such as FAILED."""

    def end_lease(
        self, lease: contextlib.AbstractContextManager[Stage], stage: Stage, raised: BaseException | None
    ) -> LeaseEnding:
        """End the open ``lease`` of a scenario that has ``raised`` this error, or none. Only an interrupt is raised.

        An experiment that several tests share is audited before they check anything. To give this scenario the same
        result, a check that did not pass is held back, and the lease ends as if the scenario had passed.
        """
        has_later_checks = self.has_safety_checks or stage.load is not None
        is_deferred = has_later_checks and _is_finished_check(raised, stage)
        deferred = raised if is_deferred else None
        abort = None if is_deferred else raised
        error = _exit_lease(lease, abort)

        are_checks_void = has_later_checks and _is_experiment_invalid(stage)
        if are_checks_void:
            # This hides no loss: the safety checks or the check of the background load still report it.
            stage.begin_disturbance()  # a repetition would retry the checks that are discarded
            deferred = None
        worst = self._choose_error(deferred, error)
        return LeaseEnding(error=error, worst=worst, is_over=abort is None, are_checks_void=are_checks_void)

    def _choose_error(self, deferred: BaseException | None, later: BaseException | None) -> BaseException | None:
        """Return the later error, unless only the deferred one is a failure of the stack. The other becomes a note."""
        if deferred is None or later is None:
            return later or deferred
        if self.classify(deferred) == FAILED and self.classify(later) != FAILED:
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

    def conclude(
        self,
        safety: Sequence[Verdict],
        error: BaseException | None = None,
        *,
        ordinary: Sequence[Verdict] = (),
        reported: Sequence[Verdict] = (),
    ) -> Judgement:
        """Return the judgement on a scenario whose leases have ended. ``error`` is what it has raised, and gets notes.

        ``safety`` and ``ordinary`` are the safety checks and the checks of the ordinary clients that did not pass.
        ``reported`` are the scenario's own verdicts. They are not repeated, because they can name a more exact cause.
        """
        if not self.has_safety_checks:
            # After a clock has stepped, no time can be trusted. The ordinary clients have a marker of their own.
            safety = [verdict for verdict in safety if verdict.checker == CLOCKS]

        unreported = find_unreported([*safety, *ordinary], reported)
        return _decide(unreported) if error is None else self._weigh_against_error(unreported, error)

    def _weigh_against_error(self, verdicts: Sequence[Verdict], error: BaseException) -> Judgement:
        """Note the verdicts on the scenario's error. If that is not a failure, the failed ones take its place."""
        failures = [verdict for verdict in verdicts if verdict.outcome is Outcome.BROKEN]
        undecided = [verdict for verdict in verdicts if verdict.outcome is Outcome.UNDECIDED]
        outcome = self.classify(error)

        recorded = []
        if self.compares_failures and outcome != SKIPPED:
            is_aborted = outcome == FAILED and _has_aborted_scenario(error)
            recorded += [_attribute_to_failure(verdict) if is_aborted else verdict for verdict in undecided]
        recorded += failures

        _note_verdicts(error, undecided)
        replacement = None if outcome == FAILED else _decide(failures).error
        if replacement is None:
            _note_verdicts(error, failures)
        elif self.compares_failures and isinstance(error, Exception):
            recorded += _keep_replaced_error(replacement, error)
        return Judgement(recorded, replacement)


def find_unreported(safety: Iterable[Verdict], reported: Iterable[Verdict]) -> list[Verdict]:
    """Return the verdicts of the lease that the scenario's own checks have not reached already."""
    known = set()
    known_losses: set[tuple[str, str]] = set()
    for verdict in reported:
        known.add((verdict.checker, verdict.outcome))
        known_losses |= verdict.lost_streams

    def is_reported(verdict: Verdict) -> bool:
        has_further_loss = known_losses and not verdict.lost_streams <= known_losses
        return (verdict.checker, verdict.outcome) in known and not has_further_loss

    return [verdict for verdict in safety if not is_reported(verdict)]


def _decide(verdicts: Sequence[Verdict]) -> Judgement:
    """Return the judgement that follows from these verdicts alone."""
    if verdicts:
        try:
            judge(*verdicts)
        except DiagnosedError as error:
            return Judgement(verdicts, error)
    return Judgement(verdicts)


def _exit_lease(lease: contextlib.AbstractContextManager[Stage], abort: BaseException | None) -> BaseException | None:
    """End a lease as a ``with`` block that raises ``abort`` would, and return the error that comes out."""
    try:
        with contextlib.ExitStack() as exit_stack:
            exit_stack.push(lease)
            if abort is not None:
                raise abort
    except ENDS_THE_SESSION:
        raise
    except BaseException as error:  # pytest.fail does not derive from Exception
        return error
    return None


def _is_finished_check(error: BaseException | None, stage: Stage) -> bool:
    """Return whether the error comes from a check, and has not aborted a workload."""
    is_aborted = any(history.is_broken_off for history in stage.histories)
    return isinstance(error, DiagnosedError) and bool(error.verdicts) and not is_aborted


def _is_experiment_invalid(stage: Stage) -> bool:
    """Return whether the checks prove nothing: a fault missed, events are lacking, or the load fell short."""
    load_fell_short = stage.load and stage.load.problem
    return bool(stage.chaos.missed or stage.lease.is_timeline_incomplete or load_fell_short)


def _has_aborted_scenario(failure: BaseException) -> bool:
    """Return whether a failure has ended the scenario early, or left the stack unreadable."""
    return not isinstance(failure, DiagnosedError) or (not failure.verdicts and failure.check in ("", RECOVERS))


def _attribute_to_failure(verdict: Verdict) -> Verdict:
    """Rename an undecided check that an abort explains. The comparison then reports it as not guarded."""
    return verdict if verdict.checker in UNEXPLAINED_BY_FAILURE else replace(verdict, checker=SAFETY_IS_CHECKED)


def _note_verdicts(error: BaseException, verdicts: Iterable[Verdict]) -> None:
    for verdict in verdicts:
        error.add_note(RecordedNote(f"Also: {verdict}"))


def _keep_replaced_error(failure: DiagnosedError, replaced: Exception) -> list[Verdict]:
    """Keep the error that has ended the scenario early, because the failure that replaces it may be known.

    Return the verdict that stands for it. If there can be none, it becomes a further error of the failure.
    """
    if isinstance(replaced, NoVerdict) and replaced.verdicts and not get_further_errors(replaced):
        return []  # the scenario has run to its end, and its checks are recorded
    if verdict := to_unfinished(replaced):
        return [verdict]
    add_further_error(failure, UNCHECKED_REST, replaced)
    return []
