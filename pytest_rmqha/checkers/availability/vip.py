"""Checks on which balancer held the VIP, based on the timeline's ``vip`` events.

An event has the address as its subject, and ``member`` and ``held`` as data. Watchers poll every 0.25 s and record only
changes, so pass all events of the run and select the scenario with ``window``. A member's state is unknown before its
first event and while it is ``unanswered``. If the result depends on an unknown state, it is undecided.

A *stretch* is an interval in which the holders do not change. A *transition* is a series of stretches without exactly
one holder. In "lb1, both, nobody, lb2", there are four stretches, and the middle two are one transition.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import chain, groupby

from pytest_rmqha.base.timeline import UNANSWERED, Event, EventKind
from pytest_rmqha.base.waiting import Budget, seconds, to_budget
from pytest_rmqha.model.findings.notes import format_count
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.findings.verdict import Outcome, Verdict

ONE_HOLDER = "one_holder_outside_transitions"
MOVED = "holder_moved"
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
        if len(self.holders) != 1 or self.unknown:
            return None
        (holder,) = self.holders
        return holder

    @property
    def outcome(self) -> Outcome:
        """Judge whether there was exactly one holder. Two known holders fail, whatever the other members did."""
        if self.sole:
            return Outcome.HELD
        if self.unknown and len(self.holders) < 2:
            return Outcome.UNDECIDED
        return Outcome.BROKEN

    @property
    def state(self) -> str:
        if self.outcome is Outcome.UNDECIDED:
            return "no answer from " + " and ".join(sorted(self.unknown))
        if self.holders:
            return "held by " + " and ".join(sorted(self.holders))
        return "no holder"

    def describe(self, since: float) -> str:
        holders = " and ".join(sorted(self.holders)) or "no holder"
        text = f"{holders} for {self.seconds:.1f} s from +{self.start - since:.1f} s"
        if self.unknown:
            silent_members = ", ".join(sorted(self.unknown))
            text += f", {silent_members} did not answer"
        return text


def stretches(events: Iterable[Event], address: str, window: Window | None = None) -> tuple[Stretch, ...]:
    """Split the window into intervals with the same holders. By default it begins at the first ``vip`` event."""
    ordered = sorted(events, key=lambda event: event.at)
    changes = [event for event in ordered if event.kind == EventKind.VIP and event.subject == address]
    if not changes:
        return ()

    window_start, window_end = window or (changes[0].at, ordered[-1].at)
    next_times = [change.at for change in changes[1:]] + [window_end]
    holders: frozenset[str] = frozenset()
    unknown = frozenset(_get_member(change) for change in changes)  # each member, until its first event
    intervals: list[Stretch] = []
    for change, next_time in zip(changes, next_times, strict=True):
        member = _get_member(change)
        holders -= {member}
        unknown -= {member}
        if change.text == UNANSWERED:
            unknown |= {member}
        elif change.data.get("held"):
            holders |= {member}

        start = max(change.at, window_start)
        end = min(next_time, window_end)
        if end > start:
            _append_or_merge(intervals, Stretch(start=start, end=end, holders=holders, unknown=unknown))
    return tuple(intervals)


def _get_member(event: Event) -> str:
    return str(event.data.get("member", ""))


def interruptions(found: Sequence[Stretch]) -> int:
    """Count how often clients lost the address: once for each change of the sole holder or interval without one.

    Counting starts at the first sole holder. A member that does not answer counts only if the holder then changes.
    """
    count = 0
    holder: str | None = None  # the sole holder, until an interruption has been counted
    for stretch in found:
        if stretch.outcome is Outcome.UNDECIDED:
            continue
        if holder is not None and stretch.sole != holder:
            count += 1
        holder = stretch.sole
    return count


def one_holder_outside_transitions(
    events: Iterable[Event],
    allowed: Budget | float,
    *,
    window: Window | None = None,
    unheld: Budget | float | None = None,
) -> Verdict:
    """Check that no VIP is without exactly one holder for longer than ``allowed``. Undecided if no holder was seen.

    Consecutive steps (two holders, then none) count as one transition. Up to ``unheld`` without any holder is not
    counted, for use where a service level covers that time.
    """
    events = tuple(events)
    by_address = {address: stretches(events, address, window) for address in _list_addresses(events)}
    if not any(stretch.holders for stretch in chain.from_iterable(by_address.values())):
        return Verdict(Outcome.UNDECIDED, ONE_HOLDER, "not measured: no balancer was seen holding a VIP")

    allowed = to_budget(allowed)
    verdict = _check_transitions(by_address, allowed, None if unheld is None else to_budget(unheld))
    held_twice = vip_is_not_held_twice(events, allowed, window)
    if held_twice.outcome is not Outcome.BROKEN:
        return verdict

    # Two holders are a safety failure, which an overloaded machine does not excuse.
    if verdict.outcome is Outcome.BROKEN:
        return replace(verdict, is_safety=True)
    return held_twice


def _check_transitions(by_address: Mapping[str, Sequence[Stretch]], allowed: Budget, unheld: Budget | None) -> Verdict:
    outcome = Outcome.HELD
    longest = 0.0
    longest_states = ""
    evidence = []
    for address, intervals in by_address.items():
        for transition in _list_transitions(intervals):
            length = _measure_transition(transition, unheld)
            if length > longest:
                longest = length
                longest_states = _describe_states(transition)
            if length > allowed.seconds:
                outcome = max(outcome, _judge_long_transition(transition, allowed))
                evidence += [f"{address}: {part.describe(intervals[0].start)}" for part in transition]

    details = _describe_limit(allowed, unheld)
    if round(longest, 1) > 0:  # a time that is shown as 0.0 s needs no explanation
        details = f"{longest_states}; {details}"
    count = sum(interruptions(intervals) for intervals in by_address.values())
    interrupted = format_count(count, "interruption")
    reason = f"the longest time without exactly one VIP holder was {longest:.1f} s ({details}); {interrupted}"
    return Verdict(
        outcome,
        ONE_HOLDER,
        reason,
        evidence=tuple(evidence),
        measured=round(longest, 3),
        budget=allowed.seconds,
        unit="s",
        severity=Severity.INCONSISTENCY,
    )


def _describe_states(transition: Sequence[Stretch]) -> str:
    """Name each state once, as in "held by lb1 and lb2, then no holder"."""
    states = dict.fromkeys(part.state for part in transition)
    return ", then ".join(states)


def _describe_limit(allowed: Budget, unheld: Budget | None) -> str:
    if unheld:
        return f"limit {allowed}, excluding up to {unheld} for failover"
    return f"limit {allowed}"


def _measure_transition(transition: Sequence[Stretch], unheld: Budget | None) -> float:
    """Return the seconds that a transition took, less up to ``unheld`` of the time without any holder."""
    length = transition[-1].end - transition[0].start
    if unheld:
        without_holder = sum(part.seconds for part in transition if _is_unheld(part))
        length -= min(unheld.seconds, without_holder)
    return max(0.0, length)


def _judge_long_transition(transition: Sequence[Stretch], allowed: Budget) -> Outcome:
    """Return BROKEN only if the transition is too long even without the time in which its state is unknown."""
    certain = sum(part.seconds for part in transition if part.outcome is Outcome.BROKEN)
    return Outcome.BROKEN if certain > allowed.seconds else Outcome.UNDECIDED


def vip_is_not_held_twice(
    events: Iterable[Event], allowed: Budget, window: Window | None = None, expected: Sequence[Window] = ()
) -> Verdict:
    """Check that no VIP has several holders for longer than ``allowed`` in one transition.

    Time within the ``expected`` periods is not counted.
    """
    events = tuple(events)
    longest = 0.0
    observation = "no VIP had two holders"
    for address in _list_addresses(events):
        for transition in _list_transitions(stretches(events, address, window)):
            shared = [part for part in transition if len(part.holders) > 1]
            length = sum(_count_seconds_outside(part, expected) for part in shared)
            if length > longest:
                longest = length
                observation = f"the VIP {address} was {shared[0].state} for {length:.1f} s"

    outcome = Outcome.BROKEN if longest > allowed.seconds else Outcome.HELD
    reason = f"{observation} (limit {allowed})"
    return Verdict(
        outcome,
        ONE_HOLDER,
        reason,
        measured=round(longest, 3),
        budget=allowed.seconds,
        unit="s",
        is_safety=True,
        severity=Severity.INCONSISTENCY,
    )


def _count_seconds_outside(stretch: Stretch, periods: Sequence[Window]) -> float:
    """Return how much of the stretch none of the periods covers. They may overlap."""
    outside = 0.0
    counted_until = stretch.start
    for start, end in sorted(periods):
        outside += max(0.0, min(start, stretch.end) - counted_until)
        counted_until = max(counted_until, end)
    return outside + max(0.0, stretch.end - counted_until)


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

    The result is undecided if ``before`` was not the first sole holder, because the scenario's precondition did not
    hold.
    """
    intervals = stretches(events, address, window)
    sole_holders = [stretch.sole for stretch in intervals if stretch.sole]
    if not sole_holders or sole_holders[0] != before:
        first = f"started on {sole_holders[0]}" if sole_holders else "never had exactly one holder"
        return Verdict(Outcome.UNDECIDED, MOVED, f"the VIP {address} {first}; expected it to start on {before}")

    count = interruptions(intervals)
    succession = " → ".join(holder for holder, _ in groupby(sole_holders))
    reason = f"the VIP {address} was held by {succession}, with {format_count(count, 'interruption')}"
    evidence = tuple(stretch.describe(intervals[0].start) for stretch in intervals)

    last = intervals[-1]
    if last.sole != after:
        has_wrong_holder = bool(last.sole)
        outcome = Outcome.BROKEN if has_wrong_holder else last.outcome
        reason += f"; expected {after} as the only holder at the end"
    elif times is not None and count != times:
        outcome = Outcome.BROKEN
        reason += f" (expected {times})"
    else:
        outcome = Outcome.HELD
    return Verdict(
        outcome,
        MOVED,
        reason,
        evidence=evidence,
        measured=count,
        budget=times,
        unit="interruptions",
        depends_on_timing=True,
    )


def _is_unheld(stretch: Stretch) -> bool:
    """Return whether no member held the VIP. Two members that did not answer may both have held it."""
    return not stretch.holders and len(stretch.unknown) < 2


def _list_addresses(events: Iterable[Event]) -> tuple[str, ...]:
    return tuple(dict.fromkeys(event.subject for event in events if event.kind == EventKind.VIP))


def _append_or_merge(intervals: list[Stretch], new: Stretch) -> None:
    if intervals and intervals[-1].holders == new.holders and intervals[-1].unknown == new.unknown:
        intervals[-1] = replace(intervals[-1], end=new.end)
    else:
        intervals.append(new)


def _list_transitions(intervals: Sequence[Stretch]) -> list[list[Stretch]]:
    """Group consecutive intervals that have no sole holder."""
    groups = groupby(intervals, key=lambda stretch: stretch.sole)
    return [list(group) for sole_holder, group in groups if sole_holder is None]


def find_slow_balancer(events: Sequence[Event], address: str, holder: str, successor: str) -> str:
    """Return who took longer over the latest failover: ``holder`` to release the VIP, or ``successor`` to take it."""
    began = max(event.at for event in events if event.kind == EventKind.FAULT_INJECTED)
    heals = [event.at for event in events if event.kind == EventKind.FAULT_HEALED and event.at > began]
    ended = min(heals, default=math.inf)
    during_fault = [event for event in events if began <= event.at < ended]
    changes = [event for event in during_fault if event.kind == EventKind.VIP and event.subject == address]

    def find_first_change(member: str, state: str) -> float | None:
        times = [change.at for change in changes if change.data["member"] == member and change.text == state]
        return min(times, default=None)

    released = find_first_change(holder, "not held")
    acquired = find_first_change(successor, "held")
    if released is None:
        return holder
    if acquired is None:
        return successor

    time_to_release = released - began
    time_to_acquire = acquired - released
    return successor if time_to_acquire > time_to_release else holder
