"""One-way cuts: every pause before the heal is recorded, and the absence of a pause is not an error."""

from __future__ import annotations

import contextlib
import math
import socket
from collections.abc import Iterator

import pytest

from pytest_rmqha.base import dialling
from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.probes.brokers import pauses
from tests.support.doubles.fakes import FakeClock, World

WATCH_TIME = seconds(6)


class Partition:
    """A partitioned cluster. ``pauses`` maps a broker to the interval, in seconds after the cut, of its pause."""

    def __init__(self, listener: socket.socket) -> None:
        self.cluster = World().cluster
        self.clock = FakeClock()
        self.cut_at = self.clock.now()
        self.pauses: dict[str, tuple[float, float]] = {}
        self._listener = listener

    @property
    def elapsed(self) -> float:
        return self.clock.now() - self.cut_at

    def locate(self, host: str, _port: int, _timeout: float) -> dialling.Address:
        """Act as the stack's tunnel, in which a paused broker refuses connections."""
        [broker] = [node for node in self.cluster.nodes if node.address == host]
        start, end = self.pauses.get(broker.service, (math.inf, math.inf))
        if start <= self.elapsed < end:
            raise ConnectionRefusedError

        with contextlib.suppress(BlockingIOError):  # earlier connections must not fill the backlog
            connection, _ = self._listener.accept()
            connection.close()
        return self._listener.getsockname()


@pytest.fixture
def partition(monkeypatch: pytest.MonkeyPatch) -> Iterator[Partition]:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.setblocking(False)
        partition = Partition(listener)
        partition.clock.install(monkeypatch)
        dialling.use_tunnel(partition.locate)
        yield partition


def test_unnoticed_cut_has_no_detection_time(partition: Partition) -> None:
    assert pauses.await_any_pause(partition.cluster, partition.cut_at, seconds(30)) == math.inf


def test_cut_is_noticed_when_the_first_broker_pauses(partition: Partition) -> None:
    partition.pauses = {"rmq1": (8, 99), "rmq2": (10, 99)}

    detection_time = pauses.await_any_pause(partition.cluster, partition.cut_at, seconds(30))

    assert detection_time == pytest.approx(8, abs=0.3)


def test_wait_for_a_pause_outlasts_the_default_tick_time(partition: Partition) -> None:
    partition.pauses = {"rmq1": (74, 999)}

    detection_time = pauses.await_any_pause(partition.cluster, partition.cut_at, pauses.detection_budget(60))

    assert detection_time == pytest.approx(74, abs=0.3)


def test_brief_pause_of_the_third_broker_is_recorded(partition: Partition) -> None:
    partition.pauses = {"rmq1": (0, 99), "rmq2": (1, 99), "rmq3": (4, 4.5)}

    assert pauses.watch_paused(partition.cluster, WATCH_TIME) == {"rmq1", "rmq2", "rmq3"}


def test_observation_continues_if_only_the_pair_pauses(partition: Partition) -> None:
    partition.pauses = {"rmq1": (0, 99), "rmq2": (5, 99)}

    assert pauses.watch_paused(partition.cluster, WATCH_TIME) == {"rmq1", "rmq2"}
    assert partition.elapsed == pytest.approx(WATCH_TIME.seconds, abs=0.3)
