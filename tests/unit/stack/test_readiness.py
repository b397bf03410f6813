"""A balancer has recovered when keepalived could take the VIP again."""

from dataclasses import replace

import pytest

from pytest_rmqha.config.keepalived.rise_time import read_rise_time
from pytest_rmqha.faults.vip import haproxy_frozen
from pytest_rmqha.stack.readiness import Readiness, find_obstacle
from tests.support.fakes import FakeClock, World
from tests.support.rewritten import file

START = "Starting Keepalived v2.2.7 (01/16,2022)"
FAILED = "VRRP_Script(chk) failed (exited with status 7)"
PASSED = "VRRP_Script(chk) succeeded"
FAULT = "(rabbitmq) Entering FAULT STATE"
BACKUP = "(rabbitmq) Entering BACKUP STATE"


@pytest.mark.parametrize(
    ("lines", "obstacle"),
    [
        ([], ""),
        ([START], START),
        ([START, BACKUP, FAILED], FAILED),  # a weighted check only lowers the priority
        ([START, FAILED, FAULT, PASSED], FAULT),
        ([START, FAILED, FAULT, PASSED, BACKUP], ""),
        ([FAULT, "(other) Entering MASTER STATE"], FAULT),
        ([FAILED, FAULT, START, BACKUP], ""),
    ],
)
def test_obstacle_is_read_from_the_log(lines, obstacle):
    assert find_obstacle("\n".join(lines)) == obstacle


def test_fault_lasts_until_the_check_has_risen():
    world = World()
    fault = haproxy_frozen(world.balancers[1], replace(world.vip, readiness=Readiness(rise_time=20)))

    world.containers.lines["lb2"] = [FAILED, FAULT]
    assert not fault.is_gone()

    world.containers.lines["lb2"] += [PASSED, BACKUP]
    assert fault.is_gone()


def test_check_that_never_passes_is_awaited_only_once(monkeypatch):
    clock = FakeClock()
    clock.install(monkeypatch)
    world = World()
    world.containers.lines["lb2"] = [START, FAILED]
    readiness = Readiness(rise_time=20)
    began = clock.now()

    readiness.wait(world.balancers)
    readiness.wait(world.balancers)

    assert clock.now() - began == pytest.approx(25, abs=0.5)


def test_rise_time_is_that_of_the_slowest_check_after_the_startup_delay():
    text = "global_defs {\n vrrp_startup_delay 1.5\n}\n"
    text += "vrrp_script slow {\n interval 2\n rise 10\n}\nvrrp_script rare {\n interval 5\n}\n"

    assert read_rise_time([file("keepalived.conf", text)]) == 21.5
