"""The stage takes its time limits from the fault that has taken effect."""

from dataclasses import replace

import pytest

from pytest_rmqha.checkers.verdict import recording
from pytest_rmqha.errors import HarnessError, NoVerdict
from pytest_rmqha.faults import cluster, network, node, vip
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.model import objectives
from pytest_rmqha.workload.history import History
from tests.support.doubles.fakes import World
from tests.support.stages import make_stage

FAULTS = {
    "killed": (lambda world: node.killed(world.cluster, world.nodes[0]), objectives.BROKER_KILL),
    "frozen": (lambda world: node.frozen(world.cluster, world.nodes[0]), objectives.BROKER_FREEZE),
    "all killed": (lambda world: cluster.killed_whole(world.cluster), objectives.COLD_START),
    "minority killed": (lambda world: cluster.killed_at_once(world.cluster, world.nodes[:1]), objectives.BROKER_KILL),
    "cut": (lambda world: network.isolated(world.cluster, world.links, world.nodes[0]), objectives.CLEAN_PARTITION),
    "silent cut": (
        lambda world: network.isolated(world.cluster, world.links, world.nodes[0], silently=True),
        objectives.SILENT_PARTITION,
    ),
    "balancer killed": (lambda world: vip.host_killed(world.balancers[0], world.vip), objectives.BALANCER_FAILOVER),
    "handover": (lambda world: vip.keepalived_stopped(world.balancers[0], world.vip), objectives.BALANCER_HANDOVER),
}


def strike(stage, situation):
    """Inject and heal a fault that has no effect but that on its own probes."""
    struck = []
    fault = Fault(
        title=f"a fault of {situation or 'no situation'}",
        inject=lambda: struck.append(True),
        heal=struck.clear,
        in_effect=lambda: bool(struck),
        is_gone=lambda: not struck,
    )
    with stage.chaos.inject(replace(fault, situation=situation)):
        pass


def list_checks(stage, **options):
    """Return the names of the checks of the service, which state their limits."""
    with recording() as verdicts, pytest.raises(NoVerdict):  # the history has no evidence
        stage.verify_service(History(streams=()), **options)
    return [verdict.checker for verdict in verdicts]


@pytest.mark.parametrize(("make_fault", "situation"), FAULTS.values(), ids=FAULTS.keys())
def test_fault_names_its_situation(make_fault, situation):
    assert make_fault(World()).situation == situation


@pytest.mark.parametrize(("situation", "limit"), [(objectives.BROKER_KILL, 15), (objectives.COLD_START, 120)])
def test_the_fault_decides_how_long_publishers_may_wait(situation, limit):
    stage = make_stage()
    strike(stage, situation)

    assert stage.limit("publishing").seconds == limit
    assert {"nothing_confirmed_is_lost", f"publishing_stalls_for_at_most({limit} s)"} <= set(list_checks(stage))


def test_stated_situation_and_limit_replace_those_of_the_fault():
    stage = make_stage(stated_limits={"connecting": 3})
    strike(stage, objectives.COLD_START)

    checks = list_checks(stage, situation=objectives.BROKER_KILL, every_connection=True)

    assert {"publishing_stalls_for_at_most(15 s)", "new_connections_are_served_within(3 s)"} <= set(checks)


@pytest.mark.parametrize(
    "situations",
    [[], [""], [objectives.BROKER_KILL, ""], [objectives.BROKER_KILL, objectives.COLD_START]],
    ids=["no fault", "unnamed", "one unnamed", "two situations"],
)
def test_no_limit_is_guessed(situations):
    stage = make_stage()
    for situation in situations:
        strike(stage, situation)

    with pytest.raises(HarnessError):
        stage.verify_service(History(streams=()))
