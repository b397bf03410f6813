"""The experiments and faults of a test are those that it declares, or else those that its code names."""

from __future__ import annotations

import functools
import types
from collections.abc import Callable
from typing import Any

import pytest

from pytest_rmqha.deployment.shipped import suites_folder
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.faults import node as node_faults
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.faults.node import killed
from pytest_rmqha.plan.selection.code_inspection import (
    find_experiments,
    find_faults,
    is_experiment,
    search_faults,
    unwrap_function,
)
from pytest_rmqha.plan.selection.experiments import group_by_experiment
from pytest_rmqha.plan.selection.tests import CollectedTest, Marks
from pytest_rmqha.probes.definitions.shovels import fail_over_shovels
from pytest_rmqha.scenarios.catalogue import CATALOGUE
from pytest_rmqha.scenarios.experiment import experiment, observes
from pytest_rmqha.scenarios.stage import Stage


def kill_node(stage: Stage) -> object:
    return _make_on_first_node(stage, killed)


def stop_node(stage):  # type: ignore[no-untyped-def]
    return stage.chaos.inject(node_faults.stopped(stage.cluster, stage.cluster.nodes[0]))


def _make_on_first_node(stage: Stage, make_fault: Callable[..., object]) -> object:
    return make_fault(stage.cluster, stage.cluster.nodes[0])


def check(observation: object) -> None:
    assert observation


def observe_kill(observe: Callable[..., Any]) -> Any:
    return observe(kill_node)


HERE = types.ModuleType("here")
HERE.stop_node = stop_node  # type: ignore[attr-defined]


def directly(observe):  # type: ignore[no-untyped-def]
    check(observe(kill_node))


def through_a_module(observe):  # type: ignore[no-untyped-def]
    check(observe(HERE.stop_node))


def in_a_nested_function(observe):  # type: ignore[no-untyped-def]
    check([observe(experiment) for experiment in (lambda: [kill_node])()])


def through_a_helper(observe):  # type: ignore[no-untyped-def]
    check(observe_kill(observe))


def with_both(observe):  # type: ignore[no-untyped-def]
    check((observe(stop_node), observe(kill_node)))


def by_itself(stage):  # type: ignore[no-untyped-def]
    stage.chaos.inject(killed(stage.cluster, stage.cluster.nodes[0]))


@functools.wraps(directly)
def wrapped(*args: Any) -> None:
    raise NotImplementedError


def collect(function: Callable[..., object], name: str = "", variant: str | None = None) -> CollectedTest:
    nodeid = name or function.__name__
    return CollectedTest(
        nodeid=nodeid,
        name=nodeid,
        marks=Marks(scenarios=(CATALOGUE["N1"],), variant=variant),
        function=unwrap_function(function),
        experiments=tuple(find_experiments(function)),
    )


@pytest.mark.parametrize(
    ("function", "expected"),
    [
        (directly, [kill_node]),
        (through_a_module, [stop_node]),
        (in_a_nested_function, [kill_node]),
        (through_a_helper, [kill_node]),
        (with_both, [stop_node, kill_node]),
        (wrapped, [kill_node]),
        (by_itself, []),
    ],
    ids=lambda value: getattr(value, "__name__", ""),
)
def test_an_experiment_is_found_by_the_names_in_the_code(
    function: Callable[..., object], expected: list[object]
) -> None:
    assert find_experiments(function) == expected


def test_an_experiment_that_is_a_parameter_is_found() -> None:
    assert find_experiments(by_itself, parameters=[kill_node, 3]) == [kill_node]


def own_fault(node: str) -> Fault:
    raise NotImplementedError


def with_a_fault_of_its_own(stage: Stage) -> object:
    return stage.chaos.inject(own_fault("rmq1"))


def without_a_fault(stage: Stage) -> object:
    return stage.cluster


def test_user_defined_fault_is_found_and_no_fault_is_invented() -> None:
    with_fault: Any = with_a_fault_of_its_own
    without_fault: Any = without_a_fault
    assert (find_faults(with_fault), find_faults(without_fault)) == ([own_fault], [])


def test_experiment_is_recognised_by_its_signature() -> None:
    experiments: list[Any] = [kill_node, stop_node]
    others: list[Any] = [check, observe_kill, _make_on_first_node, killed]
    assert all(map(is_experiment, experiments)) and not any(map(is_experiment, others))


def test_a_declared_function_is_an_experiment_whatever_its_signature() -> None:
    assert is_experiment(experiment()(lambda leased: None))


def test_a_shipped_helper_that_takes_the_stage_is_no_experiment() -> None:
    def of_user(stage: Any) -> None: ...

    def helper(stage: Any) -> None: ...

    helper.__code__ = helper.__code__.replace(co_filename=str(suites_folder() / "general/helpers.py"))

    assert is_experiment(of_user)
    assert not is_experiment(helper)


def test_faults_are_found_through_helpers_and_modules() -> None:
    experiments: list[Any] = [kill_node, stop_node]
    assert [find_faults(experiment) for experiment in experiments] == [[killed], [node_faults.stopped]]


def test_groups_follow_the_order_of_their_first_tests() -> None:
    a, b, c = collect(directly, "a"), collect(by_itself, "b"), collect(through_a_helper, "c")
    groups = group_by_experiment([a, b, c])
    assert [(experiment.name, experiment.nodeids) for experiment in groups] == [
        ("kill_node", ("a", "c")),
        ("b", ("b",)),
    ]
    assert [name for name, _ in groups[0].faults] == ["killed"]
    assert [name for name, _ in groups[1].faults] == ["killed"]


def _cut_in_two() -> Fault:
    """Stops a broker with ``stop_app``, and starts it
    again. The probe asks a peer.

    More than a plan tells.
    """
    raise NotImplementedError


def test_fault_description_is_its_whole_first_sentence() -> None:
    def injects_fault() -> object:
        return _cut_in_two()

    assert [experiment.faults for experiment in group_by_experiment([collect(injects_fault)])] == [
        (("_cut_in_two", "Stops a broker with stop_app, and starts it again."),)
    ]


def test_observing_two_experiments_joins_their_groups() -> None:
    groups = group_by_experiment([collect(directly, "a"), collect(through_a_module, "b"), collect(with_both, "c")])
    assert [experiment.nodeids for experiment in groups] == [("a", "b", "c")]


def test_each_variant_is_an_experiment_of_its_own() -> None:
    groups = group_by_experiment([collect(directly, "a"), collect(directly, "b", variant="autoheal")])
    assert [experiment.name for experiment in groups] == ["kill_node", "kill_node [autoheal]"]


def test_a_declared_experiment_replaces_the_search_of_the_code() -> None:
    @observes(stop_node)
    def declared() -> object:
        return kill_node

    assert find_experiments(declared) == [stop_node]


def test_declared_faults_replace_the_search_of_the_code() -> None:
    @experiment(faults=[node_faults.stopped])
    def declares_another_fault(stage: Stage) -> object:
        return killed

    @experiment(faults=[])
    def declares_no_fault(stage: Stage) -> object:
        return killed

    assert find_faults(declares_another_fault) == [node_faults.stopped]
    assert find_faults(declares_no_fault) == []


@pytest.mark.parametrize(("fixtures", "expected"), [((), []), (("rmq_observe",), [kill_node])])
def test_test_with_declared_faults_is_searched_only_if_it_observes(fixtures, expected) -> None:
    test = experiment(faults=[])(lambda: kill_node)

    assert find_experiments(test, fixtures) == expected


def test_fault_that_is_not_a_function_is_refused() -> None:
    with pytest.raises(UserInputError, match=r"'killed'.*faults=\[killed\]"):
        experiment(faults=["killed"])


def test_fault_that_a_probe_injects_is_found():
    def users_test(rmq_stage):
        fail_over_shovels(rmq_stage, None, may_kill=True)

    assert [fault.__name__ for fault in search_faults(users_test)] == ["killed"]
