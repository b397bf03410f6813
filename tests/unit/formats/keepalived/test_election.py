"""Steady state includes that the VIP is where keepalived will leave it."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.formats.keepalived.election import compute_election_times
from pytest_rmqha.formats.keepalived.vrrp import read_vrrp
from pytest_rmqha.stack.steady import SteadyState
from tests.support.doubles.fakes import FakeClock, World
from tests.support.rewritten import file

VIP = "198.18.0.100"
BACKUP = "(VI_1) Entering BACKUP STATE"
PASSED = "VRRP_Script(chk) succeeded"


def read_balancer(*settings):
    lines = ["vrrp_instance VI_1 {", *settings, "virtual_ipaddress {", VIP, "}", "}"]
    return read_vrrp([file("keepalived.conf", "\n".join(lines))])


@pytest.mark.parametrize(
    ("settings", "expected"),
    [
        ((), {"lb1": 4, "lb2": 4}),
        (("advert_int 2",), {"lb1": 8, "lb2": 8}),
        (("preempt_delay 30",), {"lb1": 34, "lb2": 4}),
        (("advert_int 4", "down_timer_adverts 1"), {"lb1": 8, "lb2": 8}),
        (("down_timer_adverts 10",), {"lb1": 11, "lb2": 11}),
        (("down_timer_adverts 10", "preempt_delay 30", "strict_mode"), {"lb1": 4, "lb2": 4}),
        (("preempt_delay 30", "state MASTER"), {"lb1": 4, "lb2": 4}),
        (("preempt_delay 30", "nopreempt"), {"lb1": 4, "lb2": 4}),
    ],
)
def test_delay_counts_only_for_a_balancer_that_preempts(settings, expected):
    balancers = {"lb1": read_balancer("priority 101", *settings), "lb2": read_balancer("priority 100", *settings)}

    assert compute_election_times(balancers, VIP) == expected


@pytest.mark.parametrize(
    ("service", "line", "age", "expected"),
    [
        ("lb2", BACKUP, 1, 3),
        ("lb2", PASSED, 0, 4),
        ("lb2", BACKUP, 10, 0),
        ("lb2", "Server amqp/rmq1 is UP", 0, 0),
        ("lb1", PASSED, 0, 0),  # the holder has nothing to take
    ],
)
def test_steady_state_waits_while_a_standby_may_take_the_vip(monkeypatch, service, line, age, expected):
    clock = FakeClock()
    clock.install(monkeypatch)
    began = clock.now()
    world = World()
    world.containers.clock = SimpleNamespace(to_utc=float)
    world.containers.logs = lambda name, _tail=0, since=0: line if name == service and since <= began - age else ""
    vip = replace(world.vip, election_times={"lb1": 4, "lb2": 4})

    SteadyState(world.cluster, world.balancers, vip, world.links).wait(within=seconds(1), error=ToolFailed, what="it")

    assert clock.now() - began == pytest.approx(expected, abs=0.3)
