"""Before the first fault, the checks are confirmed, and one that has a gap is replaced."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from pytest_rmqha.backends.containers.parts import Parts
from pytest_rmqha.backends.containers.startup import balancer_control
from pytest_rmqha.backends.containers.startup.balancer_control import confirm_scripts, restore_gaps
from pytest_rmqha.stack.steady import SteadyState
from tests.support.doubles.fake_balancers import FAILED, PASSED, RunningBalancers
from tests.support.doubles.fakes import FakeClock
from tests.support.inputs.balancer_copies import load_servers
from tests.support.inputs.balancer_pair import COMMAND, on_both, with_script

ASKS_AGENT = on_both(COMMAND, "/usr/bin/test -e /opt/agent/ready")


class Switch:
    """Holds the files that the engine puts into the switch."""

    def __init__(self):
        self.contents = {}

    def put(self, _service, files):
        self.contents |= {file.path: file.content for file in files}

    def holds(self, _service, path):
        return path in self.contents

    def read(self, _service, path):
        return self.contents[path]


class StartedStack:
    """``copied`` has the replaced checks at each time that files were copied to the balancers."""

    replaced_checks = Parts.replaced_checks

    def __init__(self, configuration, **logs):
        self.running = RunningBalancers(configuration, **logs)
        self.configuration = configuration
        self.tested = SimpleNamespace(configuration=configuration)
        self.balancers = self.running.balancers
        self.upkeep = self.running.upkeep
        self.missing_parts = self.upkeep.missing_parts
        self.vip = self.running.world.vip
        self.steady = SteadyState(self.running.world.cluster, (), None, None)
        self.engine = Switch()
        self.copied = []


@pytest.fixture(autouse=True)
def clock(monkeypatch):
    """Provide the clock of a stack that is healthy at once."""
    monkeypatch.setattr(SteadyState, "wait", Mock())
    monkeypatch.setattr(balancer_control, "copy_files", lambda stack, only: stack.copied.append(stack.replaced_checks))
    fake_clock = FakeClock()
    fake_clock.install(monkeypatch)
    return fake_clock


def confirm(stack):
    confirm_scripts(stack, check=lambda: None)
    return stack


def test_check_with_a_gap_is_replaced_and_keepalived_is_restarted(tmp_path):
    stack = confirm(StartedStack(load_servers(tmp_path, *ASKS_AGENT), east=[FAILED], west=[FAILED]))

    assert stack.copied == [{"probe"}]
    assert stack.running.booted == [("east", "keepalived"), ("west", "keepalived")]


def test_check_that_cannot_pass_is_not_replaced(tmp_path):
    stack = confirm(StartedStack(load_servers(tmp_path, *on_both("8405", "8404")), east=[FAILED], west=[FAILED]))

    assert (stack.missing_parts, stack.copied, stack.running.booted) == ([], [], [])


def test_check_has_time_to_rise(tmp_path, clock):
    stack = StartedStack(load_servers(tmp_path, *ASKS_AGENT), east=[FAILED], west=[FAILED])
    clock.then = lambda: [stack.running.log(service, PASSED) for service in ("east", "west")]

    assert confirm(stack).missing_parts == []


def test_keepalived_that_a_check_stopped_during_the_first_boot_is_started_with_a_risk(tmp_path):
    stack = StartedStack(load_servers(tmp_path, *with_script("#!/bin/sh\npidof haproxy || pkill keepalived\n")))
    stack.running.world.stopped.add(("east", "keepalived"))

    confirm(stack)

    assert stack.running.booted == [("east", "keepalived")]
    assert stack.missing_parts == []
    assert [(note.kind, note.names) for note in stack.upkeep.notes] == [("known_risk", ("east",))]


def test_run_that_reuses_the_stack_has_its_gaps(tmp_path):
    configuration = load_servers(tmp_path, *ASKS_AGENT)
    kept = confirm(StartedStack(configuration, east=[FAILED], west=[FAILED]))
    reused = StartedStack(configuration)
    reused.engine = kept.engine

    restore_gaps(reused)

    assert len(kept.missing_parts) == 2
    assert reused.missing_parts == kept.missing_parts
