"""Groups tests by experiment, so that they can be ordered, sharded and planned together.

An *experiment* is a function that injects faults. It runs once, however many tests observe its result. Its
*companion* is another experiment that may observe the same fault (see ``scenarios.sharing``).
"""

from __future__ import annotations

import inspect
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from types import FunctionType
from typing import NamedTuple

from pytest_rmqha.plan.inputs import Inputs
from pytest_rmqha.plan.selection.code_inspection import find_faults, unwrap_function
from pytest_rmqha.plan.selection.tests import CollectedTest, Marks
from pytest_rmqha.results.runs.estimates import DEFAULT, FROM_STEPS, REQUESTED, Estimate, estimate_without_history
from pytest_rmqha.scenarios.catalogue import Scenario, Trait
from pytest_rmqha.scenarios.experiment import get_declaration

_SENTENCE_END = re.compile(r"(?<=\.) (?=[A-Z])")
"""Matches the space in ``Kill the broker. Its host stays up.``"""


class GroupKey(NamedTuple):
    """Tests with an equal key share one run of an experiment."""

    experiment: FunctionType | str
    """The function, or the node id of a test that observes none."""
    variant: str | None


@dataclass(frozen=True, eq=False)
class ExperimentGroup:
    """The tests that share an experiment, in running order.

    ``name`` is that of the experiment, or the node id of a test that uses none. ``faults`` holds names and
    descriptions. ``ticks`` is as in ``@experiment``.
    """

    name: str
    tests: tuple[CollectedTest, ...]
    estimate: Estimate
    faults: tuple[tuple[str, str], ...] = ()
    symptoms: frozenset[str] = frozenset()
    ticks: float = 0.0

    @property
    def scenarios(self) -> list[Scenario]:
        """Return the scenarios of all tests. One that several tests check is repeated."""
        scenarios: list[Scenario] = []
        for test in self.tests:
            scenarios += test.marks.scenarios
        return scenarios

    @property
    def scenario_tests(self) -> list[CollectedTest]:
        return [test for test in self.tests if test.marks.ids]

    @property
    def ordinary_tests(self) -> list[CollectedTest]:
        """Return the tests that are not scenarios. Only the groups of a plan have any."""
        return [test for test in self.tests if not test.marks.ids]

    @cached_property
    def ids(self) -> tuple[str, ...]:
        return tuple(dict.fromkeys(scenario.id for scenario in self.scenarios))

    @property
    def nodeids(self) -> tuple[str, ...]:
        return tuple(test.nodeid for test in self.tests)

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

    tests: list[CollectedTest]
    keys: dict[GroupKey, None]

    def shares_experiment_with(self, other: _GrowingGroup) -> bool:
        return any(key in self.keys for key in other.keys)


def group_by_experiment(tests: Sequence[CollectedTest]) -> list[ExperimentGroup]:
    """Group the tests by experiment and variant, in the order of each group's first test.

    A test that observes two experiments joins them into one group, which is named after the first.
    """
    growing: list[_GrowingGroup] = []
    for test in tests:
        merged = _GrowingGroup([test], dict.fromkeys(_list_keys(test)))
        overlapping = [group for group in growing if group.shares_experiment_with(merged)]
        for group in overlapping:
            growing.remove(group)
            merged = _GrowingGroup(group.tests + merged.tests, group.keys | merged.keys)
        growing.append(merged)

    position = {test: number for number, test in enumerate(tests)}
    for group in growing:
        group.tests.sort(key=lambda test: position[test])
    growing.sort(key=lambda group: position[group.tests[0]])
    return [_build_group(group.tests, tuple(group.keys)) for group in growing]


def _list_keys(test: CollectedTest) -> list[GroupKey]:
    variant = test.marks.variant
    if not test.experiments:
        return [GroupKey(test.nodeid, variant)]
    return [GroupKey(experiment, variant) for experiment in test.experiments]


def _build_group(tests: list[CollectedTest], keys: tuple[GroupKey, ...]) -> ExperimentGroup:
    """Describe a group from its ``sources``: its experiments or, if it has none, its test functions."""
    sources = [experiment for experiment, _variant in keys if isinstance(experiment, FunctionType)]
    if sources:
        name = sources[0].__name__
        if variant := keys[0].variant:  # all keys of a group have the same one
            name += f" [{variant}]"
    else:
        functions = [unwrap_function(test.function) for test in tests]
        sources = [function for function in functions if function is not None]
        name = tests[0].nodeid

    symptoms: set[str] = set()
    for source in sources:
        symptoms.update(get_declaration(source).symptoms)
    # A check of the healthy stack may follow a finding up with a fault. It must still run before the other faults.
    checks_healthy_stack = len(sources) > 1 and all(test.marks.has(Trait.NO_FAULT) for test in tests)
    return ExperimentGroup(
        name=name,
        tests=tuple(tests),
        estimate=_estimate(tests[0], sources),
        faults=_describe_faults(tests[0], sources[:1] if checks_healthy_stack else sources),
        symptoms=frozenset(symptoms),
        ticks=sum(get_declaration(source).ticks for source in sources),
    )


def estimate_from_options(marks: Marks, inputs: Inputs) -> Estimate | None:
    """Return the duration of a campaign, an upgrade or a rollout. Return None if the options do not decide it."""
    minutes = inputs.settings.campaign or inputs.settings.shrink
    if marks.schedule_option and minutes:
        return Estimate(60 * minutes, REQUESTED)
    if marks.has(Trait.REHEARSAL) and inputs.upgrade_seconds:
        return Estimate(sum(inputs.upgrade_seconds.values()), FROM_STEPS)
    if "rollout" in marks.requires and inputs.rollout.seconds:
        return Estimate(inputs.rollout.seconds, FROM_STEPS)
    return None


def _estimate(test: CollectedTest, sources: Sequence[FunctionType]) -> Estimate:
    if test.requested_duration is not None:
        return test.requested_duration
    marks = test.marks
    declared = get_declaration(sources[0]).get_seconds(marks.variant) if sources else None
    if declared is None and not marks.ids and not test.uses_stack:
        return Estimate(0, DEFAULT)
    return estimate_without_history(declared, marks.profile)


def _describe_faults(test: CollectedTest, sources: Sequence[FunctionType]) -> tuple[tuple[str, str], ...]:
    if option := test.marks.schedule_option:
        return ((option, "Inject the faults of the schedules."),)
    faults = []
    for source in sources:
        faults += [(fault.__name__, _summarise(fault)) for fault in find_faults(source)]
    return tuple(dict.fromkeys(faults))


def _summarise(function: FunctionType) -> str:
    """Return the first sentence of the docstring, as plain text. The rest is for those who call the function."""
    docstring = inspect.getdoc(function) or ""
    first_paragraph, _, _ = docstring.partition("\n\n")
    text = " ".join(first_paragraph.split()).replace("``", "")
    return _SENTENCE_END.split(text)[0]


def find_companion_test(function: object, variant: str | None, tests: Sequence[CollectedTest]) -> CollectedTest | None:
    """Return the first of the tests that observes the companion of ``function``, if it can share that one's cluster."""
    companion = get_declaration(function).companion
    if companion is None:
        return None
    for test in tests:
        if test.marks.variant == variant and companion.experiment in test.experiments:
            return None if test.marks.fresh_cluster else test
    return None


def pair_with_companions(tests: Sequence[CollectedTest]) -> Iterator[tuple[CollectedTest, CollectedTest]]:
    """Yield each test whose fault another experiment among the tests may share, with the first test of that one."""
    for lead in tests:
        for function in (lead.function, *lead.experiments):
            if companion_test := find_companion_test(function, lead.marks.variant, tests):
                yield lead, companion_test
