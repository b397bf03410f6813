"""The contract of ``BackendStates``, tested on a real HAProxy and on the fake of the unit tests."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass

import pytest

from pytest_rmqha.backends.clients.haproxy import StatisticsPage
from pytest_rmqha.backends.containers.docker.archives import FileToPut
from pytest_rmqha.base.clock import now
from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.model.protocols import BackendStates
from tests.contract.small_run import SmallRun
from tests.support.doubles.fakes import FakePage
from tests.support.waits import WAIT_TIMEOUT

SERVICE = "haproxy"
TIMEOUT = 1.0
CONFIGURATION = b"""
global
    maxconn 100

defaults
    mode tcp
    timeout connect 1s
    timeout client 10s
    timeout server 10s
    option socket-stats

frontend amqp
    bind 0.0.0.0:5672 name of-all
    default_backend brokers

backend brokers
    default-server inter 200ms fall 1 rise 1
    server well 127.0.0.1:8888 check
    server dead 127.0.0.1:9 check

frontend statistics
    mode http
    bind 0.0.0.0:8888
    stats enable
    stats uri /haproxy-stats
    stats auth "stats:secret"
"""


@dataclass(frozen=True)
class Implementation:
    """A balancer with one healthy and one dead server. ``silence`` freezes or kills it."""

    page: BackendStates
    freeze: Callable[[], object]
    kill: Callable[[], object]
    revive: Callable[[], object]


def build_fake() -> Implementation:
    fake = FakePage()
    servers = {"brokers/well": "UP", "brokers/dead": "DOWN"}
    fake.servers = servers

    def silence() -> None:
        fake.servers = None

    def revive() -> None:
        fake.servers = servers

    return Implementation(fake, silence, silence, revive)


@pytest.fixture(scope="module")
def balancer(small_run: SmallRun) -> Iterator[Implementation]:
    address = small_run.member(
        SERVICE,
        "balancer",
        *("-W", "-db", "-f", "/etc/haproxy/haproxy.cfg"),
        entrypoint=["/usr/sbin/haproxy"],
        files=[FileToPut("/etc/haproxy/haproxy.cfg", CONFIGURATION)],
    )
    engine = small_run.engine

    def revive() -> None:
        engine.unpause(SERVICE)
        engine.start(SERVICE)

    page = StatisticsPage(address, "stats", "secret", timeout=TIMEOUT)
    yield Implementation(page, lambda: engine.pause(SERVICE), lambda: engine.kill(SERVICE), revive)
    small_run.remove(SERVICE)


@pytest.fixture(params=["fake", pytest.param("real", marks=pytest.mark.slow)])
def implementation(request: pytest.FixtureRequest) -> Implementation:
    """Provide each implementation, once its health checks have found the dead server."""
    if request.param == "fake":
        return build_fake()
    selected: Implementation = request.getfixturevalue("balancer")
    selected.revive()
    await_match(
        selected.page.states,
        lambda states: states.get("brokers/dead") == "DOWN" and states.get("brokers/well") == "UP",
        what="the checks' first results",
        within=seconds(10),
        ignore=(ToolFailed,),
        every=0.1,
    )
    return selected


def test_states_list_only_servers_by_backend(implementation: Implementation) -> None:
    assert implementation.page.states() == {"brokers/well": "UP", "brokers/dead": "DOWN"}


def test_checks_report_the_last_result_of_each_server(implementation: Implementation) -> None:
    checks = implementation.page.checks()
    assert checks.keys() == implementation.page.states().keys()
    assert checks["brokers/well"].endswith("OK")
    assert not checks["brokers/dead"].endswith("OK")


@pytest.mark.parametrize("silence", ["freeze", "kill"])
def test_silent_balancer_is_a_tool_failure_within_the_timeout(implementation: Implementation, silence: str) -> None:
    before = implementation.page.states()
    getattr(implementation, silence)()
    try:
        for ask in (implementation.page.states, implementation.page.checks):
            started_at = now()
            with pytest.raises(ToolFailed):
                ask()
            assert now() - started_at < WAIT_TIMEOUT, "frozen, it would never answer"
    finally:
        implementation.revive()
    await_match(
        implementation.page.states,
        lambda states: states == before,
        what="the same states",
        within=seconds(10),
        ignore=(ToolFailed,),
    )
