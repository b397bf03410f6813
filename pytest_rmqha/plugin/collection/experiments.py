"""Groups tests by experiment, so that they can be ordered, sharded and planned together.

An *experiment* is a function that injects faults. It runs once, however many tests observe its result.
"""

from __future__ import annotations

import inspect
from collections.abc import Sequence
from dataclasses import dataclass
from types import FunctionType
from typing import NamedTuple

import pytest

from pytest_rmqha.plugin.collection.code_inspection import find_experiments, find_faults, get_test_function
from pytest_rmqha.plugin.markers import MARKS
from pytest_rmqha.plugin.planning.upgrade import estimate_steps
from pytest_rmqha.plugin.stash import SETTINGS
from pytest_rmqha.results.runs.estimates import DEFAULT, FROM_STEPS, REQUESTED, Estimate, estimate_without_history
from pytest_rmqha.scenarios.catalogue import Scenario, Trait
from pytest_rmqha.scenarios.experiment import get_declaration


class GroupKey(NamedTuple):
    """Tests with an equal key share one run of an experiment."""

    experiment: FunctionType | str
    """The function, or the node id of a test that observes none."""
    variant: str | None


@dataclass(frozen=True)
class ExperimentGroup:
    """The tests that share an experiment, in running order.

    ``name`` is that of the experiment, or the node id of a test that uses none. ``faults`` holds names and
    descriptions. ``ticks`` is as in ``@experiment``.
    """

    name: str
    items: tuple[pytest.Item, ...]
    estimate: Estimate
    faults: tuple[tuple[str, str], ...] = ()
    symptoms: frozenset[str] = frozenset()
    ticks: float = 0.0

    @property
    def scenarios(self) -> list[Scenario]:
        """Return the scenarios of all tests. One that several tests check is repeated."""
        scenarios: list[Scenario] = []
        for item in self.items:
            scenarios += item.stash[MARKS].scenarios
        return scenarios

    @property
    def scenario_tests(self) -> list[pytest.Item]:
        return [item for item in self.items if item.stash[MARKS].ids]

    @property
    def ordinary_tests(self) -> list[pytest.Item]:
        """Return the tests that are not scenarios. Only the groups of a plan have any."""
        return [item for item in self.items if not item.stash[MARKS].ids]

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

    def has(self, trait: Trait) -> bool:
        """Return whether one of its scenarios has the trait."""
        return any(trait in scenario.traits for scenario in self.scenarios)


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
        functions = [get_test_function(item) for item in items]
        sources = [function for function in functions if function is not None]
        name = items[0].nodeid

    symptoms: set[str] = set()
    for source in sources:
        symptoms.update(get_declaration(source).symptoms)
    # A check of the healthy stack may follow a finding up with a fault. It must still run before the other faults.
    checks_healthy_stack = len(sources) > 1 and all(item.stash[MARKS].has(Trait.NO_FAULT) for item in items)
    return ExperimentGroup(
        name=name,
        items=tuple(items),
        estimate=_estimate(items[0], sources),
        faults=_describe_faults(items[0], sources[:1] if checks_healthy_stack else sources),
        symptoms=frozenset(symptoms),
        ticks=sum(get_declaration(source).ticks for source in sources),
    )


def _estimate(item: pytest.Item, sources: Sequence[FunctionType]) -> Estimate:
    marks = item.stash[MARKS]
    if marks.schedule_option:
        settings = item.config.stash[SETTINGS]
        minutes = settings.campaign or settings.shrink
        if minutes:
            return Estimate(60 * minutes, REQUESTED)
    if marks.has(Trait.REHEARSAL) and (steps := estimate_steps(item.config)):
        return Estimate(sum(steps.values()), FROM_STEPS)
    declared = get_declaration(sources[0]).get_seconds(marks.variant) if sources else None
    uses_stack = "rmq_stack" in getattr(item, "fixturenames", ())
    if declared is None and not marks.ids and not uses_stack:
        return Estimate(0, DEFAULT)
    return estimate_without_history(declared, marks.profile)


def _describe_faults(item: pytest.Item, sources: Sequence[FunctionType]) -> tuple[tuple[str, str], ...]:
    if option := item.stash[MARKS].schedule_option:
        return ((option, "The faults of its schedules."),)
    faults = []
    for source in sources:
        faults += [(fault.__name__, _summarise(fault)) for fault in find_faults(source)]
    return tuple(dict.fromkeys(faults))


def _summarise(function: FunctionType) -> str:
    """Return the first paragraph of the docstring; the first line alone may end mid-sentence."""
    docstring = inspect.getdoc(function) or ""
    first_paragraph, _, _ = docstring.partition("\n\n")
    return " ".join(first_paragraph.split())
