"""The contract of ``ClientWire``, tested on the real load client and on the fake of the unit tests."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

import pytest

from pytest_rmqha.backends.clients.load_client import Wire
from pytest_rmqha.base.clock import now
from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.client.session import PROTOCOL
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.model.protocols import ClientWire
from pytest_rmqha.workload.history import History
from tests.contract.small_run import SmallRun
from tests.support.doubles.fakes import FakeClient
from tests.support.waits import WAIT_TIMEOUT

SERVICE = "client"
TEN = seconds(10)


@dataclass(frozen=True)
class Implementation:
    """A newly started client. ``frozen`` suspends it for a while, and ``kill`` ends it."""

    wire: ClientWire
    freeze: Callable[[], object]
    thaw: Callable[[], object]
    kill: Callable[[], object]
    close: Callable[[], object] = lambda: None

    @contextlib.contextmanager
    def frozen(self) -> Iterator[None]:
        self.freeze()
        try:
            yield
        finally:
            self.thaw()


def build_fake() -> Implementation:
    fake = FakeClient(opened=False)
    return Implementation(
        fake,
        lambda: fake.fails.update(progress=ToolFailed("no answer in time")),
        fake.fails.clear,
        lambda: setattr(fake, "gone", True),
    )


class Client:
    """The client's container. It is restarted for each wire, because ``target`` survives a reset."""

    def __init__(self, small_run: SmallRun) -> None:
        self.engine = small_run.engine
        small_run.member(SERVICE, "client", stdin_open=True)

    def side(self) -> Implementation:
        self.engine.kill(SERVICE)
        await_match(
            lambda: self.engine.state(SERVICE), lambda state: state == "exited", what="an old client's end", within=TEN
        )
        self.engine.start(SERVICE)
        wire = Wire(self.engine.attach(SERVICE), lambda _event: None)
        wire.ask("hello", within=20)
        return Implementation(
            wire,
            lambda: self.engine.pause(SERVICE),
            lambda: self.engine.unpause(SERVICE),
            lambda: self.engine.kill(SERVICE),
            wire.close,
        )


@pytest.fixture(scope="module")
def client(small_run: SmallRun) -> Iterator[Client]:
    yield Client(small_run)
    small_run.remove(SERVICE)


@pytest.fixture(params=["fake", pytest.param("real", marks=pytest.mark.slow)])
def implementation(request: pytest.FixtureRequest) -> Iterator[Implementation]:
    selected = build_fake() if request.param == "fake" else request.getfixturevalue("client").side()
    yield selected
    selected.close()


def opened(wire: ClientWire) -> None:
    wire.ask("open", host="127.0.0.1", user="nobody", password="secret", vhost="/")


def test_client_reports_its_protocol_version_and_health(implementation: Implementation) -> None:
    hello = implementation.wire.ask("hello")
    assert (hello["protocol"], hello["ok"]) == (PROTOCOL, True)


REFUSED: dict[str, dict[str, Any]] = {
    "gravitate": {},
    "publish": {"stream": "p"},
    "consume": {"role": "c", "queue": "q"},
}
"""An unknown verb, a missing argument, and a request that connects before anything is opened."""


def test_refused_request_is_a_tool_failure_and_the_client_continues(implementation: Implementation) -> None:
    for verb, arguments in REFUSED.items():
        with pytest.raises(ToolFailed, match=f"refused '{verb}'"):
            implementation.wire.ask(verb, **arguments)
    assert implementation.wire.ask("hello")["ok"] is True


def test_client_has_no_load_until_one_is_requested(implementation: Implementation) -> None:
    assert implementation.wire.ask("progress")["streams"] == {}
    assert implementation.wire.ask("drain", **{"for": 1.0})["missing"] == 0
    assert History.from_dump(implementation.wire.ask("dump")["dump"]).streams == ()


def test_a_stream_is_counted_from_its_beginning_until_a_reset(implementation: Implementation) -> None:
    opened(implementation.wire)
    implementation.wire.ask("publish", stream="p.q", queue="q", rate=1)
    stream = implementation.wire.ask("progress")["streams"]["p.q"]
    assert {"attempted", "confirmed", "nacked", "returned", "delivered", "connected"} <= stream.keys()
    implementation.wire.ask("reset")
    assert implementation.wire.ask("progress")["streams"] == {}


def test_timeout_is_a_tool_failure_and_the_late_answer_is_discarded(implementation: Implementation) -> None:
    with implementation.frozen():
        started_at = now()
        with pytest.raises(ToolFailed):
            implementation.wire.ask("progress", within=0.3)
        assert now() - started_at < WAIT_TIMEOUT
    hello = implementation.wire.ask("hello")
    assert (hello["protocol"], "streams" in hello) == (PROTOCOL, False)
    assert "streams" in implementation.wire.ask("progress")


def test_dead_client_is_reported_without_waiting_for_the_timeout(implementation: Implementation) -> None:
    implementation.kill()
    started_at = now()
    for verb in ("progress", "stop"):
        with pytest.raises(ToolFailed, match="gone"):
            implementation.wire.ask(verb, within=2 * WAIT_TIMEOUT, role="*")
    assert now() - started_at < WAIT_TIMEOUT
