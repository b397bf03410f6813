"""Formats the ledger of an experiment: totals, the events after each fault, latencies, streams and client stalls."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from pytest_rmqha.base.text.text_layout import format_table
from pytest_rmqha.base.timeline import Event
from pytest_rmqha.checkers.availability.ordinary_record import OrdinaryRecord
from pytest_rmqha.client.amqp.stall import CONSUMER, PUBLISHER
from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.report.wording.ordinary import format_wait
from pytest_rmqha.results.metrics.figures import Figures, figures
from pytest_rmqha.results.metrics.gaps import closed_gaps, format_stall, is_open
from pytest_rmqha.results.metrics.latency import LATENCY_NAMES, latencies, milliseconds
from pytest_rmqha.results.metrics.ordinary import measure_delay, measure_outage
from pytest_rmqha.results.metrics.phases import (
    OutageMilestones,
    describe_refusal_until_repair,
    describe_wait_until_repair,
)
from pytest_rmqha.workload.fault_intervals import began_at
from pytest_rmqha.workload.history import History, Stream, TrafficGap, TrafficKind

TEXT_COLUMNS = 2
"""Each table starts with this many columns of text, which are followed by numbers."""


def format_ledger(history: History, events: Sequence[Event] = ()) -> str:
    """Return the ledger as text. Times that start with ``+`` count from the start of the scenario."""
    totals = figures(history, events)
    origin = began_at(history, events)

    blocks = [_format_totals(totals)]
    if history.at_risk is not None:
        blocks.append([f"queued {history.at_risk}"])
    blocks += [_format_fault(outage, origin) for outage in totals.outages]
    blocks.append(_format_latencies(history, events))
    blocks.append(_format_rows([_build_stream_row(stream) for stream in history.streams]))
    blocks.append(_format_stalls(history, origin))
    if history.unexpected.examples:
        examples = [f"  {example}" for example in history.unexpected.examples]
        blocks.append(["unexpected messages, examples:", *examples])

    paragraphs = ["\n".join(block) for block in blocks if block]
    return "\n\n".join(paragraphs) + "\n"


def format_ordinary_clients(record: OrdinaryRecord, origin: float) -> str:
    """Return what the ordinary clients observed, with times that count from ``origin``."""
    confirmed = sum(stream.confirmed.count() for stream in record.history.streams)
    lines = [f"ordinary clients, with a heartbeat of {record.heartbeat} s and no other timer: {confirmed} confirmed"]
    for role in (PUBLISHER, CONSUMER):
        lines.append(f"  longest wait of the {role}: {format_wait(ENGLISH, measure_outage(record, role))}")
    lines.append(f"  longest delay of a message: {format_wait(ENGLISH, measure_delay(record))}")

    for lost in record.lost_connections:
        noticed = "a probe showed" if lost.was_probed else "it noticed"
        lines.append(
            f"  {lost.role}: last served at {lost.start - origin:+.2f} s; "
            f"{noticed} at {lost.end - origin:+.2f} s that its connection was gone"
        )
    for hang in record.hangs:
        ending = "" if hang.is_over else " (end of the load)"
        lines.append(
            f"  {hang.role}: the channel opened at {hang.opened - origin:+.2f} s hung "
            f"from {hang.start - origin:+.2f} s to {hang.end - origin:+.2f} s{ending}, with {hang.nacks} nacks"
        )
    return "\n".join(lines) + "\n"


def _format_totals(totals: Figures) -> list[str]:
    sent = f"attempted {totals.attempted}, confirmed {totals.confirmed}"
    sent += f", refused {totals.refused}, unknown {totals.unknown}"

    received = f"delivered {totals.delivered}, lost {totals.lost}"
    if totals.undecided:
        received += f", undecided {totals.undecided} ({totals.why_undecided})"
    received += f", recovered {totals.recovered}, unexpected {totals.unexpected}"

    duplicated = f"duplicated {totals.duplicated}"
    if totals.resent:
        duplicated += f" ({totals.resent} republished by the publisher)"

    return [
        sent,
        received,
        duplicated,
        _format_gaps("publish", totals.longest_outage, totals.outage_total),
        _format_gaps("delivery", totals.longest_delivery_gap, totals.delivery_gap_total),
        f"connection attempts: {totals.connects} succeeded, {totals.failed_connects} failed",
    ]


def _format_gaps(name: str, longest: float | None, total: float | None) -> str:
    return f"longest {name} gap {format_stall(longest)}, in total {format_stall(total)}"


def _format_fault(outage: OutageMilestones, origin: float) -> list[str]:
    lines = [f"fault “{outage.fault}” at +{outage.struck - origin:.2f} s; seconds after it:"]
    for milestone in outage.milestones:
        detail = f" ({milestone.detail})" if milestone.detail else ""
        lines.append(f"  {milestone.after:7.2f}  {milestone.kind}{detail}")
    if not outage.milestones:
        lines.append("  no events were observed")

    if outage.stall is not None:
        lines.append(f"  the clients' outage by phases, {outage.seconds:.2f} s:")
        for phase in outage.phases:
            marker = "  <- longest" if phase == outage.dominating else ""
            lines.append(f"  {phase.seconds:7.2f}  {phase.kind}{marker}")
    if outage.waited_until_repair:
        lines.append(f"  {describe_wait_until_repair(outage)}")
    if outage.refused_until_repair:
        lines.append(f"  {describe_refusal_until_repair(outage)}")
    return lines


def _format_latencies(history: History, events: Sequence[Event]) -> list[str]:
    rows = []
    for kind, name in LATENCY_NAMES.items():
        for window, percentiles in latencies(history, events, kind).items():
            values = {rank: milliseconds(seconds) for rank, seconds in percentiles.by_rank.items()}
            rows.append({"latency, ms": name, "fault": window, "messages": percentiles.count, **values})
    return _format_rows(rows)


def _build_stream_row(stream: Stream) -> dict[str, object]:
    return {
        "stream": stream.name,
        "queue": stream.queue,
        "attempted": stream.attempted,
        "confirmed": stream.confirmed.count(),
        "refused": stream.nacked.count() + stream.returned.count(),
        "unknown": stream.unknown.count(),
        "delivered": stream.delivered.count(),
        "lost": stream.lost.count(),
        "undecided": stream.unseen.count(),
        "recovered": stream.recovered.count(),
        "duplicated": stream.repeated.count(),
        "unflagged": stream.unflagged.count,
        "out of order": stream.out_of_order.count,
    }


def _format_stalls(history: History, origin: float) -> list[str]:
    rows = []
    for gap in _find_longest_stalls(history):
        remark = " (end of the load)" if is_open(history, gap) else ""
        row = {
            "client": gap.role,
            "stalled": "no confirm" if gap.kind == TrafficKind.PUBLISH else "no delivery",
            "seconds": f"{gap.seconds:.2f}",
            "from": f"+{gap.start - origin:.2f} s",
            "to": f"+{gap.end - origin:.2f} s{remark}",
        }
        rows.append(row)
    return _format_rows(rows)


def _find_longest_stalls(history: History) -> list[TrafficGap]:
    """Return the longest stall of each client and kind, the longest first."""
    longest: dict[tuple[str, TrafficKind], TrafficGap] = {}
    for kind in TrafficKind:
        for gap in closed_gaps(history, kind):
            client = (gap.role, kind)
            longest_so_far = longest[client].seconds if client in longest else 0
            if gap.seconds > longest_so_far:
                longest[client] = gap
    return sorted(longest.values(), key=lambda gap: gap.seconds, reverse=True)


def _format_rows(rows: Sequence[Mapping[str, object]]) -> list[str]:
    """Return a table whose headings are the keys of the rows, or nothing if there are no rows."""
    if not rows:
        return []
    headings = list(rows[0])
    table = [headings]
    for row in rows:
        table.append([str(value) for value in row.values()])
    return format_table(table, right=range(TEXT_COLUMNS, len(headings)))
