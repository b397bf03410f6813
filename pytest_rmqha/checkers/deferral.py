"""Lets a test go on after a check that did not pass, so that one failure cannot hide another."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Sequence

from pytest_rmqha.checkers.verdict import build_error, judge, recording
from pytest_rmqha.errors import UNCHECKED_REST, InvariantNotUpheld, NoVerdict, UnsupportedSetting, add_further_error
from pytest_rmqha.model.findings.verdict import FINISHES, Outcome, Verdict


@contextlib.contextmanager
def defer_failures(save: Callable[[Sequence[Verdict]], object]) -> Iterator[None]:
    """Keep ``judge`` from raising for a failed or undecided check, and raise them all at the end of the block.

    ``save`` receives them instead if the session is interrupted.
    """
    deferred: list[Verdict] = []
    with recording(deferred=deferred):
        try:
            yield
        except KeyboardInterrupt:
            save(deferred)
            raise
        except Exception as error:
            # A shared experiment can end at an undecided check, which must not pass for the end of the test.
            has_undecided_check = isinstance(error, NoVerdict) and bool(error.verdicts)
            if not (deferred or has_undecided_check) or isinstance(error, AssertionError):
                raise
            unfinished = to_unfinished(error)
            if unfinished is None and not deferred:
                raise
            if unfinished is None:
                failure = _combine(deferred)
                add_further_error(failure, UNCHECKED_REST, error)
                raise failure from error
            judge(unfinished)
    if deferred:
        raise _combine(deferred)


def _combine(verdicts: Sequence[Verdict]) -> InvariantNotUpheld | NoVerdict:
    return build_error(verdicts, max(verdict.outcome for verdict in verdicts if not verdict.is_accepted))


def to_unfinished(error: Exception) -> Verdict | None:
    """Return the verdict for a test that this error has ended, or None if no failure can explain the error."""
    if not isinstance(error, NoVerdict) or isinstance(error, UnsupportedSetting):
        return None
    return Verdict(Outcome.UNDECIDED, FINISHES, str(error), blames_machine=error.blames_machine)
