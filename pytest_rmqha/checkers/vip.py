"""Checks on which balancer held the VIP, based on the timeline's ``vip`` events.

An event has the address as its subject, and ``member`` and ``held`` as data. Watchers poll every 0.25 s and record only
changes, so pass all events of the run and select the scenario with ``window``. A member's state is unknown before its first
event and while it is ``unanswered``. If the result depends on an unknown state, it is undecided.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace

from pytest_rmqha.checkers.notes import format_count
from pytest_rmqha.checkers.verdict import Outcome, Verdict
from pytest_rmqha.timeline import Event
from pytest_rmqha.waiting import Budget, seconds

ONE_HOLDER = "one_holder_outside_transitions"
MOVED = "holder_moved"
UNANSWERED = "unanswered"
TRANSITION = seconds(5)
"""How long two balancers may hold the VIP while it changes hands."""
Window = tuple[float, float]


@dataclass(frozen=True)
class Stretch:
    """An interval in which ``holders`` held the VIP and the state of the ``unknown`` members could not be read."""

    start: float
    end: float
    holders: frozenset[str]
    unknown: frozenset[str] = frozenset()

    @property
    def seconds(self) -> float:
        return self.end - self.start

    @property
    def sole(self) -> str | None:
        """Return the only holder, or None if there is not exactly one or a member's state is unknown."""
        return next(iter(self.holders)) if len(self.holders) == 1 and not self.unknown else None

    @property
    def outcome(self) -> Outcome:
        if self.sole:
            return Outcome.HELD
        return Outcome.UNDECIDED if self.unknown and len(self.holders) < 2 else Outcome.BROKEN

    @property
    def state(self) -> str:
        if self.outcome is Outcome.UNDECIDED:
            return f"no answer from {' and '.join(sorted(self.unknown))}"
        return f"held by {' and '.join(sorted(self.holders))}" if self.holders else "no holder"

    def describe(self, since: float) -> str:
        held = " and ".join(sorted(self.holders)) or "no holder"
        unsure = f", {', '.join(sorted(self.unknown))} did not answer" if self.unknown else ""
        return f"{held} for {self.seconds:.1f} s from +{self.start - since:.1f} s{unsure}"


def stretches(events: Iterable[Event], address: str, window: Window | None = None) -> tuple[Stretch, ...]:
    """Split the window into intervals with the same holders. It defaults to the time from the first ``vip`` event on."""
    ordered = sorted(events, key=lambda event: event.at)
    seen = [event for event in ordered if event.kind == "vip" and event.subject == address]
    if not seen:
        return ()
    start, end = window or (seen[0].at, ordered[-1].at)
    held: set[str] = set()
    unknown = {str(event.data.get("member", "")) for event in seen}
    found: list[Stretch] = []
    for event, until in zip(seen, [*(later.at for later in seen[1:]), end], strict=True):
        member = str(event.data.get("member", ""))
        (unknown.add if event.text == UNANSWERED else unknown.discard)(member)
        (held.add if event.data.get("held") else held.discard)(member)
        begin, close = max(event.at, start), min(until, end)
        if close > begin:
            _append(found, Stretch(begin, close, frozenset(held - unknown), frozenset(unknown)))
    return tuple(found)


def interruptions(found: Sequence[Stretch]) -> int:
    """Count how often clients lost the address: once for each change of the sole holder or interval without one.

    Counting starts at the first sole holder. A member that does not answer counts only if the holder then changes.
    """
    count = 0
    before: str | None = None
    interrupted = False
    for stretch in found:
        if stretch.sole is None:
            interrupted = before is not None and (interrupted or stretch.outcome is not Outcome.UNDECIDED)
        else:
            count += before is not None and (interrupted or stretch.sole != before)
            before, interrupted = stretch.sole, False
    return count + interrupted


def one_holder_outside_transitions(
    events: Iterable[Event], allowed: Budget, *, window: Window | None = None, unheld: Budget | None = None
) -> Verdict:
    """Check that no VIP is without exactly one holder for longer than ``allowed``. Undecided if no holder was seen.

    Consecutive steps (two holders, then none) count as one transition. Up to ``unheld`` without any holder is not counted,
    for use where a service level covers that time.
    """
    known = tuple(events)
    by_address = {address: stretches(known, address, window) for address in _addresses(known)}
    if not any(stretch.holders for found in by_address.values() for stretch in found):
        return Verdict(Outcome.UNDECIDED, ONE_HOLDER, "not measured: no balancer was seen holding a VIP")
    outcome, longest, evidence, states = Outcome.HELD, 0.0, [], ""
    for address, found in by_address.items():
        for transition in _transitions(found):
            spared = (
                min(unheld.seconds, sum(part.seconds for part in transition if _is_unheld(part))) if unheld else 0.0
            )
            length = max(0.0, transition[-1].end - transition[0].start - spared)
            if length > longest:
                longest, states = length, ", then ".join(dict.fromkeys(part.state for part in transition))
            if length > allowed.seconds:
                certain = sum(part.seconds for part in transition if part.outcome is Outcome.BROKEN)
                outcome = max(outcome, Outcome.BROKEN if certain > allowed.seconds else Outcome.UNDECIDED)
                evidence += [f"{address}: {part.describe(found[0].start)}" for part in transition]
    count = sum(interruptions(found) for found in by_address.values())
    excluded = f", excluding up to {unheld} for failover" if unheld else ""
    shown = f"{states}; " if round(longest, 1) else ""
    reason = f"the longest time without exactly one VIP holder was {longest:.1f} s ({shown}limit {allowed}{excluded}); {format_count(count, 'interruption')}"
    verdict = Verdict(outcome, ONE_HOLDER, reason, tuple(evidence), round(longest, 3), allowed.seconds, unit="s")
    if (split := vip_is_not_held_twice(known, allowed, window)).outcome is Outcome.BROKEN:
        return replace(verdict, is_safety=True) if outcome is Outcome.BROKEN else split
    return verdict


def vip_is_not_held_twice(
    events: Iterable[Event], allowed: Budget, window: Window | None = None, expected: Sequence[Window] = ()
) -> Verdict:
    """Check that no VIP has several holders for longer than ``allowed`` in one transition, outside ``expected`` periods."""
    known = tuple(events)
    longest, found = 0.0, "no VIP had two holders"
    for address in _addresses(known):
        for transition in _transitions(stretches(known, address, window)):
            shared = [part for part in transition if len(part.holders) > 1]
            if (length := sum(_count_seconds_outside(part, expected) for part in shared)) > longest:
                longest, found = length, f"the VIP {address} was {shared[0].state} for {length:.1f} s"
    outcome = Outcome.BROKEN if longest > allowed.seconds else Outcome.HELD
    reason = f"{found} (limit {allowed})"
    return Verdict(outcome, ONE_HOLDER, reason, (), round(longest, 3), allowed.seconds, unit="s", is_safety=True)


def _count_seconds_outside(stretch: Stretch, periods: Sequence[Window]) -> float:
    outside, position = 0.0, stretch.start
    for start, end in sorted(periods):
        outside += max(0.0, min(start, stretch.end) - position)
        position = max(position, end)
    return outside + max(0.0, stretch.end - position)


def holder_moved(
    events: Iterable[Event],
    address: str,
    *,
    before: str,
    after: str,
    times: int | None = None,
    window: Window | None = None,
) -> Verdict:
    """Check that the VIP moved from ``before`` to ``after`` and, given ``times``, with that many interruptions.

    The result is undecided if ``before`` was not the first sole holder, because the scenario's precondition did not hold.
    """
    found = stretches(events, address, window)
    soles = [stretch.sole for stretch in found if stretch.sole]
    if not soles or soles[0] != before:
        first = f"started on {soles[0]}" if soles else "never had exactly one holder"
        return Verdict(Outcome.UNDECIDED, MOVED, f"the VIP {address} {first}; expected it to start on {before}")
    count = interruptions(found)
    way = " → ".join(name for i, name in enumerate(soles) if i == 0 or name != soles[i - 1])
    reason = f"the VIP {address} was held by {way}, with {format_count(count, 'interruption')}"
    evidence = tuple(stretch.describe(found[0].start) for stretch in found)
    if found[-1].sole != after:
        outcome = max(found[-1].outcome, Outcome.BROKEN if found[-1].sole else Outcome.HELD)
        reason += f"; expected {after} as the only holder at the end"
    elif times is not None and count != times:
        outcome, reason = Outcome.BROKEN, f"{reason} (expected {times})"
    else:
        outcome = Outcome.HELD
    return Verdict(outcome, MOVED, reason, evidence, count, times, unit="interruptions", depends_on_timing=True)


def _is_unheld(stretch: Stretch) -> bool:
    """Return whether no member held the VIP. Two members that did not answer may both have held it."""
    return not stretch.holders and len(stretch.unknown) < 2


def _addresses(events: Iterable[Event]) -> tuple[str, ...]:
    return tuple(dict.fromkeys(event.subject for event in events if event.kind == "vip"))


def _append(found: list[Stretch], new: Stretch) -> None:
    if found and (found[-1].holders, found[-1].unknown) == (new.holders, new.unknown):
        found[-1] = Stretch(found[-1].start, new.end, new.holders, new.unknown)
    else:
        found.append(new)


def _transitions(found: Sequence[Stretch]) -> list[list[Stretch]]:
    """Group consecutive intervals that have no sole holder."""
    groups: list[list[Stretch]] = []
    for before, stretch in zip([None, *found], found, strict=False):
        if stretch.sole is None:
            if before is None or before.sole is not None:
                groups.append([])
            groups[-1].append(stretch)
    return groups


def find_slow_balancer(events: Sequence[Event], address: str, holder: str, successor: str) -> str:
    """Return the balancer that took longer over the latest failover: ``holder`` to release, or ``successor`` to acquire."""
    began = max(e.at for e in events if e.kind == "fault.injected")
    ended = min((e.at for e in events if e.kind == "fault.healed" and e.at > began), default=math.inf)
    changes = [e for e in events if e.kind == "vip" and e.subject == address and began <= e.at < ended]

    def first(member: str, state: str) -> float:
        return min((e.at for e in changes if e.data["member"] == member and e.text == state), default=math.inf)

    released, acquired = first(holder, "not held"), first(successor, "held")
    return successor if released < math.inf and acquired - released > released - began else holder
