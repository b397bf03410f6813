"""Only messages that a fault could have destroyed count as at risk, and a scenario that needs some has to have them."""

import pytest

from pytest_rmqha.checkers.messages.delivery import AT_RISK
from pytest_rmqha.client.ledger import Ledger
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.execution.experiments.measurement import measure
from pytest_rmqha.execution.experiments.observation import Observed
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.model.findings.verdict import Outcome
from tests.support.doubles.fakes import FakeClient, FakeStack, World
from tests.support.leases import open_lease


@pytest.fixture
def stack():
    return FakeStack(World(), FakeClient())


def make_fault(target, *, on_injection=lambda: None, stops_cluster=False):
    struck = []

    def inject():
        on_injection()
        struck.append(target)

    return Fault(
        title=f"{target} struck",
        inject=inject,
        heal=struck.clear,
        in_effect=lambda: bool(struck),
        is_gone=lambda: not struck,
        targets=(target,),
        stops_cluster=stops_cluster,
    )


def confirm(stream, count):
    for _ in range(count):
        stream.confirm(stream.attempt())


def run(stack, target, *, waiting=7, during_injection=0, lost=0, is_required=True, stops_cluster=False):
    """Strike ``target`` while messages wait in a queue of rmq1, and deliver them afterwards. Return the stage."""
    with open_lease(stack) as stage:
        queue = stage.cluster.declare("q", home=stage.cluster.nodes[0])
        workload = stage.workload(queue, holds=lambda _queues: False)
        workload.prepare()
        if is_required:
            workload.require_messages_at_risk()
        workload.publish(queue, stream="s", limit=100)
        stream = stack.wire.ledger.streams["s"]
        confirm(stream, 3 + waiting)
        for number in range(3):
            stream.deliver(number, False)

        fault = make_fault(target, on_injection=lambda: confirm(stream, during_injection), stops_cluster=stops_cluster)
        with stage.chaos.inject(fault):
            confirm(stream, 5)

        for number in range(3, stream.attempted - lost):
            stream.deliver(number, False)
        workload.collect()
    return stage


def list_outcomes(stage):
    return [(verdict.checker, verdict.outcome) for verdict in stage.lease.safety]


@pytest.mark.parametrize("target", ["rmq1", "lb1"])
def test_messages_that_wait_when_the_leader_or_the_entry_point_is_struck_are_at_risk(stack, target):
    stage = run(stack, target, during_injection=2)

    assert measure(Observed.of(stage, None, None)).at_risk == 7
    assert not stage.lease.safety


def test_messages_that_are_confirmed_while_the_brokers_stop_in_turn_are_at_risk(stack):
    stage = run(stack, "rmq3", during_injection=2, stops_cluster=True)

    assert stage.history.at_risk == 9


@pytest.mark.parametrize(("target", "waiting"), [("rmq1", 0), ("rmq2", 7)], ids=["empty queue", "led elsewhere"])
def test_fault_with_nothing_to_destroy_is_undecided(stack, target, waiting):
    stage = run(stack, target, waiting=waiting)

    assert stage.history.at_risk == 0
    assert list_outcomes(stage) == [(AT_RISK, Outcome.UNDECIDED)]


def test_loss_fails_although_nothing_was_at_risk(stack):
    stage = run(stack, "rmq1", waiting=0, lost=1)

    assert ("nothing_confirmed_is_lost", Outcome.BROKEN) in list_outcomes(stage)


def test_count_that_cannot_be_read_is_undecided(stack):
    stack.wire.fails["unacknowledged"] = ToolFailed("no answer")

    stage = run(stack, "rmq1")

    assert stage.history.at_risk is None
    assert list_outcomes(stage) == [(AT_RISK, Outcome.UNDECIDED)]


def test_scenario_that_does_not_ask_for_messages_at_risk_keeps_its_result(stack):
    assert not run(stack, "rmq1", waiting=0, is_required=False).lease.safety


def test_held_messages_are_at_risk_until_they_are_acknowledged_and_unconfirmed_ones_never():
    ledger = Ledger()
    stream = ledger.stream("s", "q")
    confirm(stream, 3)
    unconfirmed = stream.attempt()
    for number in (0, 1, unconfirmed):
        ledger.arrive("s", number, False, b"")
        ledger.hold("s", number, "holder")

    assert ledger.describe_unacknowledged() == {"s": {"queue": "q", "count": 3}}
    ledger.acknowledge_held("holder")
    assert ledger.describe_unacknowledged() == {"s": {"queue": "q", "count": 1}}
