"""Divides an outage, as the clients experienced it, into phases that say what they waited for.

A phase is named after the event that ends it, such as a new leader or a reconnection. These are the exceptions:

- ``brokers down``: the fault has stopped most or all brokers.
- ``brokers start``: they have been started, and are booting or waiting for each other.
- ``healing``: the fault has been removed, but the stack has not recovered yet.
- ``missing messages``: a fault struck as publishing ended, and a consumer waits for messages that do not arrive.
- ``not served again``: the stall was not seen to end, so its length is a lower bound.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import NamedTuple

SHORTEST_PHASE = 0.0005
"""In seconds. A shorter remainder at the end of an outage is not reported."""


class MilestoneKind(StrEnum):
    """What happened after a fault."""

    FAULT_SEEN = "seen in effect"
    PEER_LOST = "noticed by the brokers"
    NEW_LEADER = "new leader"
    BACKEND_DOWN = "backend DOWN"
    VIP_MOVED = "VIP moved"
    CLIENT_CUT_OFF = "client cut off"
    PUBLISHER_RECONNECTED = "client reconnected"
    FIRST_CONFIRM = "first confirm"
    CONSUMER_RECONNECTED = "consumer reconnected"
    FIRST_DELIVERY = "first delivery"
    FAULT_HEALED = "fault healed"
    PEER_BACK = "broker rejoined"
    LAST_REFUSAL = "last failed connection"
    FAULT_GONE = "fault gone"
    DRAIN_ENDED = "wait for missing messages ended"


class PhaseKind(StrEnum):
    """What clients waited for.

    The values are stored, and are part of JUnit property names; the locales have the wording.
    """

    BROKERS_NOTICE = "brokers notice"
    NEW_LEADER = "new leader"
    BALANCER_NOTICES = "balancer notices"
    VIP_MOVES = "VIP moves"
    CLIENT_NOTICES = "client notices"
    PUBLISHER_RECONNECTS = "reconnect"
    FIRST_CONFIRM = "first confirm"
    CONSUMER_RECONNECTS = "consumer reconnects"
    FIRST_DELIVERY = "first delivery"
    FAULT_LASTS = "fault lasts"
    HEALING = "healing"
    MISSING_MESSAGES = "missing messages"
    BROKERS_DOWN = "brokers down"
    BROKERS_START = "brokers start"
    UNFINISHED = "not served again"


PHASE_ENDED_BY: Mapping[MilestoneKind, PhaseKind] = {
    MilestoneKind.PEER_LOST: PhaseKind.BROKERS_NOTICE,
    MilestoneKind.NEW_LEADER: PhaseKind.NEW_LEADER,
    MilestoneKind.BACKEND_DOWN: PhaseKind.BALANCER_NOTICES,
    MilestoneKind.VIP_MOVED: PhaseKind.VIP_MOVES,
    MilestoneKind.CLIENT_CUT_OFF: PhaseKind.CLIENT_NOTICES,
    MilestoneKind.PUBLISHER_RECONNECTED: PhaseKind.PUBLISHER_RECONNECTS,
    MilestoneKind.FIRST_CONFIRM: PhaseKind.FIRST_CONFIRM,
    MilestoneKind.CONSUMER_RECONNECTED: PhaseKind.CONSUMER_RECONNECTS,
    MilestoneKind.FIRST_DELIVERY: PhaseKind.FIRST_DELIVERY,
    MilestoneKind.FAULT_HEALED: PhaseKind.FAULT_LASTS,
    MilestoneKind.PEER_BACK: PhaseKind.HEALING,
    MilestoneKind.LAST_REFUSAL: PhaseKind.HEALING,
    MilestoneKind.FAULT_GONE: PhaseKind.HEALING,
    MilestoneKind.DRAIN_ENDED: PhaseKind.MISSING_MESSAGES,
}
"""The phase that each milestone ends."""


@dataclass(frozen=True)
class Milestone:
    """An event ``after`` seconds from the start of the injection. It ends a phase if a client waited for it."""

    kind: MilestoneKind
    after: float
    detail: str = ""
    ends_phase: bool = True


@dataclass(frozen=True)
class OutagePhase:
    """A part of an outage, from ``start`` seconds after the injection."""

    kind: PhaseKind
    start: float
    seconds: float
    detail: str = ""

    def __str__(self) -> str:
        return f"{self.kind} {self.seconds:.2f} s"


@dataclass(frozen=True)
class RestartTimes:
    """When the brokers of a stopped cluster were started, and when it ran again, in seconds after the injection."""

    started: float
    running: float


class StallInterval(NamedTuple):
    """When clients stopped being served and when their wait ended, in seconds after the injection."""

    start: float
    end: float


class _PhaseEnd(NamedTuple):
    kind: PhaseKind
    after: float
    detail: str


@dataclass(frozen=True)
class OutageMilestones:
    """The milestones that followed one fault, which was injected at ``struck``.

    ``stall`` is the interval, in seconds after the injection, of the longest stall of any client. It is None if no
    client stalled for 0.25 s. ``restart`` is set if the fault stopped the cluster.
    """

    fault: str
    struck: float
    milestones: tuple[Milestone, ...]
    stall: StallInterval | None = None
    restart: RestartTimes | None = None
    is_combined: bool = False
    waited_until_repair: float = 0.0
    """The seconds of the fault for which a client that was not served again had waited, or 0."""
    refused_until_repair: float = 0.0
    """The same for a client that could not connect."""

    @property
    def phases(self) -> tuple[OutagePhase, ...]:
        """The consecutive phases, which add up to ``seconds``.

        While the cluster is stopped or starting, clients wait for nothing else. Any other phase is named after the
        milestone that ended it; the time may have passed for a reason that left no event.
        """
        if self.stall is None:
            return ()
        since, until = self.stall

        phases: list[OutagePhase] = []
        for end in self._list_phase_ends(until):
            if not since < end.after <= until:
                continue
            if phases and phases[-1].kind is end.kind:
                phases[-1] = replace(phases[-1], seconds=end.after - phases[-1].start)
            else:
                phases.append(OutagePhase(kind=end.kind, start=since, seconds=end.after - since, detail=end.detail))
            since = end.after

        if until - since > SHORTEST_PHASE:
            phases.append(OutagePhase(PhaseKind.UNFINISHED, since, until - since))
        return tuple(phases)

    def _list_phase_ends(self, stall_end: float) -> Iterator[_PhaseEnd]:
        if self.restart is not None:
            yield _PhaseEnd(PhaseKind.BROKERS_DOWN, min(self.restart.started, stall_end), self.fault)
            yield _PhaseEnd(PhaseKind.BROKERS_START, min(self.restart.running, stall_end), self.fault)
        for milestone in self.milestones:
            if milestone.ends_phase:
                yield _PhaseEnd(PHASE_ENDED_BY[milestone.kind], milestone.after, milestone.detail)

    @property
    def seconds(self) -> float:
        """The length of the outage; 0.0 means less than 0.25 s."""
        if self.stall is None:
            return 0.0
        since, until = self.stall
        return until - since

    @property
    def dominating(self) -> OutagePhase | None:
        """The longest phase, or the first of equally long ones."""
        return max(self.phases, key=lambda phase: phase.seconds, default=None)


def worst(outages: Sequence[OutageMilestones]) -> OutageMilestones | None:
    """Return the longest outage, or None if no client stalled."""
    with_stall = [outage for outage in outages if outage.stall]
    return max(with_stall, key=lambda outage: outage.seconds, default=None)


def describe_wait_until_repair(outage: OutageMilestones) -> str:
    """Return what was observed, for the plot and the ledger. They are written before any check has judged it."""
    return f"a client waited {outage.waited_until_repair:.1f} s and was not served before the repair"


def describe_refusal_until_repair(outage: OutageMilestones) -> str:
    return f"a client tried to connect for {outage.refused_until_repair:.1f} s and was not served before the repair"


def describe_longest_phase(outages: Sequence[OutageMilestones]) -> str:
    """Return a line about the longest phase of the longest outage, or "" if no client stalled."""
    outage = worst(outages)
    if outage is None or outage.dominating is None:
        return ""
    share = outage.dominating.seconds / outage.seconds
    return f"longest phase: {outage.dominating} of {outage.seconds:.2f} s ({share:.0%})"
