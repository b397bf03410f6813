"""The lease of a test that is never called ends normally, or as on an interrupt if the session ends."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from pytest_rmqha.execution.leasing import lease
from pytest_rmqha.faults.chaos import Chaos
from pytest_rmqha.plugin.lifecycle.clean_stop import CLEAN_STOP, CleanStop
from pytest_rmqha.plugin.runtest.judgement import CALL_ENDS_LEASE, STAGE, end_lease_if_uncalled
from tests.support.doubles.fakes import FakeStack, World
from tests.support.stages import make_stage


class FakeLease:
    def __init__(self) -> None:
        self.exits: list[tuple[Any, Any]] = []

    def __exit__(self, kind: Any, error: Any, _where: Any) -> None:
        self.exits.append((kind, error))


def make_request(signals: int | None) -> Any:
    """Return a fixture request in a session with this many signals. None means that no handler is installed."""
    stash = pytest.Stash()
    if signals is not None:
        stash[CLEAN_STOP] = CleanStop()
        stash[CLEAN_STOP].signal_count = signals
    node = SimpleNamespace(stash=pytest.Stash())
    node.stash[STAGE] = make_stage()
    return SimpleNamespace(node=node, config=SimpleNamespace(stash=stash))


@pytest.mark.parametrize("signals", [0, None])
def test_lease_ends_normally_if_another_fixture_fails(signals: int | None) -> None:
    request, leased = make_request(signals), FakeLease()
    end_lease_if_uncalled(request, leased)
    assert leased.exits == [(None, None)]
    assert request.node.stash[STAGE].lease.is_broken_off


def test_session_end_releases_the_lease_like_an_interrupt() -> None:
    leased = FakeLease()
    end_lease_if_uncalled(make_request(1), leased)
    [(kind, error)] = leased.exits
    assert kind is KeyboardInterrupt
    assert isinstance(error, KeyboardInterrupt)


@pytest.mark.parametrize("signals", [0, 1])
def test_lease_is_not_released_twice(signals: int) -> None:
    request, leased = make_request(signals), FakeLease()
    request.node.stash[CALL_ENDS_LEASE] = True
    end_lease_if_uncalled(request, leased)
    assert leased.exits == []


def test_session_end_does_not_wait_for_steady_state() -> None:
    stack = FakeStack(World())
    leased = lease(stack, "s", lambda: Chaos(stack.timeline))
    leased.__enter__()
    end_lease_if_uncalled(make_request(1), leased)
    assert stack.needs_rebuild
    assert not [event for event in stack.timeline.events if event.kind == "scenario.end"]
