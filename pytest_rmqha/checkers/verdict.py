"""Runs checkers and judges their verdicts. The worst outcome wins, and a check without evidence is UNDECIDED.

The user can accept a broken service level (see ``Hooks``). It stays BROKEN but does not end the test, so later checks
still run. A safety check cannot be accepted.
"""

from __future__ import annotations

import contextlib
import math
import traceback
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field, replace
from typing import TypeVar

from pytest_rmqha.base.waiting import format_error
from pytest_rmqha.errors import InvariantNotUpheld, NoVerdict
from pytest_rmqha.model.findings.verdict import Acceptance, Outcome, Verdict
from pytest_rmqha.workload.history import History

RANGES_SHOWN = 10
TRACEBACK_ENTRIES = 3

Checker = Callable[[History], Verdict]


@dataclass(frozen=True)
class Hooks:
    """The steps of ``judge``, in order.

    ``accept`` is asked about every broken service level with a known value, and every defect of the files.
    ``revise`` may replace a verdict that was not accepted, using facts that only the session has. ``record`` receives
    every verdict before ``judge`` raises. The last hook of ``defer`` may take over the error, so that the test goes on.
    """

    accept: list[Callable[[Verdict], Acceptance]]
    revise: list[Callable[[Verdict], Verdict]]
    record: list[Callable[[Verdict], object]]
    defer: list[Callable[[InvariantNotUpheld | NoVerdict], bool]] = field(default_factory=list)


HOOKS = Hooks(accept=[], revise=[], record=[])
_Hook = TypeVar("_Hook")


@contextlib.contextmanager
def install_hook(step: list[_Hook], hook: _Hook) -> Iterator[None]:
    """Add a hook to a step of ``HOOKS`` for the duration of the block."""
    step.append(hook)
    try:
        yield
    finally:
        step.remove(hook)


@contextlib.contextmanager
def recording() -> Iterator[list[Verdict]]:
    """Collect every verdict reached in the block, in order. Nested recordings each receive all verdicts."""
    verdicts: list[Verdict] = []
    with install_hook(HOOKS.record, verdicts.append):
        yield verdicts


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

    verdicts = tuple(_apply_agreement(verdict) for verdict in verdicts)
    for revise in tuple(HOOKS.revise):
        verdicts = tuple(verdict if verdict.is_accepted else revise(verdict) for verdict in verdicts)
    for verdict in verdicts:
        for hook in tuple(HOOKS.record):
            hook(verdict)

    worst = max((verdict.outcome for verdict in verdicts if not verdict.is_accepted), default=Outcome.HELD)
    if worst is Outcome.HELD:
        return verdicts
    error = build_error(verdicts, worst)
    if HOOKS.defer and HOOKS.defer[-1](error):
        return verdicts
    raise error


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
    return _apply_agreement(verdict).is_accepted


def _apply_agreement(verdict: Verdict) -> Verdict:
    """Ask the ``accept`` hooks about a broken service level with a finite value, or about a defect of the files."""
    verdict = replace(verdict, is_accepted=False)  # a test cannot accept its own verdict
    has_value = verdict.measured is not None and math.isfinite(verdict.measured)
    is_acceptable = bool(verdict.defect) or (bool(verdict.measure) and has_value)
    if verdict.outcome is not Outcome.BROKEN or not is_acceptable:
        return verdict

    answers = [ask(verdict) for ask in tuple(HOOKS.accept)]
    explanations = [answer.explanation for answer in answers if answer.explanation]
    reason = "; ".join([verdict.reason, *explanations])
    return replace(verdict, reason=reason, is_accepted=any(answer.is_accepted for answer in answers))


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
