"""Checks on connections without traffic: an idle client must stay connected, and a silent client must be disconnected.

An *idle* client sends only heartbeats. A *silent* client sends nothing, as if its host had died.

A connection that ends during an injected fault proves nothing. Any other disconnection is attributed to the stack.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

from pytest_rmqha.base.timeline import UNANSWERED, Event, EventKind
from pytest_rmqha.base.waiting import Budget
from pytest_rmqha.client.events import ClientEventKind
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.findings.verdict import Outcome, Verdict

IDLE_CHECK = "idle_client_survives"
SILENT_CHECK = "silent_client_is_noticed"
MISSED_HEARTBEATS = 3
"""A broker closes a silent connection after at most this many heartbeat timeouts (rabbit_heartbeat.erl)."""
HEARTBEAT_MARGIN = 5.0
"""Seconds by which a reaction to a heartbeat may be late."""
MARGIN_BEFORE_FAULT = 1.0
MARGIN_AFTER_FAULT = 15.0
"""Seconds before and after a fault in which a disconnection is attributed to it. Clients also move after the heal."""
GAVE_UP = "given up by the client itself"
"""The value of ``why`` that ``client.amqp.patience`` writes when the client closes the connection itself."""
ExcusedPeriod = tuple[float, float]
"""The start and end of a fault, a fail-back or a rebuild of the stack, each of which excuses a disconnection."""


@dataclass(frozen=True)
class Wait:
    """One connection without traffic. Times are seconds on the run's clock."""

    kind: str
    """Either "idle", for a client that sends heartbeats, or "silent", for one that sends nothing."""
    name: str
    opened: float
    cut: float | None
    """When the connection ended, or None while it is open."""
    heartbeat: int
    """The heartbeat timeout in force, in seconds."""
    why: str = ""
    """How the connection ended."""
    proposed: int = 0
    """The heartbeat timeout that the broker offered, in seconds."""

    def lasted(self, now: float) -> float:
        end = now if self.cut is None else self.cut
        return end - self.opened


def find_excused_periods(events: Iterable[Event]) -> tuple[ExcusedPeriod, ...]:
    """Return (start, end) of every fault, outage that outlasts its fault, rebuild of the stack and fail-back of a VIP.

    The end of a fault is infinite until it is confirmed gone, or the stack is rebuilt.
    """
    ordered = sorted(events, key=lambda event: event.at)
    begun: dict[str, float] = {}
    periods: list[ExcusedPeriod] = []
    for event in ordered:
        if event.kind == EventKind.FAULT_INJECTED:
            begun.setdefault(event.subject, event.at)
        elif event.kind == EventKind.FAULT_GONE and event.subject in begun:
            periods.append((begun.pop(event.subject), event.at))
        elif _is_rebuild(event):
            periods.append((min(begun.values(), default=event.at), event.at))
            begun.clear()
    periods.extend((start, math.inf) for start in begun.values())
    periods.extend((at, at) for at in _find_fail_backs(ordered))
    periods.extend(_find_lasting_outages(ordered))
    return tuple(periods)


def _find_lasting_outages(events: Sequence[Event]) -> Iterator[ExcusedPeriod]:
    """Yield the time after a fault in which its publishers were still cut off, as by a stale ARP entry.

    TCP doubles its pause between retransmissions, so an idle client can take as long again to learn of a reset.
    """
    gone_at = math.inf  # the end of this experiment's last fault
    cut_at: dict[str, float] = {}  # for each client that has had no confirm since it was disconnected
    for event in events:
        if event.kind == EventKind.FAULT_GONE:
            gone_at = event.at
        elif event.kind in (EventKind.FAULT_INJECTED, EventKind.SCENARIO_END):
            gone_at = math.inf
        if event.kind != EventKind.CLIENT:
            continue

        if event.text == ClientEventKind.DISCONNECTED:
            cut_at.setdefault(event.subject, event.at)
        elif event.text == ClientEventKind.CONNECTED and not event.data.get("again"):
            cut_at.pop(event.subject, None)  # a new client of that name has not waited
        elif event.text == ClientEventKind.FIRST_CONFIRM and event.subject in cut_at:
            was_cut_by_fault = cut_at.pop(event.subject) <= gone_at + MARGIN_AFTER_FAULT
            outage = event.at - gone_at
            if was_cut_by_fault and outage > MARGIN_AFTER_FAULT:
                yield gone_at, event.at + outage


def _is_rebuild(event: Event) -> bool:
    return event.kind == EventKind.NOTE and event.subject == "stack"


def _find_fail_backs(events: Sequence[Event]) -> list[float]:
    """Return when each standby first took a VIP after a fault or a start of the stack.

    With ``preempt_delay``, that can be minutes later. A balancer that takes it again is flapping, which is no excuse.
    """
    standbys: set[tuple[str, object]] = set()
    have_taken_over: set[tuple[str, object]] = set()
    times = []
    for event in events:
        if event.kind == EventKind.FAULT_GONE or _is_rebuild(event):
            have_taken_over.clear()
        if event.kind != EventKind.VIP or event.text == UNANSWERED:
            continue

        vip_and_balancer = (event.subject, event.data.get("member"))
        if not event.data.get("held"):
            standbys.add(vip_and_balancer)
        elif vip_and_balancer in standbys:
            standbys.remove(vip_and_balancer)
            if vip_and_balancer not in have_taken_over:
                have_taken_over.add(vip_and_balancer)
                times.append(event.at)
    return times


def idle_client_survives(waits: Sequence[Wait], faults: Sequence[ExcusedPeriod], now: float, budget: Budget) -> Verdict:
    """Check that only faults disconnect idle clients before ``budget``, and that one stayed connected that long."""
    idle = [wait for wait in waits if wait.kind == "idle"]
    if not idle:
        return Verdict(Outcome.UNDECIDED, IDLE_CHECK, "not measured: no idle client connected")

    short_lived = [wait for wait in idle if wait.cut is not None and wait.lasted(now) < budget.seconds]
    early = [wait for wait in short_lived if not _was_closed_by_fault(wait, faults)]
    if early:
        return _report_early_disconnects(early, len(idle), now, budget)

    longest = max(wait.lasted(now) for wait in idle)
    outcome = Outcome.HELD if longest >= budget.seconds else Outcome.UNDECIDED
    reason = (
        f"the longest idle connection lasted {longest:.1f} s (required {budget}); "
        "none was closed early except by a fault"
    )
    return Verdict(
        outcome, IDLE_CHECK, reason, measured=round(longest, 1), budget=budget.seconds, unit="s", is_minimum=True
    )


def _report_early_disconnects(early: Sequence[Wait], idle_count: int, now: float, budget: Budget) -> Verdict:
    worst = min(early, key=lambda wait: wait.lasted(now))
    reason = (
        f"an idle client was disconnected without a fault after {worst.lasted(now):.1f} s "
        f"(required {budget}, heartbeat {worst.heartbeat} s): {worst.why}; {len(early)} of {idle_count} affected"
    )
    evidence = tuple(f"{wait.name}: disconnected after {wait.lasted(now):.1f} s ({wait.why})" for wait in early)
    shortest = round(worst.lasted(now), 1)
    return Verdict(
        Outcome.BROKEN,
        IDLE_CHECK,
        reason,
        evidence=evidence,
        measured=shortest,
        budget=budget.seconds,
        unit="s",
        is_minimum=True,
    )


def silent_client_is_noticed(
    waits: Sequence[Wait], faults: Sequence[ExcusedPeriod], now: float, budget: Budget
) -> Verdict:
    """Check that a silent client is disconnected within ``budget``. Until then it holds its prefetched messages."""
    silent = [wait for wait in waits if wait.kind == "silent"]
    if not silent:
        return Verdict(Outcome.UNDECIDED, SILENT_CHECK, "not measured: no silent client connected")

    late = [wait for wait in silent if wait.lasted(now) > budget.seconds]
    unnoticed = [wait for wait in late if not _is_delay_excused(wait, budget, faults)]
    if unnoticed:
        worst = max(unnoticed, key=lambda wait: wait.lasted(now))
        return _report_unnoticed(worst, now, budget)

    noticed = [wait for wait in silent if _was_closed_by_stack(wait) and _was_closed_in_time(wait, budget, faults)]
    if not noticed:
        longest = max(wait.lasted(now) for wait in silent)
        reason = f"no silent client has been disconnected yet, except by a fault ({len(silent)} observed)"
        return Verdict(
            Outcome.UNDECIDED, SILENT_CHECK, reason, measured=round(longest, 1), budget=budget.seconds, unit="s"
        )

    slowest = max(wait.lasted(now) for wait in noticed)
    reason = (
        f"a client that stopped sending heartbeats was disconnected after {slowest:.1f} s "
        f"(limit {budget}, heartbeat {noticed[0].heartbeat} s)"
    )
    return Verdict(Outcome.HELD, SILENT_CHECK, reason, measured=round(slowest, 1), budget=budget.seconds, unit="s")


def _report_unnoticed(wait: Wait, now: float, budget: Budget) -> Verdict:
    lasted = round(wait.lasted(now), 1)
    stayed = "was still connected after" if wait.cut is None else "stayed connected for"
    reason = (
        f"a client that stopped sending heartbeats {stayed} {lasted:.1f} s "
        f"(limit {budget}, heartbeat {wait.heartbeat} s)"
    )
    # Unless the stack closed the connection, the time is only a lower bound and cannot be accepted as a deviation.
    measure = "noticed" if _was_closed_by_stack(wait) else ""
    return Verdict(
        Outcome.BROKEN,
        SILENT_CHECK,
        reason,
        measured=lasted,
        budget=budget.seconds,
        measure=measure,
        unit="s",
        severity=Severity.RISK,
    )


def outlasts(heartbeat: int, duration: float) -> bool:
    """Return whether a broker keeps a silent client for longer than ``duration``. A timeout of 0 never ends."""
    return heartbeat == 0 or _compute_earliest_timeout(heartbeat) > duration


def report_certain_delay(why: str, budget: Budget) -> Verdict:
    """Fail the check of a silent client that was not waited for. It has no measured value."""
    reason = f"a client that stops sending heartbeats is not disconnected in time (limit {budget}): {why}"
    return Verdict(Outcome.BROKEN, SILENT_CHECK, reason, budget=budget.seconds, unit="s", severity=Severity.RISK)


def scale_heartbeat_timeout(short: Sequence[Wait], others: Sequence[Wait], budget: Budget) -> Verdict:
    """Check a silent client's limit with clients that asked for a short heartbeat timeout, which takes only seconds.

    ``short`` are those clients; ``others`` only show which timeouts the brokers propose. A broker waits up to three
    timeouts, whatever their length. If it enforces a timeout of 2 s after 6.5 s, it enforces one of 60 s after 180.5 s.

    This never fails: a proxy may disconnect a client that the broker would keep, which only a full wait can show.
    """
    if not short or not all(_was_closed_by_heartbeat(wait) for wait in short):
        return Verdict(Outcome.UNDECIDED, SILENT_CHECK, "the brokers did not enforce a short heartbeat timeout")

    proposed = [wait.proposed for wait in (*short, *others)]
    heartbeat = min(wait.heartbeat for wait in short)
    slowest = max(_measure_lifetime(wait) for wait in short)
    delay = max(0.0, slowest - MISSED_HEARTBEATS * heartbeat)
    scaled = MISSED_HEARTBEATS * max(proposed) + delay
    has_broker_without_heartbeats = min(proposed) == 0
    if has_broker_without_heartbeats or scaled > budget.seconds:
        return Verdict(Outcome.UNDECIDED, SILENT_CHECK, "a broker's heartbeat timeout does not ensure the limit")
    reason = (
        f"a client that stops sending heartbeats is disconnected within {scaled:.1f} s (limit {budget}): the brokers "
        f"propose a timeout of {max(proposed)} s, and enforced one of {heartbeat} s after {slowest:.1f} s"
    )
    return Verdict(Outcome.HELD, SILENT_CHECK, reason, measured=round(scaled, 1), budget=budget.seconds, unit="s")


def scale_idle_time(short: Sequence[Wait], budget: Budget) -> Verdict:
    """Check the survival of idle clients that reach the brokers directly, where the heartbeat is the only timer.

    Clients with a short timeout must outlast the time after which they would be dropped. Otherwise the result
    is undecided; this check never fails.
    """
    undecided = Verdict(Outcome.UNDECIDED, IDLE_CHECK, "idle clients did not outlast a short heartbeat timeout")
    if not short or not all(wait.cut is not None and wait.why == GAVE_UP for wait in short):
        return undecided

    shortest = min(_measure_lifetime(wait) for wait in short)
    heartbeat = short[0].heartbeat
    surely_dropped_after = (MISSED_HEARTBEATS + 1) * heartbeat  # with one more timeout as a margin
    if shortest <= surely_dropped_after:
        return undecided

    reason = (
        f"the run's faults left no idle connection alone for {budget}, but none was closed without a fault. "
        f"No proxy is in their way, and with a heartbeat timeout of {heartbeat} s they stayed for {shortest:.1f} s"
    )
    return Verdict(Outcome.HELD, IDLE_CHECK, reason)


def _measure_lifetime(wait: Wait) -> float:
    assert wait.cut is not None
    return wait.cut - wait.opened


def _was_closed_by_stack(wait: Wait) -> bool:
    return wait.cut is not None and wait.why != GAVE_UP


def _was_closed_in_time(wait: Wait, budget: Budget, faults: Sequence[ExcusedPeriod]) -> bool:
    """Return whether the connection was closed within the budget.

    During a fault, that counts only if the cause was a heartbeat timeout that always ends within the budget.
    """
    assert wait.cut is not None
    if _measure_lifetime(wait) > budget.seconds:
        return False
    if _was_closed_by_heartbeat(wait) and _compute_heartbeat_deadline(wait) <= budget.seconds:
        return True
    return not _is_during_fault(wait.cut, faults)


def _is_delay_excused(wait: Wait, budget: Budget, faults: Sequence[ExcusedPeriod]) -> bool:
    """Return whether a fault, and not the heartbeat setting, may explain why the client stayed connected too long."""
    return _overlaps_fault(wait, budget, faults) and not _timed_out_late(wait, budget)


def _timed_out_late(wait: Wait, budget: Budget) -> bool:
    """Return whether it was closed by a heartbeat timeout that can exceed the budget even without a fault."""
    return _was_closed_by_heartbeat(wait) and _compute_heartbeat_deadline(wait) > budget.seconds


def _compute_heartbeat_deadline(wait: Wait) -> float:
    """Return the seconds after which the broker must have noticed a silent client."""
    return MISSED_HEARTBEATS * wait.heartbeat + HEARTBEAT_MARGIN


def _was_closed_by_heartbeat(wait: Wait) -> bool:
    """Return whether the stack closed it after two to three heartbeat timeouts, as a broker does."""
    if not _was_closed_by_stack(wait) or wait.heartbeat <= 0:
        return False
    return _compute_earliest_timeout(wait.heartbeat) <= _measure_lifetime(wait) <= _compute_heartbeat_deadline(wait)


def _compute_earliest_timeout(heartbeat: int) -> float:
    return 2 * heartbeat - 1  # with a second of tolerance


def _is_during_fault(at: float, faults: Sequence[ExcusedPeriod], after: float = MARGIN_AFTER_FAULT) -> bool:
    return any(begin - MARGIN_BEFORE_FAULT <= at <= end + after for begin, end in faults)


def _was_closed_by_fault(wait: Wait, faults: Sequence[ExcusedPeriod]) -> bool:
    """Return whether the connection ended during a fault or soon after it."""
    assert wait.cut is not None
    # A client notices a VIP failover at its next heartbeat, which it sends every half timeout.
    noticed_within = wait.heartbeat / 2 + HEARTBEAT_MARGIN
    return _is_during_fault(wait.cut, faults, after=max(MARGIN_AFTER_FAULT, noticed_within))


def _overlaps_fault(wait: Wait, budget: Budget, faults: Sequence[ExcusedPeriod]) -> bool:
    """Return whether a fault overlapped the budget. It may have left the session on a balancer without the client."""
    deadline = wait.opened + budget.seconds
    return any(
        begin - MARGIN_BEFORE_FAULT <= deadline and wait.opened <= end + MARGIN_AFTER_FAULT for begin, end in faults
    )
