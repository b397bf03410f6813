"""The contents of an agreement, and whether it accepts a missed service level. Of all losses, only a power cut's can be."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import date

from pytest_rmqha.checkers.delivery import RECOVERY_POINT
from pytest_rmqha.checkers.verdict import Acceptance, Verdict
from pytest_rmqha.objectives import SILENT_CLIENT, Objectives
from pytest_rmqha.queues.queue import LossyQueues, RecoveryPoint, find_recovery_point
from pytest_rmqha.waiting import Budget
from pytest_rmqha.workload.load import Load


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


@dataclass(frozen=True)
class AgreementTerms:
    """An agreement. ``objectives`` maps (situation, metric) to seconds; ``sha256`` is empty if there is no file."""

    objectives: Mapping[tuple[str, str], float] = field(default_factory=dict)
    deviations: tuple[Deviation, ...] = ()
    sha256: str = ""
    lossy_queues: tuple[LossyQueues, ...] = ()
    load: Load | None = None
    recovery_points: tuple[RecoveryPoint, ...] = ()

    def covering(self, scenario: str, measure: str) -> Deviation | None:
        return next((one for one in self.deviations if (one.scenario, one.measure) == (scenario, measure)), None)

    @property
    def grace(self) -> float:
        """Return the most seconds allowed beyond a default. A deviation has no situation, so it counts in full."""
        defaults = Objectives()
        more = [agreed - defaults(*what) for what, agreed in self.objectives.items() if what[0] != SILENT_CLIENT]
        return max([0.0, *more, *(one.seconds for one in self.deviations)])

    def as_dict(self, objectives: Objectives) -> dict[str, object]:
        """Return the manifest entry, with the effective ``objectives``. Applied deviations are stored per scenario."""
        return {
            "sha256": self.sha256,
            "objectives": objectives.rows(),
            "deviations": [{**vars(one), "expires": str(one.expires)} for one in self.deviations],
            **({"load": vars(self.load)} if self.load else {}),
        }


def apply_deviations(agreement: AgreementTerms, scenarios: Sequence[str], verdict: Verdict, day: date) -> Acceptance:
    """Accept a failure only if every scenario of the test has an unexpired deviation that covers the measured value."""
    assert verdict.measured is not None
    if verdict.measure == RECOVERY_POINT:
        point = find_recovery_point(agreement.recovery_points, *verdict.queue)
        if point is None or verdict.measured > point.seconds:
            return Acceptance()
        return Acceptance(True, f"accepted up to {point.seconds:g} s: {point.reason}")
    found = {name: agreement.covering(name, verdict.measure) for name in scenarios}
    known = [deviation for deviation in found.values() if deviation is not None]
    if not known:
        return Acceptance()
    if without := [name for name, deviation in found.items() if deviation is None]:
        also = ", ".join(without)
        return Acceptance(False, f"accepted for {known[0].scenario} but not for {also}, which the same test covers")
    for deviation in known:
        if day > deviation.expires:
            return Acceptance(False, f"the deviation expired after {deviation.expires}")
        if verdict.measured > Budget(deviation.seconds).seconds:
            return Acceptance(False, f"exceeds the accepted {Budget(deviation.seconds)}")
    return Acceptance(True, "; ".join(dict.fromkeys(str(deviation) for deviation in known)))


Agreement = AgreementTerms  # the released name
