"""Checks on how long clients were without service, in seconds as measured by the clients on the run's clock.

The history records only gaps of at least 0.25 s, so a shorter stall is reported as 0. A gap that is still open when the
workload ends is a lower bound. If no client was active during a fault, the result is undecided. So is a missed limit
that the load client's own timers explain (``timers``).
"""

from __future__ import annotations

import dataclasses
import math
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import pairwise

from pytest_rmqha.base.waiting import Budget, to_budget
from pytest_rmqha.checkers.audit.forced_stops import deduct_grace_periods
from pytest_rmqha.checkers.availability.outages import (
    Outage,
    convert_gap,
    find_connection_outages,
    get_end_time,
    is_ended_by_stop,
)
from pytest_rmqha.checkers.availability.timers import excuse_timers, measure_timer_wait
from pytest_rmqha.checkers.verdict import Checker
from pytest_rmqha.model.findings.notes import format_count
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.workload.history import MOST_GAPS, PROBER, QUIET_CLIENTS, Connect, History, TrafficGap, TrafficKind

PROBE_INTERVAL = 1.0
"""Seconds between two probe connections, with a margin. A shorter fault can fall between them."""
IN_FLIGHT_SECONDS = 1.0
"""Seconds by which the last delivery may precede the last confirm. Without a fault, each took at most 0.2 s."""
NOTABLE_DELAY = 1.0
"""Seconds from which the delay of a single message is reported."""


@dataclass(frozen=True)
class _TrafficTerms:
    """Publishing or delivery, as the history, the budgets and the messages name it."""

    gap_kind: TrafficKind
    measure: str
    noun: str
    verb: str


_PUBLISHING = _TrafficTerms(gap_kind=TrafficKind.PUBLISH, measure="publishing", noun="confirm", verb="confirmed")
_DELIVERY = _TrafficTerms(gap_kind=TrafficKind.DELIVER, measure="delivery", noun="delivery", verb="delivered")


def publishing_stalls_for_at_most(budget: Budget | float) -> Checker:
    """Return a check that no publisher waits longer than ``budget`` for a confirm.

    The result is undecided if nothing was confirmed.
    """
    budget = to_budget(budget)
    name = f"publishing_stalls_for_at_most({budget})"

    def check(history: History) -> Verdict:
        confirmed = sum(stream.confirmed.count() for stream in history.streams)
        verdict = _check_stalls(history, _PUBLISHING, name, budget, confirmed)
        return _require_activity(verdict, history, _list_active_times(history, _PUBLISHING), "no publisher was active")

    return _with_name(check, name)


def delivery_stalls_for_at_most(budget: Budget | float) -> Checker:
    """Return a check that no consumer waits longer than ``budget`` for a delivery. Undecided if nothing was delivered.

    A consumer's stall includes its publisher's. A stall that begins after the last confirm is ignored: the workload is
    over, and messages held by a dead session may arrive late. Consuming only after publishing has ended is therefore
    undecided.
    """
    budget = to_budget(budget)
    name = f"delivery_stalls_for_at_most({budget})"

    def check(history: History) -> Verdict:
        delivered = sum(stream.delivered.count() for stream in history.streams)
        verdict = _check_stalls(history, _DELIVERY, name, budget, delivered)
        verdict = _require_activity(verdict, history, _list_active_times(history, _DELIVERY), "no consumer was active")
        return _require_messages_to_receive(verdict, history)

    return _with_name(check, name)


def new_connections_are_served_within(budget: Budget | float) -> Checker:
    """Return a check that no client needs longer than ``budget`` to connect.

    An outage lasts from the start of the first failed attempt to the first success that is followed by 5 s without a
    failure. Earlier successes do not end it: if one of three brokers hangs, so does every third attempt. Attempts
    overlap, so the client's timeout on the last failure is not part of it. Each attempt that the stack kept waiting
    also counts with its own duration. Undecided if no attempt succeeded, because the harness may lack a route.
    """
    budget = to_budget(budget)
    name = f"new_connections_are_served_within({budget})"

    def check(history: History) -> Verdict:
        if history.connects_unwritten:
            unwritten = format_count(history.connects_unwritten, "connection attempt")
            reason = f"not measured: the history is full, and {unwritten} could not be recorded"
            return Verdict(Outcome.UNDECIDED, name, reason)
        if not history.connects:
            return Verdict(Outcome.UNDECIDED, name, "not measured: no client tried to connect")

        attempts = format_count(len(history.connects), "attempt")
        successes = [connect for connect in history.connects if connect.ok]
        if not successes:
            last_attempt = max(history.connects, key=lambda connect: connect.at)
            last_error = last_attempt.error or "unknown"
            return Verdict(Outcome.UNDECIDED, name, f"no connection succeeded in {attempts}; last error: {last_error}")

        outages = [deduct_grace_periods(outage, history) for outage in find_connection_outages(history)]
        reason = f"connecting took {_format_longest(outages, budget)}; {len(successes)} of {attempts} succeeded"
        verdict = _check_outages(history, outages, budget, name=name, reason=reason, measure="connecting")
        verdict = excuse_timers(verdict, _measure_without_timers(history, outages, budget, "connecting"))
        active_times = [(connect.at - PROBE_INTERVAL, get_end_time(connect)) for connect in history.connects]
        return _require_activity(verdict, history, active_times, "no client tried to connect")

    return _with_name(check, name)


def quiet_clients_are_served_within(budget: Budget | float) -> Checker:
    """Return ``new_connections_are_served_within`` for the prober, the idle client and the holding consumer only.

    The result is undecided if the prober did not run, or paused for longer than ``budget``.
    """
    budget = to_budget(budget)
    name = f"quiet_clients_are_served_within({budget})"
    check_all = new_connections_are_served_within(budget)

    def check(history: History) -> Verdict:
        quiet_connects = tuple(connect for connect in history.connects if connect.role in QUIET_CLIENTS)
        probes = [connect for connect in quiet_connects if connect.role == PROBER]
        if not probes:
            return Verdict(Outcome.UNDECIDED, name, "not measured: the connection prober did not run")

        pause = _measure_longest_pause(probes, history.window[1])
        if pause > budget.seconds:
            reason = f"not measured: the connection prober made no attempt for {pause:.1f} s (limit {budget})"
            return Verdict(Outcome.UNDECIDED, name, reason)

        verdict = check_all(dataclasses.replace(history, connects=quiet_connects))
        return dataclasses.replace(verdict, checker=name)

    return _with_name(check, name)


def _measure_longest_pause(probes: Sequence[Connect], window_end: float) -> float:
    """Return the longest time between two probes, or between the last one and the end of the workload."""
    probes = sorted(probes, key=lambda probe: probe.at)
    pauses = [later.at - get_end_time(earlier) for earlier, later in pairwise(probes)]
    pauses.append(window_end - get_end_time(probes[-1]))
    return max(pauses)


def _check_stalls(history: History, traffic: _TrafficTerms, name: str, budget: Budget, message_count: int) -> Verdict:
    start, end = history.window
    if not message_count:
        return Verdict(Outcome.UNDECIDED, name, f"not measured: no message was {traffic.verb}")
    if not end > start:
        return Verdict(Outcome.UNDECIDED, name, "not measured: the workload ran for 0 s")

    gaps = gaps_under_load(history, traffic.gap_kind)
    outages = [convert_gap(gap, end) for gap in gaps]
    outages = [deduct_grace_periods(outage, history) for outage in outages]
    messages = format_count(message_count, "message")
    longest = _format_longest(outages, budget)
    if gaps and is_ended_by_stop(history, max(gaps, key=lambda gap: gap.seconds)):
        longest += ", and had not ended when the publisher was stopped"
    reason = f"the longest wait for a {traffic.noun} was {longest}; {messages} {traffic.verb} in {end - start:.1f} s"
    if traffic is _DELIVERY and history.longest_delay >= NOTABLE_DELAY:
        reason += f"; the oldest message arrived after {history.longest_delay:.1f} s"
    if traffic is _PUBLISHING:
        reason += _describe_refusals(history)
    verdict = _check_outages(history, outages, budget, name=name, reason=reason, measure=traffic.measure)
    if verdict.outcome is Outcome.HELD and len(history.gaps) >= MOST_GAPS:
        reason = f"not measured: only the first {MOST_GAPS} stalls were recorded; increase the workload's rate"
        return Verdict(Outcome.UNDECIDED, name, reason)
    return excuse_timers(verdict, _measure_without_timers(history, outages, budget, traffic.gap_kind))


def _describe_refusals(history: History) -> str:
    """Return the clauses that count the returned and the nacked messages, or "" if there were none."""
    returned = sum(stream.returned.count() for stream in history.streams)
    nacked = sum(stream.nacked.count() for stream in history.streams)
    clauses = ""
    if returned:
        clauses += f"; {returned} returned as unroutable"
    if nacked:
        clauses += f"; {nacked} nacked"
    return clauses


def _list_active_times(history: History, traffic: _TrafficTerms) -> list[tuple[float, float]]:
    return [(span.start, span.end) for span in history.activity if span.kind == traffic.gap_kind]


def _require_messages_to_receive(verdict: Verdict, history: History) -> Verdict:
    """Turn a pass into undecided if publishing had ended before the consumers started, or before a fault."""
    if verdict.outcome is not Outcome.HELD:
        return verdict

    start = history.window[0]
    last_confirm = _find_last_confirm(history)
    first_delivery = min((at for at, _ in history.rates.get(TrafficKind.DELIVER, ())), default=start)
    if not gaps_under_load(history, TrafficKind.DELIVER) and first_delivery > last_confirm + IN_FLIGHT_SECONDS:
        reason = "not measured: consumers started after the last message was confirmed"
        return Verdict(Outcome.UNDECIDED, verdict.checker, reason)
    return _require_activity(verdict, history, [(start, last_confirm)], "consumers had nothing to receive")


def _find_last_confirm(history: History) -> float:
    """Return the time of the last confirm. If none was recorded, publishing is taken never to have ended."""
    return max((at for at, _ in history.rates.get(TrafficKind.PUBLISH, ())), default=math.inf)


def _require_activity(
    verdict: Verdict, history: History, active: Sequence[tuple[float, float]], what_was_missing: str
) -> Verdict:
    """Turn a pass into undecided if a fault overlaps none of the ``active`` intervals. A measured failure stands."""
    if verdict.outcome is not Outcome.HELD:
        return verdict
    for fault in history.faults:
        if not any(start < fault.end and end > fault.start for start, end in active):
            return Verdict(
                Outcome.UNDECIDED, verdict.checker, f'not measured: {what_was_missing} during the fault "{fault.name}"'
            )
    return verdict


def gaps_under_load(history: History, kind: str) -> tuple[TrafficGap, ...]:
    """Return the gaps that count as stalls: all ``publish`` gaps, or the ``deliver`` gaps before the last confirm."""
    load_end = _find_last_confirm(history) if kind == TrafficKind.DELIVER else math.inf
    return tuple(gap for gap in history.gaps if gap.kind == kind and gap.start < load_end - IN_FLIGHT_SECONDS)


def measure_longest_outage(history: History) -> float:
    """Return the longest wait of any client for a confirm, a delivery or a connection, in seconds."""
    _, end = history.window
    gaps = gaps_under_load(history, TrafficKind.PUBLISH) + gaps_under_load(history, TrafficKind.DELIVER)
    stalls = [convert_gap(gap, end) for gap in gaps]
    return _measure_longest([*stalls, *find_connection_outages(history)])


def measure_stall_after(history: History, healed: float) -> float:
    """Return the longest publisher or consumer stall after ``healed``, in seconds, or 0.

    It may begin after the heal, because a returning broker can interrupt clients that were being served.
    """
    gaps = gaps_under_load(history, TrafficKind.PUBLISH) + gaps_under_load(history, TrafficKind.DELIVER)
    return max((gap.end - max(gap.start, healed) for gap in gaps if gap.end > healed), default=0.0)


def _measure_longest(outages: Sequence[Outage]) -> float:
    return round(max((outage.seconds for outage in outages), default=0.0), 3)


def _format_longest(outages: Sequence[Outage], budget: Budget) -> str:
    """Format the length of the longest outage with its limit. If that outage is open, the length is a lower bound."""
    text = f"{_measure_longest(outages):.1f} s (limit {budget})"
    longest = max(outages, key=lambda outage: outage.seconds, default=None)
    if longest is not None and longest.is_open:
        return f"at least {text}"
    return text


def _check_outages(
    history: History, outages: Sequence[Outage], budget: Budget, *, name: str, reason: str, measure: str
) -> Verdict:
    """Return a verdict that is BROKEN if any outage exceeds the budget, with those outages as its evidence."""
    too_long = [outage for outage in outages if outage.seconds > budget.seconds]
    too_long.sort(key=lambda outage: outage.seconds, reverse=True)
    # An open outage is a lower bound. Without a measure, it cannot be accepted as a deviation.
    is_lower_bound = any(outage.is_open for outage in too_long)
    return Verdict(
        Outcome.BROKEN if too_long else Outcome.HELD,
        name,
        reason,
        evidence=tuple(outage.describe(history.window[0]) for outage in too_long),
        measured=_measure_longest(outages),
        budget=budget.seconds,
        measure="" if is_lower_bound else measure,
        unit="s",
    )


def _measure_without_timers(history: History, outages: Sequence[Outage], budget: Budget, gap_kind: str) -> float:
    """Return the longest of the outages over the budget, less the time that the client spent on its own timers."""
    durations = []
    for outage in outages:
        if outage.seconds > budget.seconds:
            gap = TrafficGap(role=outage.role, kind=gap_kind, start=outage.start, end=outage.end)
            timer_wait = 0.0 if outage.is_open else measure_timer_wait(history, gap)
            durations.append(outage.seconds - timer_wait)
    return max(durations, default=0.0)


def _with_name(check: Checker, name: str) -> Checker:
    check.__name__ = name
    return check
