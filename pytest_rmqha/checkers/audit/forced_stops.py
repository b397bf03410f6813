"""What follows from a forced stop: a broker ignored SIGTERM for its whole grace period, and was then killed."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from pytest_rmqha.base.timeline import Event, EventKind
from pytest_rmqha.checkers.availability.outages import Outage
from pytest_rmqha.model.findings.notes import KNOWN_RISK, Note
from pytest_rmqha.workload.history import History


def list_forced_stop_notes(events: Iterable[Event]) -> list[Note]:
    """Return a known risk for each broker that had to be killed."""
    return [Note(KNOWN_RISK, event.text, (event.subject,)) for event in events if event.kind == EventKind.FORCED_STOP]


def deduct_grace_periods(outage: Outage, history: History) -> Outage:
    """Shorten an outage by the time for which a stop of the whole cluster waited for brokers that it then killed."""
    deducted = 0.0
    counted_until = outage.start  # brokers that are stopped at once hang at the same time
    for period in sorted(history.grace_periods, key=lambda period: period.start):
        start = max(period.start, counted_until)
        end = min(period.end, outage.end)
        if end > start:
            deducted += end - start
            counted_until = end
    if not deducted:
        return outage

    remark = f"not counting {deducted:.1f} s of waiting for a broker to shut down"
    why = f"{outage.why}; {remark}" if outage.why else remark
    return replace(outage, start=outage.start + deducted, why=why)
