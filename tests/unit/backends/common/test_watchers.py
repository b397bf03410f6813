"""Watchers record changes, and count as blind when their probe hangs or their thread ends."""

from __future__ import annotations

import socket
import threading
from collections.abc import Iterator, Mapping
from unittest.mock import Mock

import pytest

from pytest_rmqha.backends.clients.frames import FRAME_HEADER, STDOUT
from pytest_rmqha.backends.common import watchers as watching
from pytest_rmqha.backends.common.watchers import Watch
from pytest_rmqha.base.timeline import Timeline
from pytest_rmqha.base.waiting import await_match, seconds
from tests.support.waits import WAIT_TIMEOUT

SOON = seconds(WAIT_TIMEOUT)


class ScriptedProbe:
    """A probe that returns the current state, unless it is set to hang or to end its thread."""

    def __init__(self) -> None:
        self.state, self.done = "held", 0
        self.free = threading.Event()
        self.free.set()
        self.is_hanging = threading.Event()
        self.is_fatal = False

    def __call__(self) -> Mapping[str, str]:
        state = self.state
        if not self.free.is_set():
            self.is_hanging.set()
            self.free.wait()
        if self.is_fatal:
            raise SystemExit
        self.done += 1
        return {"lb1": state}


@pytest.fixture
def probe() -> Iterator[ScriptedProbe]:
    scripted_probe = ScriptedProbe()
    yield scripted_probe
    scripted_probe.free.set()


@pytest.fixture
def watch(probe: ScriptedProbe) -> Iterator[Watch]:
    watch = Watch("198.18.2.9", Timeline(), "vip", probe, every=0.01)
    yield watch
    watch.stop()


def until(condition: object, what: str) -> None:
    await_match(condition, bool, what=what, within=SOON, every=0.01)  # type: ignore[arg-type]


def list_event_texts(watch: Watch) -> list[str]:
    return [event.text for event in watch._timeline.events]


def hanging(watch: Watch, probe: ScriptedProbe, monkeypatch: pytest.MonkeyPatch) -> None:
    """A watcher whose first probe succeeds, and whose second hangs beyond the limit."""
    watch.start()
    until(lambda: list_event_texts(watch), "the first state to be recorded")
    probe.free.clear()
    assert probe.is_hanging.wait(WAIT_TIMEOUT)  # a probe that is merely descheduled would also exceed the limit
    monkeypatch.setattr(watching, "STUCK", 0.1)
    until(lambda: watch.is_stalled, "the watcher blind")


def test_responsive_watcher_records_each_change_once(watch: Watch, probe: ScriptedProbe) -> None:
    watch.start()
    until(lambda: probe.done > 3, "some looks")
    probe.state = "not held"
    until(lambda: len(list_event_texts(watch)) == 2, "the change")

    assert list_event_texts(watch) == ["held", "not held"]
    assert not watch.is_stalled


@pytest.mark.filterwarnings("ignore::pytest.PytestUnhandledThreadExceptionWarning")
def test_a_watcher_whose_thread_has_ended_is_blind(watch: Watch, probe: ScriptedProbe) -> None:
    probe.is_fatal = True
    watch.start()

    until(lambda: watch.is_stalled, "the watcher blind")


def test_slow_probe_does_not_make_the_watcher_blind(watch: Watch, probe: ScriptedProbe) -> None:
    probe.free.clear()
    watch.start()
    until(lambda: watch._probing_since, "the look begun")

    assert not watch.is_stalled
    probe.free.set()


def test_hanging_probe_makes_the_watcher_blind_and_retracts_its_state(
    watch: Watch, probe: ScriptedProbe, monkeypatch: pytest.MonkeyPatch
) -> None:
    hanging(watch, probe, monkeypatch)
    fresh = watch.restart()
    try:
        assert list_event_texts(watch) == ["held", "unanswered"]
        assert not watch.is_stalled
    finally:
        probe.free.set()
        fresh.stop()


def test_replaced_probe_records_nothing_when_it_finishes_late(
    watch: Watch, probe: ScriptedProbe, monkeypatch: pytest.MonkeyPatch
) -> None:
    hanging(watch, probe, monkeypatch)
    monkeypatch.setattr(watching, "STUCK", 30)
    fresh = watch.restart()
    probe.state = "not held"
    probe.free.set()
    watch._thread.join(WAIT_TIMEOUT)
    until(lambda: "not held" in list_event_texts(watch), "the fresh look")
    fresh.stop()

    assert list_event_texts(watch)[:2] == ["held", "unanswered"]
    assert not watch._thread.is_alive()


@pytest.fixture
def monitored(monkeypatch):
    """Provide watchers that read the VIP only when they are woken, and the far end of their address monitor."""
    monkeypatch.setattr(watching, "MONITORED_INTERVAL", 3600)
    local_socket, peer_socket = socket.socketpair()
    vip = Mock(address="198.18.40.46", balancers=(Mock(service="lb1"),))
    vip.held_by.return_value = True
    watchers = watching.Watchers(Timeline(), (), vip, open_on_host=lambda _service, _command: local_socket)
    watchers.start()
    until(lambda: watchers.timeline.events, "the first reading")
    with peer_socket:
        yield watchers, peer_socket
        watchers.stop()


def test_vip_is_read_when_an_address_changes(monitored):
    watchers, host = monitored
    watchers.vip.held_by.return_value = False

    host.sendall(FRAME_HEADER.pack(STDOUT, 1) + b"x")

    until(lambda: watchers.timeline.events[-1].text == "not held", "the change")
    assert watchers.vip.held_by.call_count == 2


def test_vip_is_polled_quickly_once_its_monitor_has_ended(monitored):
    watchers, host = monitored

    host.close()

    until(lambda: watchers.vip.held_by.call_count > 3, "repeated readings")
