"""What the record of the ordinary clients means: failures, known risks, measured waits and bounds."""

from __future__ import annotations

from dataclasses import replace

import pytest

from pytest_rmqha.checkers.availability.ordinary import NO_HANG, NO_LOSS, SERVED, check_ordinary_clients
from pytest_rmqha.checkers.availability.ordinary_record import (
    Hang,
    Lag,
    LostConnection,
    MissingMessages,
    OrdinaryRecord,
    Strike,
)
from pytest_rmqha.checkers.availability.ordinary_waits import SERVED_IN_TIME
from pytest_rmqha.checkers.messages.delivery import ACCOUNTED_FOR
from pytest_rmqha.client.amqp.stall import CONSUMER, PUBLISHER
from pytest_rmqha.client.ledger import Bitmap
from pytest_rmqha.model.findings.known_risks import HELD_MESSAGES, UNNOTICED_CONNECTION_LOSS
from pytest_rmqha.model.findings.verdict import Outcome
from pytest_rmqha.model.objectives import BROKER_KILL, SILENT_PARTITION, Objectives
from pytest_rmqha.model.releases import known_hangs
from pytest_rmqha.model.releases.known_hangs import SILENT_LEADER
from pytest_rmqha.model.waits import Precision, WaitLength
from pytest_rmqha.report.wording.ordinary import list_client_notes
from pytest_rmqha.results.metrics.ordinary import measure_delay, measure_outage
from pytest_rmqha.workload.history import Connect, History, Interval, Stream, TrafficGap

KILL = Strike(title="rmq1 killed", start=100, healed=120, gone=130, hits_leader=True)
CUT = replace(KILL, title="rmq2 cut off", hits_leader=False, cuts_off=("rmq2",))
RESTART = replace(KILL, title="all brokers killed", hits_majority=True)
VIP_MOVE = replace(KILL, title="keepalived stopped", hits_leader=False, hits_entry_point=True)

NEW_CHANNEL = Hang(
    role=PUBLISHER, opened=101, start=101, end=140, is_over=False, was_served=False, nacks=0, broker="rmq2"
)
ELECTION = TrafficGap("p.quorum.load", "publish", 100, 102)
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
    return [note.text for note in list_client_notes(record, tuned_outage)]


@pytest.mark.parametrize(("hang", "strike", "known", "affected", "fixed"), KNOWN)
def test_known_hang_is_a_risk_until_its_fix_and_a_failure_from_then_on(hang, strike, known, affected, fixed):
    record = build_record(hangs=(hang,), strikes=(strike,), version=affected, tuned_waits=(ELECTION,))
    assert (list_results(record), list_risks(record)) == ([], [known.risk])
    kind = "known_risk" if known is known_hangs.SILENT_LEADER else "condition"  # only that one ends by itself
    assert [note.kind for note in list_client_notes(record, 1.0)] == [kind]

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
        ({"missing": MissingMessages(lost=3)}, (NO_LOSS, Outcome.BROKEN)),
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
    record = build_record(strikes=(VIP_MOVE,), missing=MissingMessages(held=1), longest_delay=2)

    assert measure_delay(record) == WaitLength(65, Precision.AT_MOST)
    assert list_risks(record) == [HELD_MESSAGES]


def test_nothing_is_bounded_without_heartbeats():
    record = build_vip_move(noticed_after=3.5, was_probed=True, heartbeat=0, missing=MissingMessages(held=1))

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


def build_silent_cut(seconds, **fields):
    cut = Strike(title="cut", start=4, healed=700, gone=702, hits_leader=True, cuts_off=("rmq2",))
    hang = replace(NEW_CHANNEL, opened=8, start=8, end=8 + seconds, is_over=True)
    return build_record(strikes=(cut,), hangs=(hang,), version="4.3.6", tick_time=600, **fields)


def test_long_tick_time_excuses_a_hang_only_up_to_the_objective():
    assert list_results(build_silent_cut(89)) == []

    (verdict,) = check_ordinary_clients(build_silent_cut(660))

    assert (verdict.checker, verdict.outcome) == (NO_HANG, Outcome.BROKEN)
    assert verdict.reason.endswith("A net_ticktime of 600 s allows that, but excuses no more than 90 s")
    assert list_risks(build_silent_cut(660)) == []


def test_agreed_limit_for_a_silent_partition_extends_that_excuse():
    agreed = Objectives({(SILENT_PARTITION, "publishing"): 700})

    assert list_results(build_silent_cut(660, objectives=agreed)) == []


@pytest.mark.parametrize(
    ("changes", "tuned_waits", "is_known"),
    [
        pytest.param({}, (ELECTION,), True, id="tuned publisher waited too"),
        pytest.param({"unserved_until": 114}, (), True, id="probe was not served at first"),
        pytest.param({}, (), False, id="nobody else waited"),
        pytest.param({"opened": 112, "start": 112}, (ELECTION,), False, id="opened long after the election"),
    ],
)
def test_time_of_the_connection_alone_does_not_make_a_hang_known(changes, tuned_waits, is_known):
    hang = replace(NEW_CHANNEL, **changes)
    record = build_record(hangs=(hang,), strikes=(KILL,), version="4.0.5", tuned_waits=tuned_waits)

    assert list_results(record) == ([] if is_known else [(NO_HANG, Outcome.UNDECIDED)])
    assert list_risks(record) == ([known_hangs.UNANNOUNCED_LEADER.risk] if is_known else [])


@pytest.mark.parametrize(
    ("missing", "results"),
    [
        pytest.param(None, [(ACCOUNTED_FOR, Outcome.UNDECIDED)], id="not counted"),
        pytest.param(MissingMessages(unseen=90), [(ACCOUNTED_FOR, Outcome.UNDECIDED)], id="never fetched"),
        pytest.param(MissingMessages(), [], id="none missing when they were counted"),
    ],
)
def test_known_hang_of_the_consumer_hides_no_missing_message(missing, results):
    stream = Stream(PUBLISHER, "ordinary", 100, confirmed=Bitmap.first(100), delivered=Bitmap.first(10))
    hang = replace(NEW_CHANNEL, role=CONSUMER)
    record = OrdinaryRecord(
        history=History((stream,)), heartbeat=60, strikes=(RESTART,), hangs=(hang,), version="3.10.8", missing=missing
    )

    assert list_results(record) == results


def build_wait(seconds, *, role=PUBLISHER, strikes=(KILL,), connects=(), **fields):
    gap = TrafficGap(role, "publish" if role == PUBLISHER else "deliver", 100, 100 + seconds)
    history = History((), gaps=(gap,), connects=connects)
    return OrdinaryRecord(**{"history": history, "heartbeat": 60, "strikes": strikes} | fields)


def lose_connection(after, **fields):
    return (LostConnection(role=PUBLISHER, start=100, end=100 + after, was_probed=False, **fields),)


def test_wait_after_a_kill_that_no_probe_ends_is_a_timed_failure():
    (verdict,) = check_ordinary_clients(build_wait(170, lost_connections=lose_connection(0)))

    assert (verdict.checker, verdict.outcome) == (f"{SERVED_IN_TIME}(15 s)", Outcome.BROKEN)
    assert (verdict.measured, verdict.budget, verdict.unit, verdict.measure) == (170, 15, "s", "publishing")


TUNED_OUTAGE = (TrafficGap("p", "publish", 100, 128),)
FREEZE = replace(KILL, title="rmq1 frozen", holds_clients=True)
MANY_RESETS = tuple(replace(lose_connection(10)[0], start=at, end=at + 10) for at in range(100, 700, 10))
TIMED_OUT = (Connect(PUBLISHER, 105, 15, ok=False),)


@pytest.mark.parametrize(
    ("record", "measured"),
    [
        pytest.param(build_wait(15), None, id="at the limit"),
        pytest.param(build_wait(16), 16, id="over the limit"),
        pytest.param(build_wait(19, role=CONSUMER), None, id="consumer within its limit"),
        pytest.param(build_wait(21, role=CONSUMER), 21, id="consumer over its limit"),
        pytest.param(build_wait(50, objectives=Objectives({(BROKER_KILL, "publishing"): 60})), None, id="agreed"),
        pytest.param(build_wait(170, strikes=()), 170, id="no fault"),
        pytest.param(build_wait(600, lost_connections=MANY_RESETS), 469, id="one heartbeat for all connections"),
        pytest.param(build_wait(108, lost_connections=lose_connection(107)), None, id="heartbeat"),
        pytest.param(build_wait(300, lost_connections=lose_connection(300)), 169, id="longer than the heartbeat"),
        pytest.param(build_wait(60, lost_connections=lose_connection(60), heartbeat=0), 60, id="no heartbeats"),
        pytest.param(
            build_wait(108, lost_connections=lose_connection(107, answered_at=205)), 106, id="connection was alive"
        ),
        pytest.param(build_wait(35, tuned_waits=TUNED_OUTAGE), None, id="shared with the tuned clients"),
        pytest.param(build_wait(170, tuned_waits=TUNED_OUTAGE), 170, id="far longer than theirs"),
        pytest.param(build_wait(21, connects=TIMED_OUT), None, id="last attempt timed out"),
        pytest.param(build_wait(25, lags=(Lag(role=PUBLISHER, start=113, end=125),)), None, id="probe served in time"),
        pytest.param(build_wait(40, strikes=(FREEZE,)), None, id="held by the fault"),
        pytest.param(build_wait(170, strikes=(FREEZE,)), 140, id="held beyond the fault"),
        pytest.param(build_wait(40, strikes=(KILL, replace(KILL, title="rmq2 killed"))), None, id="two kills"),
        pytest.param(build_wait(140, strikes=(RESTART,)), None, id="cold start"),
        pytest.param(build_wait(170, strikes=(RESTART,)), 140, id="long after a cold start"),
    ],
)
def test_excuse_removes_only_the_part_of_a_wait_that_it_explains(record, measured):
    assert [verdict.measured for verdict in check_ordinary_clients(record)] == ([measured] if measured else [])


def test_consumer_does_not_fail_for_the_wait_of_its_publisher():
    gaps = (TrafficGap(PUBLISHER, "publish", 100, 270), TrafficGap(CONSUMER, "deliver", 100, 270))

    verdicts = check_ordinary_clients(build_wait(0, history=History((), gaps=gaps)))

    assert [verdict.measure for verdict in verdicts] == ["publishing"]


@pytest.mark.parametrize(("unserved_until", "measured"), [(0, []), (114, []), (250, [150])])
def test_known_hang_does_not_excuse_the_time_before_its_probe_was_served(unserved_until, measured):
    hang = replace(NEW_CHANNEL, end=270, nacks=4, unserved_until=unserved_until)

    verdicts = check_ordinary_clients(build_wait(170, hangs=(hang,), version="3.10.8"))

    assert [verdict.measured for verdict in verdicts] == measured
