"""A scenario's objects are deleted with its lease, and affect the verdict only if the stack damaged them."""

from __future__ import annotations

import pytest

from pytest_rmqha.errors import InvariantNotUpheld, ToolFailed
from tests.support.doubles.fakes import FakeClient, FakeClock, FakeStack, World
from tests.support.leases import VHOST, open_lease


@pytest.fixture
def fake_clock(monkeypatch: pytest.MonkeyPatch) -> FakeClock:
    fake_clock = FakeClock(stride=25)
    fake_clock.hold(monkeypatch, "stack.steady")
    return fake_clock


@pytest.fixture
def world() -> World:
    return World()


@pytest.fixture
def stack(world: World, fake_clock: FakeClock) -> FakeStack:
    return FakeStack(world, FakeClient())


MIRRORED = {
    "type": "classic",
    "state": "running",
    "node": "rabbit@host1",
    "slave_nodes": ["rabbit@host2", "rabbit@host3"],
    "synchronised_slave_nodes": ["rabbit@host2"],
}
BY_HAND = {"ha-mode": "all"}
BY_ITSELF = {"ha-mode": "all", "ha-sync-mode": "automatic"}


def add_unsynced_queue(world: World, policy: dict[str, str], vhost: str = VHOST, **changes: object) -> None:
    """Create a queue of the scenario with one unsynchronised mirror."""
    queue = {"name": "mine", "vhost": vhost, **MIRRORED, "effective_policy_definition": policy, **changes}
    world.apis[0].objects.queues.append(queue)


@pytest.mark.parametrize("vhost", [VHOST, f"{VHOST}.next"])
def test_unsynced_mirror_of_an_aborted_scenario_does_not_affect_the_verdict(
    world: World, stack: FakeStack, fake_clock: FakeClock, vhost: str
) -> None:
    with pytest.raises(ToolFailed, match="no answer in time") as caught, open_lease(stack):
        world.apis[0].put_vhost(vhost)
        add_unsynced_queue(world, BY_HAND, vhost)
        raise ToolFailed("no answer in time")

    assert not hasattr(caught.value, "__notes__")
    assert not stack.needs_rebuild
    assert fake_clock.at == 100, "nobody waits for what nobody does"
    with open_lease(stack):
        assert world.apis[0].objects.queues == [], "it went with its vhost"


@pytest.mark.parametrize(
    ("policy", "changes", "expected"),
    [
        (BY_ITSELF, {}, "is not synchronised on rabbit@host3"),
        (BY_HAND, {"slave_nodes": ["rabbit@host2"]}, "has 2 replicas instead of 3"),
        (BY_HAND, {"state": "down", "mute": True}, r"does not respond \(state down, leader rabbit@host1"),
    ],
)
def test_damage_to_the_queues_of_an_aborted_scenario_fails_the_stack(
    world: World, stack: FakeStack, policy: dict[str, str], changes: dict[str, object], expected: str
) -> None:
    with pytest.raises(InvariantNotUpheld, match=f"healthy within 60 s after.*{expected}"), open_lease(stack):
        add_unsynced_queue(world, policy, **changes)
        raise ToolFailed("no answer in time")

    assert stack.needs_rebuild


def test_other_queues_are_checked_however_the_scenario_ends(world: World, stack: FakeStack) -> None:
    with (
        pytest.raises(InvariantNotUpheld, match="queue mine in vhost / is not synchronised on rabbit@host3"),
        open_lease(stack),
    ):
        add_unsynced_queue(world, BY_HAND, "/")
        raise ToolFailed("no answer in time")


def test_completed_scenario_must_leave_its_queues_in_sync(world: World, stack: FakeStack) -> None:
    with pytest.raises(InvariantNotUpheld, match="is not synchronised on rabbit@host3"), open_lease(stack):
        add_unsynced_queue(world, BY_HAND)


def test_additional_vhosts_are_deleted_with_the_scenarios_own(world: World, stack: FakeStack) -> None:
    with open_lease(stack):
        for vhost in (f"{VHOST}.next", f"{VHOST}2", "rmqha.patience"):
            world.apis[0].put_vhost(vhost)

    assert world.apis[0].objects.vhosts == {"/", f"{VHOST}2", "rmqha.patience"}
