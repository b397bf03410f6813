"""Decides what became of the messages that an application logged as sent and not as received."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from pytest_rmqha.applications.output import Missing
from pytest_rmqha.checkers.delivery import APPLICATION_LOSS, nothing_confirmed_is_lost
from pytest_rmqha.checkers.notes import format_count
from pytest_rmqha.checkers.verdict import Outcome, Verdict
from pytest_rmqha.client.ledger import Bitmap
from pytest_rmqha.masking.known import clean
from pytest_rmqha.workload.history import History


def explain_missing(missing: Missing, queued: int, *, is_working: bool) -> tuple[Bitmap, Bitmap]:
    """Return the messages that are still queued, and those whose fate is unknown. The other missing ones are lost.

    ``queued`` is the fewest messages that the queues have held since the last of these was sent.
    """
    overtaken, trailing, partial = (Bitmap.of(*part) for part in (missing.overtaken, missing.trailing, missing.partial))
    if not queued:
        # A working consumer may hold the trailing ids in its output buffer.
        return Bitmap(), partial | trailing if is_working else partial
    late = trailing if not is_working and len(missing.trailing) <= queued else Bitmap()
    return late, (overtaken | trailing | partial) - late


def check_loss(history: History, missing: Missing, lost_ids: Sequence[str], reused_ids: int) -> Verdict:
    (stream,) = history.streams
    if not stream.delivered.count() or reused_ids > stream.attempted / 2:
        counts = f"{format_count(stream.attempted, 'distinct id')} logged as sent, {stream.delivered.count()} of them as received"
        counts += f", {format_count(reused_ids, 'repetition')} among those sent" if reused_ids else ""
        return report_unmeasured(f"{counts}. rmqha.sent and rmqha.received must pick the same unique ids")
    reason = f"{stream.lost.count()} of {format_count(stream.attempted, 'message')} that the application logged as sent were lost"
    if lost_ids:
        reason += f", first {clean(', '.join(lost_ids))}"
    reason += f"; {stream.late.count()} still queued, {stream.repeated.count()} duplicated"
    if unseen := stream.unseen.count() - len(missing.partial):
        reason += f"; {unseen} not received, which may be in a backlog, a dead-letter queue or an output buffer"
    if missing.partial:
        reason += f"; {len(missing.partial)} may be lost: received less often than logged as sent, or missed by a service that got every message before the fault"
    return replace(nothing_confirmed_is_lost(history), checker=APPLICATION_LOSS, reason=reason, evidence=())


def report_unmeasured(why: str) -> Verdict:
    return Verdict(Outcome.UNDECIDED, APPLICATION_LOSS, f"loss was not measured: {why}")
