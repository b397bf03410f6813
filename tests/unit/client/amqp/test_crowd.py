"""A crowd holds many connections in one thread, and replaces those that fail."""

from __future__ import annotations

import contextlib
import threading

import pytest

from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.client.amqp import crowd as crowds
from pytest_rmqha.client.amqp.connection import ConnectionTarget
from tests.support.doubles.fake_amqp import FakeAmqp


@pytest.fixture
def server():
    with contextlib.closing(FakeAmqp()) as fake:
        yield fake


@contextlib.contextmanager
def running(server, count, heartbeat=20):
    crowd = crowds.Crowd("storm", ConnectionTarget("127.0.0.1", server.port, "user", "secret", "/", heartbeat), count)
    crowd.start()
    try:
        yield crowd
    finally:
        crowd.stop()
        crowd.join(10)
    assert not crowd.is_alive()


def await_names(crowd, count, stale=frozenset()):
    def ask():
        return set(crowd.names.copy().values()) - stale

    return await_match(ask, lambda names: len(names) == count, what="connections", within=seconds(30))


@pytest.mark.slow
def test_a_thousand_clients_share_a_thread_and_return_under_new_names(server):
    if crowds._allow_files(2500) < 2500:
        pytest.skip("both ends of 1,000 connections need more open files")
    threads = threading.active_count()
    with running(server, 1000) as crowd:
        before = await_names(crowd, 1000)
        assert before == server.clients.keys()
        assert threading.active_count() <= threads + 1

        server.drop_all()

        assert await_names(crowd, 1000, before) == server.clients.keys()


@pytest.mark.slow
def test_a_silent_peer_is_abandoned_after_two_heartbeats(server):
    server.is_silent = True
    with running(server, 1, heartbeat=1) as crowd:
        assert await_names(crowd, 1, {"storm.0.1"}) == {"storm.0.2"}


def test_a_refused_client_is_not_counted_and_reports_why(server):
    server.most = 2
    with running(server, 3) as crowd:
        assert "connection limit" in await_match(lambda: crowd.error, bool, what="an error", within=seconds(10))
        assert await_names(crowd, 2) == server.clients.keys()


def test_a_low_limit_of_open_files_is_named_and_leaves_room_for_other_clients(monkeypatch):
    monkeypatch.setattr(crowds, "_allow_files", lambda _wanted: 1024)

    crowd = crowds.Crowd("storm", ConnectionTarget("127.0.0.1", 1, "user", "secret", "/", 20), 1000)

    assert (crowd.count, crowd.error) == (768, "the load client may open only 768 connections (ulimit -n)")
