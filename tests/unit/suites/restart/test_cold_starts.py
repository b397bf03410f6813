"""Queue states after a cold start. A queue without a state does not count as running."""

from __future__ import annotations

import functools
import importlib
from typing import Any

import pytest

from pytest_rmqha.base.waiting import matches_in_time
from tests.support.doubles.fakes import FakeClock, World


@pytest.fixture
def fake_clock() -> FakeClock:
    return FakeClock()


@pytest.fixture
def experiment(monkeypatch: pytest.MonkeyPatch, fake_clock: FakeClock) -> Any:
    experiment = importlib.import_module("suites.restart.durability")
    monkeypatch.setattr(
        "pytest_rmqha.probes.waits.matches_in_time",
        functools.partial(matches_in_time, clock=fake_clock.now, sleep=fake_clock.sleep),
    )
    return experiment


@pytest.fixture
def world() -> World:
    world = World()
    world.has_queue("classic", state="running", node="rabbit@host1")
    return world


def test_queue_without_a_state_is_awaited(experiment: Any, fake_clock: FakeClock, world: World) -> None:
    quorum = world.has_queue("quorum", leader="rabbit@host1", members=["rabbit@host1"], mute=True)
    fake_clock.then = lambda: quorum.update(state="running") if fake_clock.at > 110 else None

    assert experiment.await_queue_states(world.cluster) == {"classic": "running", "quorum": "running"}
    assert 110 < fake_clock.at < 112


@pytest.mark.parametrize(("reported", "state"), [({}, ""), ({"state": None}, ""), ({"state": "down"}, "down")])
def test_queue_that_is_not_running_after_30_s_is_reported(
    experiment: Any, fake_clock: FakeClock, world: World, reported: dict[str, Any], state: str
) -> None:
    world.has_queue("quorum", leader="rabbit@host1", members=["rabbit@host1"], mute=True, **reported)

    assert experiment.await_queue_states(world.cluster) == {"classic": "running", "quorum": state}
    assert fake_clock.at == pytest.approx(130, abs=0.3)


def test_responding_queue_counts_as_running_despite_late_statistics(
    experiment: Any, fake_clock: FakeClock, world: World
) -> None:
    world.has_queue("late", node="rabbit@host1")

    assert experiment.await_queue_states(world.cluster) == {"classic": "running", "late": "running"}
    assert fake_clock.at == pytest.approx(100, abs=0.3)


def test_no_state_is_reported_if_no_broker_answers(experiment: Any, world: World) -> None:
    for api in world.apis:
        api.mute = True
    assert experiment.await_queue_states(world.cluster) == {}
