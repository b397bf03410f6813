"""Verdicts: a check is HELD, UNDECIDED or BROKEN. The worst outcome wins, and a check without evidence is UNDECIDED.

The user can accept a broken service level (see ``Hooks``). It stays BROKEN but does not end the test, so later checks
still run. A safety check cannot be accepted.
"""

from __future__ import annotations

import contextlib
import math
import traceback
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field, replace
from enum import IntEnum
from typing import TypeVar

from pytest_rmqha.base.location import Diagnosis, Location
from pytest_rmqha.base.waiting import format_error
from pytest_rmqha.errors import InvariantNotUpheld, NoVerdict
from pytest_rmqha.model.severity import Severity
from pytest_rmqha.model.subjects import NO_SUBJECTS, Subjects
from pytest_rmqha.workload.history import History

MOST_EVIDENCE = 20
RANGES_SHOWN = 10
TRACEBACK_ENTRIES = 3

# The names of the checks that an exception stands for.
FINISHES = "the_test_finishes"
CLEANS_UP = "the_test_cleans_up"
RECOVERS = "the_stack_recovers"
LOGS = "the_logs_are_clean"

SAFETY_IS_CHECKED = "the_safety_checks_are_made"
"""The name under which a safety check is recorded if the failure that ended its test has left it undecided."""


class Outcome(IntEnum):
    """Outcomes are ordered by severity, so ``max`` combines them."""

    HELD = 0
    UNDECIDED = 1
    BROKEN = 2


@dataclass(frozen=True)
class Verdict:
    """The result of one check."""

    outcome: Outcome
    checker: str
    reason: str
    """A self-contained sentence. It includes neither ``locations`` nor ``findings``."""
    evidence: tuple[str, ...] = ()
    """Details, truncated to ``MOST_EVIDENCE`` lines."""
    measured: float | None = None
    budget: float | None = None
    measure: str = ""
    """The service level in ``budgets.BUDGETS``. Empty for safety checks, and if ``measured`` covers only part of it."""
    cost: str = ""
    """What a setting costs, whatever the outcome."""
    is_accepted: bool = False
    """Whether the agreement accepts the failure. Only ``judge`` sets it."""
    unit: str = ""
    """The unit of ``measured`` and ``budget``, such as "s" or "messages"."""
    is_minimum: bool = False
    """Whether ``budget`` is a lower bound."""
    total: int | None = None
    """The population that ``measured`` was counted in."""
    locations: tuple[Location, ...] = ()
    """The suspect lines of the configuration."""
    findings: tuple[str, ...] = ()
    """What the misbehaving hosts reported."""
    depends_on_timing: bool = False
    """Whether a sound stack can fail the check on a starved machine, although it is not measured in seconds."""
    is_safety: bool = False
    """Whether no starvation excuses a failure, although it is measured in seconds."""
    fix: str = ""
    """The change to make, where the check itself knows it."""
    symptoms: tuple[str, ...] = ()
    """The symptoms that were diagnosed."""
    queue: tuple[str, str] = ("", "")
    """The vhost and name of the queue whose recovery point was measured."""
    severity: Severity | None = None
    """How serious a failure is. By default, lost messages are a loss, and a missed time limit is an outage."""
    risks_loss: bool = False
    """Whether a failure means that messages can be lost, even if none was. Its fix is then listed first."""
    subjects: Subjects = NO_SUBJECTS
    """What the check covers, if that is more than one thing. ``about`` sets it."""
    lost_streams: frozenset[tuple[str, str]] = frozenset()
    """The name and the queue of each stream whose loss it reports."""
    blames_machine: bool = False
    """Whether it is undecided because the machine was starved, or its clock stepped."""
    excused_value: float | None = None
    """What was measured on the starved machine."""
    is_worst_case: bool = False
    """Whether ``measured`` is computed for the worst moment of a fault, so that no client has waited that long."""
    defect: str = ""
    """The cause that the files prove for its ``subjects``, if that is all that it reports. No fault has shown it."""

    def __post_init__(self) -> None:
        object.__setattr__(self, "evidence", truncate_lines(self.evidence))

    def __str__(self) -> str:
        reason = f"{self.reason}. {self.fix.rstrip('.')}" if self.fix else self.reason
        head = f"{self.word} {self.checker}: {reason}{Diagnosis(self.locations, self.findings)}"
        details = [f"    {line}" for line in self.evidence]
        return "\n".join([head, *details])

    def about(
        self, failed: Iterable[object], among: Iterable[object] = (), *, undecided: Iterable[object] = ()
    ) -> Verdict:
        """Return the verdict with the subjects that have failed, so that a known failure of one covers no other.

        ``among`` has all that were judged. Omit it only if a pass holds for every subject that there is.
        """
        failed_names = dict.fromkeys(map(str, failed))
        undecided_names = dict.fromkeys(name for name in map(str, undecided) if name not in failed_names)
        not_passed = failed_names | undecided_names
        passed_names = [name for name in dict.fromkeys(map(str, among)) if name not in not_passed]
        subjects = Subjects(failed=tuple(failed_names), passed=tuple(passed_names), undecided=tuple(undecided_names))
        return replace(self, subjects=subjects)

    def about_one(self, subject: object, *, untried: Iterable[str] = ()) -> Verdict:
        """Return the verdict with its subject, for a check that a test makes once for each."""
        failed = (str(subject),) if self.outcome is Outcome.BROKEN else ()
        passed = (str(subject),) if self.outcome is Outcome.HELD else ()
        return replace(self, subjects=Subjects(failed=failed, passed=passed, untried=tuple(untried)))

    @property
    def word(self) -> str:
        return "ACCEPTED" if self.is_accepted else self.outcome.name


Checker = Callable[[History], Verdict]


@dataclass(frozen=True)
class Acceptance:
    """Whether a broken service level is accepted.

    ``explanation`` says by whom, or why not. It is empty if the agreement does not mention the service level.
    """

    is_accepted: bool = False
    explanation: str = ""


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


def truncate_lines(lines: Iterable[str], most: int = MOST_EVIDENCE) -> tuple[str, ...]:
    """Return at most ``most`` lines, and one more that counts the rest. The function is idempotent."""
    kept = tuple(lines)
    is_truncated_already = len(kept) == most + 1 and kept[-1].startswith("and ")
    if len(kept) <= most or is_truncated_already:
        return kept
    return (*kept[:most], f"and {len(kept) - most} more")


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


# Released names.
accepting = HOOKS.accept
revising = HOOKS.revise
recorded = HOOKS.record
Answer = Acceptance
name_of = get_checker_name
bounded = truncate_lines
runs = format_ranges
