"""A lease on a fake stack, with a fake clock."""

from __future__ import annotations

import contextlib

from pytest_rmqha.execution.leasing import lease
from pytest_rmqha.faults.chaos import Chaos
from pytest_rmqha.scenarios.stage import Stage
from tests.support.doubles.fakes import FakeClock, FakeStack

VHOST = "rmqha.test-x-a-b-y"


def open_lease(stack: FakeStack) -> contextlib.AbstractContextManager[Stage]:
    clock = FakeClock(stride=5)
    return lease(stack, "test_x[a/b]y", lambda: Chaos(stack.timeline, clock=clock.now, sleep=clock.sleep))
