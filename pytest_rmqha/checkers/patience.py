"""Checks on connections without traffic: an idle client must stay connected, and a silent client must be disconnected.

A connection that ends during an injected fault proves nothing. Any other disconnection is attributed to the stack.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from pytest_rmqha.checkers.verdict import Outcome, Verdict
from pytest_rmqha.timeline import Event
from pytest_rmqha.waiting import Budget

SURVIVES, NOTICED = "idle_client_survives", "silent_client_is_noticed"
BEFORE, AFTER = 1.0, 15.0
"""Seconds before and after a fault in which a disconnection is attributed to it. Clients also move after the heal."""
GAVE_UP = "given up by the client itself"
"""The value of ``why`` that ``client.patience`` writes when the client closes the connection itself."""
FaultInterval = tuple[float, float]


@dataclass(frozen=True)
class Wait:
    """One connection. An ``idle`` client sends heartbeats; a ``silent`` one sends nothing. ``cut`` is None while it is open.

    ``heartbeat`` is the timeout in force, and ``proposed`` the one that the broker offered.
    """

    kind: str
    name: str
    opened: float
    cut: float | None
    heartbeat: int
    why: str = ""
    proposed: int = 0

    def lasted(self, now: float) -> float:
        return (now if self.cut is None else self.cut) - self.opened


def find_fault_intervals(events: Iterable[Event]) -> tuple[FaultInterval, ...]:
    """Return (start, end) of every fault and stack rebuild. The end is infinite until the fault is confirmed gone."""
    begun: dict[str, float] = {}
    found: list[FaultInterval] = []
    for event in sorted(events, key=lambda event: event.at):
        if event.kind == "fault.injected":
            begun[event.subject] = event.at
        elif event.kind == "fault.gone" and event.subject in begun:
            found.append((begun.pop(event.subject), event.at))
        elif event.kind == "note" and event.subject == "stack":
            found.append((event.at, event.at))
    return (*found, *((at, math.inf) for at in begun.values()))


Spell = FaultInterval
spells = find_fault_intervals


def idle_client_survives(waits: Sequence[Wait], faults: Sequence[FaultInterval], now: float, budget: Budget) -> Verdict:
    """Check that only faults disconnect idle clients before ``budget``, and that at least one stayed connected that long."""
    idle = [wait for wait in waits if wait.kind == "idle"]
    if not idle:
        return Verdict(Outcome.UNDECIDED, SURVIVES, "not measured: no idle client connected")
    early = [
        w for w in idle if w.cut is not None and w.lasted(now) < budget.seconds and not _closed_by_fault(w, faults)
    ]
    if early:
        worst = min(early, key=lambda wait: wait.lasted(now))
        reason = (
            f"an idle client was disconnected without a fault after "
            f"{worst.lasted(now):.1f} s (required {budget}, heartbeat {worst.heartbeat} s): {worst.why}; {len(early)} of {len(idle)} affected"
        )
        evidence = tuple(f"{w.name}: disconnected after {w.lasted(now):.1f} s ({w.why})" for w in early)
        shortest = round(worst.lasted(now), 1)
        return Verdict(Outcome.BROKEN, SURVIVES, reason, evidence, shortest, budget.seconds, unit="s", is_minimum=True)
    longest = max(wait.lasted(now) for wait in idle)
    outcome = Outcome.HELD if longest >= budget.seconds else Outcome.UNDECIDED
    reason = f"the longest idle connection lasted {longest:.1f} s (required {budget}); none was closed early except by a fault"
    return Verdict(outcome, SURVIVES, reason, (), round(longest, 1), budget.seconds, unit="s", is_minimum=True)


def silent_client_is_noticed(
    waits: Sequence[Wait], faults: Sequence[FaultInterval], now: float, budget: Budget
) -> Verdict:
    """Check that a silent client is disconnected within ``budget``. Until then it holds its prefetched messages."""
    silent = [wait for wait in waits if wait.kind == "silent"]
    if not silent:
        return Verdict(Outcome.UNDECIDED, NOTICED, "not measured: no silent client connected")
    longest = max(silent, key=lambda wait: wait.lasted(now))
    late = [w for w in silent if w.lasted(now) > budget.seconds]
    unnoticed = [w for w in late if not _overlaps_fault(w, budget, faults) or _timed_out_late(w, budget)]
    if unnoticed:
        longest = max(unnoticed, key=lambda wait: wait.lasted(now))
    lasted = round(longest.lasted(now), 1)
    if unnoticed:
        still = "was still connected after" if longest.cut is None else "stayed connected for"
        reason = f"a client that stopped sending heartbeats {still} {lasted:.1f} s (limit {budget}, heartbeat {longest.heartbeat} s)"
        # Unless the stack closed the connection, the time is only a lower bound and cannot be accepted as a deviation.
        level = "noticed" if longest.cut is not None and longest.why != GAVE_UP else ""
        return Verdict(Outcome.BROKEN, NOTICED, reason, (), lasted, budget.seconds, level, unit="s")
    noticed = [w for w in silent if w.cut is not None and w.why != GAVE_UP and _closed_in_time(w, budget, faults)]
    if not noticed:
        reason = f"no silent client has been disconnected yet, except by a fault ({len(silent)} observed)"
        return Verdict(Outcome.UNDECIDED, NOTICED, reason, (), lasted, budget.seconds, unit="s")
    slowest = max(wait.lasted(now) for wait in noticed)
    reason = f"a client that stopped sending heartbeats was disconnected after {slowest:.1f} s (limit {budget}, heartbeat {noticed[0].heartbeat} s)"
    return Verdict(Outcome.HELD, NOTICED, reason, (), round(slowest, 1), budget.seconds, unit="s")


def scale_heartbeat_timeout(short: Sequence[Wait], others: Sequence[Wait], budget: Budget) -> Verdict:
    """Check a silent client's limit with clients that asked for a short heartbeat timeout, which takes only seconds.

    Brokers apply the same rule to every timeout, so each second that they propose adds three (rabbit_heartbeat.erl).
    This never fails: a proxy may disconnect a client that the broker would keep, which only a full wait can show.
    """
    proposed = [wait.proposed for wait in (*short, *others)]
    lasted = [w.cut - w.opened for w in short if w.cut is not None and w.why != GAVE_UP]
    if not short or len(lasted) < len(short) or not all(map(_matches_heartbeat, short, lasted)):
        return Verdict(Outcome.UNDECIDED, NOTICED, "the brokers did not enforce a short heartbeat timeout")
    heartbeat = min(wait.heartbeat for wait in short)
    scaled = 3 * max(proposed) + max(0.0, max(lasted) - 3 * heartbeat)
    if min(proposed) == 0 or scaled > budget.seconds:
        return Verdict(Outcome.UNDECIDED, NOTICED, "a broker's heartbeat timeout does not ensure the limit")
    reason = (
        f"a client that stops sending heartbeats is disconnected within {scaled:.1f} s (limit {budget}): the brokers "
        f"propose a timeout of {max(proposed)} s, and enforced one of {heartbeat} s after {max(lasted):.1f} s"
    )
    return Verdict(Outcome.HELD, NOTICED, reason, (), round(scaled, 1), budget.seconds, unit="s")


def scale_idle_time(short: Sequence[Wait], budget: Budget) -> Verdict:
    """Check the survival of idle clients that reach the brokers directly, where the heartbeat is the only timer.

    Clients with a short timeout must outlast the time after which they would be dropped. This never fails either.
    """
    lasted = [w.cut - w.opened for w in short if w.cut is not None and w.why == GAVE_UP]
    if not short or len(lasted) < len(short) or min(lasted) <= 4 * short[0].heartbeat:
        return Verdict(Outcome.UNDECIDED, SURVIVES, "idle clients did not outlast a short heartbeat timeout")
    reason = (
        f"the run's faults left no idle connection alone for {budget}, but none was closed without a fault. No proxy is in "
        f"their way, and with a heartbeat timeout of {short[0].heartbeat} s they stayed for {min(lasted):.1f} s"
    )
    return Verdict(Outcome.HELD, SURVIVES, reason)


def _closed_in_time(wait: Wait, budget: Budget, faults: Sequence[FaultInterval]) -> bool:
    """Return whether it was closed within the budget, either outside any fault or by a heartbeat timeout that cannot be late."""
    assert wait.cut is not None
    lasted = wait.cut - wait.opened
    soon_enough = _heartbeat_deadline(wait) <= budget.seconds and _matches_heartbeat(wait, lasted)
    return lasted <= budget.seconds and (soon_enough or not _during_fault(wait.cut, faults))


def _timed_out_late(wait: Wait, budget: Budget) -> bool:
    """Return whether it was closed by a heartbeat timeout that can exceed the budget even without a fault."""
    return (
        wait.cut is not None
        and wait.why != GAVE_UP
        and _heartbeat_deadline(wait) > budget.seconds
        and _matches_heartbeat(wait, wait.cut - wait.opened)
    )


def _heartbeat_deadline(wait: Wait) -> float:
    """Return the seconds after which the broker must have noticed: three heartbeats and a margin (rabbit_heartbeat.erl)."""
    return 3 * wait.heartbeat + 5.0


def _matches_heartbeat(wait: Wait, lasted: float) -> bool:
    return wait.heartbeat > 0 and 2 * wait.heartbeat - 1 <= lasted <= _heartbeat_deadline(wait)


def _during_fault(at: float, faults: Sequence[FaultInterval], after: float = AFTER) -> bool:
    return any(begin - BEFORE <= at <= end + after for begin, end in faults)


def _closed_by_fault(wait: Wait, faults: Sequence[FaultInterval]) -> bool:
    """Return whether a fault closed it. A client notices a VIP failover at its next heartbeat, within half an interval."""
    assert wait.cut is not None
    return _during_fault(wait.cut, faults, max(AFTER, wait.heartbeat / 2 + 5))


def _overlaps_fault(wait: Wait, budget: Budget, faults: Sequence[FaultInterval]) -> bool:
    """Return whether a fault overlapped the budget. It may have left the session on a balancer that has lost the client."""
    return any(begin - BEFORE <= wait.opened + budget.seconds and wait.opened <= end + AFTER for begin, end in faults)
