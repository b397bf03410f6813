"""The result of one check, which is HELD, UNDECIDED or BROKEN. The files and a running stack both yield them."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, replace
from enum import IntEnum

from pytest_rmqha.base.text.location import Diagnosis, Location
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.findings.subjects import NO_SUBJECTS, Subjects

MOST_EVIDENCE = 20

RECOVERY_POINT = "recovery_point"
"""The name of the check that compares a queue's loss with what the agreement allows."""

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


@dataclass(frozen=True)
class Acceptance:
    """Whether a broken service level is accepted.

    ``explanation`` says by whom, or why not. It is empty if the agreement does not mention the service level.
    """

    is_accepted: bool = False
    explanation: str = ""


def truncate_lines(lines: Iterable[str], most: int = MOST_EVIDENCE) -> tuple[str, ...]:
    """Return at most ``most`` lines, and one more that counts the rest. The function is idempotent."""
    kept = tuple(lines)
    is_truncated_already = len(kept) == most + 1 and kept[-1].startswith("and ")
    if len(kept) <= most or is_truncated_already:
        return kept
    return (*kept[:most], f"and {len(kept) - most} more")
