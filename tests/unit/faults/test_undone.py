"""If a fault is undone and the stack does not recover, the stack has failed, not the harness."""

from __future__ import annotations

import dataclasses

import pytest

from pytest_rmqha.base.timeline import Timeline
from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.errors import FaultNotInjected, InvariantNotUpheld, NotHealed, StopPending, ToolFailed
from pytest_rmqha.faults import Fault, vip
from pytest_rmqha.faults.chaos import Chaos
from pytest_rmqha.faults.cluster import killed_whole, stopped_whole
from pytest_rmqha.faults.combine import together
from pytest_rmqha.faults.network import narrowed, slowed
from tests.support.doubles.fakes import World


class Broken:
    """A stack that never comes back."""

    def __init__(self) -> None:
        self.undone: bool | None = True
        self.injected, self.heals = 0, 0

    def inject(self) -> None:
        self.injected += 1

    def heal(self) -> None:
        self.heals += 1

    def is_undone(self) -> bool:
        if self.undone is None:
            raise ToolFailed("no answer")
        return self.undone

    def fault(self) -> Fault:
        return Fault(
            title="cut",
            inject=self.inject,
            heal=self.heal,
            in_effect=lambda: self.injected > 0,
            is_gone=lambda: False,
            gone_within=seconds(0),
            undone=self.is_undone,
            measures=("healed partition",),
        )


def test_failed_recovery_fails_the_stack_and_leaves_nothing_to_heal() -> None:
    broken, chaos = Broken(), Chaos(Timeline())

    with (
        pytest.raises(InvariantNotUpheld, match="did not recover") as raised,
        chaos.inject(broken.fault()),
    ):
        pass

    assert raised.value.symptoms == ("healed partition",)
    chaos.heal_all()
    assert (broken.heals, chaos.active, chaos.unhealed) == (1, (), [])


@pytest.mark.parametrize("undone", [False, None])
def test_fault_whose_undo_is_not_confirmed_raises_not_healed(undone: bool | None) -> None:
    broken, chaos = Broken(), Chaos(Timeline())
    broken.undone = undone

    with pytest.raises(NotHealed), chaos.inject(broken.fault()):
        pass

    assert chaos.active


def test_stack_is_not_blamed_while_a_server_is_still_stopping_its_broker() -> None:
    def stop() -> None:
        raise StopPending("the broker is still stopping")

    chaos = Chaos(Timeline())
    fault = dataclasses.replace(Broken().fault(), inject=stop)

    with pytest.raises(FaultNotInjected, match="still stopping"), chaos.inject(fault):
        pass

    with pytest.raises(NotHealed):
        chaos.heal_all()


def test_failed_recovery_outweighs_any_other_failure_of_the_injection() -> None:
    def interrupt_boot() -> None:
        raise ToolFailed("the broker did not reach the next stage of its boot")

    fault = dataclasses.replace(Broken().fault(), inject=interrupt_boot)

    with pytest.raises(InvariantNotUpheld, match="did not recover"), Chaos(Timeline()).inject(fault):
        pass


def test_error_of_the_scenario_takes_precedence() -> None:
    chaos = Chaos(Timeline())

    with pytest.raises(ValueError, match="own") as caught, chaos.inject(Broken().fault()):
        raise ValueError("own")

    assert "did not recover" in caught.value.__notes__[0]


def test_stack_failure_raised_by_a_heal_stays_a_stack_failure() -> None:
    def refuse_join() -> None:
        raise InvariantNotUpheld("join_cluster was refused")

    chaos, fault = Chaos(Timeline()), dataclasses.replace(Broken().fault(), heal=refuse_join)

    with pytest.raises(InvariantNotUpheld, match="join_cluster was refused"), chaos.inject(fault):
        pass

    assert chaos.unhealed == [fault], "what was not healed is still there"


def test_error_in_the_undo_probe_hides_no_failure() -> None:
    def broken() -> bool:
        raise KeyError("disk_free_limit")

    fault = dataclasses.replace(Broken().fault(), undone=broken)

    with (
        pytest.raises(NotHealed, match=r"timed out after .* s waiting for recovery from the fault “cut”"),
        Chaos(Timeline()).inject(fault),
    ):
        pass


def test_fault_is_undone_once_the_harness_has_reverted_its_action() -> None:
    world = World()
    node, balancer, link = world.nodes[0], world.balancers[0], world.links.all[0]
    links = world.links.around(node)
    for fault in (
        killed_whole(world.cluster),
        stopped_whole(world.cluster, stop=world.nodes, start=world.nodes),
        slowed(world.cluster, links, milliseconds=200),
        narrowed(world.cluster, links, kilobytes_per_second=10),
        vip.vrrp_dropped(balancer, world.vip),
        together(killed_whole(world.cluster), slowed(world.cluster, links, milliseconds=5)),
    ):
        assert fault.undone(), fault

    world.containers.kill(node.service)
    assert not killed_whole(world.cluster).undone()
    assert not together(slowed(world.cluster, links, milliseconds=5), killed_whole(world.cluster)).undone()
    link.delay(5)
    assert not slowed(world.cluster, (link,), milliseconds=5).undone()
    balancer.filter.drop([("input", "tcp")])
    assert not vip.vrrp_dropped(balancer, world.vip).undone()


def test_boot_failure_is_noticed_although_an_earlier_broker_answers(monkeypatch) -> None:
    world = World()
    fault = killed_whole(world.cluster)
    world.containers.kill(world.nodes[1].service)
    monkeypatch.setattr(type(world.nodes[0]), "running_peers", lambda node: frozenset({node.name}))
    last_line = "start-broker: the broker ended with 1 by itself; giving up after 0 restarts"
    monkeypatch.setattr(world.containers, "logs", lambda *_, **__: last_line, raising=False)

    with pytest.raises(InvariantNotUpheld, match=f"{world.nodes[1]} failed to boot and stayed down"):
        fault.is_gone()


def test_permanent_boot_failure_fails_the_scenario_at_once(monkeypatch) -> None:
    world = World()
    fault = killed_whole(world.cluster)
    world.containers.kill(world.nodes[1].service)
    world.nodes[1].api.refuses = True
    monkeypatch.setattr(world.containers, "logs", lambda *_, **__: "Killed", raising=False)
    assert not fault.is_gone()

    last_line = "start-broker: the broker ended with 1 by itself; giving up after 0 restarts"
    monkeypatch.setattr(world.containers, "logs", lambda *_, **__: last_line)
    with pytest.raises(InvariantNotUpheld, match=f"{world.nodes[1]} failed to boot and stayed down"):
        fault.is_gone()
