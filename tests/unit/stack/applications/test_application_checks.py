"""The checks of an application, against a simulated one that moves one message in each tick of a simulated clock."""

from __future__ import annotations

import contextlib
import functools
import math
from collections import Counter as Tally
from dataclasses import replace
from types import SimpleNamespace

import pytest

from pytest_rmqha.base.user_patterns import compile_pattern
from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.errors import InvariantNotUpheld, NoVerdict, ToolFailed
from pytest_rmqha.model.findings.verdict import Outcome
from pytest_rmqha.stack.applications import application as module
from pytest_rmqha.stack.applications import arrival, observer
from pytest_rmqha.stack.applications.activity import (
    ACK,
    CONFIRM,
    PUBLISH,
    Activity,
    Connection,
    Counter,
    ObservedConsumer,
)
from pytest_rmqha.stack.applications.application import Application
from pytest_rmqha.stack.applications.output import OutputLedger
from pytest_rmqha.stack.applications.profile import Duty, Share

ORDERS = ("vhost", "orders")
LABELS = {
    ("producer", "sent"): compile_pattern(r"^sent (\S+)"),
    ("consumer", "received"): compile_pattern(r"^received (\S+)"),
}


class Simulation:
    """Stands for the clock, the containers and the cluster."""

    judged, notes, vhost = ("producer", "consumer"), (), "vhost"

    def __init__(self):
        self.time, self.next_id, self.to_lose, self.dead_letters = 0.0, 0, 0, 0
        self.publishes_from = self.consumes_from = 0.0
        self.is_subscribed = self.logs_sent = self.answers = True
        self.ledger, self.moved, self.waiting = OutputLedger(LABELS), Tally(), []
        self.connections = [Connection(name, name, "rabbit@rmq1", "198.18.0.2", 5) for name in self.judged]
        self.exit_codes, self.restarts, self.sockets = {}, Tally(), Tally(self.judged)
        self.queue = {"members": ["a", "b", "c"]}
        self.timeline = SimpleNamespace(waiting=lambda what: contextlib.nullcontext())
        self.application = Application(self, self, began=0.0)

    def sleep(self, duration):
        self.time += duration
        if self.time >= self.publishes_from:
            self.next_id += 1
            self.moved[PUBLISH] += 1
            self.ledger.add("producer", f"sent m{self.next_id}" if self.logs_sent else "busy", self.time)
            self.waiting += [] if self.to_lose else [self.next_id]
            self.to_lose = max(0, self.to_lose - 1)
        while self.waiting and self.is_subscribed and self.time >= self.consumes_from:
            self.moved[ACK] += 1
            self.ledger.add("consumer", f"received m{self.waiting.pop(0)}", self.time)

    def read_activity(self, via, nodes, with_state):
        if not self.answers:
            raise ToolFailed("rmq1 did not answer")
        if not self.connections:
            return Activity()
        producer, consumer = self.connections[:2]
        counters = (
            *(Counter(producer, "p", kind, ("vhost", ""), self.moved[PUBLISH]) for kind in (PUBLISH, CONFIRM)),
            Counter(consumer, "c", ACK, ORDERS, self.moved[ACK]),
        )
        consumers = (ObservedConsumer(consumer, ORDERS, True),) if self.is_subscribed else ()
        return Activity(tuple(self.connections), tuple(counter for counter in counters if counter.count), consumers)

    def any_answering(self, excluded=()):
        listed = [{"messages": len(self.waiting)}, {"messages": self.dead_letters}]
        return SimpleNamespace(
            api=SimpleNamespace(
                queue=lambda *name: self.queue, queues=lambda vhost: listed, counts=lambda *name: (len(self.waiting), 0)
            )
        )

    def others(self, *excluded):
        return []

    def find_exit_code(self, service):
        return self.exit_codes.get(service)

    def count_restarts(self, service):
        return self.restarts[service]

    def count_sockets(self, service):
        return self.sockets[service]

    def recover(self, **options):
        return self.application.check_recovery(self.time, seconds(20), seconds(20), when="after the kill", **options)


@pytest.fixture
def fresh(monkeypatch):
    simulation = Simulation()
    wait = functools.partial(await_match, clock=lambda: simulation.time, sleep=simulation.sleep)
    monkeypatch.setattr(observer, "await_match", wait)
    for reader in (module, arrival, observer):
        monkeypatch.setattr(reader, "now", lambda: simulation.time)
    monkeypatch.setattr(observer, "read_activity", simulation.read_activity)
    return simulation


@pytest.fixture
def running(fresh):
    fresh.application.learn()
    return fresh


def list_failures(verdicts):
    return [verdict.reason for verdict in verdicts if verdict.outcome is not Outcome.HELD]


def test_a_sound_application_passes_every_check_without_a_long_wait(running):
    assert running.time < 5
    running.publishes_from = running.time + 5
    verdicts = [*running.recover(), *running.application.check_connections(), *running.application.check_messages()]
    assert (len(verdicts), list_failures(verdicts), running.application.list_notes()) == (8, [], [])
    assert running.time < 12


def test_an_application_that_never_connects_is_undecided_with_its_log(fresh):
    fresh.connections, fresh.publishes_from = [], math.inf
    fresh.ledger.add("producer", "connection refused", 0)
    with pytest.raises(NoVerdict, match=r"producer, consumer did not connect within 60 s.*“connection refused”"):
        fresh.application.learn()


def test_a_service_that_ends_before_the_fault_is_undecided(fresh):
    fresh.exit_codes["consumer"] = 0
    with pytest.raises(NoVerdict, match="consumer ended before any fault"):
        fresh.application.learn()


def test_an_application_that_does_nothing_is_undecided(fresh):
    fresh.publishes_from, fresh.is_subscribed = math.inf, False
    with pytest.raises(NoVerdict, match="no fault could affect it"):
        fresh.application.learn()


def test_services_with_their_own_credentials_are_recognised_and_judged(fresh):
    fresh.connections = [replace(connection, service="user shop") for connection in fresh.connections]
    fresh.application.learn()
    fresh.is_subscribed = False
    assert "user shop did not subscribe to queue orders again within 20 s after the kill" in list_failures(
        fresh.recover()
    )
    assert any("judged as one" in note.text for note in fresh.application.list_notes())


def test_the_mirrors_of_a_new_queue_are_awaited(fresh):
    statistics = {"node": "a", "slave_nodes": ["b"], "messages": 0}
    api = SimpleNamespace(queue=lambda *name: statistics if fresh.time > 6 else {"node": "a"})
    fresh.any_answering = lambda excluded=(): SimpleNamespace(api=api)
    assert fresh.application.learn().queues == {ORDERS: 2}


@pytest.mark.parametrize("flag", ["exclusive", "auto_delete"])
def test_a_temporary_queue_is_not_expected_again(fresh, flag):
    fresh.queue[flag] = True
    assert {duty.queue for duty in fresh.application.learn().duties} == {("", "")}


def test_a_service_that_exits_fails_with_its_last_lines(running):
    running.exit_codes["consumer"] = 1
    running.ledger.add("consumer", "Unrecoverable error", running.time)
    (verdict,) = running.recover()
    assert list_failures([verdict]) == ["consumer exited with code 1 after the kill, and was not restarted"]
    assert verdict.evidence[-1] == "consumer: Unrecoverable error"


def test_a_restart_passes_and_is_reported(running):
    running.restarts["consumer"] = 2
    verdicts = running.recover()
    assert not list_failures(verdicts)
    assert "consumer has had 2 restarts" in verdicts[0].reason
    assert ["restart policy" in note.text for note in running.application.list_notes()] == [True]


def test_a_consumer_that_reconnects_without_subscribing_fails(running):
    running.is_subscribed = False
    with pytest.raises(InvariantNotUpheld, match="consumer did not subscribe to queue orders again within 20 s"):
        running.application.assert_recovers()


def test_a_registered_consumer_that_does_no_work_fails(running):
    running.consumes_from = math.inf
    assert list_failures(running.recover()) == [
        "consumer did not acknowledge messages from queue orders again within 20 s after the kill",
        "consumer did not log a received message again within 20 s after the kill",
    ]


def test_a_dead_publisher_fails_and_its_consumer_is_not_blamed(running):
    running.publishes_from = math.inf
    assert list_failures(running.recover()) == ["producer did not publish again within 20 s after the kill"]


def test_a_late_publisher_fails_with_its_time(running):
    running.publishes_from = running.time + 21
    assert "producer took 20.5 s to publish again after the kill (limit 20 s)" in list_failures(running.recover())


def test_a_service_that_is_not_judged_does_not_fail_the_application(fresh):
    fresh.judged = ("consumer",)
    fresh.application.learn()
    fresh.publishes_from = math.inf
    (verdict,) = (verdict for verdict in fresh.recover() if verdict.outcome is not Outcome.HELD)
    assert verdict.outcome is Outcome.UNDECIDED
    assert "producer, which supplies the messages" in verdict.reason
    assert [connection.service for connection in fresh.application.read().connections] == ["consumer"]


def test_work_on_a_severed_connection_does_not_count(running):
    assert list_failures(running.recover(severed={"producer"})) == [
        "producer did not publish again within 20 s after the kill"
    ]


def test_a_pool_that_shrinks_is_reported(running):
    shares = {Duty("producer", PUBLISH): [Share(rate=1), Share(rate=1)]}
    running.application.profile = replace(running.application.profile, shares=shares)
    assert list_failures(running.recover()) == []
    assert [(note.kind, note.names) for note in running.application.list_notes()] == [("assumption", ("producer",))]


def test_brokers_that_cannot_be_asked_give_no_verdict(running):
    running.answers = False
    with pytest.raises(ToolFailed):
        running.recover()


@pytest.mark.parametrize(
    ("sockets", "failures"), [(2, ["consumer holds 2 connections, and held 1 before the fault"]), (1, [])]
)
def test_a_surplus_connection_is_a_leak_only_if_the_service_holds_it(running, sockets, failures):
    running.connections.append(replace(running.connections[1], id="second"))
    running.sockets["consumer"] = sockets
    assert list_failures(running.application.check_connections()) == failures


def test_lost_messages_fail_with_their_ids(running):
    running.to_lose, first = 2, running.next_id + 1
    running.recover()
    with pytest.raises(InvariantNotUpheld, match=rf"2 of \d+ messages .* were lost, first m{first}, m{first + 1};"):
        running.application.assert_nothing_lost()
    assert running.application.loss.outcome is Outcome.BROKEN


def test_loss_is_undecided_once_an_expression_has_timed_out(running):
    running.ledger.patterns = LABELS | {("consumer", "received"): compile_pattern("(?:(?:a{999}){999}){999}")}
    running.recover()

    (verdict,) = running.application.check_messages()

    assert verdict.outcome is Outcome.UNDECIDED
    assert "not checked" in verdict.reason


def test_a_backlog_is_awaited(running):
    running.consumes_from = running.time + 30
    assert [verdict.outcome for verdict in running.application.check_messages()] == [Outcome.HELD]


def test_a_message_that_may_be_a_dead_letter_is_undecided(running):
    running.to_lose = running.dead_letters = 1
    with pytest.raises(NoVerdict, match="1 not received, which may be in a backlog, a dead-letter queue"):
        running.application.assert_nothing_lost()


def test_the_messages_of_a_dead_consumer_are_still_queued(running):
    running.is_subscribed = False
    running.recover()
    queued = len(running.waiting)
    (verdict,) = running.application.check_messages(is_working=False)
    assert verdict.outcome is Outcome.HELD
    assert f"; {queued} still queued" in verdict.reason


def test_a_publisher_whose_output_lags_cannot_pass_on_the_ids_from_before_the_fault(running):
    running.logs_sent, running.to_lose = False, 3
    with pytest.raises(NoVerdict, match=r"producer published, but logged nothing that matches rmqha\.sent"):
        running.application.assert_nothing_lost()


def test_without_labels_loss_is_reported_as_not_measured(running):
    running.ledger = OutputLedger({})
    assert running.application.check_messages() == []
    assert [note.kind for note in running.application.list_notes() if "lose messages" in note.text] == ["condition"]
    with pytest.raises(NoVerdict, match="without the labels"):
        running.application.assert_nothing_lost()
