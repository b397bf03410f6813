"""The figures and milestones of a scenario, on synthetic histories and timelines."""

from __future__ import annotations

import math
from dataclasses import replace

import pytest

from pytest_rmqha.base.timeline import Event
from pytest_rmqha.client.ledger import Bitmap
from pytest_rmqha.results.metrics.figures import figures, measure_rate
from pytest_rmqha.results.metrics.gaps import closed_gaps, merge_gaps
from pytest_rmqha.results.metrics.milestones import outages
from pytest_rmqha.results.metrics.phases import OutageMilestones
from pytest_rmqha.workload.fault_intervals import began_at
from pytest_rmqha.workload.history import Connect, History, Interval, Sample, Stream, TrafficGap

KILL = "rmq2 killed"
Rates = dict[str, tuple[tuple[float, int], ...]]


def event(at: float, kind: str, subject: str = "", text: str = "", **data: object) -> Event:
    return Event(at, kind, subject, text, data)


def make_history(*gaps: TrafficGap, rates: Rates | None = None) -> History:
    return History((Stream("p.q", "q", 1),), gaps=gaps, rates=rates or {}, window=(100.0, 160.0))


def list_milestones(outage: OutageMilestones) -> list[tuple[str, float]]:
    """Return the milestones without the heal, which is always present."""
    heal = ("fault healed", "fault gone")
    return [(m.kind, round(m.after, 3)) for m in outage.milestones if m.kind not in heal]


KILLED = [
    event(100, "scenario.begin"),
    event(120, "fault.injected", KILL),
    event(120.1, "client", "p.q", "disconnected"),
    event(120.3, "fault.seen", KILL),
    event(121, "leader", "q", "rabbit@rmq1"),
    event(122, "backend", "lb1/rmq2", "DOWN", state="DOWN"),
    event(122.5, "vip", "10.0.0.9", "not held", member="lb1", held=False),
    event(123, "vip", "10.0.0.9", "held", member="lb2", held=True),
    event(123.5, "client", "p.q", "connected", again=True),
    event(140, "fault.healed", KILL),
    event(144, "fault.gone", KILL),
    event(146, "leader", "q", "rabbit@rmq2"),
]


def test_totals_cover_all_streams() -> None:
    first = Stream(
        "p.a",
        "a",
        10,
        confirmed=Bitmap.of(0, 1, 2, 3),
        nacked=Bitmap.of(4),
        returned=Bitmap.of(5),
        delivered=Bitmap.of(0, 1, 2, 6),
        repeated=Bitmap.of(1, 6),
        republished=Bitmap.of(6),
    )
    second = Stream("p.b", "b", 3, confirmed=Bitmap.first(3), delivered=Bitmap.first(3))
    connects = (Connect("probe", 1, 0.1, True), Connect("probe", 2, 5, False, "timeout"))

    f = figures(History((first, second), Sample(2, ("x", "y")), connects=connects), [])

    assert (f.attempted, f.confirmed, f.refused, f.unknown) == (13, 7, 2, 4)
    assert (f.delivered, f.lost, f.recovered, f.duplicated, f.resent) == (7, 1, 1, 2, 1)
    assert (f.unexpected, f.connects, f.failed_connects) == (2, 1, 1)


def test_without_a_load_there_is_no_outage_to_measure() -> None:
    f = figures(History(()), [])

    assert f.longest_outage is f.longest_delivery_gap is f.outage_total is None


def test_a_load_without_gaps_has_outage_zero() -> None:
    assert figures(make_history(), []).longest_outage == 0.0


def test_longest_gap_is_per_client_and_the_total_merges_overlaps() -> None:
    f = figures(
        make_history(
            TrafficGap("a", "publish", 120, 124),
            TrafficGap("b", "publish", 122, 125),
            TrafficGap("a", "publish", 130, 131),
        ),
        [],
    )

    assert f.longest_outage == 4
    assert f.outage_total == 6
    assert f.longest_delivery_gap is None, "no consumer ran"


def test_open_gap_lasts_until_the_end_of_the_workload() -> None:
    assert closed_gaps(make_history(TrafficGap("a", "publish", 150, math.inf)), "publish") == (
        TrafficGap("a", "publish", 150, 160.0),
    )


def test_wait_after_the_last_published_message_is_not_a_gap() -> None:
    rates: Rates = {"publish": ((157.8, 60), (158.0, 30)), "deliver": ((157.8, 60), (158.0, 30))}

    assert not merge_gaps(make_history(TrafficGap("c", "deliver", 158.1, 159.2), rates=rates), "deliver")


@pytest.mark.parametrize(
    ("missing", "is_stall"),
    [
        ("a publisher stood still", True),
        ("a fault struck after the load", True),
        ("a backlog followed", True),
        ("a confirmed one is missing", False),
        ("one may be in its queue", False),
        ("a dead connection held it", False),
    ],
)
def test_wait_after_the_load_is_a_stall_only_with_another_cause(missing: str, is_stall: bool) -> None:
    rates: Rates = {"publish": ((157.8, 60), (158.0, 30)), "deliver": ((157.8, 60), (158.0, 30))}
    gaps = [TrafficGap("c", "deliver", 158.1, 159.2)]
    stream = Stream("p.q", "q", 1, confirmed=Bitmap.of(0), delivered=Bitmap.of(0))
    if missing == "a publisher stood still":
        gaps.append(TrafficGap("p", "publish", 158.1, 160.0))
    elif missing == "a confirmed one is missing":
        stream = Stream("p.q", "q", 1, confirmed=Bitmap.of(0))
    elif missing == "one may be in its queue":
        stream = Stream("p.q", "q", 1, confirmed=Bitmap.of(0), unseen=Bitmap.of(0))
    elif missing == "a backlog followed":
        rates["deliver"] += ((159.2, 10_000),)
    else:
        rates["deliver"] += ((159.2, 5),)

    struck_at = 158.1 if missing == "a fault struck after the load" else 150.0
    faults = (Interval(name="kill", kind="fault", start=struck_at, end=159.0),)
    history = History((stream,), gaps=tuple(gaps), rates=rates, window=(100, 160), faults=faults)

    assert bool(merge_gaps(history, "deliver")) is is_stall


def test_rate_is_that_of_a_typical_second() -> None:
    buckets = ((100.0, 5), (101.0, 40), (101.5, 60), (102.0, 0), (103.0, 0), (104.0, 100), (105.0, 900))

    assert measure_rate(make_history(rates={"publish": buckets})) == 100
    assert measure_rate(make_history()) == 0


def test_the_milestones_of_an_outage_come_in_order_of_time() -> None:
    history = make_history(TrafficGap("p.q", "publish", 119.9, 124), TrafficGap("c.q", "deliver", 119.95, 124.5))

    (outage,) = outages(history, list(reversed(KILLED)))

    assert (outage.fault, outage.struck) == (KILL, 120)
    assert list_milestones(outage) == [
        ("client cut off", 0.1),
        ("seen in effect", 0.3),
        ("new leader", 1.0),
        ("backend DOWN", 2.0),
        ("VIP moved", 3.0),
        ("client reconnected", 3.5),
        ("first confirm", 4.0),
        ("first delivery", 4.5),
    ]


def test_a_client_that_the_fault_did_not_touch_does_not_shorten_the_outage() -> None:
    unaffected = [
        event(120.2, "client", "p.other", "connected", again=True),
        event(120.3, "client", "p.other", "first_confirm"),
    ]
    history = make_history(TrafficGap("p.q", "publish", 119.9, 124), TrafficGap("p.other", "publish", 119.9, 120.3))

    (outage,) = outages(history, [*KILLED, *unaffected])

    assert ("first confirm", 4.0) in list_milestones(outage)
    assert ("client reconnected", 3.5) in list_milestones(outage)


def test_a_stall_that_never_ended_has_no_first_confirm() -> None:
    (outage,) = outages(make_history(TrafficGap("p.q", "publish", 119.9, 160)), KILLED)

    assert "first confirm" not in dict(list_milestones(outage))


def test_leader_change_after_recovery_is_not_a_milestone() -> None:
    events = [item for item in KILLED if item.at not in (121,)]

    assert "new leader" not in dict(list_milestones(outages(make_history(), events)[0]))


def test_each_fault_has_its_own_milestones_up_to_the_next() -> None:
    second = [event(150, "fault.injected", "vip gone"), event(151, "vip", "10.0.0.9", "held", member="lb1", held=True)]

    fault_outages = outages(make_history(), [*KILLED, *second])

    assert [outage.fault for outage in fault_outages] == [KILL, "vip gone"]
    assert list_milestones(fault_outages[1]) == [("VIP moved", 1.0)]


def test_management_backends_give_no_milestones() -> None:
    events = [
        event(1, "fault.injected", KILL),
        event(2, "backend", "lb1/management_brokers/rmq2", "DOWN", state="DOWN"),
        event(3, "backend", "lb1/amqp/rmq2", "DOWN", state="DOWN"),
    ]

    assert list_milestones(outages(make_history(), events)[0]) == [("backend DOWN", 2.0)]


def test_an_earlier_scenario_is_left_out() -> None:
    events = [event(10, "scenario.begin"), event(20, "fault.injected", "earlier"), *KILLED]

    assert [outage.fault for outage in outages(make_history(), events)] == [KILL]
    assert began_at(make_history(), events) == 100


def test_time_starts_at_the_first_event_if_there_is_no_begin_event() -> None:
    assert began_at(make_history(), [event(99, "note")]) == 99
    assert began_at(make_history(), []) == 100
    assert began_at(History(()), []) == 0


@pytest.mark.parametrize(
    ("start", "end", "outage"), [(100, 110, None), (150, 160, None), (100, 130, 0.0), (100, 160, 0.0)]
)
def test_absence_of_an_outage_needs_a_client_during_a_fault(start, end, outage):
    history = replace(
        make_history(),
        activity=(Interval("p.q", "publish", start, end),),
        faults=(Interval(KILL, "fault", 120, 140),),
    )

    assert figures(history, KILLED).longest_outage == outage
