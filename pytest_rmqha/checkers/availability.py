"""Checks on how long clients were without service, in seconds as measured by the clients on the run's clock.

The history records only gaps of at least 0.25 s, so a shorter stall is reported as 0. A gap that is still open when the
workload ends is a lower bound. If no client was active during a fault, the result is undecided. So is a missed limit that
the load client's own timers explain (``timers``).
"""

from __future__ import annotations

import dataclasses
import math
from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from pytest_rmqha.checkers.notes import format_count
from pytest_rmqha.checkers.timers import excuse_timers, measure_timer_wait
from pytest_rmqha.checkers.verdict import Checker, Outcome, Verdict
from pytest_rmqha.waiting import Budget
from pytest_rmqha.workload.history import MOST_GAPS, PROBER, QUIET_CLIENTS, Connect, History, TrafficGap

STEADY = 5.0
"""Seconds without a failed attempt after which a client counts as served again."""
PROBE_INTERVAL = 1.0
"""Seconds between two probe connections, with a margin. A shorter fault can fall between them."""
IN_FLIGHT = 1.0
"""Seconds by which the last delivery may precede the last confirm. Without a fault, each took at most 0.2 s."""


@dataclass(frozen=True)
class Outage:
    """An interval in which ``role`` was not served. ``is_open`` means that it had not ended when the workload did."""

    role: str
    start: float
    end: float
    is_open: bool
    why: str = ""

    @property
    def seconds(self) -> float:
        return self.end - self.start

    def describe(self, since: float) -> str:
        still = ", not recovered when the workload ended" if self.is_open else ""
        why = f" ({self.why})" if self.why else ""
        return f"{self.role}: {self.seconds:.1f} s from +{self.start - since:.1f} s{still}{why}"


def publishing_stalls_for_at_most(budget: Budget) -> Checker:
    """Return a check that no publisher waits longer than ``budget`` for a confirm. Undecided if nothing was confirmed."""
    name = f"publishing_stalls_for_at_most({budget})"

    def check(history: History) -> Verdict:
        confirmed = sum(stream.confirmed.count() for stream in history.streams)
        return _check_stalls(history, "publish", name, budget, confirmed, "confirmed")

    return _with_name(check, name)


def delivery_stalls_for_at_most(budget: Budget) -> Checker:
    """Return a check that no consumer waits longer than ``budget`` for a delivery. Undecided if nothing was delivered.

    A consumer's stall includes its publisher's. A stall that begins after the last confirm is ignored: the workload is over,
    and messages held by a dead session may arrive late. Consuming only after publishing has ended is therefore undecided.
    """
    name = f"delivery_stalls_for_at_most({budget})"

    def check(history: History) -> Verdict:
        delivered = sum(stream.delivered.count() for stream in history.streams)
        return _check_stalls(history, "deliver", name, budget, delivered, "delivered")

    return _with_name(check, name)


def new_connections_are_served_within(budget: Budget) -> Checker:
    """Return a check that no client needs longer than ``budget`` to connect.

    An outage lasts from the first failed attempt to the end of the first successful one that is followed by 5 s without a
    failure. Earlier successes do not end it: if one of three brokers hangs, so does every third attempt. Outside an outage,
    each attempt counts with its own duration. Undecided if no attempt succeeded, because the harness may lack a route.
    """
    name = f"new_connections_are_served_within({budget})"

    def check(history: History) -> Verdict:
        good = sum(connect.ok for connect in history.connects)
        if history.connects_unwritten:
            reason = f"not measured: the history is full, and {format_count(history.connects_unwritten, 'connection attempt')} could not be recorded"
            return Verdict(Outcome.UNDECIDED, name, reason)
        if not history.connects:
            return Verdict(Outcome.UNDECIDED, name, "not measured: no client tried to connect")
        if not good:
            last = max(history.connects, key=lambda connect: connect.at)
            reason = f"no connection succeeded in {format_count(len(history.connects), 'attempt')}; last error: {last.error or 'unknown'}"
            return Verdict(Outcome.UNDECIDED, name, reason)
        what = f"connecting took {{worst}}; {good} of {format_count(len(history.connects), 'attempt')} succeeded"
        verdict = _check_outages(name, budget, _find_connection_outages(history), what, history, "connecting")
        attempts = [(connect.at - PROBE_INTERVAL, _end(connect)) for connect in history.connects]
        return _require_activity(verdict, history, attempts, "no client tried to connect")

    return _with_name(check, name)


def quiet_clients_are_served_within(budget: Budget) -> Checker:
    """Return the same check for the prober, the idle client and the holding consumer only. Undecided without a prober."""
    name = f"quiet_clients_are_served_within({budget})"
    check_all = new_connections_are_served_within(budget)

    def check(history: History) -> Verdict:
        quiet = tuple(connect for connect in history.connects if connect.role in QUIET_CLIENTS)
        attempts = sorted((connect for connect in quiet if connect.role == PROBER), key=lambda connect: connect.at)
        if not attempts:
            return Verdict(Outcome.UNDECIDED, name, "not measured: the connection prober did not run")
        began, ended = [t.at for t in attempts[1:]] + [history.window[1]], [_end(t) for t in attempts]
        silent = max(later - earlier for earlier, later in zip(ended, began, strict=True))
        if silent > budget.seconds:
            reason = f"not measured: the connection prober made no attempt for {silent:.1f} s (limit {budget})"
            return Verdict(Outcome.UNDECIDED, name, reason)
        return dataclasses.replace(check_all(dataclasses.replace(history, connects=quiet)), checker=name)

    return _with_name(check, name)


def _check_stalls(history: History, kind: str, name: str, budget: Budget, progress: int, verb: str) -> Verdict:
    start, end = history.window
    if not progress:
        return Verdict(Outcome.UNDECIDED, name, f"not measured: no message was {verb}")
    if not end > start:
        return Verdict(Outcome.UNDECIDED, name, "not measured: the workload ran for 0 s")
    outages = [Outage(gap.role, gap.start, *_close_gap(gap.end, end)) for gap in gaps_under_load(history, kind)]
    what = f"the longest wait for a {'confirm' if kind == 'publish' else 'delivery'} was {{worst}}; {format_count(progress, 'message')} {verb} in {end - start:.1f} s"
    verdict = _check_outages(name, budget, outages, what, history, "publishing" if kind == "publish" else "delivery")
    if verdict.outcome is Outcome.HELD and len(history.gaps) >= MOST_GAPS:
        reason = f"not measured: only the first {MOST_GAPS} stalls were recorded; increase the workload's rate"
        return Verdict(Outcome.UNDECIDED, name, reason)
    active = [(one.start, one.end) for one in history.activity if one.kind == kind]
    if kind == "publish":
        return _require_activity(verdict, history, active, "no publisher was active")
    verdict = _require_activity(verdict, history, active, "no consumer was active")
    last_confirm = max((at + IN_FLIGHT for at, _ in history.rates.get("publish", ())), default=math.inf)
    first_delivery = min((at for at, _ in history.rates.get("deliver", ())), default=start)
    if verdict.outcome is Outcome.HELD and not outages and first_delivery > last_confirm:
        return Verdict(Outcome.UNDECIDED, name, "not measured: consumers started after the last message was confirmed")
    return _require_activity(verdict, history, [(start, last_confirm - IN_FLIGHT)], "consumers had nothing to receive")


def _require_activity(verdict: Verdict, history: History, active: Sequence[tuple[float, float]], lack: str) -> Verdict:
    """Turn a pass into undecided if a fault overlaps none of the ``active`` intervals. A measured failure stands."""
    missed = [f for f in history.faults if not any(start < f.end and end > f.start for start, end in active)]
    if verdict.outcome is not Outcome.HELD or not missed:
        return verdict
    return Verdict(Outcome.UNDECIDED, verdict.checker, f'not measured: {lack} during the fault "{missed[0].name}"')


def gaps_under_load(history: History, kind: str) -> tuple[TrafficGap, ...]:
    """Return the gaps that count as stalls: all ``publish`` gaps, or the ``deliver`` gaps that began before the last confirm."""
    confirms = history.rates.get("publish", ())
    over = max((at for at, _ in confirms), default=math.inf) if kind == "deliver" else math.inf
    return tuple(gap for gap in history.gaps if gap.kind == kind and gap.start < over - IN_FLIGHT)


def measure_stall_after(history: History, healed: float) -> float:
    """Return the longest publisher or consumer stall after ``healed``, in seconds, or 0.

    It may begin after the heal, because a returning broker can interrupt clients that were being served.
    """
    gaps = gaps_under_load(history, "publish") + gaps_under_load(history, "deliver")
    return max((gap.end - max(gap.start, healed) for gap in gaps if gap.end > healed), default=0.0)


def _close_gap(gap_end: float, window_end: float) -> tuple[float, bool]:
    is_open = not math.isfinite(gap_end) or gap_end >= window_end
    return (window_end if not math.isfinite(gap_end) else gap_end), is_open


def _find_connection_outages(history: History) -> list[Outage]:
    by_role: dict[str, list[Connect]] = defaultdict(list)
    for connect in sorted(history.connects, key=lambda connect: connect.at):
        by_role[connect.role].append(connect)
    return [
        outage for role, attempts in by_role.items() for outage in _find_outages_of(role, attempts, history.window[1])
    ]


def _find_outages_of(role: str, attempts: Sequence[Connect], window_end: float) -> Iterable[Outage]:
    failed: list[Connect] = []
    since: list[Connect] = []  # successes after the last failure
    interleaved = 0  # successes between failures
    for connect in attempts:
        if connect.ok:
            if since or not failed:
                yield Outage(role, connect.at, _end(connect), False, _describe_attempts([], 0, connect.peer))
            since.append(connect)
            continue
        if failed and since and connect.at - _end(failed[-1]) >= STEADY:
            yield Outage(
                role, failed[0].at, _end(since[0]), False, _describe_attempts(failed, interleaved, since[0].peer)
            )
            failed, interleaved = [], 0
        elif failed:
            interleaved += len(since)
        failed.append(connect)
        since = []
    if failed and since:
        yield Outage(role, failed[0].at, _end(since[0]), False, _describe_attempts(failed, interleaved, since[0].peer))
    elif failed:
        yield Outage(
            role, failed[0].at, max(window_end, _end(failed[-1])), True, _describe_attempts(failed, interleaved, "")
        )


def _end(connect: Connect) -> float:
    return connect.at + connect.seconds


def _describe_attempts(failed: Sequence[Connect], interleaved: int, peer: str) -> str:
    served = f"then served by {peer}" if peer else ""
    if not failed:
        return served
    text = format_count(len(failed), "failed attempt")
    text += f" with {interleaved} successful in between" if interleaved else ""
    text += f", last error: {failed[-1].error or 'unknown'}"
    return f"{text}; {served}" if served else text


def _check_outages(
    name: str, budget: Budget, outages: Sequence[Outage], what: str, history: History, measure: str
) -> Verdict:
    """Compare the longest outage with the budget. An open outage is a lower bound, so it cannot be accepted as a deviation."""
    longest = max(outages, key=lambda outage: outage.seconds, default=None)
    measured = round(longest.seconds, 3) if longest else 0.0
    worst = f"{'at least ' if longest and longest.is_open else ''}{measured:.1f} s (limit {budget})"
    over = sorted((o for o in outages if o.seconds > budget.seconds), key=lambda outage: -outage.seconds)
    outcome = Outcome.BROKEN if over else Outcome.HELD
    evidence = tuple(outage.describe(history.window[0]) for outage in over)
    kind = "deliver" if measure == "delivery" else measure
    level = "" if any(outage.is_open for outage in over) else measure
    verdict = Verdict(outcome, name, what.format(worst=worst), evidence, measured, budget.seconds, level, unit="s")
    proven = (
        o.seconds - (0.0 if o.is_open else measure_timer_wait(history, TrafficGap(o.role, kind, o.start, o.end)))
        for o in over
    )
    return excuse_timers(verdict, max(proven, default=0.0))


def _with_name(check: Checker, name: str) -> Checker:
    check.__name__ = name
    return check
