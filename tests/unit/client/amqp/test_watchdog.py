"""Clients on real sockets leave a dead path early, stay with a peer that is only slow, and record their own waits."""

from __future__ import annotations

import contextlib
import socket
import struct
import threading
import time

import pytest
from pika import frame

from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.checkers.availability.availability import (
    new_connections_are_served_within,
    publishing_stalls_for_at_most,
)
from pytest_rmqha.client.amqp import consumer, publisher, watchdog
from pytest_rmqha.client.amqp.connection import BACK_OFF, CONNECT, HANDSHAKE
from pytest_rmqha.client.session import Session
from pytest_rmqha.model.findings.verdict import Outcome
from pytest_rmqha.model.objectives import FAULT_ELSEWHERE, Objectives
from pytest_rmqha.workload.history import History
from tests.support.doubles.fake_amqp import FakeAmqp

IP_MINTTL = 21  # Linux's option, which the socket module does not name
HIGHEST_TTL = 255


@pytest.fixture
def server():
    with contextlib.closing(FakeAmqp()) as fake:
        yield fake


@pytest.fixture
def session(server):
    session = Session()
    session.do("open", {"host": "127.0.0.1", "port": server.port, "user": "u", "password": "p", "vhost": "/"})
    yield session
    session.do("reset", {})


def wait_for(ask, within=20):
    return await_match(ask, bool, what="the client", within=seconds(within), every=0.02)


def count_confirmed(session):
    return session.do("progress", {})["streams"]["p"]["confirmed"]


def publish(session, **options):
    session.do("publish", {"stream": "p", "queue": "q", "rate": 100, **options})
    wait_for(lambda: count_confirmed(session))


def drop_packets(receiver):
    """Make the kernel discard what arrives for this socket, without an acknowledgement or a reset.

    Packets are sent with a lower TTL than the socket now demands. Unlike a socket filter, this needs no privilege.
    """
    receiver.setsockopt(socket.IPPROTO_IP, IP_MINTTL, HIGHEST_TTL)


def list_watchdogs():
    return [thread for thread in threading.enumerate() if isinstance(thread, watchdog.Watchdog)]


def cut_paths(server):
    """Cut every connection in both directions, with a frame from the server in flight.

    One direction is not enough: each retransmission of that frame would show the client that its peer is alive.
    """
    for thread in list_watchdogs():
        drop_packets(thread._socket)
    for writer in list(server.clients.values()):
        drop_packets(writer.get_extra_info("socket"))
        server._loop.call_soon_threadsafe(writer.write, frame.Heartbeat().marshal())


def freeze(server, writer):
    server._loop.call_soon_threadsafe(writer.transport.pause_reading)


def await_replaced(server, name, writer):
    wait_for(lambda: server.clients.get(name, writer) is not writer)
    server._loop.call_soon_threadsafe(writer.transport.abort)


def finish(session):
    before = count_confirmed(session)
    wait_for(lambda: count_confirmed(session) > before + 5)
    session.do("stop", {"role": "*"})
    return History.from_dump(session.do("dump", {})["dump"])


def judge_stalls(history, limit):
    return publishing_stalls_for_at_most(seconds(limit))(history).outcome


@pytest.mark.slow
def test_every_client_leaves_a_dead_path_long_before_its_other_timeouts(server, session):
    session.do("idle", {"role": "idle"})
    session.do("consume", {"role": "c", "queue": "empty"})
    session.do("consume", {"role": "held", "queue": "empty", "hold": True})
    publish(session)
    wait_for(lambda: all(role["connected"] for role in session.do("progress", {})["roles"].values()))
    wait_for(lambda: len(list_watchdogs()) == 4)
    old, began = dict(server.clients), time.monotonic()

    cut_paths(server)
    wait_for(lambda: all(server.clients[name] is not writer for name, writer in old.items()))

    assert len(old) == 4 and time.monotonic() - began < 6
    for writer in old.values():
        server._loop.call_soon_threadsafe(writer.transport.abort)
    history = finish(session)
    assert judge_stalls(history, 6) is Outcome.HELD
    assert judge_stalls(history, 2) is Outcome.UNDECIDED


@pytest.mark.slow
def test_a_crowd_leaves_a_dead_path_before_two_heartbeats(server, session, monkeypatch):
    monkeypatch.setattr("pytest_rmqha.client.amqp.crowd.DEAD_PATH", 0.3)
    session.do("open", {**vars(session.target), "heartbeat": 4})
    session.do("crowd", {"role": "crowd", "count": 1})
    (name,) = wait_for(lambda: session.do("census", {"role": "crowd"})["names"])

    drop_packets(server.clients[name].get_extra_info("socket"))

    assert wait_for(lambda: set(server.clients) - {name}, within=6) == {"crowd.0.2"}


@pytest.mark.slow
@pytest.mark.parametrize("body", [64, 100_000], ids=["open window", "closed window"])
def test_a_publisher_stays_with_a_peer_that_has_stopped_reading(server, session, monkeypatch, body):
    monkeypatch.setattr(watchdog, "DEAD_PATH", 0.5)
    publish(session, body=body, patience=60)
    writer = server.clients["p"]

    freeze(server, writer)
    time.sleep(3)
    server._loop.call_soon_threadsafe(writer.transport.resume_reading)

    history = finish(session)
    assert len(history.connects) == 1
    assert judge_stalls(history, 2) is Outcome.BROKEN


@pytest.mark.slow
def test_a_publisher_does_not_wait_long_for_a_frozen_peer_to_answer_its_close(server, session):
    publish(session, patience=1)
    writer = server.clients["p"]

    freeze(server, writer)
    await_replaced(server, "p", writer)

    history = finish(session)
    assert judge_stalls(history, 3) is Outcome.HELD
    assert judge_stalls(history, 1) is Outcome.UNDECIDED


@pytest.mark.slow
def test_a_broker_that_answers_but_does_not_confirm_fails_the_limit(server, session):
    publish(session, patience=2)
    writer = server.clients["p"]
    write, ack = writer.write, struct.pack(">HH", 60, 80)

    writer.write = lambda data: None if data[7:11] == ack else write(data)
    await_replaced(server, "p", writer)

    assert judge_stalls(finish(session), 1) is Outcome.BROKEN


@pytest.mark.slow
def test_a_starved_consumer_does_not_wait_for_a_frozen_peer_to_answer_its_close(server, session, monkeypatch):
    monkeypatch.setattr(consumer, "DELIVERY_TIMEOUT", 0.3)
    session.do("consume", {"role": "c", "queue": "q"})
    wait_for(lambda: server._consumers)
    writer, began = server.clients["c"], time.monotonic()

    freeze(server, writer)
    server._consumers.clear()
    publish(session)
    await_replaced(server, "c", writer)

    assert time.monotonic() - began < 5


@pytest.mark.slow
def test_pause_after_a_handshake_timeout_is_attributed_to_the_probers_timer(server, session):
    gate = threading.Event()
    server._loop.call_soon_threadsafe(gate.wait)
    session.do("probe", {"role": "prober", "every": 2, "timeout": 0.5})
    wait_for(lambda: any(not attempt["ok"] for attempt in session.meter.connects))
    gate.set()
    wait_for(lambda: session.meter.connects[-1]["ok"])

    history = History.from_dump(session.do("dump", {})["dump"])
    assert new_connections_are_served_within(seconds(1.5))(history).outcome is Outcome.UNDECIDED


def test_watchdogs_end_with_their_connections(server, session):
    session.do("idle", {"role": "idle"})
    session.do("consume", {"role": "c", "queue": "q"})
    publish(session)
    assert wait_for(lambda: len(list_watchdogs()) == 3)

    session.do("reset", {})

    wait_for(lambda: not list_watchdogs())


@pytest.mark.parametrize("is_reference", [False, True])
def test_client_timers_alone_cannot_exceed_a_default_limit(is_reference):
    dead_path = watchdog.DEAD_PATH + watchdog.POLL_INTERVAL + BACK_OFF[0]
    close = watchdog.LAST_ANSWER + watchdog.POLL_INTERVAL + BACK_OFF[0]
    returning = max(dead_path + CONNECT + BACK_OFF[1], publisher.CONFIRM_TIMEOUT + close, HANDSHAKE + BACK_OFF[-1])
    timers = {
        "publishing": returning,
        "recovery": returning,
        "boot": returning,
        "delivery": max(returning, consumer.DELIVERY_TIMEOUT + close),
        "connecting": HANDSHAKE + BACK_OFF[-1],
    }
    # A fault in another virtual host must not interrupt a connection at all, so no timer starts.
    limits = [row for row in Objectives(is_reference=is_reference).rows() if row["situation"] != FAULT_ELSEWHERE]

    assert {row["measure"] for row in limits} - set(timers) == {"noticed", "failover"}, "these involve no client"
    assert [row for row in limits if row["seconds"] < timers.get(row["measure"], 0) + 1] == []


@pytest.mark.slow
def test_wait_for_a_silent_listed_address_is_attributed_to_the_client(server, session):
    with socket.create_server(("127.0.0.2", server.port)):
        session.do("probe", {"role": "prober", "host": "127.0.0.2,127.0.0.1", "timeout": 1})
        wait_for(lambda: any(attempt["seconds"] >= 1 for attempt in session.meter.connects))

    history = History.from_dump(session.do("dump", {})["dump"])
    assert new_connections_are_served_within(seconds(0.8))(history).outcome is Outcome.UNDECIDED
