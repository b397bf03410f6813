"""A test's experiments are found from its code, in synthetic tests and in the shipped scenarios."""

from __future__ import annotations

import functools
import importlib
import inspect
import types
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from pytest_rmqha.faults import node as node_faults
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.faults.node import killed
from pytest_rmqha.scenarios.catalogue import CATALOGUE
from pytest_rmqha.scenarios.experiment import experiment, get_observed, observes
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.session import code_inspection
from pytest_rmqha.session.code_inspection import find_experiments, find_faults, is_experiment
from pytest_rmqha.session.experiments import group_by_experiment
from pytest_rmqha.session.markers import MARKS, Marks

SUITES = Path(__file__).resolve().parents[3] / "suites"


def the_node_is_killed(stage: Stage) -> object:
    return _through(stage, killed)


def the_node_is_stopped(stage):  # type: ignore[no-untyped-def]
    return stage.chaos.inject(node_faults.stopped(stage.cluster, stage.cluster.nodes[0]))


def _through(stage: Stage, strike: Callable[..., object]) -> object:
    return strike(stage.cluster, stage.cluster.nodes[0])


def holds(seen: object) -> None:
    assert seen


def seen_of_the_kill(observe: Callable[..., Any]) -> Any:
    return observe(the_node_is_killed)


HERE = types.ModuleType("here")
HERE.the_node_is_stopped = the_node_is_stopped  # type: ignore[attr-defined]


def directly(observe):  # type: ignore[no-untyped-def]
    holds(observe(the_node_is_killed))


def through_a_module(observe):  # type: ignore[no-untyped-def]
    holds(observe(HERE.the_node_is_stopped))


def in_a_nested_function(observe):  # type: ignore[no-untyped-def]
    holds([observe(experiment) for experiment in (lambda: [the_node_is_killed])()])


def through_a_helper(observe):  # type: ignore[no-untyped-def]
    holds(seen_of_the_kill(observe))


def with_both(observe):  # type: ignore[no-untyped-def]
    holds((observe(the_node_is_stopped), observe(the_node_is_killed)))


def by_itself(stage):  # type: ignore[no-untyped-def]
    stage.chaos.inject(killed(stage.cluster, stage.cluster.nodes[0]))


@functools.wraps(directly)
def wrapped(*args: Any) -> None:
    raise NotImplementedError


class Given:
    """A minimal stand-in for a pytest item."""

    def __init__(self, function: Callable[..., object], name: str = "", variant: str | None = None) -> None:
        self.function, self.nodeid = function, name or function.__name__
        marks = Marks(scenarios=(CATALOGUE["N1"],), variant=variant)
        self.stash = {MARKS: marks}


@pytest.fixture(autouse=True)
def given_counts_as_a_function(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(
        code_inspection, "pytest", types.SimpleNamespace(Function=(Given, pytest.Function), Item=pytest.Item)
    )


def item(function: Callable[..., object], name: str = "", variant: str | None = None) -> Any:
    return Given(function, name, variant)


@pytest.mark.parametrize(
    ("function", "asked"),
    [
        (directly, [the_node_is_killed]),
        (through_a_module, [the_node_is_stopped]),
        (in_a_nested_function, [the_node_is_killed]),
        (through_a_helper, [the_node_is_killed]),
        (with_both, [the_node_is_stopped, the_node_is_killed]),
        (wrapped, [the_node_is_killed]),
        (by_itself, []),
    ],
    ids=lambda value: getattr(value, "__name__", ""),
)
def test_an_experiment_is_found_by_the_names_in_the_code(function: Callable[..., object], asked: list[object]) -> None:
    assert find_experiments(item(function)) == asked


def test_an_experiment_that_is_a_parameter_is_found() -> None:
    one = item(by_itself)
    one.callspec = types.SimpleNamespace(params={"play": the_node_is_killed, "n": 3})
    assert find_experiments(one) == [the_node_is_killed]


def own_fault(node: str) -> Fault:
    raise NotImplementedError


def with_a_fault_of_its_own(stage: Stage) -> object:
    return stage.chaos.inject(own_fault("rmq1"))


def without_a_fault(stage: Stage) -> object:
    return stage.cluster


def test_a_suites_own_fault_counts_and_an_experiment_may_have_none() -> None:
    striking: Any = with_a_fault_of_its_own
    peaceful: Any = without_a_fault
    assert (find_faults(striking), find_faults(peaceful)) == ([own_fault], [])


def test_experiment_is_recognised_by_its_signature() -> None:
    own: list[Any] = [the_node_is_killed, the_node_is_stopped]
    others: list[Any] = [holds, seen_of_the_kill, _through, killed]
    assert all(map(is_experiment, own)) and not any(map(is_experiment, others))


def test_a_declared_function_is_an_experiment_whatever_its_signature() -> None:
    assert is_experiment(experiment()(lambda leased: None))


def test_a_shipped_helper_that_takes_the_stage_is_no_experiment(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.syspath_prepend(str(SUITES))
    assert not is_experiment(importlib.import_module("experiments.application").hold_fault)


def test_faults_are_found_through_helpers_and_modules() -> None:
    own: list[Any] = [the_node_is_killed, the_node_is_stopped]
    assert [find_faults(experiment) for experiment in own] == [[killed], [node_faults.stopped]]


def test_tests_of_one_experiment_are_together_in_the_order_of_the_first() -> None:
    a, b, c = item(directly, "a"), item(by_itself, "b"), item(through_a_helper, "c")
    groups = group_by_experiment([a, b, c])
    assert [(experiment.name, experiment.nodeids) for experiment in groups] == [
        ("the_node_is_killed", ("a", "c")),
        ("b", ("b",)),
    ]
    assert [name for name, _ in groups[0].faults] == ["killed"]
    assert [name for name, _ in groups[1].faults] == ["killed"]


def _cut_in_two() -> Fault:
    """Stops a broker, and starts it
    again.

    More than a plan tells.
    """
    raise NotImplementedError


def test_fault_description_is_its_whole_first_sentence() -> None:
    def strikes() -> object:
        return _cut_in_two()

    assert [experiment.faults for experiment in group_by_experiment([item(strikes)])] == [
        (("_cut_in_two", "Stops a broker, and starts it again."),)
    ]


def test_a_test_of_two_experiments_ties_them_together() -> None:
    groups = group_by_experiment([item(directly, "a"), item(through_a_module, "b"), item(with_both, "c")])
    assert [experiment.nodeids for experiment in groups] == [("a", "b", "c")]


def test_each_variant_is_an_experiment_of_its_own() -> None:
    groups = group_by_experiment([item(directly, "a"), item(directly, "b", variant="autoheal")])
    assert [experiment.name for experiment in groups] == ["the_node_is_killed", "the_node_is_killed [autoheal]"]


def scenarios() -> Iterator[Any]:
    """Every shipped test that takes ``observe``, with all the functions among its parameters."""
    for file in sorted(SUITES.glob("test_*.py")):
        module = importlib.import_module(file.stem)
        for name, function in vars(module).items():
            if name.startswith("test") and "rmq_observe" in inspect.signature(function).parameters:
                one = item(function)
                marks = [mark for mark in getattr(function, "pytestmark", []) if mark.name == "parametrize"]
                params = {str(n): value for mark in marks for n, value in enumerate(_flat(mark.args[1]))}
                one.callspec = types.SimpleNamespace(params=params)
                yield one


def _flat(value: Any) -> Iterator[Any]:
    inner = getattr(value, "values", value)
    if isinstance(inner, list | tuple):
        for one in inner:
            yield from _flat(one)
    else:
        yield inner


def injects(function: Any) -> bool:
    reached = [
        function,
        *(one for one in code_inspection._find_reachable(function) if not code_inspection._is_in_package(one)),
    ]
    return any("inject" in code.co_names for one in reached for code in code_inspection._walk_code(one.__code__))


def test_every_scenario_that_observes_has_its_experiment_and_its_fault(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.syspath_prepend(str(SUITES))
    own = list(scenarios())
    groups = group_by_experiment(own)

    assert len(own) > 20
    assert [one.nodeid for one in own if not find_experiments(one)] == []
    strikes = [
        experiment
        for experiment in groups
        if any(injects(asked) for item in experiment.items for asked in find_experiments(item))
    ]
    assert len(strikes) > 10
    assert [experiment.name for experiment in strikes if not experiment.faults] == []
    kill = next(experiment for experiment in groups if experiment.name == "kill_leader_node")
    assert len(kill.nodeids) >= 7


def test_a_declared_experiment_replaces_the_search_of_the_code() -> None:
    @observes(the_node_is_stopped)
    def declared() -> object:
        return the_node_is_killed

    assert find_experiments(item(declared)) == [the_node_is_stopped]


def test_every_shipped_test_declares_the_experiments_that_it_observes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.syspath_prepend(str(SUITES))
    for test in scenarios():
        in_code = tuple(filter(is_experiment, code_inspection._find_reachable(test.function)))
        assert get_observed(test.function) == in_code, f"correct @observes on {test.nodeid}"
