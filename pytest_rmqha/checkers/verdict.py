"""Verdicts: a check is HELD, UNDECIDED or BROKEN. The worst outcome wins, and a check without evidence is UNDECIDED.

The user can accept a broken service level (see ``Hooks``). It stays BROKEN but does not end the test, so later checks
still run. A safety check cannot be accepted.
"""

from __future__ import annotations

import contextlib
import math
import traceback
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, replace
from enum import IntEnum
from typing import TypeVar

from pytest_rmqha.errors import InvariantNotUpheld, NoVerdict
from pytest_rmqha.location import Diagnosis, Location
from pytest_rmqha.workload.history import History

MOST_EVIDENCE = 20
RUNS_SHOWN = 10


class Outcome(IntEnum):
    """Outcomes are ordered by severity, so ``max`` combines them."""

    HELD = 0
    UNDECIDED = 1
    BROKEN = 2


@dataclass(frozen=True)
class Verdict:
    """The result of one check. ``reason`` is a self-contained sentence; ``evidence`` is truncated to 20 lines.

    ``measured`` and ``budget`` are in ``unit``, such as "s" or "messages". ``is_minimum`` marks a budget that is a lower bound,
    and ``total`` is the population that ``measured`` was counted in. ``measure`` names the service level in ``budgets.BUDGETS``;
    it is empty for safety checks and where ``measured`` covers only part of it. ``cost`` states what a setting costs, whatever
    the outcome. Only ``judge`` sets ``is_accepted``. ``locations`` are the suspect lines, and ``findings`` what the misbehaving
    hosts reported; neither is part of ``reason``. ``depends_on_timing`` marks a check that is not measured in seconds, but
    that a sound stack can fail on a starved machine. ``is_safety`` marks a failure that no starvation excuses, although it
    is measured in seconds. ``fix`` is the change to make, where the check itself knows it. ``symptoms`` were diagnosed.
    ``queue`` is the vhost and name of the queue whose recovery point was measured.
    """

    outcome: Outcome
    checker: str
    reason: str
    evidence: tuple[str, ...] = ()
    measured: float | None = None
    budget: float | None = None
    measure: str = ""
    cost: str = ""
    is_accepted: bool = False
    unit: str = ""
    is_minimum: bool = False
    total: int | None = None
    locations: tuple[Location, ...] = ()
    findings: tuple[str, ...] = ()
    depends_on_timing: bool = False
    is_safety: bool = False
    fix: str = ""
    symptoms: tuple[str, ...] = ()
    queue: tuple[str, str] = ("", "")

    def __post_init__(self) -> None:
        object.__setattr__(self, "evidence", truncate_lines(self.evidence))

    def __str__(self) -> str:
        reason = f"{self.reason}. {self.fix.rstrip('.')}" if self.fix else self.reason
        head = f"{self.word} {self.checker}: {reason}{Diagnosis(self.locations, self.findings)}"
        return "\n".join((head, *(f"    {line}" for line in self.evidence)))

    @property
    def word(self) -> str:
        return "ACCEPTED" if self.is_accepted else self.outcome.name


Checker = Callable[[History], Verdict]


@dataclass(frozen=True)
class Acceptance:
    """Whether a broken service level is accepted, and by whom or why not (empty if the agreement does not mention it)."""

    is_accepted: bool = False
    explanation: str = ""


@dataclass(frozen=True)
class Hooks:
    """The steps of ``judge``, in order.

    ``accept`` is asked about every broken service level with a known value. ``revise`` may replace a verdict that was not
    accepted, using facts that only the session has. ``record`` receives every verdict before ``judge`` raises.
    """

    accept: list[Callable[[Verdict], Acceptance]]
    revise: list[Callable[[Verdict], Verdict]]
    record: list[Callable[[Verdict], object]]


HOOKS = Hooks([], [], [])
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
    return judge(*(_run(checker, history) for checker in checkers))


def judge(*verdicts: Verdict) -> tuple[Verdict, ...]:
    """Record the verdicts, and return them if each is HELD or accepted.

    Raise InvariantNotUpheld if one is BROKEN, and NoVerdict if one is UNDECIDED or none was given. The error lists and carries
    all verdicts, worst first, and has the diagnosis of the first.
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
    ordered = tuple(sorted(verdicts, key=lambda verdict: (verdict.is_accepted, -verdict.outcome)))
    message = "\n".join(str(replace(verdict, locations=(), findings=())) for verdict in ordered)
    error = InvariantNotUpheld(message) if worst is Outcome.BROKEN else NoVerdict(message)
    error.verdicts, error.locations, error.findings = ordered, ordered[0].locations, ordered[0].findings
    raise error


def is_accepted(verdict: Verdict) -> bool:
    """Return whether ``judge`` would accept this verdict as an agreed deviation."""
    return _apply_agreement(verdict).is_accepted


def _apply_agreement(verdict: Verdict) -> Verdict:
    """Ask the ``accept`` hooks. A test cannot accept its own verdict, and only a finite service level can be accepted."""
    verdict = replace(verdict, is_accepted=False)
    has_value = verdict.measured is not None and math.isfinite(verdict.measured)
    if verdict.outcome is not Outcome.BROKEN or not verdict.measure or not has_value:
        return verdict
    answers = [ask(verdict) for ask in tuple(HOOKS.accept)]
    reason = "; ".join((verdict.reason, *(answer.explanation for answer in answers if answer.explanation)))
    return replace(verdict, reason=reason, is_accepted=any(one.is_accepted for one in answers))


def get_checker_name(checker: object) -> str:
    return str(getattr(checker, "__name__", type(checker).__name__))


def _run(checker: Checker, history: History) -> Verdict:
    try:
        answer: object = checker(history)
    except Exception as error:
        trace = tuple(line for part in traceback.format_exception(error)[-3:] for line in part.rstrip().splitlines())
        reason = f"the checker crashed: {type(error).__name__}: {error}"
        return Verdict(Outcome.UNDECIDED, get_checker_name(checker), reason, trace)
    if isinstance(answer, Verdict):
        return answer
    hint = "; call it with its budget first" if callable(answer) else ""
    reason = f"the checker returned {type(answer).__name__} instead of a Verdict{hint}"
    return Verdict(Outcome.UNDECIDED, get_checker_name(checker), reason)


def truncate_lines(lines: Iterable[str], most: int = MOST_EVIDENCE) -> tuple[str, ...]:
    """Return at most ``most`` lines, and one more that counts the rest. The function is idempotent."""
    kept = tuple(lines)
    if len(kept) <= most or (len(kept) == most + 1 and kept[-1].startswith("and ")):
        return kept
    return (*kept[:most], f"and {len(kept) - most} more")


def format_ranges(numbers: Iterable[int], shown: int = RUNS_SHOWN) -> str:
    """Format ascending numbers as ``3–5, 9``. Ranges beyond ``shown`` are only counted, as there can be millions."""
    ranges: list[str] = []
    count, first, last = 0, 0, -2
    for number in numbers:
        if number == last + 1:
            last = number
            continue
        if 0 < count <= shown:
            ranges.append(str(first) if first == last else f"{first}–{last}")
        count, first, last = count + 1, number, number
    if 0 < count <= shown:
        ranges.append(str(first) if first == last else f"{first}–{last}")
    if count > shown:
        ranges.append(f"and {count - shown} more")
    return ", ".join(ranges)


# Released names.
accepting, revising, recorded = HOOKS.accept, HOOKS.revise, HOOKS.record
Answer = Acceptance
name_of = get_checker_name
bounded = truncate_lines
runs = format_ranges
