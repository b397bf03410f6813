"""Formats the ledger of an experiment: totals, the events after each fault, latencies, streams and client stalls."""

from __future__ import annotations

from collections.abc import Sequence

from pytest_rmqha.report.terminal.layout import format_table
from pytest_rmqha.results.metrics.fault_intervals import began_at
from pytest_rmqha.results.metrics.figures import Figures, figures
from pytest_rmqha.results.metrics.gaps import closed_gaps, is_open, seconds_or_less
from pytest_rmqha.results.metrics.latency import KINDS, RANKS, latencies, milliseconds
from pytest_rmqha.results.metrics.phases import OutageMilestones
from pytest_rmqha.timeline import Event
from pytest_rmqha.workload.history import History, Stream, TrafficGap

STREAM_HEADS = (
    *("stream", "queue", "attempted", "confirmed", "refused", "unknown", "delivered", "lost", "undecided"),
    *("recovered", "duplicated", "unflagged", "out of order"),
)
NUMBERS = range(2, len(STREAM_HEADS))
"""Each table has two columns of text, followed by numbers."""


def format_ledger(history: History, events: Sequence[Event] = ()) -> str:
    numbers = figures(history, events)
    origin = began_at(history, events)
    blocks = [_format_totals(numbers), *(_format_fault(outage, origin) for outage in numbers.outages)]
    blocks.append(_format_latencies(history, events))
    if history.streams:
        blocks.append(format_table([STREAM_HEADS, *map(_format_stream, history.streams)], right=NUMBERS))
    blocks.append(_format_stalls(history, origin))
    if history.unexpected.examples:
        blocks.append(["unexpected messages, examples:", *(f"  {text}" for text in history.unexpected.examples)])
    return "\n\n".join("\n".join(block) for block in blocks if block) + "\n"


def _format_totals(load: Figures) -> list[str]:
    resent = f" ({load.resent} republished by the publisher)" if load.resent else ""
    undecided = f"undecided {load.undecided} ({load.why_undecided}), " if load.undecided else ""
    return [
        f"attempted {load.attempted}, confirmed {load.confirmed}, refused {load.refused}, unknown {load.unknown}",
        f"delivered {load.delivered}, lost {load.lost}, {undecided}recovered {load.recovered}, unexpected {load.unexpected}",
        f"duplicated {load.duplicated}{resent}",
        f"longest publish gap {_seconds(load.longest_outage)}, in total {_seconds(load.outage_total)}",
        f"longest delivery gap {_seconds(load.longest_delivery_gap)}, in total {_seconds(load.delivery_gap_total)}",
        f"connection attempts: {load.connects} succeeded, {load.failed_connects} failed",
    ]


def _format_fault(outage: OutageMilestones, origin: float) -> list[str]:
    lines = [f"fault “{outage.fault}” at +{outage.struck - origin:.2f} s; seconds after it:"]
    lines += [f"  {m.after:7.2f}  {m.label}" + (f" ({m.detail})" if m.detail else "") for m in outage.milestones]
    if not outage.milestones:
        lines.append("  no events were observed")
    if outage.stall is None:
        return lines
    lines.append(f"  the clients' outage by phases, {outage.seconds:.2f} s:")
    for phase in outage.phases:
        longest = "  <- longest" if phase == outage.dominating else ""
        lines.append(f"  {phase.seconds:7.2f}  {phase.label}{longest}")
    return lines


def _format_latencies(history: History, events: Sequence[Event]) -> list[str]:
    rows = [
        (label, window, str(found.count), *(milliseconds(getattr(found, rank)) for rank in RANKS))
        for kind, label in KINDS.items()
        for window, found in latencies(history, events, kind).items()
    ]
    return format_table([("latency, ms", "fault", "messages", *RANKS), *rows], right=NUMBERS) if rows else []


def _format_stream(stream: Stream) -> tuple[str, ...]:
    refused = stream.nacked.count() + stream.returned.count()
    bitmaps = (stream.unknown, stream.delivered, stream.lost, stream.unseen, stream.recovered, stream.repeated)
    counts = [stream.attempted, stream.confirmed.count(), refused, *(bitmap.count() for bitmap in bitmaps)]
    return (stream.name, stream.queue, *map(str, (*counts, stream.unflagged.count, stream.out_of_order.count)))


def _format_stalls(history: History, origin: float) -> list[str]:
    """Return the longest stall of each client and kind, the longest first."""
    worst: dict[tuple[str, str], TrafficGap] = {}
    for kind in ("publish", "deliver"):
        for gap in closed_gaps(history, kind):
            if gap.seconds > worst.get((gap.role, kind), TrafficGap("", "", 0, 0)).seconds:
                worst[gap.role, kind] = gap
    if not worst:
        return []
    rows = [("client", "stalled", "seconds", "from", "to")]
    for gap in sorted(worst.values(), key=lambda gap: -gap.seconds):
        what = "no confirm" if gap.kind == "publish" else "no delivery"
        suffix = " (end of the load)" if is_open(history, gap) else ""
        rows.append(
            (gap.role, what, f"{gap.seconds:.2f}", f"+{gap.start - origin:.2f} s", f"+{gap.end - origin:.2f} s{suffix}")
        )
    return format_table(rows, right=NUMBERS)


def _seconds(value: float | None) -> str:
    return "not measured" if value is None else seconds_or_less(value)
