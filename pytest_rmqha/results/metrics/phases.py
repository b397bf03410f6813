"""Divides an outage, as the clients experienced it, into phases that each end with a milestone."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

SHORTEST_PHASE = 0.0005
NEVER = "not served again"
NAMES = {
    "noticed by the brokers": "brokers notice",
    "new leader": "new leader",
    "backend DOWN": "balancer notices",
    "VIP moved": "VIP moves",
    "client cut off": "client notices",
    "client reconnected": "reconnect",
    "first confirm": "first confirm",
    "consumer reconnected": "consumer reconnects",
    "first delivery": "first delivery",
    "fault healed": "fault lasts",
    "fault gone": "healing",
}
"""Milestone -> the phase that it ends. The phase labels are stored, and are part of JUnit property names."""


@dataclass(frozen=True)
class Milestone:
    """An event ``after`` seconds from the start of the injection. It ends a phase if ``counts`` is set."""

    label: str
    after: float
    detail: str = ""
    counts: bool = True


@dataclass(frozen=True)
class Phase:
    """The wait for one milestone, from ``start`` seconds after the injection. ``label`` is a value of ``NAMES``."""

    label: str
    start: float
    seconds: float
    detail: str = ""

    def __str__(self) -> str:
        return f"{self.label} {self.seconds:.2f} s"


@dataclass(frozen=True)
class Outage:
    """The milestones that followed one fault, which was injected at ``struck``.

    ``stall`` is the interval, in seconds after the injection, in which the worst publisher and consumer stalled. It is
    None if no client stalled for 0.25 s.
    """

    fault: str
    struck: float
    milestones: tuple[Milestone, ...]
    stall: tuple[float, float] | None = None

    @property
    def phases(self) -> tuple[Phase, ...]:
        """The consecutive phases, which add up to ``seconds``.

        A phase is named after the milestone that ended it; the time may have passed for a reason that left no event.
        """
        if self.stall is None:
            return ()
        since, until = self.stall
        found: list[Phase] = []
        for milestone in self.milestones:
            if milestone.counts and since < milestone.after <= until:
                label = NAMES.get(milestone.label, milestone.label)
                found.append(Phase(label, since, milestone.after - since, milestone.detail))
                since = milestone.after
        if until - since > SHORTEST_PHASE:
            found.append(Phase(NEVER, since, until - since))
        return tuple(found)

    @property
    def seconds(self) -> float:
        """The length of the outage; 0.0 means less than 0.25 s."""
        return self.stall[1] - self.stall[0] if self.stall else 0.0

    @property
    def dominating(self) -> Phase | None:
        """The longest phase, or the first of equally long ones."""
        return max(self.phases, key=lambda phase: phase.seconds, default=None)


def worst(outages: Sequence[Outage]) -> Outage | None:
    """Return the longest outage, or None if no client stalled."""
    return max((one for one in outages if one.stall), key=lambda one: one.seconds, default=None)


def describe_longest_phase(outages: Sequence[Outage]) -> str:
    """Return a line about the longest phase of the longest outage, or "" if no client stalled."""
    outage = worst(outages)
    if outage is None or outage.dominating is None:
        return ""
    share = outage.dominating.seconds / outage.seconds
    return f"longest phase: {outage.dominating} of {outage.seconds:.2f} s ({share:.0%})"
