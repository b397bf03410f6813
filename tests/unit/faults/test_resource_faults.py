"""A memory alarm on a fake stack: its confirmation, its heal, and the error if it persists."""

from __future__ import annotations

import dataclasses

import pytest

from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.errors import InvariantNotUpheld, NotHealed
from pytest_rmqha.faults import Fault
from pytest_rmqha.faults.chaos import Chaos
from pytest_rmqha.faults.resource import LOW_WATERMARK, memory_alarm
from tests.support.doubles.fakes import Answer, World

LIMIT = 1_000_000_000


class Broker:
    """A broker whose statistics never show its watermark or alarm. ``clears`` and ``obeys`` simulate failures."""

    def __init__(self) -> None:
        self.world = World()
        self.clears = self.obeys = True
        self.world.containers.says = self.says
        self.limit = LIMIT
        self.has_alarm = False

    def says(self, _service: str, command: tuple[str, ...]) -> Answer:
        if command[:2] == ("rabbitmqctl", "eval"):
            asks_for_alarm = "{resource_limit, memory, 'rabbit@host3'}" in command[-1]
            return Answer(out=str(self.has_alarm if asks_for_alarm else self.limit).lower())
        is_low = command[-1] == LOW_WATERMARK
        if command[0] == "rabbitmqctl" and (is_low or self.obeys):
            self.limit = int(command[-1])
            self.has_alarm = is_low or not self.clears
        return Answer()

    def fault(self) -> Fault:
        return dataclasses.replace(memory_alarm(self.world.cluster, self.world.nodes[2]), gone_within=seconds(0))


@pytest.fixture
def broker() -> Broker:
    return Broker()


def test_memory_alarm_is_seen_on_every_node_and_clears_with_the_old_limit(broker: Broker) -> None:
    fault = broker.fault()
    assert (fault.in_effect(), fault.is_gone()) == (False, True)
    with Chaos(broker.world.timeline).inject(fault):
        assert (fault.in_effect(), fault.is_gone(), fault.undone()) == (True, False, False)
    assert broker.limit == LIMIT


def test_an_alarm_that_does_not_clear_under_the_old_limit_is_the_stacks_failure(broker: Broker) -> None:
    broker.clears = False
    with (
        pytest.raises(InvariantNotUpheld, match=r"memory alarm on rmq3"),
        Chaos(broker.world.timeline).inject(broker.fault()),
    ):
        pass


@pytest.mark.parametrize("has_limit", [True, False])
def test_limit_that_was_not_restored_is_a_harness_error(broker: Broker, has_limit: bool) -> None:
    broker.obeys = False
    with pytest.raises(NotHealed), Chaos(broker.world.timeline).inject(broker.fault()):
        if not has_limit:
            broker.limit = "undefined"
