"""The ledger in plain text."""

from __future__ import annotations

from pytest_rmqha.base.timeline import Event
from pytest_rmqha.client.ledger import Bitmap
from pytest_rmqha.report.terminal.ledger import format_ledger
from pytest_rmqha.workload.history import History, Sample, Stream, TrafficGap
from tests.support.reports import (
    list_figures,
)
from tests.support.snapshots import check_snapshot

STREAMS = (
    Stream("p.a", "a", 5, confirmed=Bitmap.of(0, 1, 2), delivered=Bitmap.of(0, 1, 3), repeated=Bitmap.of(1)),
    Stream("p.longer", "longer", 12345, confirmed=Bitmap.first(12345), delivered=Bitmap.first(12345)),
)
EVENTS = [
    Event(100, "scenario.begin", "kill"),
    Event(110, "fault.injected", "rmq2 killed"),
    Event(110.25, "fault.seen", "rmq2 killed"),
]
HISTORY = History(
    STREAMS,
    Sample(1, ("stray:7",)),
    gaps=(
        TrafficGap("p.a", "publish", 110, 114),
        TrafficGap("p.a", "publish", 120, 121),
        TrafficGap("c.a", "deliver", 110, 130),
    ),
    window=(100, 130),
)
RECOVERY = [Event(112, "leader", "a", "rmq1"), Event(113.5, "client", "p.a", "connected", {"again": True})]
LATENCIES = {"publish": ((101, ((1500, 99), (80_000, 1))), (112, ((2_000_000, 5),)))}
REPUBLISHED = Stream("p.a", "a", 2, delivered=Bitmap.first(2), repeated=Bitmap.of(0, 1), republished=Bitmap.of(1))
UNREAD = Stream("p.a", "a", 2, confirmed=Bitmap.first(2))


def test_wording_of_ledgers() -> None:
    sections = {
        "a loss and an outage": format_ledger(HISTORY, [*EVENTS, *RECOVERY]),
        "a republished message": format_ledger(History((REPUBLISHED,))),
        "a queue that could not be drained": format_ledger(History((UNREAD,)).with_more_in({"a"})),
        "a load without a gap": format_ledger(History((), rates={"publish": ((1.0, 5),)}, window=(1, 2))),
        "no load, and a fault without events": format_ledger(History(()), EVENTS[:2]),
        "latencies": format_ledger(History((), latencies=LATENCIES), EVENTS),
    }

    check_snapshot("ledgers", sections)


def test_ledger_has_the_totals_the_gaps_and_the_stray_message() -> None:
    text = format_ledger(HISTORY, EVENTS)

    assert {12350, 12348, 4, 5, 20} <= set(list_figures(text))
    assert "stray:7" in text


def test_each_stream_has_a_row_with_its_counts() -> None:
    rows = [line.split() for line in format_ledger(HISTORY).splitlines()]

    assert ["p.a", "a", "5", "3", "0", "2", "3", "1", "0", "1", "1", "0", "0"] in rows
