"""The markers for a variant and for a fresh cluster take effect on a real stack. The tests run in order."""

from __future__ import annotations

import pytest

from pytest_rmqha.backends.containers.stack import Stack
from pytest_rmqha.checkers.observed import observed
from pytest_rmqha.checkers.verdict import judge
from pytest_rmqha.scenarios.stage import Stage

pytestmark = pytest.mark.rmq_scenario("N1", kind="promise")
STARTED: dict[str, dict[str, str]] = {}


def _read_strategies(stage: Stage) -> set[str]:
    """Ask each running broker for its ``cluster_partition_handling``."""
    ask = "{ok, S} = application:get_env(rabbit, cluster_partition_handling), S."
    return {node.service_control.must(node.service, "rabbitmqctl", "eval", ask).strip() for node in stage.cluster.nodes}


def containers(stack: Stack) -> dict[str, str]:
    return {member.service: str(stack.engine.container(member.service).id) for member in stack.topology.members}


def read_start_times(stack: Stack) -> dict[str, str]:
    """Return when each member's container was last started."""
    return {
        member.service: str(stack.engine.container(member.service).attrs["State"]["StartedAt"])
        for member in stack.topology.members
    }


def test_1_the_plain_reference_pauses_a_minority(rmq_stage: Stage, rmq_stack: Stack) -> None:
    STARTED["plain"], STARTED["containers"] = read_start_times(rmq_stack), containers(rmq_stack)

    strategies = _read_strategies(rmq_stage)
    judge(observed("the strategy is the reference's", strategies == {"pause_minority"}, str(strategies)))


@pytest.mark.rmq_variant("autoheal")
def test_2_variant_is_applied_by_restarting_only_the_brokers(rmq_stage: Stage, rmq_stack: Stack) -> None:
    STARTED["variant"] = read_start_times(rmq_stack)
    restarted = {service for service, at in STARTED["variant"].items() if at != STARTED["plain"][service]}

    strategies = _read_strategies(rmq_stage)
    is_unchanged = containers(rmq_stack) == STARTED["containers"]

    judge(
        observed("the strategy is the variant's", strategies == {"autoheal"}, str(strategies)),
        observed(
            "the brokers alone were restarted", restarted == {node.service for node in rmq_stack.nodes}, str(restarted)
        ),
        observed("the containers are the same", is_unchanged, str(is_unchanged)),
    )


@pytest.mark.rmq_variant("autoheal")
def test_3_active_variant_is_not_applied_again(rmq_stage: Stage, rmq_stack: Stack) -> None:
    is_unchanged = read_start_times(rmq_stack) == STARTED["variant"]
    judge(observed("nobody was restarted", is_unchanged, str(is_unchanged)))


@pytest.mark.rmq_fresh_cluster
def test_4_fresh_cluster_has_new_containers_and_no_variant(rmq_stage: Stage, rmq_stack: Stack) -> None:
    now = containers(rmq_stack)

    old, strategies = set(now.values()) & set(STARTED["containers"].values()), _read_strategies(rmq_stage)

    judge(
        observed("every container is new", not old, f"{len(old)} of {len(now)} are old"),
        observed("the strategy is the reference's again", strategies == {"pause_minority"}, str(strategies)),
    )
