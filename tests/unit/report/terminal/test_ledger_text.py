"""The ledger in plain text."""

from __future__ import annotations

from pytest_rmqha.base.timeline import Event
from pytest_rmqha.client.ledger import Bitmap
from pytest_rmqha.report.terminal.ledger import format_ledger
from pytest_rmqha.workload.history import History, Sample, Stream, TrafficGap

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


def test_ledger_shows_every_figure() -> None:
    text = format_ledger(HISTORY, EVENTS)

    assert "attempted 12350, confirmed 12348, refused 0, unknown 2" in text
    assert "delivered 12348, lost 1, recovered 1, unexpected 1" in text
    assert "duplicated 1\n" in text
    assert "longest publish gap 4.00 s, in total 5.00 s" in text
    assert "longest delivery gap 20.00 s" in text
    assert "fault “rmq2 killed” at +10.00 s; seconds after it:\n     0.25  seen in effect" in text
    assert "stray:7" in text


def test_each_stream_has_a_row_under_the_headings() -> None:
    lines = format_ledger(HISTORY).splitlines()
    head = next(number for number, line in enumerate(lines) if line.startswith("stream"))

    assert lines[head + 1].split() == ["p.a", "a", "5", "3", "0", "2", "3", "1", "0", "1", "1", "0", "0"]
    assert len({len(line) for line in lines[head : head + 3]}) == 1


def test_worst_gap_of_each_client_is_shown_in_scenario_time() -> None:
    lines = [" ".join(line.split()) for line in format_ledger(HISTORY, EVENTS).splitlines()]

    assert "p.a no confirm 4.00 +10.00 s +14.00 s" in lines
    assert "c.a no delivery 20.00 +10.00 s +30.00 s (end of the load)" in lines
    assert not any("+20.00 s" in line for line in lines)


def test_republished_duplicate_is_marked() -> None:
    duplicated = Stream("p.a", "a", 2, delivered=Bitmap.first(2), repeated=Bitmap.of(0, 1), republished=Bitmap.of(1))

    assert "duplicated 2 (1 republished by the publisher)" in format_ledger(History((duplicated,)))


def test_unread_messages_are_shown_beside_lost_ones() -> None:
    text = format_ledger(History((Stream("p.a", "a", 2, confirmed=Bitmap.first(2)),)).with_more_in({"a"}))

    assert "lost 0, undecided 2 (a could not be drained), recovered 0" in text


def test_empty_history_is_shown_as_not_measured() -> None:
    text = format_ledger(History(()))

    assert "attempted 0" in text
    assert "longest publish gap not measured" in text


def test_absence_of_gaps_is_not_shown_as_zero() -> None:
    assert "longest publish gap below 0.25 s" in format_ledger(
        History((), rates={"publish": ((1.0, 5),)}, window=(1, 2))
    )


def test_fault_without_milestones_is_marked() -> None:
    assert "no events were observed" in format_ledger(History(()), EVENTS[:2])


def test_an_outage_is_split_and_its_longest_phase_marked() -> None:
    events = [*EVENTS, Event(112, "leader", "a", "rmq1"), Event(113.5, "client", "p.a", "connected", {"again": True})]
    lines = [line.strip() for line in format_ledger(HISTORY, events).splitlines()]

    place = lines.index("the clients' outage by phases, 20.00 s:")
    assert lines[place + 1 : place + 4] == ["2.00  new leader", "1.50  reconnect", "0.50  first confirm"]
    assert lines[place + 4] == "16.00  not served again  <- longest"


def test_latencies_are_a_line_for_each_window() -> None:
    latencies = {"publish": ((101, ((1500, 99), (80_000, 1))), (112, ((2_000_000, 5),)))}
    lines = [" ".join(line.split()) for line in format_ledger(History((), latencies=latencies), EVENTS).splitlines()]

    assert "latency, ms fault messages p50 p90 p99 max" in lines
    assert "confirm before 100 1.50 1.50 1.50 80.0" in lines
    assert "confirm during 5 2,000 2,000 2,000 2,000" in lines
    assert "latency" not in format_ledger(HISTORY, EVENTS)
