"""Finds the experiments that a test observes and the faults that they inject, by inspecting code without running it.

``observe(experiment)`` is called at run time, so no marker names the experiment. It is found among the test's
parameters and the names used by the test, its nested functions and its helpers. An experiment that is looked up
dynamically (``getattr``, a registry) is not found; such a test counts as an experiment of its own.
"""

from __future__ import annotations

import contextlib
import inspect
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from types import CodeType, FunctionType, ModuleType
from typing import NamedTuple

import pytest

from pytest_rmqha.catalogue import Scenario
from pytest_rmqha.config.source.shipped import suites_folder
from pytest_rmqha.experiment import Declaration, get_declaration
from pytest_rmqha.runs.estimates import REQUESTED, Estimate, estimate_without_history
from pytest_rmqha.session.markers import MARKS
from pytest_rmqha.session.stash import SETTINGS


class GroupKey(NamedTuple):
    """Tests with an equal key share one run of an experiment."""

    experiment: FunctionType | str
    """The function, or the node id of a test that observes none."""
    variant: str | None


@dataclass(frozen=True)
class ExperimentGroup:
    """The tests that share an experiment, in running order.

    ``name`` is that of the experiment, or the node id of a test that uses none. ``faults`` holds names and
    descriptions.
    """

    name: str
    items: tuple[pytest.Item, ...]
    estimate: Estimate
    faults: tuple[tuple[str, str], ...] = ()
    symptoms: frozenset[str] = frozenset()

    @property
    def scenarios(self) -> list[Scenario]:
        """Return the scenarios of all tests. One that several tests check is repeated."""
        scenarios: list[Scenario] = []
        for item in self.items:
            scenarios += item.stash[MARKS].scenarios
        return scenarios

    @property
    def ids(self) -> tuple[str, ...]:
        return tuple(dict.fromkeys(scenario.id for scenario in self.scenarios))

    @property
    def nodeids(self) -> tuple[str, ...]:
        return tuple(item.nodeid for item in self.items)

    @property
    def turn(self) -> int:
        """Return the earliest chapter with which one of its scenarios runs."""
        return min(scenario.turn for scenario in self.scenarios)


@dataclass(eq=False)
class _GrowingGroup:
    """The tests that are known so far to share experiments. ``keys`` is used as an ordered set."""

    items: list[pytest.Item]
    keys: dict[GroupKey, None]

    def shares_experiment_with(self, other: _GrowingGroup) -> bool:
        return any(key in self.keys for key in other.keys)


def group_by_experiment(items: Sequence[pytest.Item]) -> list[ExperimentGroup]:
    """Group the items by experiment and variant, in the order of each group's first item.

    A test that observes two experiments joins them into one group, which is named after the first.
    """
    growing: list[_GrowingGroup] = []
    for item in items:
        merged = _GrowingGroup([item], dict.fromkeys(_list_keys(item)))
        overlapping = [group for group in growing if group.shares_experiment_with(merged)]
        for group in overlapping:
            growing.remove(group)
            merged = _GrowingGroup(group.items + merged.items, group.keys | merged.keys)
        growing.append(merged)

    position = {item: number for number, item in enumerate(items)}
    for group in growing:
        group.items.sort(key=lambda item: position[item])
    growing.sort(key=lambda group: position[group.items[0]])
    return [_build_group(group.items, tuple(group.keys)) for group in growing]


def _list_keys(item: pytest.Item) -> list[GroupKey]:
    variant = item.stash[MARKS].variant
    experiments = find_experiments(item)
    if not experiments:
        return [GroupKey(item.nodeid, variant)]
    return [GroupKey(experiment, variant) for experiment in experiments]


def _build_group(items: list[pytest.Item], keys: tuple[GroupKey, ...]) -> ExperimentGroup:
    """Describe a group from its ``sources``: its experiments or, if it has none, its test functions."""
    sources = [experiment for experiment, _variant in keys if isinstance(experiment, FunctionType)]
    if sources:
        name = sources[0].__name__
        if variant := keys[0].variant:  # all keys of a group have the same one
            name += f" [{variant}]"
    else:
        functions = [_get_test_function(item) for item in items]
        sources = [function for function in functions if function is not None]
        name = items[0].nodeid

    symptoms: set[str] = set()
    for source in sources:
        symptoms.update(get_declaration(source).symptoms)
    return ExperimentGroup(
        name=name,
        items=tuple(items),
        estimate=_estimate(items[0], sources),
        faults=_describe_faults(items[0], sources),
        symptoms=frozenset(symptoms),
    )


def _estimate(item: pytest.Item, sources: Sequence[FunctionType]) -> Estimate:
    marks = item.stash[MARKS]
    if marks.schedule_option:
        settings = item.config.stash[SETTINGS]
        minutes = settings.campaign or settings.shrink
        if minutes:
            return Estimate(60 * minutes, REQUESTED)
    declared = get_declaration(sources[0]).get_seconds(marks.variant) if sources else None
    return estimate_without_history(declared, marks.profile)


def _describe_faults(item: pytest.Item, sources: Sequence[FunctionType]) -> tuple[tuple[str, str], ...]:
    if option := item.stash[MARKS].schedule_option:
        return ((option, "The faults of its schedules."),)
    faults = []
    for source in sources:
        faults += [(fault.__name__, _summarise(fault)) for fault in find_faults(source)]
    return tuple(dict.fromkeys(faults))


def find_experiments(item: pytest.Item) -> list[FunctionType]:
    """Return the experiments that a test may observe, in the order in which its code names them."""
    function = _get_test_function(item)
    fixtures = getattr(item, "fixturenames", ())
    # A test with a lease of its own observes nothing. The functions to which it passes its stage are helpers.
    has_only_own_lease = "rmq_stage" in fixtures and "rmq_observe" not in fixtures
    if function is None or has_only_own_lease:
        return []
    named = _find_reachable(function)
    if hasattr(item, "callspec"):
        named += [value for value in item.callspec.params.values() if isinstance(value, FunctionType)]
    return list(dict.fromkeys(experiment for experiment in named if is_experiment(experiment)))


def find_faults(function: FunctionType) -> list[FunctionType]:
    """Return the ``Fault`` factories that a function uses, directly or through helpers outside this package."""
    return [reached for reached in _find_reachable(function) if _returns_fault(reached)]


@cache  # called about thirty times per function in a session
def is_experiment(function: FunctionType) -> bool:
    """Return whether a function has ``@experiment``, or is a user's function that takes only the stage."""
    if function.__name__.startswith("test") or _is_in_package(function):
        return False
    is_decorated = any(isinstance(value, Declaration) for value in vars(function).values())
    if is_decorated:
        return True
    is_shipped = Path(function.__code__.co_filename).is_relative_to(suites_folder())
    return not is_shipped and _takes_only_stage(function)


def _takes_only_stage(function: FunctionType) -> bool:
    """Return whether a function is public, and its only required parameter is named ``stage`` or is a ``Stage``."""
    try:
        parameters = list(inspect.signature(function).parameters.values())
    except (TypeError, ValueError):
        return False
    kinds = (inspect.Parameter.POSITIONAL_ONLY, inspect.Parameter.POSITIONAL_OR_KEYWORD)
    positional = [parameter for parameter in parameters if parameter.kind in kinds]
    needed = [parameter for parameter in positional if parameter.default is parameter.empty]
    if len(needed) != 1 or function.__name__.startswith("_"):
        return False
    return needed[0].name == "stage" or _get_type_name(needed[0].annotation) == "Stage"


def _get_type_name(annotation: object) -> str:
    name = annotation if isinstance(annotation, str) else getattr(annotation, "__name__", "")
    return name.rpartition(".")[2]


def _get_test_function(item: pytest.Item) -> FunctionType | None:
    if not isinstance(item, pytest.Function):
        return None
    function = inspect.unwrap(item.function)
    return function if isinstance(function, FunctionType) else None


def _find_reachable(start: FunctionType) -> list[FunctionType]:
    """Return the functions that ``start`` names, directly or through helpers. Experiments are not entered."""
    reached: dict[FunctionType, None] = {}  # an ordered set
    waiting = [start]
    while waiting:
        for function in _find_named(waiting.pop(0)):
            if function in reached:
                continue
            reached[function] = None
            if function is not start and _is_helper(function):
                waiting.append(function)
    return list(reached)


def _is_helper(function: FunctionType) -> bool:
    return not _is_in_package(function) and not is_experiment(function)


def _find_named(function: FunctionType) -> Iterator[FunctionType]:
    """Yield the plain functions that a function's code names, as in ``kill(...)`` or ``faults.kill(...)``."""
    names = _list_global_and_attribute_names(function)
    closure_names = function.__code__.co_freevars
    scope = _read_scope(function)
    values = [scope[name] for name in [*names, *closure_names] if name in scope]

    # The names do not say which attribute belongs to which object, so try each of them on each module.
    modules = [value for value in values if isinstance(value, ModuleType)]
    for module in modules:
        values += [vars(module)[name] for name in names if name in vars(module)]

    for value in values:
        plain = inspect.unwrap(value) if callable(value) else value
        if isinstance(plain, FunctionType):
            yield plain


def _list_global_and_attribute_names(function: FunctionType) -> list[str]:
    """Return each such name that the function or a function nested in it uses, once."""
    names: list[str] = []
    for code in _walk_code(function.__code__):
        names += code.co_names
    return list(dict.fromkeys(names))


def _read_scope(function: FunctionType) -> dict[str, object]:
    """Return the variables that a function sees: those of its module and of its closure."""
    scope = dict(function.__globals__)
    for name, cell in zip(function.__code__.co_freevars, function.__closure__ or (), strict=True):
        with contextlib.suppress(ValueError):  # not set yet
            scope[name] = cell.cell_contents
    return scope


def _walk_code(code: CodeType) -> Iterator[CodeType]:
    yield code
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _walk_code(constant)


def _is_in_package(function: FunctionType) -> bool:
    return function.__module__.partition(".")[0] == "pytest_rmqha"


def _returns_fault(function: FunctionType) -> bool:
    is_private = _is_in_package(function) and function.__name__.startswith("_")
    return _get_type_name(function.__annotations__.get("return")) == "Fault" and not is_private


def _summarise(function: FunctionType) -> str:
    """Return the first paragraph of the docstring; the first line alone may end mid-sentence."""
    docstring = inspect.getdoc(function) or ""
    first_paragraph, _, _ = docstring.partition("\n\n")
    return " ".join(first_paragraph.split())
