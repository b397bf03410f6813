"""Overlapping connection attempts measure the stack's wait, and hide neither a hang nor a slow stack."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import math
import select
import socket
import struct
import time
from concurrent.futures import ThreadPoolExecutor

import pika
import pytest

from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.checkers.availability.availability import (
    new_connections_are_served_within,
    publishing_stalls_for_at_most,
    quiet_clients_are_served_within,
)
from pytest_rmqha.client.amqp import proxy_header
from pytest_rmqha.client.amqp.connector import OVERLAP_AFTER
from pytest_rmqha.client.amqp.quiet import MOST_PENDING_PROBES
from pytest_rmqha.client.session import Session
from pytest_rmqha.model.findings.verdict import Outcome
from pytest_rmqha.workload.history import History
from tests.support.doubles.fake_amqp import FakeAmqp

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")]

IP_MINTTL = 21  # Linux's option, which the socket module does not name
HIGHEST_TTL = 255
HANG = math.inf
SLOW = 1.5 * OVERLAP_AFTER
REFUSE = None
CLIENTS = {
    "publish": {"stream": "p", "queue": "q", "rate": 20},
    "consume": {"role": "c", "queue": "q"},
    "idle": {"role": "idle"},
}
each_client = pytest.mark.parametrize("verb", CLIENTS)


class BalancedAmqp(FakeAmqp):
    """A server that keeps each new connection waiting for the next of its ``delays``, as a balancer may."""

    def __init__(self) -> None:
        self.delays = itertools.repeat(0)
        self.accepted = 0
        self.open = 0
        self.closed_cleanly = 0
        super().__init__()

    def drop_syns(self, is_dropping: bool) -> None:
        """Make the kernel ignore new connections, whose packets have a lower TTL than the listener then demands."""
        self._server.sockets[0].setsockopt(socket.IPPROTO_IP, IP_MINTTL, HIGHEST_TTL if is_dropping else 0)

    async def _serve(self, reader, writer) -> None:
        self.accepted += 1
        delay = next(self.delays)
        if delay is REFUSE:
            writer.transport.abort()
        elif delay == HANG:
            with contextlib.suppress(OSError), contextlib.closing(writer):
                await reader.read()
        else:
            self.open += 1
            await asyncio.sleep(delay)
            await super()._serve(reader, writer)
            self.open -= 1

    def _reply(self, name, writer, channel, method) -> None:
        if method is not None and method.NAME == "Connection.Close":
            self.closed_cleanly += 1
        super()._reply(name, writer, channel, method)


@contextlib.contextmanager
def open_session():
    with contextlib.closing(BalancedAmqp()) as server:
        session = Session()
        session.do("open", {"host": "127.0.0.1", "port": server.port, "user": "u", "password": "p", "vhost": "/"})
        try:
            yield server, session
        finally:
            session.do("reset", {})


def wait_for(ask):
    return await_match(ask, bool, what="the clients", within=seconds(30), every=0.02)


def is_connected(session):
    progress = session.do("progress", {})
    clients = [*progress["streams"].values(), *progress["roles"].values()]
    return all(client["connected"] is not False for client in clients)


def start_clients(session, *verbs):
    for verb in verbs:
        session.do(verb, CLIENTS[verb])
    wait_for(lambda: is_connected(session))


def finish(session):
    session.do("stop", {"role": "*"})
    return History.from_dump(session.do("dump", {})["dump"])


def list_results(session):
    """Return whether each recorded attempt succeeded, in the order in which they began."""
    return [attempt["ok"] for attempt in sorted(session.meter.connects, key=lambda attempt: attempt["at"])]


def kill_host(vip_back_after, broker_down_after):
    """Reset every session and drop SYNs until the VIP is back. Every third connection then hangs until DOWN."""
    with open_session() as (server, session):
        session.do("probe", {"role": "prober"})
        start_clients(session, *CLIENTS)

        server.drop_syns(True)
        server.drop_all()
        time.sleep(vip_back_after)
        server.drop_syns(False)
        if broker_down_after > vip_back_after:
            server.delays = itertools.cycle([HANG, 0, 0])
            time.sleep(broker_down_after - vip_back_after)
            server.delays = itertools.repeat(0)

        wait_for(lambda: is_connected(session))
        time.sleep(1)  # for a further probe
        return finish(session)


def run_at_once(experiment, *arguments):
    with ThreadPoolExecutor(len(arguments[0])) as pool:
        return list(pool.map(experiment, *arguments))


def test_silent_outage_is_measured_to_a_second_at_any_phase_of_the_clients_timers():
    outages = [1.3, 3.3, 4.7, 5.6, 7.2, 8.2, 8.7]

    histories = run_at_once(kill_host, outages, [0] * len(outages))

    for outage, history in zip(outages, histories, strict=True):
        for check in (new_connections_are_served_within, publishing_stalls_for_at_most):
            verdict = check(10)(history)
            assert verdict.outcome is Outcome.HELD, verdict.reason
            assert verdict.measured == pytest.approx(outage, abs=1.2)


def test_timeout_of_the_last_attempt_on_a_dead_broker_is_not_added():
    down_times = [5.7, 6.2, 6.7, 7.2, 8.2]

    histories = run_at_once(kill_host, [3.2] * len(down_times), down_times)

    for down_after, history in zip(down_times, histories, strict=True):
        verdict = new_connections_are_served_within(10)(history)
        assert verdict.outcome is Outcome.HELD, verdict.reason
        assert down_after - 2 < verdict.measured < down_after + 1.2  # the last hang may begin three probes before
        assert any("StackTimeout" in attempt.error for attempt in history.connects)


def test_outage_beyond_the_limit_fails():
    history = kill_host(vip_back_after=5.5, broker_down_after=0)

    assert new_connections_are_served_within(4)(history).outcome is Outcome.BROKEN
    assert publishing_stalls_for_at_most(4)(history).outcome is Outcome.BROKEN


def test_stack_on_which_every_third_connection_hangs_fails():
    with open_session() as (server, session):
        start_clients(session, "publish")
        server.delays = itertools.cycle([HANG, 0, 0])
        session.do("probe", {"role": "prober"})
        wait_for(lambda: server.accepted > 27)
        server.delays = itertools.repeat(0)
        wait_for(lambda: server.accepted > 29)
        history = finish(session)

    verdict = quiet_clients_are_served_within(10)(history)
    assert verdict.outcome is Outcome.BROKEN
    assert "9 failed attempts with 16 successful in between" in verdict.evidence[0]


@each_client
def test_client_is_served_beside_a_hung_attempt_which_is_still_judged(verb):
    with open_session() as (server, session):
        start_clients(session, verb)
        server.delays = itertools.chain([HANG], itertools.repeat(0))
        server.drop_all()

        wait_for(lambda: len(list_results(session)) == 2)
        assert list_results(session) == [True, True]
        wait_for(lambda: len(list_results(session)) == 3)
        assert list_results(session) == [True, False, True]
        assert not any(session.meter.has_failed_to_connect.values())
        history = finish(session)

    assert new_connections_are_served_within(4)(history).outcome is Outcome.BROKEN


@each_client
@pytest.mark.parametrize(
    ("delays", "results", "surplus"),
    [
        pytest.param([SLOW + 0.5, 0], [True, True, True], 1, id="overtaken"),
        pytest.param([SLOW, SLOW], [True, True], 1, id="later attempt succeeds too"),
        pytest.param([SLOW, REFUSE], [True, True], 0, id="later attempt is refused"),
    ],
)
def test_client_keeps_one_connection_which_is_its_last_in_the_history(verb, delays, results, surplus):
    with open_session() as (server, session):
        start_clients(session, verb)
        server.delays = itertools.chain(delays, itertools.repeat(HANG))
        server.drop_all()

        wait_for(lambda: list_results(session) == results and server.open == 1)

        wait_for(lambda: is_connected(session))
        assert server.closed_cleanly == surplus


@each_client
def test_first_connection_to_a_slow_stack_is_the_only_attempt(verb):
    with open_session() as (server, session):
        server.delays = itertools.repeat(SLOW)

        start_clients(session, verb)

        assert server.accepted == 1


def test_prober_limits_its_pending_attempts_and_records_them_before_it_ends():
    with open_session() as (server, session):
        server.delays = itertools.repeat(HANG)
        session.do("probe", {"role": "prober", "every": 0.05, "timeout": 4})
        wait_for(lambda: server.accepted >= MOST_PENDING_PROBES)
        time.sleep(0.5)

        history = finish(session)

    assert [attempt.ok for attempt in history.connects] == [False] * MOST_PENDING_PROBES


def test_publisher_stops_without_waiting_for_a_hung_attempt():
    with open_session() as (server, session):
        server.delays = itertools.repeat(HANG)
        session.do("publish", CLIENTS["publish"])
        wait_for(lambda: server.accepted)

        session.do("stop", {"stream": "p"})

        assert list_results(session) == []
        assert not session.publishers["p"].is_alive()
        wait_for(lambda: list_results(session) == [False])


def test_reset_before_the_handshake_is_a_failed_attempt(monkeypatch):
    with socket.create_server(("127.0.0.1", 0)) as listener:

        def reset(sock):
            accepted, _ = listener.accept()
            accepted.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            accepted.close()
            select.select([sock], [], [], 5)

        monkeypatch.setattr(proxy_header, "send_if_expected", reset)

        with pytest.raises(pika.exceptions.AMQPConnectionError):
            pika.BlockingConnection(pika.ConnectionParameters(*listener.getsockname()))
