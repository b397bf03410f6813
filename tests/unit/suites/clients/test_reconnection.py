"""The waits of the scenarios in which clients reconnect and consumers subscribe again."""

from __future__ import annotations

import math

import pytest

from pytest_rmqha.base.timeline import EventKind
from pytest_rmqha.probes.clients import subscriptions
from pytest_rmqha.probes.clients.reconnects import await_first_events
from suites.clients import reconnection
from tests.support.doubles.fakes import FakeClock, World
from tests.support.stages import make_stage


@pytest.fixture(autouse=True)
def fake_clock(monkeypatch: pytest.MonkeyPatch) -> FakeClock:
    clock = FakeClock()
    clock.install(monkeypatch)
    return clock


def test_wait_for_a_temporary_name_ends_with_its_monitor(fake_clock: FakeClock) -> None:
    world = World()
    stage = make_stage(world)
    began = fake_clock.at
    world.pages["lb1"].servers = {"amqp/rmq1": "UP", "amqp/rmq2": "DOWN"}

    assert reconnection._await_down(stage, world.nodes[1]) is False
    assert fake_clock.at - began == pytest.approx(8.0)

    world.pages["lb2"].servers = None
    assert reconnection._await_down(stage, world.nodes[1]) is False, "a page that does not answer says nothing"

    world.pages["lb2"].servers = {"amqp/rmq1": "UP", "amqp/rmq2": "DOWN"}
    assert reconnection._await_down(stage, world.nodes[1]) is True


def test_client_that_does_not_reconnect_has_no_recovery_time() -> None:
    stage = make_stage()
    stage.timeline.add(EventKind.CLIENT, "a", "first_confirm", at=5.0)

    times = await_first_events(stage, "first_confirm", ("a", "b"), 1.0)

    assert times == {"a": 5.0, "b": math.inf}


@pytest.mark.parametrize(("consumers", "expected"), [(3, 3), (4, 4)])
def test_consumers_of_every_kind_are_counted(consumers: int, expected: int) -> None:
    world = World()
    world.has_queue(reconnection.QUEUE, consumers=consumers)

    assert reconnection._await_consumers(world.cluster, 3) == expected


# subscriptions that a VIP leaves behind


@pytest.mark.parametrize(("goes_after", "count", "took"), [(12.0, 1, 16.0), (math.inf, 2, 26.0)])
def test_stale_consumer_is_awaited_for_its_heartbeat_timeout(
    fake_clock: FakeClock, goes_after: float, count: int, took: float
) -> None:
    world = World()
    queue, began = world.has_queue("ha.load", consumers=2), fake_clock.at
    world.has_queue("quorum.load")

    def passes() -> None:
        queue["consumers"] = 1 + int(fake_clock.at - began < goes_after)

    fake_clock.then = passes

    final_count = subscriptions.await_stable_subscriptions(world.cluster, ("ha.load", "quorum.load"), 1)
    assert final_count == count
    assert fake_clock.at - began == pytest.approx(took, abs=0.6)


def test_briefly_correct_count_does_not_end_the_wait_for_a_stale_consumer(fake_clock: FakeClock) -> None:
    world = World()
    queue, began = world.has_queue("ha.load", consumers=1), fake_clock.at
    world.has_queue("quorum.load")

    def passes() -> None:
        queue["consumers"] = 2 if 3 <= fake_clock.at - began < 15 else 1

    fake_clock.then = passes

    assert subscriptions.await_stable_subscriptions(world.cluster, ("ha.load", "quorum.load"), 1) == 1
    assert fake_clock.at - began == pytest.approx(19, abs=0.6)
