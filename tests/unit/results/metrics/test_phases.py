"""An outage is split into phases at its milestones, and the longest phase is named."""

from __future__ import annotations

from dataclasses import replace

import pytest

from pytest_rmqha.base.timeline import Event
from pytest_rmqha.client.ledger import Bitmap
from pytest_rmqha.results.metrics.figures import measurements, properties
from pytest_rmqha.results.metrics.milestones import changes, outages
from pytest_rmqha.results.metrics.phases import (
    PHASE_ENDED_BY,
    Milestone,
    MilestoneKind,
    OutageMilestones,
    describe_longest_phase,
    worst,
)
from pytest_rmqha.workload.history import Connect, History, Interval, Stream, TrafficGap

KILL = "rmq2 killed"


def event(at: float, kind: str, subject: str = "", text: str = "", **data: object) -> Event:
    return Event(at, kind, subject, text, data)


def make_history(*gaps: TrafficGap) -> History:
    return History((Stream("p.q", "q", 1), Stream("p.other", "other", 1)), gaps=gaps, window=(100.0, 200.0))


KILLED = [
    event(90, "backend", "lb1/amqp/rmq2", "UP", state="UP"),
    event(90, "vip", "10.0.0.9", "held", member="lb1", held=True),
    event(100, "scenario.begin"),
    event(120, "fault.injected", KILL),
    event(120.1, "client", "p.q", "disconnected"),
    event(120.2, "fault.seen", KILL),
    event(120.3, "peer", "rmq1/rabbit@rmq2", "down", state="down"),
    event(120.4, "leader", "other", "rmq1"),
    event(121, "leader", "q", "rmq1"),
    event(122, "backend", "lb1/amqp/rmq2", "DOWN", state="DOWN"),
    event(123, "vip", "10.0.0.9", "held", member="lb2", held=True),
    event(123.5, "client", "p.q", "connected", again=True),
    event(140, "fault.healed", KILL),
    event(144, "fault.gone", KILL),
]
BOTH = (TrafficGap("p.q", "publish", 119.9, 124.0), TrafficGap("c.q", "deliver", 119.95, 124.5))


def split(events: list[Event], *gaps: TrafficGap) -> list[tuple[str, float]]:
    return split_history(events, make_history(*gaps))


def split_history(events: list[Event], history: History) -> list[tuple[str, float]]:
    outage = outages(history, events)[0]
    return [(phase.kind, round(phase.seconds, 3)) for phase in outage.phases]


def test_an_outage_is_split_without_gap_or_overlap() -> None:
    (outage,) = outages(make_history(*BOTH), KILLED)

    assert split(KILLED, *BOTH) == [
        ("client notices", 0.15),
        ("brokers notice", 0.2),
        ("new leader", 0.7),
        ("balancer notices", 1.0),
        ("VIP moves", 1.0),
        ("reconnect", 0.5),
        ("first confirm", 0.5),
        ("first delivery", 0.5),
    ]
    assert outage.seconds == pytest.approx(max(gap.seconds for gap in BOTH)), "the figure that the checks judge"
    assert sum(phase.seconds for phase in outage.phases) == pytest.approx(outage.seconds)


@pytest.mark.parametrize("kind", ["peer", "leader", "backend", "vip", "client"])
def test_phase_without_its_event_is_merged_into_the_next(kind: str) -> None:
    names = {"peer": "brokers notice", "leader": "new leader", "backend": "balancer notices", "vip": "VIP moves"}
    phases = split([e for e in KILLED if e.kind != kind], *BOTH)

    assert names.get(kind, "reconnect") not in dict(phases)
    assert sum(seconds for _, seconds in phases) == pytest.approx(4.55)


def test_probe_of_the_harness_is_not_a_phase() -> None:
    assert "seen in effect" not in PHASE_ENDED_BY
    assert all(label in PHASE_ENDED_BY.values() for label, _ in split(KILLED, *BOTH))


def test_only_the_leader_of_the_stalled_queue_counts() -> None:
    events = [e for e in KILLED if e.subject != "q"]

    assert "new leader" not in dict(split(events, *BOTH))
    assert "other on rmq1" in [m.detail for m in outages(make_history(*BOTH), events)[0].milestones]


def test_reconnected_client_has_no_balancer_phase() -> None:
    early = [e for e in KILLED if e.text != "connected"] + [event(120.5, "client", "p.q", "connected", again=True)]

    phases = split(early, BOTH[0])

    assert [label for label, _ in phases] == [
        "client notices",
        "brokers notice",
        "reconnect",
        "new leader",
        "first confirm",
    ]


def test_outage_that_lasts_until_the_heal_is_labelled() -> None:
    outage = outages(make_history(TrafficGap("p.q", "publish", 120, 146)), [KILLED[2], KILLED[3], *KILLED[-2:]])[0]

    assert [(p.kind, p.seconds) for p in outage.phases] == [("fault lasts", 20), ("healing", 4), ("first confirm", 2)]
    assert outage.dominating is not None
    assert outage.dominating.kind == "fault lasts"


def test_open_stall_ends_without_a_confirm_phase() -> None:
    assert split(KILLED, TrafficGap("p.q", "publish", 120, 200))[-1] == ("not served again", 56.0)


def restart_events(*, stops_cluster: bool) -> list[Event]:
    return [
        event(100, "scenario.begin"),
        event(120, "fault.injected", KILL),
        event(120.5, "fault.seen", KILL, stops_cluster=stops_cluster),
        event(121, "fault.healed", KILL),
        event(122, "backend", "lb1/amqp/rmq2", "DOWN", state="DOWN"),
        event(152, "client", "p.q", "connected", again=True),
        event(170, "fault.gone", KILL),
    ]


def test_time_without_a_running_broker_is_not_blamed_on_the_client() -> None:
    phases = split(restart_events(stops_cluster=True), TrafficGap("p.q", "publish", 120, 153))

    assert phases == [("brokers down", 1), ("brokers start", 31), ("first confirm", 1)]


def test_start_lasts_until_the_awaited_peer_has_joined() -> None:
    events = [*restart_events(stops_cluster=True), event(160, "peer", "rmq1/rabbit@rmq2", "up", state="up")]

    phases = split(events, TrafficGap("p.q", "publish", 120, 161))

    assert phases == [("brokers down", 1), ("brokers start", 39), ("first confirm", 1)]


def test_stall_after_the_cluster_has_formed_is_not_blamed_on_its_start() -> None:
    events = [change for change in restart_events(stops_cluster=True) if change.kind != "client"]

    phases = split(events, TrafficGap("p.q", "publish", 120, 200))

    assert phases == [("brokers down", 1), ("brokers start", 49), ("not served again", 30)]


def test_refused_client_waits_for_the_stack_to_heal() -> None:
    refusal = Connect("p.q", 151, 0.1, False, "refused")
    history = replace(make_history(TrafficGap("p.q", "publish", 120, 153)), connects=(refusal,))

    phases = dict(split_history(restart_events(stops_cluster=False), history))

    assert (phases["healing"], phases["reconnect"]) == (29, 1)


@pytest.mark.parametrize(("stopped_at", "phase"), [(200.5, "first delivery"), (200, "not served again")])
def test_stall_ended_by_the_last_delivery_counts_as_served(stopped_at: float, phase: str) -> None:
    consuming = Interval("c.q", "deliver", 100, stopped_at)
    history = replace(make_history(TrafficGap("c.q", "deliver", 190, 200)), activity=(consuming,))

    assert split_history(KILLED, history) == [(phase, 10)]


def test_wait_for_lost_messages_is_named() -> None:
    history = History(
        streams=(Stream("p.q", "q", 5, confirmed=Bitmap.first(5)),),
        gaps=(TrafficGap("c.q", "deliver", 198, 200),),
        rates={"deliver": ((198.0, 1),)},
        window=(100, 200),
    )

    assert split_history(KILLED, history) == [("missing messages", 2)]


def test_without_a_gap_there_is_nothing_to_split() -> None:
    (outage,) = outages(make_history(), KILLED)

    assert (outage.phases, outage.seconds, outage.dominating, describe_longest_phase([outage])) == ((), 0.0, None, "")


def test_time_before_a_late_stall_is_not_part_of_the_outage() -> None:
    (outage,) = outages(make_history(TrafficGap("p.q", "publish", 122.5, 124)), KILLED)

    assert outage.seconds == 1.5
    assert [phase.kind for phase in outage.phases] == ["VIP moves", "reconnect", "first confirm"]


def test_stalls_at_different_times_are_not_one_outage() -> None:
    (outage,) = outages(
        make_history(TrafficGap("p.q", "publish", 120, 121), TrafficGap("c.q", "deliver", 130, 133)), KILLED
    )

    assert outage.seconds == 3


def test_a_gap_belongs_to_the_fault_that_struck_nearest_to_its_start() -> None:
    events = [*KILLED, event(150, "fault.injected", "vip gone"), event(155, "fault.gone", "vip gone")]

    fault_outages = outages(
        make_history(TrafficGap("p.q", "publish", 120, 124), TrafficGap("p.q", "publish", 149.2, 151)), events
    )

    assert [outage.seconds for outage in fault_outages] == pytest.approx([4, 1.8])


def test_state_repeated_after_a_watcher_gap_is_not_a_change() -> None:
    states = ("UP", "unanswered", "UP", "DOWN", "unanswered", "DOWN")
    events = [event(at, "backend", "lb1/rmq1", state, state=state) for at, state in enumerate(states)]

    assert [e.at for e in changes(events) if e.text != "unanswered"] == [0, 3]


def test_vip_seen_again_on_the_same_holder_has_not_moved() -> None:
    repeated_event = event(123, "vip", "10.0.0.9", "held", member="lb1", held=True)
    events = [repeated_event if e.kind == "vip" and e.at == 123 else e for e in KILLED]

    assert "VIP moves" not in dict(split(events, *BOTH))


def test_earlier_phase_dominates_if_durations_are_equal() -> None:
    outage = OutageMilestones(
        KILL, 0, (Milestone(MilestoneKind.NEW_LEADER, 1), Milestone(MilestoneKind.FIRST_CONFIRM, 2)), (0, 2)
    )

    assert outage.dominating is not None
    assert outage.dominating.kind == "new leader"
    assert describe_longest_phase([outage]) == "longest phase: new leader 1.00 s of 2.00 s (50%)"


def test_worst_outage_is_reported() -> None:
    short, long = (
        OutageMilestones(KILL, 0, (Milestone(MilestoneKind.FIRST_CONFIRM, end),), (0, end)) for end in (1.0, 5.0)
    )

    assert worst([short, long, OutageMilestones("quiet", 0, ())]) is long
    assert worst([]) is None


def test_properties_name_each_phase_in_seconds() -> None:
    values = dict(properties(make_history(*BOTH), KILLED))

    assert values["rmq.outage.1.fault"] == KILL
    assert values["rmq.outage.1.seconds"] == "4.550"
    assert values["rmq.outage.1.phase.vip_moves"] == "1.000"
    assert values["rmq.outage.1.dominating"] == "balancer notices"
    assert values["rmq.dominating"].startswith("longest phase: balancer notices")
    assert not any("latency" in name for name in values)


def test_measurements_are_milliseconds_and_only_what_was_measured() -> None:
    history = History((), gaps=BOTH, window=(100, 200), latencies={"deliver": ((105, ((2000, 3),)),)})

    rows = measurements("kill", history, KILLED, 5, 9)
    values = {row["key"]: row["value"] for row in rows}

    assert {(row["id"], row["start"], row["stop"]) for row in rows} == {("kill", 5, 9)}
    assert values["outage.publish"] == pytest.approx(4100)
    assert values["phase.new_leader"] == pytest.approx(700)
    assert values["latency.end_to_end.before.p99"] == 2.0
    assert not any(key.startswith("latency.confirm") for key in values)
    assert measurements("none", History(()), [], 0, 0) == []
