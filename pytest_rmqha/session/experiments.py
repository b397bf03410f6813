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

import pytest

from pytest_rmqha.config.source.shipped import suites_folder
from pytest_rmqha.experiment import Declaration, get_declaration
from pytest_rmqha.runs.estimates import REQUESTED, Estimate, estimate_without_history
from pytest_rmqha.session.markers import MARKS
from pytest_rmqha.session.stash import SETTINGS

GroupKey = tuple[FunctionType | str, str | None]


@dataclass(frozen=True)
class ExperimentGroup:
    """The tests that share an experiment, in running order.

    ``name`` is that of the experiment, or the node id of a test that uses none. ``faults`` holds names and descriptions.
    """

    name: str
    items: tuple[pytest.Item, ...]
    estimate: Estimate
    faults: tuple[tuple[str, str], ...] = ()
    symptoms: frozenset[str] = frozenset()

    @property
    def ids(self) -> tuple[str, ...]:
        return tuple(dict.fromkeys(name for item in self.items for name in item.stash[MARKS].ids))

    @property
    def nodeids(self) -> tuple[str, ...]:
        return tuple(item.nodeid for item in self.items)

    @property
    def turn(self) -> int:
        """The earliest chapter with which one of its scenarios runs."""
        return min(scenario.turn for item in self.items for scenario in item.stash[MARKS].scenarios)


def group_by_experiment(items: Sequence[pytest.Item]) -> list[ExperimentGroup]:
    """Group the items by experiment and variant, in the order of each group's first item.

    A test that observes two experiments joins them into one group, which is named after the first.
    """
    groups: list[tuple[list[pytest.Item], dict[GroupKey, None]]] = []
    for item in items:
        variant = item.stash[MARKS].variant
        keys: dict[GroupKey, None] = dict.fromkeys(
            (experiment, variant) for experiment in (find_experiments(item) or (item.nodeid,))
        )
        merged: list[pytest.Item] = []
        for group in [group for group in groups if group[1].keys() & keys.keys()]:
            groups.remove(group)
            merged, keys = merged + group[0], {**group[1], **keys}
        groups.append(([*merged, item], keys))
    position = {item: number for number, item in enumerate(items)}
    found = [_build_group(sorted(group, key=position.__getitem__), tuple(keys)) for group, keys in groups]
    return sorted(found, key=lambda experiment: position[experiment.items[0]])


def _build_group(items: list[pytest.Item], keys: tuple[GroupKey, ...]) -> ExperimentGroup:
    experiments = [(experiment, variant) for experiment, variant in keys if isinstance(experiment, FunctionType)]
    sources = [experiment for experiment, _ in experiments] or [
        function for item in items if (function := _get_test_function(item)) is not None
    ]
    faults = dict.fromkeys((fault.__name__, _summarise(fault)) for source in sources for fault in find_faults(source))
    name = items[0].nodeid
    if experiments:
        first, variant = experiments[0]
        name = f"{first.__name__} [{variant}]" if variant else first.__name__
    marks = items[0].stash[MARKS]
    declared = get_declaration(sources[0]).get_seconds(marks.variant) if sources else None
    estimate = estimate_without_history(declared, marks.profile)
    if option := next((name for name in ("campaign", "replay") if name in marks.requires), None):
        settings = items[0].config.stash[SETTINGS]
        if minutes := settings.campaign or settings.shrink:
            estimate = Estimate(60 * minutes, REQUESTED)
        faults = {(f"--rmq-{option}", "The faults of its schedules."): None}
    symptoms = frozenset(symptom for source in sources for symptom in get_declaration(source).symptoms)
    return ExperimentGroup(name, tuple(items), estimate, tuple(faults), symptoms)


def find_experiments(item: pytest.Item) -> list[FunctionType]:
    """Return the experiments that a test may observe, in the order in which its code names them."""
    function = _get_test_function(item)
    fixtures = {*getattr(item, "fixturenames", ())}
    # A test with a lease of its own observes nothing. The functions to which it passes its stage are helpers.
    if function is None or ("rmq_stage" in fixtures and "rmq_observe" not in fixtures):
        return []
    given = getattr(getattr(item, "callspec", None), "params", {}).values()
    named = [*_find_reachable(function), *(value for value in given if isinstance(value, FunctionType))]
    return list(dict.fromkeys(experiment for experiment in named if is_experiment(experiment)))


def find_faults(function: FunctionType) -> list[FunctionType]:
    """Return the ``Fault`` factories that a function uses, directly or through helpers outside this package."""
    return [found for found in _find_reachable(function) if _returns_fault(found)]


@cache  # called about thirty times per function in a session
def is_experiment(function: FunctionType) -> bool:
    """Return whether a function other than a test has ``@experiment``. Only a user's experiment may lack it."""
    if function.__name__.startswith("test") or _is_in_package(function):
        return False
    if any(isinstance(value, Declaration) for value in vars(function).values()):
        return True
    return not Path(function.__code__.co_filename).is_relative_to(suites_folder()) and _takes_only_stage(function)


def _takes_only_stage(function: FunctionType) -> bool:
    """Return whether a function is public, and its only required parameter is named ``stage`` or is a ``Stage``."""
    try:
        parameters = list(inspect.signature(function).parameters.values())
    except (TypeError, ValueError):
        return False
    needed = [p for p in parameters if p.default is p.empty and p.kind in (p.POSITIONAL_ONLY, p.POSITIONAL_OR_KEYWORD)]
    if len(needed) != 1 or function.__name__.startswith("_"):
        return False
    return needed[0].name == "stage" or _get_type_name(needed[0].annotation) == "Stage"


def _get_type_name(annotation: object) -> str:
    name = annotation if isinstance(annotation, str) else getattr(annotation, "__name__", "")
    return name.rpartition(".")[2]


def _get_test_function(item: pytest.Item) -> FunctionType | None:
    found = inspect.unwrap(getattr(item, "function", None) or (lambda: None))
    return found if isinstance(found, FunctionType) and isinstance(item, pytest.Function) else None


def _find_reachable(start: FunctionType) -> list[FunctionType]:
    """Return the functions that ``start`` names, directly or through helpers. Experiments are not entered."""
    found: dict[FunctionType, None] = {}
    waiting = [start]
    while waiting:
        for function in _find_named(waiting.pop(0)):
            is_new = function not in found and function is not start
            found.setdefault(function)
            if is_new and not _is_in_package(function) and not is_experiment(function):
                waiting.append(function)
    return list(found)


def _find_named(function: FunctionType) -> Iterator[FunctionType]:
    """Yield the plain functions that a function's code names. ``module.name`` is followed by one step."""
    names = list(dict.fromkeys(name for code in _walk_code(function.__code__) for name in code.co_names))
    known = dict(function.__globals__)
    for name, cell in zip(function.__code__.co_freevars, function.__closure__ or (), strict=True):
        with contextlib.suppress(ValueError):  # not set yet
            known[name] = cell.cell_contents
    values = [known[name] for name in [*names, *function.__code__.co_freevars] if name in known]
    modules = [value for value in values if isinstance(value, ModuleType)]
    values += [vars(module)[name] for module in modules for name in names if name in vars(module)]
    for value in values:
        plain = inspect.unwrap(value) if callable(value) else value
        if isinstance(plain, FunctionType):
            yield plain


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
    return " ".join((inspect.getdoc(function) or "").partition("\n\n")[0].split())
