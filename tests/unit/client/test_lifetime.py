"""A client ends by itself after the workload's lifetime, unless it has a limit of its own."""

import contextlib
from types import SimpleNamespace

import pytest

from pytest_rmqha.base.timeline import Timeline
from pytest_rmqha.client.session import Session
from pytest_rmqha.workload.workload import Access, Workload
from tests.support.doubles.fake_amqp import FakeAmqp

HOURS = 4 * 3600


@pytest.mark.parametrize("verb", ["publish", "consume"])
@pytest.mark.parametrize(("lifetime", "longest"), [(0.05, None), (HOURS, 0.05)])
def test_client_ends_at_its_own_limit_or_else_after_the_lifetime(verb, lifetime, longest):
    session = Session()
    with contextlib.closing(FakeAmqp()) as server:
        login = {"user": "user", "password": "password", "vhost": "/"}
        session.do("open", {"host": "127.0.0.1", "port": server.port, "lifetime": lifetime, **login})
        session.do(verb, {"stream": "orders", "role": "reader", "queue": "orders", "rate": 10, "longest": longest})
        [client] = [*session.publishers.values(), *session.roles.values()]

        client.join(10)
        has_ended = not client.is_alive()
        session.do("reset", {})

    assert has_ended


def test_extended_lifetime_reaches_the_client_and_survives_a_change_of_vhost():
    session = Session()
    wire = SimpleNamespace(ask=lambda verb, **request: session.do(verb, request))
    workload = Workload(wire, Timeline(), Access("host", "user", "password"), ("orders",))

    workload.extend_lifetime(HOURS)
    assert session.target.lifetime == HOURS

    workload.open(vhost="shop")
    assert session.target.lifetime == HOURS
