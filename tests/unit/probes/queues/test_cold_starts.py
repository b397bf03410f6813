"""Queue states after a cold start. A queue without a state does not count as running."""

from __future__ import annotations

from typing import Any

import pytest

from pytest_rmqha.probes.queues.queue_states import await_queue_states
from tests.support.doubles.fakes import FakeClock, World


@pytest.fixture(autouse=True)
def fake_clock(monkeypatch: pytest.MonkeyPatch) -> FakeClock:
    fake_clock = FakeClock()
    fake_clock.install(monkeypatch)
    return fake_clock


@pytest.fixture
def world() -> World:
    world = World()
    world.has_queue("classic", state="running", node="rabbit@host1")
    return world


def test_queue_without_a_state_is_awaited(fake_clock: FakeClock, world: World) -> None:
    quorum = world.has_queue("quorum", leader="rabbit@host1", members=["rabbit@host1"], mute=True)
    fake_clock.then = lambda: quorum.update(state="running") if fake_clock.at > 110 else None

    assert await_queue_states(world.cluster) == {"classic": "running", "quorum": "running"}
    assert 110 < fake_clock.at < 112


@pytest.mark.parametrize(("reported", "state"), [({}, ""), ({"state": None}, ""), ({"state": "down"}, "down")])
def test_queue_that_is_not_running_after_30_s_is_reported(
    fake_clock: FakeClock, world: World, reported: dict[str, Any], state: str
) -> None:
    world.has_queue("quorum", leader="rabbit@host1", members=["rabbit@host1"], mute=True, **reported)

    assert await_queue_states(world.cluster) == {"classic": "running", "quorum": state}
    assert fake_clock.at == pytest.approx(130, abs=0.3)


def test_responding_queue_counts_as_running_despite_late_statistics(fake_clock: FakeClock, world: World) -> None:
    world.has_queue("late", node="rabbit@host1")

    assert await_queue_states(world.cluster) == {"classic": "running", "late": "running"}
    assert fake_clock.at == pytest.approx(100, abs=0.3)


def test_no_state_is_reported_if_no_broker_answers(world: World) -> None:
    for api in world.apis:
        api.mute = True
    assert await_queue_states(world.cluster) == {}
