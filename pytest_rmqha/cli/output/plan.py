"""The plan of a run as data, and its short form for the terminal."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum

import pytest

from pytest_rmqha.backends.choice import get_backend
from pytest_rmqha.base.text.text_layout import wrap_items
from pytest_rmqha.importers.describe import Description, describe
from pytest_rmqha.model.findings.notes import format_count
from pytest_rmqha.model.releases.scenarios import describe_test
from pytest_rmqha.plugin.collection.experiments import ExperimentGroup, group_by_experiment
from pytest_rmqha.plugin.lifecycle import ending
from pytest_rmqha.plugin.stash import CONFIGURATION, DESELECTED, SETTINGS, list_planned_tests
from pytest_rmqha.results.model import Deselected
from pytest_rmqha.scenarios.catalogue import BALANCERS, Scenario, Trait, place

NO_FAULT_PREFIX = "no fault: "
NO_FAULT = f"{NO_FAULT_PREFIX}checks of the healthy stack"


class FaultGroup(StrEnum):
    """The headings of a plan's faults, in the order in which they are shown."""

    CHECKS = "without a fault"
    MAINTENANCE = "maintenance"
    BROKERS = "brokers and queues"
    PARTITIONS = "partitions"
    WHOLE_CLUSTER = "whole cluster"
    BALANCERS = "balancers"
    CLIENTS = "clients"
    RESOURCES = "resources"
    APPLICATION = "your application"
    OWN = "your scenarios"
    ORDINARY = "your tests"


_GROUP_BY_CHAPTER = {
    1: FaultGroup.BROKERS,
    2: FaultGroup.BROKERS,
    3: FaultGroup.PARTITIONS,
    4: FaultGroup.WHOLE_CLUSTER,
    5: FaultGroup.BROKERS,
    6: FaultGroup.MAINTENANCE,
    7: FaultGroup.BALANCERS,
    8: FaultGroup.CLIENTS,
    9: FaultGroup.RESOURCES,
    10: FaultGroup.APPLICATION,
}
_GENERAL_CHAPTER = 0
"""Its promises concern every part of a stack, so their traits decide."""
_TRAITS_OF_CHECKS = frozenset({Trait.NO_FAULT, Trait.REDUNDANCY, Trait.PODS, Trait.CAPACITY, Trait.PROVEN_DEFECTS})


@dataclass(frozen=True)
class PlannedExperiment:
    """A fault in words, and the scenarios that observe it."""

    fault: str
    scenarios: tuple[Scenario, ...]
    tests: int
    seconds: float
    group: FaultGroup = FaultGroup.OWN


@dataclass(frozen=True)
class RunPlan:
    """What a run would do. The experiments are in running order, and ``seconds`` includes the start of the stack."""

    stack: Description
    series: str
    experiments: tuple[PlannedExperiment, ...]
    seconds: float
    deselected: tuple[Deselected, ...]


def build_plan(config: pytest.Config) -> RunPlan:
    """Return the plan of a session that has selected its scenarios."""
    settings = config.stash[SETTINGS]
    deselected = config.stash[DESELECTED]
    tests = list_planned_tests(config)
    groups = group_by_experiment(tests)
    estimates = ending.load_estimates(config, tests)
    experiments_per_id: Counter[str] = Counter()
    for group in groups:
        experiments_per_id.update(group.ids)

    experiments = []
    for group in groups:
        scenario = _choose_main_scenario(group, experiments_per_id)
        experiment = PlannedExperiment(
            fault=_describe_fault(group, scenario),
            group=_choose_group(scenario) if scenario else FaultGroup.ORDINARY,
            scenarios=tuple(dict.fromkeys(group.scenarios)),
            tests=len(group.items),
            seconds=estimates.of(group).seconds,
        )
        experiments.append(experiment)
    return RunPlan(
        stack=describe(get_backend(settings).apply_settings(config.stash[CONFIGURATION].deployment, settings)),
        series=settings.version,
        experiments=tuple(experiments),
        seconds=estimates.bring_up().seconds + sum(experiment.seconds for experiment in experiments),
        deselected=tuple(deselected),
    )


def _choose_main_scenario(group: ExperimentGroup, experiments_per_id: Counter[str]) -> Scenario | None:
    """Return the scenario whose words the summary of the run will use: the one that fewest experiments share."""
    candidates = [scenario for scenario in group.scenarios if scenario.situation] or group.scenarios
    return min(candidates, key=lambda scenario: (experiments_per_id[scenario.id], place(scenario.id)), default=None)


def _describe_fault(group: ExperimentGroup, scenario: Scenario | None) -> str:
    if scenario is None or not scenario.situation:
        return describe_test(group.nodeids[0])
    return NO_FAULT if Trait.NO_FAULT in scenario.traits else scenario.situation


def _choose_group(scenario: Scenario) -> FaultGroup:
    if _TRAITS_OF_CHECKS.intersection(scenario.traits):
        return FaultGroup.CHECKS
    if scenario.chapter != _GENERAL_CHAPTER:
        return _GROUP_BY_CHAPTER.get(scenario.chapter, FaultGroup.OWN)
    if Trait.IDLE_CLIENTS in scenario.traits:
        return FaultGroup.CLIENTS
    if Trait.RESTARTS_CLUSTER in scenario.traits:
        return FaultGroup.WHOLE_CLUSTER
    return FaultGroup.BALANCERS if scenario.turn == BALANCERS else FaultGroup.BROKERS


def format_faults(experiments: Sequence[PlannedExperiment], width: int) -> list[str]:
    """Return a paragraph for each group. A fault is named once, even if several experiments inject it."""
    group_by_fault: dict[str, FaultGroup] = {}
    for experiment in experiments:
        group_by_fault.setdefault(experiment.fault.removeprefix(NO_FAULT_PREFIX), experiment.group)

    heading_width = max((len(group) for group in group_by_fault.values()), default=0)
    lines = ["faults and checks:"]
    for group in FaultGroup:
        faults = [fault for fault, its_group in group_by_fault.items() if its_group is group]
        if faults:
            heading = f"  {group:<{heading_width}}  "
            lines += wrap_items(faults, width, first=heading, rest=" " * len(heading))
    return lines


def describe_size(plan: RunPlan) -> str:
    tests = format_count(sum(experiment.tests for experiment in plan.experiments), "test")
    if any(experiment.scenarios for experiment in plan.experiments):  # one may turn out not to apply
        tests = f"At most {tests}"
    duration = format_count(max(round(plan.seconds / 60), 1), "minute")
    return f"{tests}, about {duration}. Add -v for the scenarios, what is left out, and the usual substitutions."
