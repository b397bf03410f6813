"""A step is held until each health check that it governs has a new result, and longer only while one fails."""

import math
from unittest.mock import Mock

import pytest

from pytest_rmqha.base.timeline import EventKind
from pytest_rmqha.rollout import applying
from pytest_rmqha.rollout.steps import BROKERS, PROXIES, RolloutStep
from pytest_rmqha.rollout.timers import MAX_HOLD, MIN_HOLD, StepTimers
from pytest_rmqha.stack.node import Node
from tests.support.doubles.fakes import FakeClock, World
from tests.support.stages import make_stage


@pytest.fixture
def hold(monkeypatch):
    """Return a function that holds a step, and returns the seconds that were needed and those that have passed."""
    clock = FakeClock(stride=1)
    clock.install(monkeypatch)
    monkeypatch.setattr(Node, "tick_time", lambda _node: 60)
    world = World()
    stage = make_stage(world, rollout=Mock())

    def run(phase=PROXIES, *, next_check=0, server_state=0, fails_for=0, started_ago=0):
        timers = StepTimers(next_check=next_check, server_state=server_state, keepalived=0)
        monkeypatch.setattr(applying, "time_step", lambda *_: timers)
        began = clock.at
        stage.timeline.add(EventKind.FAULT_HEALED, "restart", at=began - started_ago)
        page = world.balancers[-1].page
        clock.then = lambda: page.results.update({"amqp/rmq1": "L7STS" if clock.at < began + fails_for else "L7OK"})
        return applying._hold(stage, RolloutStep(phase, "any", ())), clock.at - began

    return run


def test_step_that_no_timer_governs_is_held_briefly(hold):
    assert hold() == (MIN_HOLD, MIN_HOLD)


def test_one_passed_check_ends_the_hold(hold):
    assert hold(next_check=10, server_state=30) == (10, 10)


def test_failing_check_is_followed_until_it_passes_or_takes_its_server_out(hold):
    assert hold(next_check=10, server_state=30, fails_for=17) == (17, 17)
    assert hold(next_check=10, server_state=30, fails_for=math.inf) == (30, 30)


def test_timer_beyond_the_longest_hold_is_reported_in_full(hold):
    assert hold(next_check=60, server_state=300, fails_for=math.inf) == (300, MAX_HOLD)


def test_checks_of_a_restarted_broker_count_from_its_start(hold):
    assert hold(BROKERS, next_check=20, server_state=40, started_ago=12) == (8, 8)
    assert hold(PROXIES, next_check=20, server_state=40, started_ago=12) == (20, 20)
