"""A fail-back is left to G8, and a split brain ends in the order that leaves ARP caches stale."""

import pytest

from pytest_rmqha.base.timeline import EventKind
from pytest_rmqha.probes.vip import split_brain, vip_moves
from pytest_rmqha.workload.history import Connect, History, TrafficGap
from tests.support.doubles.fakes import FakeClock, World
from tests.support.rewritten import file
from tests.support.stages import make_stage

FAILOVER = TrafficGap("p.load", "publish", 1, 4)
FAIL_BACK = TrafficGap("p.load", "publish", 8.9, 25)


def make_files(world, setting):
    text = f"vrrp_instance VI_1 {{\n{setting}\nvirtual_ipaddress {{\n{world.vip.address}\n}}\n}}\n"
    return {balancer.service: [file("keepalived.conf", text)] for balancer in world.balancers}


@pytest.mark.parametrize(
    ("setting", "is_disposable", "expected"),
    [("", True, (FAILOVER,)), ("nopreempt", True, (FAILOVER, FAIL_BACK)), ("", False, (FAILOVER, FAIL_BACK))],
)
def test_only_a_fail_back_that_g8_will_judge_is_omitted(monkeypatch, setting, is_disposable, expected):
    FakeClock().install(monkeypatch)
    world = World()
    world.timeline.add(EventKind.FAULT_HEALED, "fault", at=5.0)
    world.timeline.add(EventKind.VIP, world.vip.address, at=9.0, member="lb1", held=True)
    stage = make_stage(world, config_files=make_files(world, setting), is_disposable=is_disposable)
    history = History((), gaps=(FAILOVER, FAIL_BACK), window=(0, 30))

    assert vip_moves.omit_fail_back(stage, history, world.balancers[0]).gaps == expected


@pytest.mark.parametrize(
    ("setting", "expected"),
    [("", {"lb2"}), ("higher_prio_send_advert false", {"lb2"}), ("higher_prio_send_advert", set())],
)
def test_holder_is_heard_before_its_rival(monkeypatch, setting, expected):
    clock = FakeClock()
    clock.install(monkeypatch)
    world = World()
    muted_while_waiting = set()
    clock.then = lambda: muted_while_waiting.update(name for name, drops in world.filters.items() if drops.rules)
    stage = make_stage(world, config_files=make_files(world, setting))
    fault = split_brain.drop_vrrp_in_order(stage, world.balancers[0], world.vip)
    fault.inject()
    world.holders.append("lb2")

    fault.heal()

    assert muted_while_waiting == expected
    assert [drops.rules for drops in world.filters.values()] == [None, None]


def test_wait_to_connect_that_outlasts_a_fail_back_keeps_its_end():
    results = [("prober", 1, False), ("idle", 2, True), ("prober", 11, False), ("idle", 11, False)]
    results += [("prober", 12, True), ("prober", 13, False)]
    history = History((), connects=tuple(Connect(role, at, 0.5, ok) for role, at, ok in results))

    attempts = vip_moves.list_attempts_to_recover(history, 10)

    assert [(attempt.role, attempt.at) for attempt in attempts] == [("prober", 11), ("prober", 12)]
