"""The contents of an agreement, and whether it accepts a missed service level.

The only loss of messages that it can accept is one in a power cut, within a recovery point. To accept a defect is to
accept that it could do harm: what a fault then shows is judged as ever.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import date

from pytest_rmqha.base.waiting import Budget
from pytest_rmqha.model.findings.known_failures import KnownFailure
from pytest_rmqha.model.findings.verdict import RECOVERY_POINT, Acceptance, Verdict
from pytest_rmqha.model.load import Load
from pytest_rmqha.model.objectives import SILENT_CLIENT, Objectives
from pytest_rmqha.model.queues.queue import LossyQueues, RecoveryPoint, find_recovery_point

# Words of the file that drafts and advice write.
DEVIATIONS = "deviations"
RECOVERY_POINTS = "recovery_points"
KNOWN_FAILURES = "known_failures"
SAME_SUBJECTS = "those of the cause"


@dataclass(frozen=True)
class Deviation:
    """A failure that ``owner`` accepts, up to ``seconds`` and through the day ``expires``."""

    scenario: str
    measure: str
    seconds: float
    owner: str
    reason: str
    expires: date

    def __str__(self) -> str:
        return f"accepted up to {Budget(self.seconds)} until {self.expires} by {self.owner}: {self.reason}"


@dataclass(frozen=True, kw_only=True)
class AcceptedDefect:
    """A deviation for a cause that the files prove. Without ``subjects``, it covers all, and it may never expire."""

    cause: str
    subjects: frozenset[str] = frozenset()
    owner: str
    reason: str
    expires: date | None

    def covers(self, cause: str, subject: str) -> bool:
        return cause == self.cause and (not self.subjects or subject in self.subjects)

    def has_expired(self, day: date) -> bool:
        return self.expires is not None and day > self.expires

    def __str__(self) -> str:
        until = f" until {self.expires}" if self.expires else ""
        return f"accepted{until} by {self.owner}: {self.reason}"


@dataclass(frozen=True)
class AgreementTerms:
    """An agreement. ``objectives`` maps (situation, metric) to seconds; ``sha256`` is empty if there is no file."""

    objectives: Mapping[tuple[str, str], float] = field(default_factory=dict)
    deviations: tuple[Deviation, ...] = ()
    sha256: str = ""
    lossy_queues: tuple[LossyQueues, ...] = ()
    load: Load | None = None
    recovery_points: tuple[RecoveryPoint, ...] = ()
    known_failures: tuple[KnownFailure, ...] = ()
    made_for: Mapping[str, int] = field(default_factory=dict)
    bound_routes: frozenset[str] = frozenset()
    confirmations: Mapping[str, str] = field(default_factory=dict)
    """Who has confirmed each assumption, by its name."""
    confirmed_losses: Mapping[str, date] = field(default_factory=dict)
    """The last day on which each loss is confirmed, by its subject."""
    closed_ports: Mapping[str, int] = field(default_factory=dict)
    """The balancers' ports that those losses close. They do not expire, because a port stays closed."""
    accepted_defects: tuple[AcceptedDefect, ...] = ()

    def accept_defect(self, cause: str, subject: str, day: date) -> Acceptance:
        """Return whether a deviation accepts the defect of this subject on that day."""
        deviations = [deviation for deviation in self.accepted_defects if deviation.covers(cause, subject)]
        for deviation in deviations:
            if not deviation.has_expired(day):
                return Acceptance(True, str(deviation))
        if deviations:
            return Acceptance(False, f"the deviation expired after {deviations[-1].expires}")
        return Acceptance()

    def covering(self, scenario: str, measure: str) -> Deviation | None:
        """Return the deviation for this metric of a scenario, even if it has expired."""
        for deviation in self.deviations:
            if deviation.scenario == scenario and deviation.measure == measure:
                return deviation
        return None

    @property
    def grace(self) -> float:
        """Return the most seconds allowed beyond a default. A deviation has no situation, so it counts in full."""
        defaults = Objectives()
        extensions = [0.0]
        for (situation, metric), agreed in self.objectives.items():
            if situation != SILENT_CLIENT:
                extensions.append(agreed - defaults(situation, metric))
        extensions.extend(deviation.seconds for deviation in self.deviations)
        return max(extensions)

    def as_dict(self, objectives: Objectives) -> dict[str, object]:
        """Return the manifest entry, with the effective ``objectives``. Applied deviations are stored per scenario."""
        entry: dict[str, object] = {
            "sha256": self.sha256,
            "objectives": objectives.rows(),
            "deviations": [{**vars(deviation), "expires": str(deviation.expires)} for deviation in self.deviations],
        }
        if self.load:
            entry["load"] = vars(self.load)
        return entry


def apply_deviations(agreement: AgreementTerms, scenarios: Sequence[str], verdict: Verdict, day: date) -> Acceptance:
    """Accept a failure only if every scenario of the test has an unexpired deviation that covers the measured value."""
    if verdict.defect:
        answers = [agreement.accept_defect(verdict.defect, subject, day) for subject in verdict.subjects.failed]
        explanations = dict.fromkeys(answer.explanation for answer in answers if answer.explanation)
        return Acceptance(bool(answers) and all(answer.is_accepted for answer in answers), "; ".join(explanations))

    assert verdict.measured is not None
    if verdict.measure == RECOVERY_POINT:
        point = find_recovery_point(agreement.recovery_points, *verdict.queue)
        if point is None or verdict.measured > point.seconds:
            return Acceptance()
        return Acceptance(True, f"accepted up to {point.seconds:g} s: {point.reason}")

    by_scenario = {name: agreement.covering(name, verdict.measure) for name in scenarios}
    deviations = [deviation for deviation in by_scenario.values() if deviation is not None]
    if not deviations:
        return Acceptance()

    uncovered = [name for name, deviation in by_scenario.items() if deviation is None]
    if uncovered:
        others = ", ".join(uncovered)
        explanation = f"accepted for {deviations[0].scenario} but not for {others}, which the same test covers"
        return Acceptance(False, explanation)

    for deviation in deviations:
        if day > deviation.expires:
            return Acceptance(False, f"the deviation expired after {deviation.expires}")
        if verdict.measured > Budget(deviation.seconds).seconds:
            return Acceptance(False, f"exceeds the accepted {Budget(deviation.seconds)}")
    return Acceptance(True, "; ".join(dict.fromkeys(str(deviation) for deviation in deviations)))
