"""One-way cuts: every pause before the heal is recorded, and the absence of a pause is not an error."""

from __future__ import annotations

import functools
import importlib
import math
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_rmqha.base.waiting import await_match, seconds
from tests.mutation.scenarios import SUITES
from tests.support.fakes import FakeClock, World


class Cut:
    """A fake cut. ``refuses`` maps a broker to the interval, in seconds after the cut, in which it is paused."""

    def __init__(self, patch: pytest.MonkeyPatch) -> None:
        patch.syspath_prepend(str(SUITES))
        self.hands = FakeClock()
        self.refuses: dict[str, tuple[float, float]] = {}
        self.partitions: Any = importlib.import_module("experiments.partitions.cuts")
        self.watch = importlib.import_module("test_3_partitions").WATCH_AFTER_FIRST_PAUSE
        waits = functools.partial(await_match, clock=self.hands.now, sleep=self.hands.sleep)
        patch.setattr(self.partitions, "await_match", waits)
        patch.setattr("pytest_rmqha.base.waiting.await_match", waits)
        patch.setattr(self.partitions, "clock", SimpleNamespace(now=self.hands.now))
        self.cluster = World().cluster
        nodes = {node.address: node for node in self.cluster.nodes}
        patch.setattr(
            "pytest_rmqha.base.dialling.probe", lambda at, _: "open" if self.takes_clients(nodes[at]) else "refused"
        )

    def watch_paused(self) -> frozenset[str]:
        found: frozenset[str] = self.partitions.watch_paused(self.cluster, self.watch)
        return found

    def takes_clients(self, node: object) -> bool:
        begin, end = self.refuses.get(str(node), (math.inf, math.inf))
        return not begin <= self.hands.at - 100 < end


@pytest.fixture
def cut(monkeypatch: pytest.MonkeyPatch) -> Cut:
    return Cut(monkeypatch)


def test_unnoticed_cut_has_no_detection_time(cut: Cut) -> None:
    assert cut.partitions.await_any_pause(cut.cluster, 100.0, seconds(30)) == math.inf


def test_cut_is_noticed_when_the_first_broker_pauses(cut: Cut) -> None:
    cut.refuses = {"rmq1": (8, 99), "rmq2": (10, 99)}
    assert cut.partitions.await_any_pause(cut.cluster, 100.0, seconds(30)) == pytest.approx(8, abs=0.3)


def test_the_default_tick_time_is_waited_for(cut: Cut) -> None:
    cut.refuses = {"rmq1": (74, 999)}
    within = cut.partitions.detection_budget(60)
    assert cut.partitions.await_any_pause(cut.cluster, 100.0, within) == pytest.approx(74, abs=0.3)


def test_brief_pause_of_the_third_broker_is_recorded(cut: Cut) -> None:
    cut.refuses = {"rmq1": (0, 99), "rmq2": (1, 99), "rmq3": (4, 4.5)}
    assert cut.watch_paused() == {"rmq1", "rmq2", "rmq3"}


def test_observation_continues_if_only_the_pair_pauses(cut: Cut) -> None:
    cut.refuses = {"rmq1": (0, 99), "rmq2": (5, 99)}
    assert cut.watch_paused() == {"rmq1", "rmq2"}
    assert cut.hands.at - 100 == pytest.approx(cut.watch.seconds, abs=0.3)
