"""How long a broker with the wrong cookie is watched before it counts as excluded."""

from __future__ import annotations

import functools
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_rmqha.base.waiting import matches_in_time
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.probes.brokers import start_alone
from tests.support.doubles.fakes import FakeClock, World

CLUSTER = frozenset({4369, 25672})


class Watched:
    """A scripted broker.

    ``ports`` lists (seconds since the start, listening ports), with None for a failed probe. ``waits`` has the same
    form.
    """

    def __init__(self, patch: pytest.MonkeyPatch) -> None:
        self.clock = FakeClock()
        self.ports: list[tuple[float, frozenset[int] | None]] = [(0, CLUSTER)]
        self.waits = float("inf")
        patch.setattr(
            start_alone,
            "matches_in_time",
            functools.partial(matches_in_time, clock=self.clock.now, sleep=self.clock.sleep),
        )
        patch.setattr(start_alone, "clock", SimpleNamespace(now=self.clock.now))
        patch.setattr(start_alone, "listening_ports", lambda _node: self.listens())
        patch.setattr(start_alone, "reports_waiting", lambda *_: self.since_start() >= self.waits)

    def since_start(self) -> float:
        return self.clock.at - 100

    def listens(self) -> frozenset[int]:
        ports = [ports for at, ports in self.ports if self.since_start() >= at][-1]
        if ports is None:
            raise ToolFailed("no answer")
        return ports

    def __call__(self) -> Any:
        return start_alone.watch_excluded(World().nodes[2], 100.0)


@pytest.fixture
def watched(monkeypatch: pytest.MonkeyPatch) -> Watched:
    return Watched(monkeypatch)


def test_broker_that_logs_waiting_for_5_s_is_excluded(watched: Watched) -> None:
    watched.waits = 9
    observation = watched()
    assert (observation.served, observation.reported_for, observation.proves_exclusion) == (frozenset(), 5.0, True)
    assert observation.lasted == 14


def test_broker_that_logs_waiting_and_then_serves_is_detected(watched: Watched) -> None:
    watched.waits = 9
    watched.ports.append((10.5, CLUSTER | {15672}))
    assert watched().served == {15672}


def test_silent_broker_is_watched_for_35_s(watched: Watched) -> None:
    observation = watched()
    assert (observation.served, observation.reported, observation.proves_exclusion) == (frozenset(), False, True)
    assert observation.lasted == start_alone.EXCLUDED_FOR


@pytest.mark.parametrize("at", [0, 20, 34])
def test_serving_broker_is_detected_whatever_it_logs_later(watched: Watched, at: float) -> None:
    watched.ports.append((at, CLUSTER | {5672}))
    watched.waits = 34.5
    assert watched().served == {5672}


def test_failed_probes_do_not_prove_exclusion(watched: Watched) -> None:
    watched.ports = [(0, None)]
    observation = watched()
    assert (observation.polls, observation.proves_exclusion) == (0, False)


def test_one_late_successful_probe_is_enough(watched: Watched) -> None:
    watched.ports = [(0, None), (40, CLUSTER)]
    observation = watched()
    assert (observation.polls, observation.lasted, observation.proves_exclusion) == (1, 40, True)
