"""The timeline plot is well-formed, static and complete. Its appearance is not tested."""

from __future__ import annotations

import itertools
import re
import xml.etree.ElementTree as ET
from collections.abc import Sequence
from datetime import UTC, datetime

import pytest

from pytest_rmqha.base.timeline import Event
from pytest_rmqha.report.charts import lanes, svg
from pytest_rmqha.report.charts.lanes import phase_lanes
from pytest_rmqha.report.charts.plot import plot
from pytest_rmqha.report.charts.rate_panel import MAX_BINS, choose_scale, compute_rates
from pytest_rmqha.results.metrics.phases import Milestone, MilestoneKind, OutageMilestones
from pytest_rmqha.workload.fault_intervals import find_fault_intervals
from pytest_rmqha.workload.history import History, Stream, TrafficGap

ANCHOR = datetime(2026, 1, 2, 23, 59, 50, 123456, UTC)
AXIS = svg.Axis(100, 160, 0, 600)
KILL = "rmq2 <killed> & gone"


def event(at: float, kind: str, subject: str = "", text: str = "", **data: object) -> Event:
    return Event(at, kind, subject, text, data)


EVENTS = [
    event(80, "backend", "lb1/amqp/rmq2", "UP", state="UP"),
    event(80, "backend", "lb1/management/rmq2", "UP", state="UP"),
    event(80, "vip", "10.0.0.9", "held", member="lb1", held=True),
    event(80, "vip", "10.0.0.9", "not held", member="lb2", held=False),
    event(85, "fault.injected", "of an earlier scenario"),
    event(86, "fault.gone", "of an earlier scenario"),
    event(100, "scenario.begin", "kill"),
    event(101, "client", "p.q", "connected", again=False),
    event(120, "fault.injected", KILL),
    event(120.1, "client", "p.q", "disconnected", reason="reset"),
    event(121, "leader", "q", "rabbit@rmq1"),
    event(122, "backend", "lb1/amqp/rmq2", "DOWN", state="DOWN"),
    event(123, "vip", "10.0.0.9", "not held", member="lb1", held=False),
    event(123.5, "vip", "10.0.0.9", "held", member="lb2", held=True),
    event(124, "client", "p.q", "connected", again=True),
    event(124, "client", "p.q", "first_confirm"),
    event(140, "fault.healed", KILL),
    event(145, "fault.gone", KILL),
    event(146, "backend", "lb1/amqp/rmq2", "UP", state="UP"),
    event(160, "scenario.end", "kill"),
]
HISTORY = History(
    (Stream("p.q", "q", 10),),
    latencies={"publish": ((110, ((5000, 10),)), (124, ((4_000_000, 1),)))},
    gaps=(TrafficGap("p.q", "publish", 120, 124.04), TrafficGap("c.q", "deliver", 120, 124.5)),
    rates={"publish": tuple((100 + n * 0.2, 20) for n in range(250)), "deliver": ((110.0, 5),)},
    window=(100, 158),
)


def draw_plot(history: History = HISTORY, events: Sequence[Event] = EVENTS, title: str = "N1 <kill>") -> str:
    return plot(history, events, title=title, anchor=ANCHOR)


def list_labels(text: str) -> list[str]:
    return [element.text or "" for element in ET.fromstring(text).iter("{http://www.w3.org/2000/svg}text")]


def test_plot_is_well_formed_static_and_1000_wide() -> None:
    text = draw_plot()
    root = ET.fromstring(text)

    assert root.get("width") == "1000"
    assert not re.search(r"<script|<foreignObject|href|\son\w+=|@import|<style", text)
    assert not re.search(r"\b(nan|inf)\b", text)


def test_plot_labels_all_its_elements() -> None:
    labels = list_labels(draw_plot())

    assert "N1 <kill>" in labels
    assert f"{KILL}, 20.0 s" in labels
    assert "no confirm for 4.0 s (p.q)" in labels
    assert "no delivery for 4.5 s (c.q)" in labels
    for label in ("leader of q", "VIP on lb1", "VIP on lb2", "lb1: rmq2", "client p.q", "rmq1", "held 23.0 s"):
        assert label in labels
    assert "DOWN 24.0 s" in labels


def test_plot_splits_the_outage_and_names_its_longest_phase() -> None:
    labels = list_labels(draw_plot())

    assert "outage, by phase" in labels
    assert "4.5 s, longest: VIP moves 1.50 s" in labels
    assert any(text.startswith("longest outage 4.50 s:") for text in labels)


def test_latencies_are_shown_above_the_plot() -> None:
    assert "confirm p50 / p90 / p99 / max in ms:  before 5.00 / 5.00 / 5.00 / 5.00" in " ".join(
        list_labels(draw_plot())
    )


def test_axis_starts_with_the_scenario_and_shows_utc_past_midnight() -> None:
    labels = list_labels(draw_plot())

    assert any(text.startswith("0 s = 2026-01-02 23:59:50.123 UTC") for text in labels)
    assert {"0 s", "20 s", "60 s", "23:59:50", "00:00:10"} <= set(labels)


def test_fault_of_an_earlier_scenario_is_not_drawn() -> None:
    assert "earlier" not in draw_plot()


@pytest.mark.parametrize("events", [[], [event(5, "note")], EVENTS])
@pytest.mark.parametrize("history", [History(()), History((), window=(5, 5.1)), HISTORY])
def test_sparse_or_empty_timeline_is_drawn(history: History, events: list[Event]) -> None:
    ET.fromstring(draw_plot(history, events))


def test_open_gap_is_shown_as_ongoing() -> None:
    history = History((), gaps=(TrafficGap("p.q", "publish", 120, float("inf")),), window=(100, 150))

    assert "no confirm for 30.0 s or more (p.q)" in list_labels(draw_plot(history))


def test_a_fault_that_was_never_healed_lasts_to_the_end() -> None:
    (interval,) = find_fault_intervals([event(120, "fault.injected", "f")], AXIS.start, AXIS.end)

    assert (interval.injected, interval.healed, interval.gone) == (120, 160, 160)


def test_repeated_fault_is_drawn_as_two_intervals() -> None:
    kinds = ("fault.injected", "fault.healed", "fault.gone") * 2
    events = [event(110 + n, kind, "f") for n, kind in enumerate(kinds)]

    intervals = find_fault_intervals(events, AXIS.start, AXIS.end)

    assert [(s.injected, s.healed, s.gone) for s in intervals] == [(110, 111, 112), (113, 114, 115)]


def test_faults_at_the_same_time_have_lanes_of_their_own() -> None:
    events = [event(110, "fault.injected", "a"), event(111, "fault.injected", "b")]

    assert len([lane for lane in lanes.all_lanes(events, AXIS) if lane.group == "faults"]) == 2


def test_earlier_state_is_carried_over_and_repeated_states_are_merged() -> None:
    events = [event(at, "backend", "lb1/rmq1", state=state) for at, state in ((90, "UP"), (120, "UP"), (130, "DOWN"))]

    intervals = lanes.find_intervals(events, AXIS, lambda e: str(e.data["state"]))

    assert intervals == [lanes.LaneSegment("UP", 100, 130), lanes.LaneSegment("DOWN", 130, 160)]


def test_unobserved_state_is_drawn_as_unknown() -> None:
    (lane,) = lanes.all_lanes([event(130, "backend", "lb1/rmq1", state="DOWN")], AXIS)

    assert any("stroke-dasharray" in shape for shape in lane.draw(0))


def test_outages_with_overlapping_labels_get_separate_lanes() -> None:
    far, near, adjacent = (
        OutageMilestones("f", at, (Milestone(MilestoneKind.FIRST_CONFIRM, 2),), (0, 2)) for at in (101, 152, 104)
    )

    assert len(list(phase_lanes([far, near], AXIS))) == 1
    assert len(list(phase_lanes([far, adjacent], AXIS))) == 2
    assert list(phase_lanes([OutageMilestones("f", 101, ())], AXIS)) == []


def test_peer_that_never_went_down_has_no_lane() -> None:
    events = [event(90, "peer", f"rmq1/rabbit@rmq{n}", "up", state="up") for n in (2, 3)]
    events.append(event(120, "peer", "rmq1/rabbit@rmq2", "down", state="down"))

    assert [lane.label for lane in lanes.all_lanes(events, AXIS)] == ["rmq1 sees rmq2"]


def test_marks_of_one_client_do_not_hide_one_another() -> None:
    texts = ("disconnected", "connected", "first_confirm")
    events = [event(120 + n / 100, "client", "p", text) for n, text in enumerate(texts)]
    (lane,) = lanes.all_lanes(events, AXIS)

    places = [
        float(x) for x in re.findall(r'<path d="M([\d.]+)|<circle cx="([\d.]+)', "".join(lane.draw(0))) for x in x if x
    ]
    assert len(places) == 3
    assert min(b - a for a, b in itertools.pairwise(sorted(places))) > 6


def test_more_clients_than_fit_are_counted() -> None:
    events = [event(110, "client", f"c{n:02}", "disconnected") for n in range(lanes.MAX_CLIENTS + 3)]

    assert lanes.all_lanes(events, AXIS)[-1].label == "and 3 more"


def test_publisher_that_has_finished_is_not_drawn_as_disconnected() -> None:
    close = {"reason": lanes.NORMAL_CLOSE, "unanswered": 0}
    events = [
        event(101, "client", "backlog", "connected"),
        event(102, "client", "backlog", "disconnected", **close),
        event(110, "client", "impatient", "confirm_timeout"),
        event(111, "client", "impatient", "disconnected", **close),
        event(120, "client", "struck", "disconnected", reason="reset", unanswered=0),
    ]

    assert [lane.label for lane in lanes.all_lanes(events, AXIS)] == ["client impatient", "client struck"]


def test_rates_are_per_second_and_count_every_message_once() -> None:
    bins = compute_rates(HISTORY, "publish", AXIS)

    assert bins[0][2] == 100
    assert sum((end - start) * rate for start, end, rate in bins) == pytest.approx(250 * 20)


def test_long_loads_are_drawn_in_few_bins() -> None:
    history = History((), rates={"publish": ((0.0, 5), (7200.0, 5))}, window=(0, 7200))

    assert len(compute_rates(history, "publish", svg.Axis(0, 7200, 0, 1000))) <= MAX_BINS + 1


def test_a_rare_peak_does_not_flatten_the_rest() -> None:
    top, peak = choose_scale([300.0] * 100 + [5000.0])

    assert peak == 5000
    assert 300 < top < 900


def test_axis_ticks_are_round_numbers() -> None:
    assert list(AXIS.ticks())[:3] == [0, 5, 10]
    assert len(list(svg.Axis(0, 86400, 0, 1).ticks())) <= 16


def test_labels_that_do_not_fit_are_shortened_or_omitted() -> None:
    assert svg.shorten("rabbit@rmq1", 500) == "rabbit@rmq1"
    assert svg.shorten("a rather long name", 60).endswith("…")
    assert svg.shorten("a rather long name", 6) == ""


def test_a_shortened_label_has_its_full_text_as_a_tooltip() -> None:
    assert svg.text(0, 0, "a rather <long> name", room=60).endswith("…<title>a rather &lt;long&gt; name</title></text>")


def test_labels_are_masked_and_stay_well_formed() -> None:
    text = draw_plot(events=[event(120, "fault.injected", "amqp://load:hunter2@vip \x1b")])

    assert "hunter2" not in text and ET.fromstring(text) is not None


def test_without_clients_nothing_is_shown_as_measured() -> None:
    heading = " ".join(list_labels(draw_plot(History((Stream("p.q", "q", 0),), window=(100, 150)))))

    assert [heading.count("not measured"), "0 lost" in heading, "below" in heading] == [3, False, False]
