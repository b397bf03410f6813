"""Histories in which a broker misbehaves without losing a message. The load client's own classes record them."""

from __future__ import annotations

import dataclasses
import threading
from types import SimpleNamespace
from unittest.mock import Mock

import pika
import pytest

from pytest_rmqha.backends.clients.load_client import convert_times
from pytest_rmqha.base.timeline import EventKind, Timeline
from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.checkers import (
    Outcome,
    delivery_stalls_for_at_most,
    nothing_comes_from_nowhere,
    order_is_kept,
    publishing_stalls_for_at_most,
    redeliveries_are_flagged,
)
from pytest_rmqha.client import ledger, message, meter
from pytest_rmqha.client.amqp import consumer, publisher
from pytest_rmqha.client.amqp.connection import ConnectionTarget
from pytest_rmqha.workload.fault_intervals import list_disturbances
from pytest_rmqha.workload.history import History, Interval

TARGET = ConnectionTarget("127.0.0.1", 5672, "user", "password", "vhost", heartbeat=20)
START = 1000.0


class Recording:
    """A publisher of queue A, and a consumer of ``queue``, on a clock that the test moves."""

    def __init__(self, monkeypatch, queue="A"):
        self.now = START
        clock = SimpleNamespace(monotonic=lambda: self.now)
        for module in (consumer, ledger, meter, publisher):
            monkeypatch.setattr(module, "time", clock)
        self.ledger = ledger.Ledger("load")
        self.meter = meter.Meter()
        self.stream = self.ledger.stream("p", "A")
        self.consumer = consumer.Consumer("c", self.ledger, threading.Lock(), TARGET, self.meter, {"queue": queue})
        self.meter.begin("p", "publish")
        self.meter.begin("c", "deliver")

    def publish(self, size=64):
        self.now += 0.01
        number = self.stream.attempt()
        self.stream.confirm(number)
        self.meter.record_progress("p", "publish")
        return message.body(message.build_header("p"), number, self.now, size, b"load")

    def publish_unroutable(self):
        self.now += 0.01
        self.stream.record_return(self.stream.attempt())
        self.meter.record_return("p")

    def publish_nacked(self):
        self.now += 0.01
        client = publisher.Publisher(self.stream, TARGET, self.meter, publisher.PublisherOptions("A", rate=100))
        client._outstanding[1] = (self.stream.attempt(), self.now)
        client._on_answer(SimpleNamespace(method=pika.spec.Basic.Nack(1)))

    def deliver(self, body, *, redelivered=False, exchange="", routing_key="A", headers=None):
        method = pika.spec.Basic.Deliver("tag", 1, redelivered, exchange, routing_key)
        self.consumer._on_message(Mock(), method, pika.BasicProperties(headers=headers), body)

    def pass_messages(self, count):
        bodies = []
        for _ in range(count):
            bodies.append(self.publish())
            self.deliver(bodies[-1])
        return bodies

    def end(self):
        self.meter.end("p", "publish")
        self.meter.end("c", "deliver")
        return History.from_dump(convert_times({**self.ledger.dump(), **self.meter.dump()}, float))


@pytest.fixture
def recording(monkeypatch):
    return Recording(monkeypatch)


@pytest.mark.parametrize(
    "damage",
    [
        pytest.param(lambda body: body[:100] + b"garbage", id="cut short and altered"),
        pytest.param(lambda body: body[:-1], id="one byte short"),
        pytest.param(lambda body: body + b".", id="one byte longer"),
        pytest.param(lambda body: body[:1000] + b"," + body[1001:], id="one byte changed"),
    ],
)
def test_changed_bodies_fail(recording, damage):
    recording.pass_messages(10)
    for _ in range(3):
        recording.deliver(damage(recording.publish(size=2048)))

    verdict = nothing_comes_from_nowhere(recording.end())

    assert verdict.outcome is Outcome.BROKEN
    assert verdict.reason == "consumers received 3 messages with another body than was published"
    assert verdict.evidence == ("p (queue A): 3 changed, including 10–12",)


def test_changed_body_that_a_sweep_finds_fails(recording):
    recording.ledger.record_swept("p", 0, recording.publish()[:-1], "load")

    assert nothing_comes_from_nowhere(recording.end()).outcome is Outcome.BROKEN


def test_deliveries_from_the_wrong_queue_fail(monkeypatch):
    recording = Recording(monkeypatch, queue="B")
    recording.pass_messages(2)

    verdict = nothing_comes_from_nowhere(recording.end())

    assert verdict.outcome is Outcome.BROKEN
    assert verdict.evidence == ("p (queue A): 2 from the wrong queue, including 0 from queue B, 1 from queue B",)


@pytest.mark.parametrize(
    "route",
    [
        pytest.param({"exchange": "dead-letters", "headers": {"x-death": []}}, id="dead-lettered"),
        pytest.param({"routing_key": "B"}, id="shovelled"),
        pytest.param({"headers": {"CC": ["B"]}}, id="copied"),
    ],
)
def test_message_that_was_forwarded_to_another_queue_passes(monkeypatch, route):
    recording = Recording(monkeypatch, queue="B")
    recording.deliver(recording.publish(), **route)

    assert nothing_comes_from_nowhere(recording.end()).outcome is Outcome.HELD


def test_minute_of_returned_messages_is_an_outage_despite_single_confirms(recording):
    recording.pass_messages(10)
    for _ in range(6):
        for _ in range(999):
            recording.publish_unroutable()
        recording.pass_messages(1)
    recording.pass_messages(10)

    verdict = publishing_stalls_for_at_most(seconds(15))(recording.end())

    assert (verdict.outcome, verdict.measured) == (Outcome.BROKEN, pytest.approx(60))
    assert "5994 returned as unroutable" in verdict.reason


def test_returned_messages_far_apart_are_separate_outages(recording):
    for _ in range(3):
        recording.pass_messages(600)
        for _ in range(99):
            recording.publish_unroutable()
    recording.pass_messages(10)

    verdict = publishing_stalls_for_at_most(seconds(15))(recording.end())

    assert (verdict.outcome, verdict.measured) == (Outcome.HELD, pytest.approx(1))


def test_occasional_returned_messages_are_no_outage(recording):
    for _ in range(15):
        recording.publish_unroutable()
        recording.pass_messages(400)

    assert publishing_stalls_for_at_most(seconds(15))(recording.end()).measured == 0


def test_late_messages_are_no_outage_but_their_delay_is_reported(recording):
    held = [recording.publish() for _ in range(200)]
    recording.pass_messages(6801)
    for body in held:
        recording.deliver(body, redelivered=True)
    history = recording.end()

    verdict = delivery_stalls_for_at_most(seconds(20))(history)

    assert history.longest_delay == pytest.approx(70, abs=0.01)
    assert verdict.outcome is Outcome.HELD
    assert verdict.reason.endswith("the oldest message arrived after 70.0 s")


def test_backlog_that_was_left_before_its_consumer_started_is_not_late(recording):
    body = recording.publish()
    recording.now += 70
    recording.meter.begin("c", "deliver")
    recording.now += 0.5

    recording.deliver(body)

    assert recording.end().longest_delay == pytest.approx(0.5)


def test_backlog_that_is_redelivered_in_reverse_is_not_said_to_be_in_order(recording):
    for body in reversed([recording.publish() for _ in range(1000)]):
        recording.deliver(body, redelivered=True)
    assert order_is_kept(recording.end()).outcome is Outcome.UNDECIDED

    recording.pass_messages(5)

    assert order_is_kept(recording.end()).reason == (
        "all 5 compared messages arrived in publishing order; "
        "1000 more were redelivered or republished, and not compared"
    )


def redeliver_five_times(recording):
    """Deliver 100 messages in the first second, and each again five times after 100 s."""
    bodies = recording.pass_messages(100)
    recording.now = START + 100
    for body in bodies * 5:
        recording.deliver(body, redelivered=True)
    return recording.end()


def test_acknowledged_messages_that_return_without_a_fault_fail(recording):
    verdict = redeliveries_are_flagged(redeliver_five_times(recording))

    assert (verdict.outcome, verdict.measured) == (Outcome.BROKEN, 500)


@pytest.mark.parametrize(
    ("start", "end", "outcome"),
    [
        pytest.param(50, 60, Outcome.HELD, id="between publishing and redelivery"),
        pytest.param(-20, -10, Outcome.HELD, id="just before publishing"),
        pytest.param(-60, -50, Outcome.BROKEN, id="long before publishing"),
        pytest.param(110, 120, Outcome.BROKEN, id="after the redelivery"),
    ],
)
def test_only_a_fault_at_the_right_time_explains_redeliveries(recording, start, end, outcome):
    fault = Interval("rmq1 killed", "fault", START + start, START + end)
    history = dataclasses.replace(redeliver_five_times(recording), disturbances=(fault,))

    assert redeliveries_are_flagged(history).outcome is outcome


def test_end_of_a_subscription_explains_a_redelivery(recording):
    (body,) = recording.pass_messages(1)
    recording.consumer._end_session()
    recording.deliver(body, redelivered=True)

    assert redeliveries_are_flagged(recording.end()).outcome is Outcome.HELD


def test_declared_change_explains_redeliveries(recording):
    timeline = Timeline()
    timeline.add(EventKind.NOTE, "test", at=START + 50, begins_disturbance=True)
    history = dataclasses.replace(redeliver_five_times(recording), disturbances=list_disturbances(timeline.events))

    assert redeliveries_are_flagged(history).outcome is Outcome.HELD


def test_minute_of_nacks_is_an_outage_despite_single_confirms(recording):
    recording.pass_messages(10)
    for _ in range(6):
        for _ in range(999):
            recording.publish_nacked()
        recording.pass_messages(1)
    recording.pass_messages(10)

    verdict = publishing_stalls_for_at_most(seconds(15))(recording.end())

    assert (verdict.outcome, verdict.measured) == (Outcome.BROKEN, pytest.approx(60))
    assert verdict.reason.endswith("; 5994 nacked")


def test_full_queue_that_nacks_its_surplus_is_no_outage(recording):
    for _ in range(400):
        for _ in range(4):
            recording.publish_nacked()
        recording.pass_messages(1)

    verdict = publishing_stalls_for_at_most(seconds(15))(recording.end())

    assert (verdict.outcome, verdict.measured) == (Outcome.HELD, 0)
    assert verdict.reason.endswith("; 1600 nacked")


def test_nacks_of_two_elections_are_separate_outages(recording):
    for _ in range(2):
        recording.pass_messages(100)
        for _ in range(899):
            recording.publish_nacked()
    recording.pass_messages(10)

    assert publishing_stalls_for_at_most(seconds(15))(recording.end()).measured == pytest.approx(9)


def test_minute_in_which_two_of_five_messages_are_returned_is_an_outage(recording):
    for _ in range(1200):
        recording.publish_unroutable()
        recording.publish_unroutable()
        recording.pass_messages(3)

    verdict = publishing_stalls_for_at_most(seconds(15))(recording.end())

    assert (verdict.outcome, verdict.measured) == (Outcome.BROKEN, pytest.approx(60, abs=0.1))


@pytest.mark.parametrize("routing_key", ["key", "B"])
def test_message_from_another_queue_through_a_named_exchange_is_reported(monkeypatch, routing_key):
    recording = Recording(monkeypatch, queue="B")
    recording.deliver(recording.publish(), exchange="orders", routing_key=routing_key)

    verdict = nothing_comes_from_nowhere(recording.end())

    assert verdict.outcome is Outcome.HELD
    assert "1 message came from another queue than expected" in verdict.reason
    assert verdict.reason.endswith("0 from queue B, through exchange orders")


def test_message_from_its_own_queue_through_a_named_exchange_is_not_reported(recording):
    recording.deliver(recording.publish(), exchange="orders", routing_key="key")

    assert nothing_comes_from_nowhere(recording.end()).reason.endswith("(1 delivered)")


@pytest.mark.parametrize(
    ("first_delivery", "outcome"),
    [
        pytest.param(1, Outcome.BROKEN, id="acknowledged ten minutes before"),
        pytest.param(540, Outcome.HELD, id="old backlog, acknowledged a minute before"),
    ],
)
def test_fault_explains_only_the_return_of_recently_acknowledged_messages(recording, first_delivery, outcome):
    bodies = [recording.publish() for _ in range(100)]
    recording.now = START + first_delivery
    for body in bodies:
        recording.deliver(body)
    recording.now = START + 602
    recording.consumer._end_session()
    for body in bodies * 5:
        recording.deliver(body, redelivered=True)
    fault = Interval("rmq1 killed", "fault", START + 601, START + 620)

    history = dataclasses.replace(recording.end(), disturbances=(fault,))

    assert redeliveries_are_flagged(history).outcome is outcome


def deliver_originals_late(recording):
    """Deliver 1,000 messages with the flag after 100 s, and then without it to a consumer that is older."""
    bodies = [recording.publish() for _ in range(1000)]
    recording.now = START + 100
    for body in bodies:
        recording.deliver(body, redelivered=True)
    recording.now += 20
    for number, body in enumerate(bodies):
        recording.ledger.arrive("p", number, False, body, "other", "load", subscribed_at=START)
    return recording.end()


@pytest.mark.parametrize("faults", [(), (Interval("rmq1 cut off", "fault", START + 20, START + 30),)])
def test_duplicates_without_the_flag_fail_unless_a_fault_has_delayed_them(recording, faults):
    history = dataclasses.replace(deliver_originals_late(recording), disturbances=faults)

    verdict = redeliveries_are_flagged(history)

    assert (verdict.outcome, verdict.measured) == (Outcome.BROKEN, 1000)


def test_first_deliveries_that_a_partition_has_delayed_pass_and_are_counted(recording):
    cut = Interval("rmq1 cut off", "fault", START + 40, START + 120)

    verdict = redeliveries_are_flagged(dataclasses.replace(deliver_originals_late(recording), disturbances=(cut,)))

    assert verdict.outcome is Outcome.HELD
    assert "apart from 1000 whose first delivery arrived after the redelivery" in verdict.reason


@pytest.mark.parametrize(
    ("route", "left_over", "outcome"),
    [
        pytest.param({"routing_key": "B"}, 0, Outcome.BROKEN, id="of another queue"),
        pytest.param({}, 1, Outcome.HELD, id="of this queue"),
        pytest.param({"routing_key": "B", "headers": {"x-death": []}}, 1, Outcome.HELD, id="dead-lettered"),
        pytest.param({"routing_key": "key", "exchange": "orders"}, 1, Outcome.HELD, id="through an exchange"),
    ],
)
def test_old_message_is_left_over_only_in_a_queue_that_it_can_have_reached(recording, route, left_over, outcome):
    recording.pass_messages(1)
    recording.deliver(message.body(message.build_header("old"), 0, START - 60, 64, b"before"), **route)
    history = recording.end()

    assert (history.left_over, nothing_comes_from_nowhere(history).outcome) == (left_over, outcome)
