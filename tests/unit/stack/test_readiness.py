"""A balancer has recovered when keepalived could take the VIP again."""

from dataclasses import replace
from unittest.mock import Mock

import pytest

from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.errors import InvariantNotUpheld, StackNotUp, ToolFailed
from pytest_rmqha.faults.vip import haproxy_frozen, host_killed
from pytest_rmqha.formats.keepalived.rise_time import read_rise_time
from pytest_rmqha.stack.readiness import Readiness, find_obstacle
from pytest_rmqha.stack.steady import SteadyState
from tests.support.doubles.fakes import FakeClock, World
from tests.support.rewritten import file

START = "Starting Keepalived v2.2.7 (01/16,2022)"
FAILED = "VRRP_Script(chk) failed (exited with status 7)"
TIMED_OUT = "VRRP_Script(chk) timed_out"
PASSED = "VRRP_Script(chk) succeeded"
FAULT = "(rabbitmq) Entering FAULT STATE"
BACKUP = "(rabbitmq) Entering BACKUP STATE"


@pytest.fixture
def fake_clock(monkeypatch):
    clock = FakeClock()
    clock.install(monkeypatch)
    return clock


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
        ([START, BACKUP, TIMED_OUT], TIMED_OUT),
        (["(removed) Entering FAULT STATE", START, BACKUP], ""),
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


def test_check_that_never_passes_is_awaited_only_once(fake_clock):
    world = World()
    world.containers.lines["lb2"] = [START, FAILED]
    readiness = Readiness(rise_time=20)
    began = fake_clock.now()

    readiness.wait(world.balancers)
    readiness.wait(world.balancers)

    assert fake_clock.now() - began == pytest.approx(25, abs=0.5)


def test_each_new_failure_of_a_check_is_awaited(fake_clock):
    world = World()
    readiness = Readiness(rise_time=20)
    world.containers.lines["lb2"] = [f"12:00:00 {FAILED}"]
    readiness.wait(world.balancers)

    world.containers.lines["lb2"] += [f"12:01:00 {PASSED}", f"12:02:00 {FAILED}"]

    assert readiness.is_recovering(world.balancers[1])


def test_log_that_could_not_be_read_is_read_again(fake_clock):
    world = World()
    world.containers.logs = Mock(side_effect=[ToolFailed("no answer"), BACKUP])

    Readiness().wait(world.balancers[:1])

    assert world.containers.logs.call_count == 2


def test_steady_state_waits_until_keepalived_is_ready(fake_clock):
    world = World()
    vip = replace(world.vip, readiness=Readiness(rise_time=20))
    ready_at = fake_clock.now() + 12
    world.containers.logs = lambda *_: FAULT if fake_clock.now() < ready_at else BACKUP
    steady = SteadyState(world.cluster, world.balancers, vip, world.links)

    steady.wait(within=seconds(5), error=ToolFailed, what="a healthy stack", when="before the fault")

    assert fake_clock.now() == pytest.approx(ready_at, abs=1)


@pytest.mark.parametrize("make_fault", [haproxy_frozen, host_killed])
@pytest.mark.parametrize(("rise_time", "limit"), [(2, 30), (60, 75)])
def test_recovery_gets_more_time_only_if_the_check_needs_it(make_fault, rise_time, limit):
    world = World()
    vip = replace(world.vip, readiness=Readiness(rise_time))

    assert make_fault(world.balancers[0], vip).gone_within == seconds(limit)


@pytest.mark.parametrize("holders", [[], ["lb1"], ["lb1", "lb3"], ["lb2", "lb3"]])
def test_successor_is_another_balancer_that_alone_holds_the_vip(fake_clock, holders):
    world = World(holders=holders)
    first, second = world.balancers
    third = replace(second, service="lb3")
    world.containers.states["lb3"] = "running"
    vip = replace(world.vip, balancers=(first, second, third))

    with pytest.raises(InvariantNotUpheld, match="over from lb1"):
        vip.await_successor(first, within=seconds(5))

    world.holders = ["lb3"]
    assert vip.await_successor(first, within=seconds(5)) == third


def test_rise_time_is_that_of_the_slowest_check_after_the_startup_delay():
    text = "global_defs {\n vrrp_startup_delay 1.5\n}\n"
    text += "vrrp_script slow {\n interval 2\n rise 10\n}\nvrrp_script rare {\n interval 5\n}\n"

    assert read_rise_time([file("keepalived.conf", text)]) == 21.5


def await_start(world, rise_time):
    vip = replace(world.vip, readiness=Readiness(rise_time))
    SteadyState(world.cluster, world.balancers, vip, world.links).await_start(within=seconds(40), what="the start")


@pytest.mark.parametrize("lines", [[START, FAILED, FAULT], [START, FAILED]], ids=["fault", "no-state"])
def test_start_ends_early_if_keepalived_stays_in_fault(fake_clock, lines):
    world = World(holders=[])
    world.containers.lines = {"lb1": lines, "lb2": lines}
    began = fake_clock.now()

    with pytest.raises(StackNotUp, match="keepalived stays in the FAULT state on every balancer"):
        await_start(world, rise_time=2)

    assert fake_clock.now() - began < 20


@pytest.mark.parametrize(
    ("partner_lines", "rise_time"),
    [([START, FAILED, FAULT], 60), ([START, FAILED, BACKUP], 2), ([START], 2)],
    ids=["slow-rise", "partner-is-ready", "partner-has-no-result"],
)
def test_start_goes_on_while_keepalived_may_recover(fake_clock, partner_lines, rise_time):
    world = World(holders=[])
    world.containers.lines = {"lb1": [START, FAILED, FAULT], "lb2": partner_lines}

    with pytest.raises(StackNotUp, match="did not become healthy within 40"):
        await_start(world, rise_time)
