"""A kill of HAProxy counts even if a script restarts it before the first probe."""

from unittest.mock import Mock

import pytest

from pytest_rmqha.faults.vip import haproxy_killed
from pytest_rmqha.probes.balancers.haproxy_restarts import RestartWatch
from pytest_rmqha.stack.vip import Vip
from tests.support.doubles.fakes import PROCESS_IDS, World
from tests.support.stages import make_stage


@pytest.mark.parametrize(("pid_afterwards", "was_killed"), [(43, True), (42, False)])
def test_kill_of_a_responding_haproxy_is_confirmed_only_by_a_new_process(pid_afterwards, was_killed):
    stage = make_stage(is_disposable=False)
    unit = stage.manager.describe_unit.return_value
    unit.main_pid = 42
    balancer = Mock(service="edge1")
    haproxy = RestartWatch(stage, balancer)
    fault = haproxy.watch(haproxy_killed(balancer, Vip("198.18.0.9", ())))
    assert not fault.in_effect()

    fault.inject()
    unit.main_pid = pid_afterwards

    assert fault.in_effect() == was_killed
    fault.heal()
    assert haproxy.was_restarted == was_killed


@pytest.mark.parametrize("is_restarted", [True, False])
def test_kill_in_a_copy_notices_a_restart_by_a_script(is_restarted, monkeypatch):
    world = World()
    haproxy = RestartWatch(make_stage(world), world.balancers[0])
    fault = haproxy.watch(haproxy_killed(world.balancers[0], world.vip))

    fault.inject()
    if is_restarted:
        monkeypatch.setitem(PROCESS_IDS, "haproxy", 43)
    else:
        world.stopped.add(("lb1", "haproxy"))
        world.pages["lb1"].servers = None

    assert fault.in_effect()
    fault.heal()
    assert haproxy.was_restarted == is_restarted
