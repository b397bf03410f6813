"""Runs checkers and judges their verdicts. The worst outcome wins, and a check without evidence is UNDECIDED.

The user can accept a broken service level (see ``Recorder``). It stays BROKEN but does not end the test, so later
checks still run. A safety check cannot be accepted.
"""

from __future__ import annotations

import contextlib
import math
import traceback
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field, replace
from typing import Any

from pytest_rmqha.base.waiting import format_error
from pytest_rmqha.checkers.time_limits import excuse_time_limit
from pytest_rmqha.errors import InvariantNotUpheld, NoVerdict
from pytest_rmqha.model.findings.verdict import Acceptance, Outcome, Verdict
from pytest_rmqha.workload.history import History

RANGES_SHOWN = 10
TRACEBACK_ENTRIES = 3

Checker = Callable[[History], Verdict]


@dataclass(eq=False, kw_only=True)
class Recorder:
    """The terms on which ``judge`` treats the verdicts of a block, and the verdicts that it has reached there."""

    accept: Callable[[Verdict], Acceptance] = lambda _verdict: Acceptance()
    """Is asked about every broken service level with a known value, and about every defect of the files."""
    describe_overload: Callable[[], str] = str
    """Returns why a missed time limit is undecided. The default, ``str()``, gives no reason."""
    deferred: list[Verdict] | None = None
    """If this is a list, ``judge`` does not raise. It adds the verdicts of its error here, and the test goes on."""
    verdicts: list[Verdict] = field(default_factory=list)


# A test calls ``judge`` without its stage, and from any thread, so the open recorders cannot be passed to it.
_open_recorders: list[Recorder] = []


def _get_recorder() -> Recorder:
    """Return the innermost recorder, or one with the default terms."""
    return _open_recorders[-1] if _open_recorders else Recorder()


@contextlib.contextmanager
def recording(**terms: Any) -> Iterator[list[Verdict]]:
    """Collect every verdict that is reached in the block, in order. The enclosing blocks receive them too.

    ``terms`` are fields of ``Recorder``. The others are those of the enclosing block.
    """
    recorder = replace(_get_recorder(), verdicts=[], **terms)
    _open_recorders.append(recorder)
    try:
        yield recorder.verdicts
    finally:
        _open_recorders.remove(recorder)


def verify(history: History, *checkers: Checker) -> tuple[Verdict, ...]:
    """Run every checker on the history, then ``judge``. A checker that raises or returns no Verdict is UNDECIDED."""
    return judge(*(_run_checker(checker, history) for checker in checkers))


def judge(*verdicts: Verdict) -> tuple[Verdict, ...]:
    """Record the verdicts, and return them if each is HELD or accepted.

    Raise InvariantNotUpheld if one is BROKEN, and NoVerdict if one is UNDECIDED or none was given. The error lists and
    carries all verdicts, worst first, and has the diagnosis of the first.
    """
    if not verdicts:
        raise NoVerdict("nothing was asserted: no checker was given")

    recorder = _get_recorder()
    verdicts = tuple(_apply_agreement(verdict, recorder) for verdict in verdicts)
    verdicts = tuple(_excuse_overload(verdict, recorder) for verdict in verdicts)
    for open_recorder in _open_recorders:
        open_recorder.verdicts += verdicts

    worst = max((verdict.outcome for verdict in verdicts if not verdict.is_accepted), default=Outcome.HELD)
    if worst is Outcome.HELD:
        return verdicts
    error = build_error(verdicts, worst)
    if recorder.deferred is None:
        raise error
    recorder.deferred += error.verdicts
    return verdicts


def build_error(verdicts: Iterable[Verdict], worst: Outcome) -> InvariantNotUpheld | NoVerdict:
    """Return the error that lists the verdicts: the worst first, and accepted failures last."""
    ordered = tuple(sorted(verdicts, key=lambda verdict: (verdict.is_accepted, -verdict.outcome)))
    message = "\n".join(str(replace(verdict, locations=(), findings=())) for verdict in ordered)
    error = InvariantNotUpheld(message) if worst is Outcome.BROKEN else NoVerdict(message)
    error.verdicts = ordered
    error.locations = ordered[0].locations
    error.findings = ordered[0].findings
    return error


def is_accepted(verdict: Verdict) -> bool:
    """Return whether ``judge`` would accept this verdict as an agreed deviation."""
    return _apply_agreement(verdict, _get_recorder()).is_accepted


def _apply_agreement(verdict: Verdict, recorder: Recorder) -> Verdict:
    verdict = replace(verdict, is_accepted=False)  # a test cannot accept its own verdict
    has_value = verdict.measured is not None and math.isfinite(verdict.measured)
    is_acceptable = bool(verdict.defect) or (bool(verdict.measure) and has_value)
    if verdict.outcome is not Outcome.BROKEN or not is_acceptable:
        return verdict

    answer = recorder.accept(verdict)
    reason = f"{verdict.reason}; {answer.explanation}" if answer.explanation else verdict.reason
    return replace(verdict, reason=reason, is_accepted=answer.is_accepted)


def _excuse_overload(verdict: Verdict, recorder: Recorder) -> Verdict:
    if verdict.outcome is not Outcome.BROKEN or verdict.is_accepted:  # spare the machine the measurement
        return verdict
    return excuse_time_limit(verdict, recorder.describe_overload())


def get_checker_name(checker: object) -> str:
    return str(getattr(checker, "__name__", type(checker).__name__))


def _run_checker(checker: Checker, history: History) -> Verdict:
    try:
        answer: object = checker(history)
    except Exception as error:
        trace = []
        for entry in traceback.format_exception(error)[-TRACEBACK_ENTRIES:]:
            trace.extend(entry.rstrip().splitlines())
        reason = f"the checker crashed: {format_error(error)}"
        return Verdict(Outcome.UNDECIDED, get_checker_name(checker), reason, evidence=tuple(trace))

    if isinstance(answer, Verdict):
        return answer
    hint = "; call it with its budget first" if callable(answer) else ""
    reason = f"the checker returned {type(answer).__name__} instead of a Verdict{hint}"
    return Verdict(Outcome.UNDECIDED, get_checker_name(checker), reason)


def format_ranges(numbers: Iterable[int], shown: int = RANGES_SHOWN) -> str:
    """Format ascending numbers as ``3–5, 9``. Ranges beyond ``shown`` are only counted, as there can be millions."""
    parts = []
    count = 0
    for first, last in _find_ranges(numbers):
        count += 1
        if count <= shown:
            parts.append(str(first) if first == last else f"{first}–{last}")
    if count > shown:
        parts.append(f"and {count - shown} more")
    return ", ".join(parts)


def _find_ranges(numbers: Iterable[int]) -> Iterator[tuple[int, int]]:
    """Yield the first and the last number of each run of consecutive numbers."""
    first: int | None = None
    last = 0
    for number in numbers:
        if first is None:
            first = number
        elif number != last + 1:
            yield first, last
            first = number
        last = number
    if first is not None:
        yield first, last
