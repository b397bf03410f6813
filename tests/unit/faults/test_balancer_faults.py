"""Faults of a balancer's host, programs and VRRP traffic, on a fake stack."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

import pytest

from pytest_rmqha.errors import FaultNotInjected, ToolFailed
from pytest_rmqha.faults import Fault, vip
from pytest_rmqha.stack.balancers import BOOT_SCRIPT, DEFAULT_COMMANDS, DELEGATE_SCRIPT, SIGNAL_SCRIPT
from tests.support.doubles.fakes import PROCESS_IDS, Answer, World


@pytest.fixture
def world() -> World:
    return World()


BALANCER_FAULTS = [
    vip.host_killed,
    vip.haproxy_killed,
    vip.haproxy_frozen,
    vip.keepalived_stopped,
    vip.keepalived_killed,
    vip.vrrp_dropped,
    vip.vrrp_deaf,
]


@pytest.mark.parametrize("make_fault", BALANCER_FAULTS)
def test_a_healthy_balancer_has_no_fault_and_a_heal_restarts_nothing(
    world: World, make_fault: Callable[..., Fault]
) -> None:
    fault = make_fault(world.balancers[0], world.vip)
    fault.heal()

    assert (fault.in_effect(), fault.is_gone()) == (False, True)
    assert [operation for operation in world.containers.done if "CONT" not in operation] == []
    assert fault.targets == ("lb1",)


def test_balancer_kill_needs_a_silent_page_and_is_healed_once(world: World) -> None:
    fault = vip.host_killed(world.balancers[0], world.vip)

    fault.inject()
    assert not fault.in_effect(), "its page still answers"
    world.pages["lb1"].servers = None
    assert (fault.in_effect(), fault.is_gone()) == (True, False)

    fault.heal()
    fault.heal()
    world.pages["lb1"].servers = {"amqp/rmq1": "UP"}
    assert (fault.in_effect(), fault.is_gone()) == (False, True)
    assert world.containers.done == ["kill lb1", "start lb1"]


DELEGATED = f"sh -c {DELEGATE_SCRIPT} sh sh -c"


def format_boot(program: str) -> str:
    return f"{DELEGATED} {BOOT_SCRIPT} sh {program} {DEFAULT_COMMANDS[program]}"


@pytest.mark.parametrize(
    ("make_fault", "program", "signal", "heal"),
    [
        (vip.haproxy_killed, "haproxy", "KILL", format_boot("haproxy")),
        (vip.haproxy_frozen, "haproxy", "STOP", f"{DELEGATED} {SIGNAL_SCRIPT} sh haproxy CONT 7"),
        (vip.keepalived_stopped, "keepalived", "TERM", format_boot("keepalived")),
        (vip.keepalived_killed, "keepalived", "KILL", format_boot("keepalived")),
    ],
    ids=["haproxy killed", "haproxy frozen", "keepalived stopped", "keepalived killed"],
)
def test_single_balancer_program_is_stopped_and_restarted(
    world: World, make_fault: Callable[..., Fault], program: str, signal: str, heal: str
) -> None:
    fault = make_fault(world.balancers[0], world.vip)

    fault.inject()
    assert not fault.in_effect()
    affected = world.frozen if make_fault is vip.haproxy_frozen else world.stopped
    affected.add(("lb1", program))
    if program == "haproxy":
        assert not fault.in_effect(), "its page still answers"
        world.pages["lb1"].servers = None
    assert (fault.in_effect(), fault.is_gone()) == (True, False)

    fault.heal()
    pid = PROCESS_IDS[program]
    stopped_first = [f"lb1: {DELEGATED} {SIGNAL_SCRIPT} sh {program} STOP {pid}"] if signal == "KILL" else []
    assert world.containers.done == [
        *stopped_first,
        f"lb1: {DELEGATED} {SIGNAL_SCRIPT} sh {program} {signal} {pid}",
        f"lb1: {heal}",
    ]
    affected.clear()
    world.pages["lb1"].servers = {"amqp/rmq1": "UP"}
    assert (fault.in_effect(), fault.is_gone()) == (False, True)


def test_a_haproxy_that_died_instead_of_stopping_is_not_frozen(world: World) -> None:
    fault = vip.haproxy_frozen(world.balancers[0], world.vip)
    world.stopped.add(("lb1", "haproxy"))
    world.pages["lb1"].servers = None

    assert not fault.in_effect()


@pytest.mark.parametrize("state", ["exited", "paused"])
@pytest.mark.parametrize(
    "make_fault", [vip.haproxy_killed, vip.haproxy_frozen, vip.keepalived_stopped, vip.keepalived_killed]
)
def test_dead_or_frozen_host_does_not_confirm_a_program_fault(
    world: World, make_fault: Callable[..., Fault], state: str
) -> None:
    fault = make_fault(world.balancers[0], world.vip)

    world.containers.states["lb1"] = state
    world.pages["lb1"].servers = None
    assert not fault.in_effect()


@pytest.mark.parametrize("make_fault", [vip.haproxy_killed, vip.keepalived_killed])
def test_host_that_dies_during_the_probe_does_not_confirm_a_program_fault(
    world: World, monkeypatch: pytest.MonkeyPatch, make_fault: Callable[..., Fault]
) -> None:
    states = iter(["running", "exited"])
    monkeypatch.setattr(world.containers, "state", lambda _service: next(states))
    monkeypatch.setattr(world.containers, "exec", lambda *_command: Answer())
    world.pages["lb1"].servers = None

    assert not make_fault(world.balancers[0], world.vip).in_effect()


@pytest.mark.parametrize("make_fault", [vip.vrrp_dropped, vip.vrrp_deaf])
def test_vrrp_drop_is_not_confirmed_without_vrrp_traffic(world: World, make_fault: Callable[..., Fault]) -> None:
    fault = make_fault(world.balancers[0], world.vip)

    fault.inject()
    world.filters["lb1"].packets = 5
    assert fault.in_effect()
    world.stopped.add(("lb1", "keepalived"))
    assert not fault.in_effect()
    world.stopped.clear()
    world.containers.states["lb1"] = "paused"
    assert not fault.in_effect()


@pytest.mark.parametrize(
    ("make_fault", "rules"),
    [
        (vip.vrrp_dropped, (("input", "meta l4proto 112"), ("output", "meta l4proto 112"))),
        (vip.vrrp_deaf, (("input", "meta l4proto 112"),)),
    ],
)
def test_vrrp_is_dropped_at_one_balancer(
    world: World, make_fault: Callable[..., Fault], rules: tuple[tuple[str, str], ...]
) -> None:
    fault = make_fault(world.balancers[0], world.vip)

    fault.inject()
    assert not fault.in_effect()
    world.filters["lb1"].packets = 1
    assert fault.in_effect()
    assert world.filters["lb1"].rules == rules

    fault.heal()
    fault.heal()
    assert (fault.in_effect(), fault.is_gone()) == (False, True)


@pytest.mark.parametrize(
    ("servers", "keepalived", "holders", "has_recovered"),
    [
        ({"amqp/rmq1": "UP"}, True, ["lb2"], True),
        ({"amqp/rmq1": "UP", "amqp/rmq2": "DOWN"}, True, ["lb1"], False),
        ({}, True, ["lb1"], False),
        (None, True, ["lb1"], False),
        ({"amqp/rmq1": "UP"}, False, ["lb1"], False),
        ({"amqp/rmq1": "UP"}, True, [], False),
        ({"amqp/rmq1": "UP"}, True, ["lb1", "lb2"], False),
    ],
)
def test_balancer_has_recovered_when_it_serves_and_the_vip_has_one_holder(
    world: World, servers: dict[str, str] | None, keepalived: bool, holders: list[str], has_recovered: bool
) -> None:
    world.pages["lb1"].servers = servers
    world.holders[:] = holders
    if not keepalived:
        world.stopped.add(("lb1", "keepalived"))

    for make_fault in BALANCER_FAULTS:
        assert make_fault(world.balancers[0], world.vip).is_gone() is has_recovered


def test_engine_failure_does_not_count_as_recovery(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(_service: str) -> str:
        raise ToolFailed("no engine")

    monkeypatch.setattr(world.containers, "state", fail)

    assert not vip.host_killed(world.balancers[0], world.vip).is_gone()


def test_haproxy_has_not_recovered_before_its_first_health_checks(world: World) -> None:
    """HAProxy starts with every server UP. This was observed for 0.8 s while all brokers were dead."""
    world.pages["lb1"].check = "INI"

    for make_fault in BALANCER_FAULTS:
        assert not make_fault(world.balancers[0], world.vip).is_gone()


@pytest.mark.parametrize(("answer", "is_dead"), [("silent", True), ("refused", False)])
def test_a_host_is_dead_only_when_a_peer_gets_no_answer(world: World, answer: str, is_dead: bool) -> None:
    world.hosts.answer = lambda *_: answer
    fault = vip.host_killed(replace(world.balancers[0], hosts=world.hosts), world.vip)

    fault.inject()
    world.pages["lb1"].servers = None

    assert fault.in_effect() is is_dead
    assert world.hosts.off == {"lb1"}
    fault.heal()
    assert (world.hosts.off, world.balancers[0].state()) == (set(), "running")


def test_heal_of_a_freeze_starts_an_haproxy_that_a_script_has_ended(world: World) -> None:
    fault = vip.haproxy_frozen(world.balancers[0], world.vip)
    world.stopped.add(("lb1", "haproxy"))

    fault.heal()

    assert BOOT_SCRIPT in world.containers.done[-1]


def test_balancer_is_cut_off_from_each_broker_and_from_nothing_else(world: World) -> None:
    fault = vip.brokers_unreachable(world.balancers[0], world.vip, world.cluster)

    fault.inject()
    assert not fault.in_effect()
    world.filters["lb1"].packets = 1
    assert fault.in_effect()
    rules = world.filters["lb1"].rules or ()
    for hook in ("input", "output"):
        addresses = [match.split()[-1] for rule_hook, match in rules if rule_hook == hook]
        assert addresses == [node.address for node in world.nodes]

    fault.heal()
    assert (fault.in_effect(), fault.is_gone()) == (False, True)


def test_cut_is_refused_if_it_would_also_stop_vrrp(world: World) -> None:
    holder, standby = world.balancers
    on_broker_host = replace(standby, address=world.nodes[0].address)

    with pytest.raises(FaultNotInjected):
        vip.brokers_unreachable(holder, replace(world.vip, balancers=(holder, on_broker_host)), world.cluster)
