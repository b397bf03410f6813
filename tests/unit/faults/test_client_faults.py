"""A fault of the client's link counts only if a connection on that link shows it."""

import contextlib
import socket
import threading

import pytest

from pytest_rmqha.base import dialling
from pytest_rmqha.errors import FaultNotInjected, UserInputError
from pytest_rmqha.faults.chaos import Chaos
from pytest_rmqha.faults.client import client_cut, client_narrowed, client_slowed
from pytest_rmqha.stack.client_link import ClientLink
from tests.support.doubles.fakes import FakeClock, World

FAULTS = {
    "slowed": (lambda link: client_slowed(link, milliseconds=300), 0.6),
    "narrowed": (lambda link: client_narrowed(link, kilobytes_per_second=50), 0.01),
    "cut": (client_cut, None),
    "silently cut": (lambda link: client_cut(link, silently=True), None),
}
"""Each fault, and the time that a greeting takes under it."""


@pytest.fixture
def link():
    return ClientLink(routes={}, proxies=("pytest>vip",), server=World().proxies)


@pytest.fixture
def chaos():
    fake_clock = FakeClock()
    return Chaos(World().timeline, clock=fake_clock.now, sleep=fake_clock.sleep)


def greet_after(monkeypatch, disturbed):
    monkeypatch.setattr(ClientLink, "time_greeting", lambda link, _timeout: 0.01 if link.is_clear() else disturbed)


@pytest.mark.parametrize("name", FAULTS)
def test_fault_is_confirmed_and_healed(name, link, chaos, monkeypatch):
    make_fault, greeting = FAULTS[name]
    greet_after(monkeypatch, greeting)

    with chaos.inject(make_fault(link)):
        assert not link.is_clear()

    assert link.is_clear()


@pytest.mark.parametrize(
    ("name", "greeting"), [("slowed", 0.3), ("slowed", None), ("narrowed", None), ("cut", 0.01), ("silently cut", 0.01)]
)
def test_fault_that_the_link_does_not_show_is_not_injected(name, greeting, link, chaos, monkeypatch):
    make_fault, _ = FAULTS[name]
    greet_after(monkeypatch, greeting)

    with pytest.raises(FaultNotInjected), chaos.inject(make_fault(link)):
        pass

    assert link.is_clear()


def test_delay_outlasts_a_cut_within_it(link, chaos, monkeypatch):
    monkeypatch.setattr(ClientLink, "time_greeting", lambda link, _timeout: None if link.is_closed() else 0.6)

    with chaos.inject(client_slowed(link, milliseconds=300)) as delay:
        with chaos.inject(client_cut(link)):
            pass
        assert delay.in_effect()


@pytest.mark.parametrize("amount", [0, -1, 0.3, "300", True])
def test_amount_must_be_a_whole_number_above_zero(amount, link):
    with pytest.raises(UserInputError, match="a whole number above 0"):
        client_slowed(link, milliseconds=amount)
    with pytest.raises(UserInputError, match="a whole number above 0"):
        client_narrowed(link, kilobytes_per_second=amount)


def test_connection_takes_the_proxy_of_the_first_address_that_accepts():
    with contextlib.ExitStack() as sockets:
        down = sockets.enter_context(socket.socket())
        down.bind(("127.0.0.1", 0))
        up, proxy_of_down, proxy_of_up = (
            sockets.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(3)
        )
        routes = {down.getsockname(): proxy_of_down.getsockname(), up.getsockname(): proxy_of_up.getsockname()}

        def greet():
            connection = sockets.enter_context(proxy_of_up.accept()[0])
            connection.sendall(dialling.METHOD_FRAME)

        threading.Thread(target=greet, daemon=True).start()

        assert ClientLink(routes=routes, proxies=(), server=None).time_greeting(5) is not None
        proxy_of_down.setblocking(False)
        with pytest.raises(BlockingIOError):
            proxy_of_down.accept()
