"""The ordinary clients against an AMQP server on loopback, whose channels and connections the tests break."""

from __future__ import annotations

import contextlib
import time

import pytest

from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.client.amqp import ordinary, stall
from pytest_rmqha.client.amqp.connection import ConnectionTarget
from pytest_rmqha.client.amqp.stall import CONSUMER, PUBLISHER, Stall
from pytest_rmqha.client.session import Session
from tests.support.doubles.fake_amqp import FakeAmqp

LIMIT = 0.2
OWN_CHANNEL = 1


def name_connection(role):
    return f"{role} in v"


@pytest.fixture
def broker():
    with contextlib.closing(FakeAmqp()) as server:
        yield server


@pytest.fixture
def session(broker, monkeypatch):
    """Return a session whose ordinary clients are being served, with every time shortened."""
    monkeypatch.setattr(ordinary, "TICK", 0.005)
    monkeypatch.setattr(ordinary, "RECONNECT_PAUSE", 0.01)
    monkeypatch.setattr(ordinary, "PROBE_TIMEOUT", 0.2)
    monkeypatch.setattr(stall, "CATCH_UP", 0.1)
    monkeypatch.setattr(stall, "PROBE_PAUSE", 0.02)
    session = Session()
    session.do("open", {"host": "127.0.0.1", "port": broker.port, "user": "u", "password": "p", "vhost": "v"})
    session.do("ordinary", {"queue": "q", "publishing": 60, "delivery": 60})
    await_client(session, CONSUMER, lambda client: client["progress"] > 0)
    yield session
    session.do("reset", {})


def shorten_limits(session):
    for client in session.ordinary.clients:
        client.limit = LIMIT
        client.probe_after = LIMIT
    before = session.ordinary.publisher.progress  # a wait that has begun keeps its limit
    await_client(session, PUBLISHER, lambda client: client["progress"] > before)


def await_client(session, role, matches):
    def describe():
        return session.do("ordinary_status", {})["roles"][role]

    return await_match(describe, matches, what=f"the state of the {role}", within=seconds(10), every=0.01)


def end(session):
    return session.do("ordinary_end", {})["dump"]


def count_connections(dump, role):
    return len([attempt for attempt in dump["connects"] if attempt["role"] == role])


def test_parameters_leave_the_heartbeat_to_the_broker_and_set_no_keepalive():
    target = ConnectionTarget("127.0.0.1", 5672, "u", "p", "v", heartbeat=4)

    parameters = target.build_default_parameters("name")

    assert (parameters.heartbeat, parameters.tcp_options) == (None, None)
    assert target.parameters("name").heartbeat == 4


def test_clients_report_the_negotiated_heartbeat_and_stay_out_of_the_sessions_ledger(session):
    status = session.do("ordinary_status", {})

    assert status["heartbeat"] == 60
    assert session.do("progress", {})["streams"] == {}


@pytest.mark.parametrize("role", [PUBLISHER, CONSUMER])
def test_wedged_channel_is_a_hang_and_its_client_does_not_reconnect(broker, session, role):
    shorten_limits(session)

    broker.wedged.add((name_connection(role), OWN_CHANNEL))
    await_client(session, role, lambda client: client["hangs"])
    dump = end(session)

    (hang,) = [hang for hang in dump["hangs"] if hang["role"] == role]
    assert (hang["is_over"], hang["was_served"], hang["nacks"]) == (False, True, 0)
    assert hang["end"] - hang["start"] >= LIMIT
    assert count_connections(dump, role) == 1


def test_nacks_are_no_progress_and_the_hang_is_over_with_the_first_confirm(broker, session):
    shorten_limits(session)

    broker.nacking.add((name_connection(PUBLISHER), OWN_CHANNEL))
    await_client(session, PUBLISHER, lambda client: client["hangs"])
    broker.nacking.clear()
    await_client(session, PUBLISHER, lambda client: not client["hangs"])
    dump = end(session)

    assert dump["hangs"][0]["is_over"]
    assert dump["hangs"][0]["nacks"] > 1
    assert count_connections(dump, PUBLISHER) == 1


@pytest.mark.slow
def test_channel_does_not_hang_while_no_new_one_is_served(broker, session):
    shorten_limits(session)

    broker.wedged.update((name_connection(PUBLISHER), channel) for channel in range(OWN_CHANNEL, 100))
    time.sleep(5 * LIMIT)
    dump = end(session)

    probes = next(stream for stream in dump["streams"] if stream["name"] == f"probes of {PUBLISHER}")
    assert probes["attempted"] > 1
    assert dump["hangs"] == []


def test_dead_connection_is_noticed_only_by_the_probe_and_is_no_hang(broker, session):
    name = name_connection(CONSUMER)
    broker.wedged.add((name, OWN_CHANNEL))
    await_match(lambda: len(broker.queues["q"]), lambda count: count > 25, what="a backlog", within=seconds(10))
    broker.dead.add(name)
    broker.wedged.clear()
    before = await_client(session, CONSUMER, lambda client: client["connected"])

    session.do("ordinary_status", {"probe_after": 0.05})
    await_client(session, CONSUMER, lambda client: client["progress"] > before["progress"])
    dump = end(session)

    assert [(lost["role"], lost["was_probed"]) for lost in dump["lost_connections"]] == [(CONSUMER, True)]
    assert dump["hangs"] == []


def test_clients_reconnect_after_an_error(broker, session):
    broker.drop_all()
    await_match(lambda: len(session.ordinary.meter.connects), lambda count: count == 4, what="both", within=seconds(10))
    before = await_client(session, CONSUMER, lambda client: client["connected"])

    await_client(session, CONSUMER, lambda client: client["progress"] > before["progress"])

    assert [lost["was_probed"] for lost in end(session)["lost_connections"]] == [False, False]


def test_hang_takes_two_served_probes_with_time_to_catch_up_between_them():
    wait = Stall(since=100, limit=15)
    assert not wait.is_probe_due(114.9, after=15)
    assert wait.is_probe_due(115, after=15)

    wait.record_served_probe(115.1)
    assert not wait.is_hang
    assert not wait.is_probe_due(120, after=15)
    assert wait.is_probe_due(120.1, after=15)

    wait.record_served_probe(120.2)
    assert wait.is_hang


def test_early_probe_does_not_shorten_the_limit():
    wait = Stall(since=100, limit=15)

    wait.record_served_probe(101)

    assert not wait.is_probe_due(114.9, after=1)


def test_limit_counts_from_the_last_probe_that_was_not_served():
    wait = Stall(since=100, limit=15)
    wait.record_served_probe(115)
    wait.record_unserved_probe(140)

    wait.record_served_probe(141)

    assert not wait.is_hang
    assert not wait.is_probe_due(154.9, after=15)
    assert wait.is_probe_due(155, after=15)


@pytest.mark.slow
def test_wait_that_ends_after_one_served_probe_is_a_lag(broker, session):
    publisher = session.ordinary.publisher
    publisher.probe_after = LIMIT
    broker.nacking.add((name_connection(PUBLISHER), OWN_CHANNEL))
    await_match(
        lambda: publisher._stall, lambda wait: wait and wait.is_probe_served, what="a probe", within=seconds(10)
    )
    before = publisher.progress
    broker.nacking.clear()
    await_client(session, PUBLISHER, lambda client: client["progress"] > before)

    dump = end(session)

    assert ([lag["role"] for lag in dump["lags"]], dump["hangs"]) == ([PUBLISHER], [])
