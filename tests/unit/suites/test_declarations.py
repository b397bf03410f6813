"""Every shipped test declares its experiments and faults, and the declarations agree with its code."""

from __future__ import annotations

import dis
import importlib
import inspect
from collections import defaultdict
from collections.abc import Iterator
from functools import cache
from itertools import product
from types import FunctionType, SimpleNamespace
from unittest.mock import Mock

import pytest

from pytest_rmqha.plan.selection import code_inspection
from pytest_rmqha.plan.selection.code_inspection import (
    find_experiments,
    find_faults,
    search_experiments,
    search_faults,
)
from pytest_rmqha.scenarios.catalogue import CATALOGUE, PROMISE, Trait, find_ids
from pytest_rmqha.scenarios.experiment import get_declaration, get_observed
from tests.mutation.scenarios import SUITES

HELPERS_IN_PACKAGE = (
    "pytest_rmqha.application.aimed_faults",
    "pytest_rmqha.campaign.runner",
    "pytest_rmqha.campaign.schedule_under_load",
    "pytest_rmqha.probes.",
    "pytest_rmqha.rollout.",
    "pytest_rmqha.scenarios.user_queues.",
    "pytest_rmqha.upgrade.rehearsal.",
)


@pytest.fixture(autouse=True)
def _search_helpers_in_package(monkeypatch):
    """Let the search enter the parts of the package that take steps for an experiment, and so may inject faults."""
    is_in_package = code_inspection._is_in_package
    monkeypatch.setattr(
        code_inspection,
        "_is_in_package",
        lambda function: is_in_package(function) and not function.__module__.startswith(HELPERS_IN_PACKAGE),
    )
    monkeypatch.setattr(code_inspection, "_takes_only_stage", lambda _function: False)  # none is an experiment


@pytest.fixture(autouse=True)
def _search_late_imports(monkeypatch):
    """Let the search see what a function imports when it runs, as the scenarios of a feature do."""
    read_scope = code_inspection._read_scope
    monkeypatch.setattr(code_inspection, "_read_scope", lambda function: read_scope(function) | read_imports(function))


@cache
def read_imports(function: FunctionType) -> dict[str, object]:
    """Return the names that the function's own body imports."""
    if not function.__module__.startswith("suites."):
        return {}
    names = {}
    for instruction in dis.get_instructions(function):
        if instruction.opname == "IMPORT_NAME":
            module = instruction.argval
        elif instruction.opname == "IMPORT_FROM":
            name = instruction.argval
            names[name] = getattr(__import__(module, fromlist=[name]), name)
    return names


@pytest.fixture
def shipped_tests() -> list[pytest.Function]:
    tests = []
    for file in sorted(SUITES.glob("*/test_*.py")):
        module = importlib.import_module(f"suites.{file.parent.name}.{file.stem}")
        tests += [build_item(function) for name, function in vars(module).items() if name.startswith("test_")]
    assert len(tests) > 100
    return tests


def build_item(function: FunctionType) -> pytest.Function:
    """Return one stand-in for all the items of a test function. It has the parameters of each of them."""
    parameters = []
    for mark in getattr(function, "pytestmark", []):
        if mark.name == "parametrize":
            parameters += flatten(mark.args[1])
    return Mock(
        spec=pytest.Function,
        function=function,
        nodeid=f"{function.__module__}.py::{function.__name__}",
        fixturenames=list(inspect.signature(function).parameters),
        callspec=SimpleNamespace(params=dict(enumerate(parameters))),
    )


def flatten(value: object) -> Iterator[object]:
    contents = getattr(value, "values", value)  # pytest.param keeps them there
    if isinstance(contents, list | tuple):
        for element in contents:
            yield from flatten(element)
    else:
        yield contents


def list_experiments(test: pytest.Function) -> list[FunctionType]:
    return find_experiments(test.function, test.fixturenames, test.callspec.params.values())


def list_sources(tests: list[pytest.Function]) -> list[FunctionType]:
    """Return the experiments, and the test functions that observe none."""
    sources = []
    for test in tests:
        sources += list_experiments(test) or [test.function]
    return list(dict.fromkeys(sources))


def injects_fault(function: FunctionType) -> bool:
    """Return whether the function or one of its helpers calls ``inject``."""
    reachable = code_inspection._find_reachable(function)
    helpers = [helper for helper in reachable if not code_inspection._is_in_package(helper)]
    for caller in (function, *helpers):
        if any("inject" in code.co_names for code in code_inspection._walk_code(caller.__code__)):
            return True
    return False


def test_declared_experiments_are_those_in_the_code(shipped_tests):
    for test in shipped_tests:
        if "rmq_observe" in test.fixturenames:
            in_code = tuple(search_experiments(test.function))
            assert get_observed(test.function) == in_code, f"correct observes= on {test.nodeid}"
            assert list_experiments(test), f"{test.nodeid} requests rmq_observe, but names no experiment"


def test_promises_of_one_experiment_wait_for_the_same_timers(shipped_tests):
    """Otherwise a listed slow check would explain a wait in one of them, and not the same wait in another."""
    timers = {Trait.DEAD_BROKER, Trait.FROZEN_BROKER, Trait.FAILED_HAPROXY, Trait.DEAD_BALANCER}
    timers_by_experiment = defaultdict(dict)
    for test in shipped_tests:
        marks = [mark for mark in getattr(test.function, "pytestmark", []) if mark.name == "rmq_scenario"]
        for mark, experiment in product(marks, get_observed(test.function) or ()):
            scenario = CATALOGUE[mark.args[0]]
            if mark.kwargs.get("kind", scenario.kind) == PROMISE:
                timers_by_experiment[experiment.__name__][scenario.id] = frozenset(scenario.traits) & timers

    assert timers_by_experiment["kill_leader_node"]["K12"] == {Trait.DEAD_BROKER}
    assert [promises for promises in timers_by_experiment.values() if len(set(promises.values())) > 1] == []


@pytest.mark.parametrize(
    ("trait", "faults"),
    [
        (Trait.KILLS_BROKER, {"killed", "killed_at_once", "killed_whole", "power_cut", "power_cut_everywhere"}),
        (Trait.CUTS_NETWORK, {"isolated", "pair_cut", "one_way_cut"}),
        (Trait.DROPS_VIP, {"vrrp_dropped", "keepalived_stopped", "keepalived_killed", "haproxy_killed"}),
    ],
)
def test_fault_of_the_gate_counts_in_its_row_of_the_summary(shipped_tests, trait, faults):
    """Otherwise the row could pass while that fault has failed. The tests of an experiment share a row."""
    ids_by_source = defaultdict(set)
    for test in shipped_tests:
        marks = [*getattr(test.function, "pytestmark", []), *list_module_marks(test.function)]
        if not any(mark.name == "rmq_profile" for mark in marks):
            for source in list_sources([test]):
                ids_by_source[source].update(mark.args[0] for mark in marks if mark.name == "rmq_scenario")
    injecting = [source for source in ids_by_source if faults & {fault.__name__ for fault in find_faults(source)}]
    counted = find_ids(trait) | find_ids(Trait.SINGLE_BROKER)  # the restart of an only broker is no failover

    assert injecting
    assert [source.__name__ for source in injecting if ids_by_source[source].isdisjoint(counted)] == []


def list_module_marks(function: FunctionType) -> list[pytest.MarkDecorator]:
    marks = function.__globals__.get("pytestmark", [])
    return marks if isinstance(marks, list) else [marks]


def test_declared_faults_are_those_in_the_code(shipped_tests):
    for source in list_sources(shipped_tests):
        in_code = search_faults(source)
        names = ", ".join(fault.__name__ for fault in in_code)
        remedy = f"declare faults=[{names}] on {source.__module__}.{source.__name__}"
        assert get_declaration(source).faults is not None, remedy
        assert set(find_faults(source)) == set(in_code), remedy


def test_code_that_injects_a_fault_declares_one(shipped_tests):
    """The search finds only functions that are annotated to return a ``Fault``, so it could miss one too."""
    injecting = [source for source in list_sources(shipped_tests) if injects_fault(source)]

    assert len(injecting) > 50
    assert [source.__name__ for source in injecting if not find_faults(source)] == []


def test_code_of_shipped_tests_is_never_searched(shipped_tests, monkeypatch):
    searched = []

    def record_search(function):
        searched.append(function.__name__)
        return []

    monkeypatch.setattr(code_inspection, "_find_reachable", record_search)

    for source in list_sources(shipped_tests):
        find_faults(source)

    assert searched == []
