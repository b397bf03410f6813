"""The figures of the ordinary clients. A wait that only the heartbeat would have ended is given as a bound."""

from __future__ import annotations

from pytest_rmqha.checkers.availability.ordinary_record import OrdinaryRecord
from pytest_rmqha.client.amqp.stall import CONSUMER
from pytest_rmqha.model.waits import Precision, WaitLength, find_longest
from pytest_rmqha.workload.history import TrafficGap


def measure_outage(record: OrdinaryRecord, *roles: str) -> WaitLength:
    """Return the longest wait of these clients, or of both, for a confirm or a delivery since the first fault."""
    first_fault = min((strike.start for strike in record.strikes), default=0.0)
    gaps = [gap for gap in record.history.gaps if gap.end > first_fault and (not roles or gap.role in roles)]
    return find_longest(_measure_gap(gap, record) for gap in gaps)


def _measure_gap(gap: TrafficGap, record: OrdinaryRecord) -> WaitLength:
    if record.is_open(gap):
        return WaitLength(gap.seconds, Precision.AT_LEAST)
    if record.was_cut_short(gap):
        return _bound(gap.seconds + record.heartbeat_interval, observed=gap.seconds, record=record)
    return WaitLength(gap.seconds)


def _bound(seconds: float, *, observed: float, record: OrdinaryRecord) -> WaitLength:
    """Return a bound that follows from the heartbeat. Without heartbeats, nothing would have ended the wait."""
    if not record.heartbeat:
        return WaitLength(observed, Precision.AT_LEAST)
    return WaitLength(max(seconds, observed), Precision.AT_MOST)


def measure_delay(record: OrdinaryRecord) -> WaitLength:
    """Return the longest time from publishing a message to its delivery."""
    observed = record.history.longest_delay
    delays = [WaitLength(observed)]
    if record.has_held_messages:
        delays.append(_bound(record.longest_hold, observed=observed, record=record))
    for gap in record.history.gaps:
        wait = _measure_gap(gap, record)
        if gap.role == CONSUMER and wait.precision != Precision.MEASURED and record.had_confirms(gap):
            delays.append(wait)
    return find_longest(delays)
