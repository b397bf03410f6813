"""What the record of the ordinary clients means: failures, known risks, measured waits and bounds."""

from __future__ import annotations

from dataclasses import replace

import pytest

from pytest_rmqha.checkers.ordinary import (
    NO_HANG,
    NO_LOSS,
    SERVED,
    Hang,
    LostConnection,
    OrdinaryRecord,
    Strike,
    check_ordinary_clients,
    list_known_risks,
    measure_delay,
    measure_outage,
)
from pytest_rmqha.checkers.verdict import Outcome
from pytest_rmqha.client.stall import CONSUMER, PUBLISHER
from pytest_rmqha.model import known_hangs
from pytest_rmqha.model.known_hangs import SILENT_LEADER
from pytest_rmqha.model.known_risks import HELD_MESSAGES, UNNOTICED_CONNECTION_LOSS
from pytest_rmqha.model.waits import Precision, WaitLength
from pytest_rmqha.workload.history import History, Interval, TrafficGap

KILL = Strike(title="rmq1 killed", start=100, healed=120, gone=130, hits_leader=True)
CUT = replace(KILL, title="rmq2 cut off", hits_leader=False, cuts_off=("rmq2",))
RESTART = replace(KILL, title="all brokers killed", hits_majority=True)
VIP_MOVE = replace(KILL, title="keepalived stopped", hits_leader=False, hits_entry_point=True)

NEW_CHANNEL = Hang(
    role=PUBLISHER, opened=101, start=101, end=140, is_over=False, was_served=False, nacks=0, broker="rmq2"
)
OLD_CHANNEL = replace(NEW_CHANNEL, opened=50, start=99.95, was_served=True)
KNOWN = [
    pytest.param(replace(NEW_CHANNEL, nacks=4), KILL, known_hangs.STALE_LEADER, "3.12.4", "3.12.5", id="9227"),
    pytest.param(NEW_CHANNEL, KILL, known_hangs.UNANNOUNCED_LEADER, "4.0.5", "4.0.6", id="13095"),
    pytest.param(OLD_CHANNEL, CUT, known_hangs.NOT_SENT_AGAIN, "4.1.4", "4.1.5", id="14589"),
    pytest.param(
        replace(NEW_CHANNEL, role=CONSUMER),
        RESTART,
        known_hangs.NO_DELIVERIES_AFTER_RESTART,
        "3.10.8",
        "3.13.7",
        id="restart",
    ),
]


def build_record(*, gaps=(), heartbeat=20, longest_delay=0.0, **fields):
    activity = (Interval(PUBLISHER, "publish", 50, 200), Interval(CONSUMER, "deliver", 50, 200))
    rates = {"publish": tuple((float(at), 20) for at in range(50, 200))}
    history = History((), gaps=gaps, activity=activity, rates=rates, longest_delay=longest_delay)
    return OrdinaryRecord(history=history, heartbeat=heartbeat, **fields)


def list_results(record):
    return [(verdict.checker, verdict.outcome) for verdict in check_ordinary_clients(record)]


def list_risks(record, tuned_outage=1.0):
    return [note.text for note in list_known_risks(record, tuned_outage)]


@pytest.mark.parametrize(("hang", "strike", "known", "affected", "fixed"), KNOWN)
def test_known_hang_is_a_risk_until_its_fix_and_a_failure_from_then_on(hang, strike, known, affected, fixed):
    record = build_record(hangs=(hang,), strikes=(strike,), version=affected)
    assert (list_results(record), list_risks(record)) == ([], [known.risk])

    for version in (fixed, f"{fixed}+2.gabc", "4.3.6", ""):
        record = replace(record, version=version)
        assert (list_results(record), list_risks(record)) == ([(NO_HANG, Outcome.BROKEN)], [])


def test_version_alone_reports_nothing():
    record = build_record(strikes=(KILL, CUT, RESTART), version="3.10.8")

    assert (list_results(record), list_risks(record)) == ([], [])


@pytest.mark.parametrize(
    ("hang", "strike"),
    [
        pytest.param(OLD_CHANNEL, KILL, id="channel older than the kill"),
        pytest.param(replace(NEW_CHANNEL, was_served=True), KILL, id="new channel that had been served"),
        pytest.param(replace(NEW_CHANNEL, opened=125, start=125), KILL, id="opened while the victim booted"),
        pytest.param(replace(NEW_CHANNEL, opened=135, start=135), RESTART, id="opened after the recovery"),
        pytest.param(NEW_CHANNEL, replace(KILL, hits_leader=False), id="follower killed"),
        pytest.param(replace(NEW_CHANNEL, role=CONSUMER), KILL, id="consumer after one kill"),
        pytest.param(replace(OLD_CHANNEL, broker="rmq3"), CUT, id="another broker cut off"),
        pytest.param(replace(OLD_CHANNEL, start=90), CUT, id="stalled before the cut"),
        pytest.param(NEW_CHANNEL, VIP_MOVE, id="VIP moved"),
    ],
)
def test_hang_in_other_circumstances_fails_on_a_release_that_has_all_the_bugs(hang, strike):
    record = build_record(hangs=(hang,), strikes=(strike,), version="3.10.8")

    assert list_results(record) == [(NO_HANG, Outcome.BROKEN)]


def test_failure_names_the_client_its_broker_and_the_fault():
    record = build_record(hangs=(replace(NEW_CHANNEL, nacks=4),), strikes=(KILL,), version="4.3.6")

    (verdict,) = check_ordinary_clients(record)

    assert verdict.reason == (
        "the channel of an ordinary publisher on rmq2 hung during the fault “rmq1 killed”: it got no confirm, "
        "but 4 nacks, for at least 39.0 s and no error, while a new channel on its connection was served. "
        "No known bug of RabbitMQ 4.3.6 matches"
    )


@pytest.mark.parametrize(
    ("fields", "result"),
    [
        ({"obstacle": "they never started"}, (SERVED, Outcome.UNDECIDED)),
        ({"unserved": (CONSUMER,)}, (SERVED, Outcome.BROKEN)),
        ({"lost": 3}, (NO_LOSS, Outcome.BROKEN)),
    ],
)
def test_clients_without_service_or_with_a_loss_never_pass(fields, result):
    assert list_results(build_record(strikes=(KILL,), **fields)) == [result]


def build_vip_move(*, noticed_after, was_probed, **fields):
    gap = TrafficGap(CONSUMER, "deliver", 100, 100 + noticed_after + 0.5)
    lost = LostConnection(role=CONSUMER, start=100, end=100 + noticed_after, was_probed=was_probed)
    return build_record(gaps=(gap,), lost_connections=(lost,), strikes=(VIP_MOVE,), **fields)


def test_wait_that_the_heartbeat_ended_is_measured_and_a_risk():
    record = build_vip_move(noticed_after=22.5, was_probed=False, heartbeat=60, longest_delay=22)

    assert measure_outage(record) == WaitLength(23)
    assert (list_results(record), list_risks(record)) == ([], [UNNOTICED_CONNECTION_LOSS])


def test_wait_as_long_as_that_of_the_tuned_clients_is_no_risk():
    assert list_risks(build_vip_move(noticed_after=3.5, was_probed=False), tuned_outage=3.7) == []


def test_wait_that_a_probe_ended_is_bounded_by_the_next_heartbeat():
    record = build_vip_move(noticed_after=3.5, was_probed=True, heartbeat=60)

    assert measure_outage(record) == WaitLength(34, Precision.AT_MOST)
    assert measure_delay(record) == WaitLength(34, Precision.AT_MOST)
    assert list_risks(record) == [UNNOTICED_CONNECTION_LOSS]


def test_wait_that_the_return_of_the_vip_ended_is_bounded_too():
    record = build_record(gaps=(TrafficGap(CONSUMER, "deliver", 100, 124),), strikes=(VIP_MOVE,), heartbeat=60)

    assert measure_outage(record) == WaitLength(54, Precision.AT_MOST)
    assert list_risks(record) == [UNNOTICED_CONNECTION_LOSS]


def test_messages_in_a_dead_session_are_bounded_by_three_heartbeats():
    record = build_record(strikes=(VIP_MOVE,), has_held_messages=True, longest_delay=2)

    assert measure_delay(record) == WaitLength(65, Precision.AT_MOST)
    assert list_risks(record) == [HELD_MESSAGES]


def test_nothing_is_bounded_without_heartbeats():
    record = build_vip_move(noticed_after=3.5, was_probed=True, heartbeat=0, has_held_messages=True)

    assert measure_outage(record).precision == Precision.AT_LEAST
    assert measure_delay(record).precision == Precision.AT_LEAST


def test_wait_without_an_end_outranks_a_longer_one_and_a_wait_before_the_fault_is_ignored():
    gaps = (
        TrafficGap(PUBLISHER, "publish", 50, 95),
        TrafficGap(PUBLISHER, "publish", 100, 130),
        TrafficGap(CONSUMER, "deliver", 184, 200),
    )
    record = build_record(gaps=gaps, strikes=(KILL,))

    assert measure_outage(record) == WaitLength(16, Precision.AT_LEAST)
    assert measure_outage(record, PUBLISHER) == WaitLength(30)


@pytest.mark.parametrize(
    ("tick_time", "changes", "cuts_off", "is_explained"),
    [
        (60, {}, ("rmq2",), True),
        (8, {}, ("rmq2",), False),
        (60, {"is_over": False}, ("rmq2",), False),
        (60, {"was_served": True}, ("rmq2",), False),
        (60, {}, (), False),
    ],
)
def test_tick_time_explains_only_a_new_channels_wait_for_a_leader_that_is_cut_off(
    tick_time, changes, cuts_off, is_explained
):
    cut = Strike(title="cut", start=4, healed=38, gone=40, hits_leader=True, cuts_off=cuts_off)
    observed = {"opened": 8, "start": 8, "end": 38.4, "is_over": True, "was_served": False, "nacks": 0}
    hang = Hang(role=PUBLISHER, **observed | changes)
    record = OrdinaryRecord(
        history=History(()), heartbeat=60, strikes=(cut,), hangs=(hang,), version="4.3.6", tick_time=tick_time
    )

    assert (list_risks(record) == [SILENT_LEADER.risk]) is is_explained
    assert bool(check_ordinary_clients(record)) is not is_explained
