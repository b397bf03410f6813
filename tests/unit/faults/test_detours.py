"""A detour routes traffic through a link proxy, unless the balancer's health check would not notice a cut."""

from __future__ import annotations

import socket
import threading
from collections.abc import Iterator

import pytest

from pytest_rmqha.base.dialling import AMQP_HEADER
from pytest_rmqha.errors import NoVerdict
from pytest_rmqha.faults import detour as faults
from pytest_rmqha.faults.chaos import Chaos
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.links import Detour
from tests.support.doubles.fakes import FakeProxies, FakeRedirect, FakeStack, World


@pytest.fixture
def broker() -> Iterator[str]:
    """Provide the address of a server that answers each AMQP header with one byte."""
    with socket.create_server(("127.0.0.1", 0)) as server:

        def serve() -> None:
            while True:
                try:
                    wire, _ = server.accept()
                except OSError:
                    return
                with wire:
                    if wire.recv(8) == AMQP_HEADER:
                        wire.sendall(b"\x01")

        threading.Thread(target=serve, daemon=True).start()
        yield f"127.0.0.1:{server.getsockname()[1]}"


def detour_to(place: str, via: str | None = None) -> Detour:
    return Detour("lb1", place, via or place, (f"lb1>{place}",), FakeProxies(), FakeRedirect())


def test_proxy_exists_for_as_long_as_traffic_is_redirected_to_it(broker: str) -> None:
    detour = detour_to(broker)
    fault = faults.detoured(detour)

    fault.inject()
    assert not fault.in_effect(), "nobody has taken it yet"
    detour.redirect.count = 2  # type: ignore[attr-defined]
    assert fault.in_effect()

    fault.heal()
    assert fault.is_gone()
    assert detour.server.done == [f"create lb1>{broker}", f"delete lb1>{broker}"]  # type: ignore[attr-defined]


def test_unresponsive_detour_is_not_in_effect() -> None:
    detour = detour_to("127.0.0.1:9")
    detour.put()
    detour.redirect.count = 1  # type: ignore[attr-defined]

    assert not faults.detoured(detour).in_effect()


def test_clean_cut_lasts_while_the_proxy_refuses_connections(broker: str) -> None:
    detour = detour_to(broker)
    fault = faults.cut(detour)

    fault.inject()
    assert not fault.in_effect(), "the fake closes nothing: a cut that cuts nothing is not in effect"
    fault.heal()
    assert fault.is_gone()


def test_latency_must_be_measured_to_be_in_effect(broker: str) -> None:
    fault = faults.slowed(detour_to(broker), milliseconds=200)

    fault.inject()
    assert not fault.in_effect()


@pytest.mark.parametrize(("check", "message"), [("L4OK", "L4OK"), ("", "no check")])
def test_balancer_without_a_layer_7_check_gets_no_detour(check: str, message: str) -> None:
    world = World()
    stage = _stage(world)
    world.balancers[0].page.check = check  # type: ignore[attr-defined]

    with pytest.raises(NoVerdict, match=rf"lb1 has no L7 health check for amqp/rmq1 \({message}\).*always succeeds"):
        stage.detour_between(world.balancers[0], world.nodes[0])


def test_detours_are_named_after_their_endpoints() -> None:
    world = World()
    stage = _stage(world)

    assert str(stage.detour_to_the_vip()) == "rmqha-client→198.18.2.100:5672"
    assert str(stage.detour_between(world.balancers[0], world.nodes[0])) == "lb1→198.18.2.1:5672"


def _stage(world: World) -> Stage:
    stack = FakeStack(world)
    return Stage("t", stack, world.cluster, Chaos(stack.timeline), 0.0)
