"""The audit of the logs accepts what the scenario's faults are known to cause, and nothing else."""

from dataclasses import replace

import pytest

from pytest_rmqha.errors import FaultNotInjected, InvariantNotUpheld, ToolFailed
from pytest_rmqha.faults.cluster import stopped_whole
from pytest_rmqha.faults.combine import in_turn, together
from pytest_rmqha.faults.node import app_stopped, frozen, killed
from pytest_rmqha.model.allowed_logs import BOOT_RACE
from tests.support.doubles.fakes import FakeClient, FakeStack, World
from tests.support.leases import open_lease

EXIT = "start-broker: the broker ended with 1 by itself\n"
RACE = "Error during startup: {error,{incompatible_feature_flags,x}}\n" + EXIT


def restart_cluster(log, **changes):
    stack = FakeStack(World(), FakeClient())
    with open_lease(stack) as stage:
        nodes = stage.cluster.nodes
        stack.logged["rmq1"] = ("broker", log)
        with stage.chaos.inject(replace(stopped_whole(stage.cluster, stop=nodes, start=nodes), **changes)):
            pass
    return stack


def test_race_of_the_boot_is_accepted_only_in_the_lease_of_the_restart():
    stack = restart_cluster(RACE)

    with pytest.raises(InvariantNotUpheld, match="unexpected log messages"), open_lease(stack):
        pass


@pytest.mark.parametrize("log", [EXIT, RACE + RACE], ids=["unknown cause", "twice"])
def test_other_failed_boots_are_reported(log):
    with pytest.raises(InvariantNotUpheld, match="unexpected log messages"):
        restart_cluster(log)


def test_race_after_a_partial_injection_is_no_failure_of_the_stack():
    def inject():
        raise ToolFailed("the second broker could not be stopped")

    with pytest.raises(FaultNotInjected):
        restart_cluster(RACE, inject=inject)


@pytest.mark.parametrize("combine", [together, in_turn])
def test_combined_fault_allows_what_its_parts_do(combine):
    cluster = World().cluster
    first, second, third = cluster.nodes

    assert combine(frozen(cluster, first), app_stopped(cluster, second)).allowed_logs == ()
    assert combine(frozen(cluster, first), killed(cluster, second), killed(cluster, third)).allowed_logs == (BOOT_RACE,)


def test_crash_is_reported_without_advice_for_authors():
    with pytest.raises(InvariantNotUpheld) as raised:
        restart_cluster(EXIT)

    assert "rmq_allows_log" not in str(raised.value)
