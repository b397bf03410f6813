"""Before a fault that can kill a broker, the running brokers write a plain test's quorum queues."""

from dataclasses import replace

import pytest

from pytest_rmqha.faults.chaos import Chaos
from pytest_rmqha.faults.fault import Fault, FaultKind
from pytest_rmqha.scenarios.new_queues import await_new_queues
from tests.support.doubles.fakes import Answer, FakeClock, World


class Disks:
    def __init__(self, world):
        self.code = 0
        self.searched = set()
        world.containers.says = self._answer

    def _answer(self, service, command):
        self.searched.update((service, word) for word in command if word.startswith("%2F_"))
        return Answer(code=self.code)


@pytest.fixture
def world(monkeypatch):
    world = World()
    world.has_queue("q", type="quorum", leader=world.names[0], members=world.names, online=world.names)
    world.has_queue("c", type="classic", node=world.names[0])
    monkeypatch.setattr(type(world.nodes[0]), "evaluate", lambda *_: "ok")
    return world


@pytest.fixture
def chaos(world):
    chaos = Chaos(world.timeline)
    chaos.before_injection.append(lambda fault: await_new_queues(world.cluster, chaos, fault))
    return chaos


def make_fault(kind):
    state = []
    return Fault(
        title=f"a fault of {kind}",
        inject=lambda: state.append("injected"),
        heal=state.clear,
        in_effect=lambda: bool(state),
        is_gone=lambda: not state,
        targets=("rmq3",),
        kinds=(kind,),
    )


def test_every_member_has_written_before_the_injection(world, chaos):
    disks = Disks(world)
    kill = make_fault(FaultKind.BROKER)
    before = []

    with chaos.inject(replace(kill, inject=lambda: (before.extend(disks.searched), kill.inject()))):
        pass

    assert sorted(before) == [("rmq1", "%2F_q"), ("rmq2", "%2F_q"), ("rmq3", "%2F_q")]


def test_partition_does_not_wait_and_a_kill_within_it_skips_the_isolated_broker(world, chaos):
    disks = Disks(world)

    with chaos.inject(make_fault(FaultKind.LINKS)):
        assert not disks.searched
        with chaos.inject(make_fault(FaultKind.HOST)):
            assert disks.searched == {("rmq1", "%2F_q"), ("rmq2", "%2F_q")}


def test_queue_that_is_never_found_on_disk_is_noted_and_the_fault_goes_ahead(world, chaos, monkeypatch):
    FakeClock(stride=5).hold(monkeypatch, "stack.cluster")
    Disks(world).code = 1

    with chaos.inject(make_fault(FaultKind.BROKER)):
        pass

    assert any("may not be on disk" in event.text for event in world.timeline.events)
