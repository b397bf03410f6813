"""An agreement as data, and its answer to a service level that was not kept. Safety is never asked about."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import date

from pytest_rmqha.checkers.verdict import Answer, Verdict
from pytest_rmqha.objectives import SILENT_CLIENT, Objectives
from pytest_rmqha.queues.queue import LossyQueues
from pytest_rmqha.waiting import Budget


@dataclass(frozen=True)
class Deviation:
    """A broken promise that somebody answers for: up to ``seconds``, until ``expires`` is over."""

    scenario: str
    measure: str
    seconds: float
    owner: str
    reason: str
    expires: date

    def __str__(self) -> str:
        return f"accepted up to {Budget(self.seconds)} until {self.expires} by {self.owner}: {self.reason}"


@dataclass(frozen=True)
class Agreement:
    """``objectives``: (situation, measure) -> seconds. ``sha256``: of the file, empty without one."""

    objectives: Mapping[tuple[str, str], float] = field(default_factory=dict)
    deviations: tuple[Deviation, ...] = ()
    sha256: str = ""
    lossy_queues: tuple[LossyQueues, ...] = ()

    def covering(self, scenario: str, measure: str) -> Deviation | None:
        return next((one for one in self.deviations if (one.scenario, one.measure) == (scenario, measure)), None)

    @property
    def grace(self) -> float:
        """The most seconds that it allows beyond a default. A deviation names no situation, so all of its seconds count."""
        usual = Objectives()
        more = [agreed - usual(*what) for what, agreed in self.objectives.items() if what[0] != SILENT_CLIENT]
        return max([0.0, *more, *(one.seconds for one in self.deviations)])

    def as_dict(self, objectives: Objectives) -> dict[str, object]:
        """For the manifest, with the ``objectives`` that count. Which deviations were applied stands with the scenarios."""
        return {
            "sha256": self.sha256,
            "objectives": objectives.rows(),
            "deviations": [{**vars(one), "expires": str(one.expires)} for one in self.deviations],
        }


def answer(agreement: Agreement, scenarios: Sequence[str], verdict: Verdict, day: date) -> Answer:
    """Accepted is what each scenario of the test has a deviation for that lives on that day and covers the value."""
    assert verdict.measured is not None
    found = {name: agreement.covering(name, verdict.measure) for name in scenarios}
    known = [deviation for deviation in found.values() if deviation is not None]
    if not known:
        return Answer()
    if without := [name for name, deviation in found.items() if deviation is None]:
        also = ", ".join(without)
        return Answer(False, f"accepted for {known[0].scenario} and not for {also}, which the same test answers")
    for deviation in known:
        if day > deviation.expires:
            return Answer(False, f"it was accepted until {deviation.expires}, which is over")
        if verdict.measured > Budget(deviation.seconds).seconds:
            return Answer(False, f"worse than the {Budget(deviation.seconds)} that are accepted")
    return Answer(True, "; ".join(dict.fromkeys(str(deviation) for deviation in known)))
