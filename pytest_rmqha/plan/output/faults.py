"""Names the fault of each experiment in words, and formats the short plan that the ``rmqha`` commands print."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from enum import StrEnum
from typing import NamedTuple

from pytest_rmqha import features
from pytest_rmqha.base.text.escaping import escape
from pytest_rmqha.base.text.text_layout import wrap_all, wrap_items
from pytest_rmqha.model.findings.notes import format_count
from pytest_rmqha.model.releases.scenarios import describe_test
from pytest_rmqha.plan.forecast import Forecast
from pytest_rmqha.plan.plan import Plan
from pytest_rmqha.plan.selection.experiments import ExperimentGroup
from pytest_rmqha.report.terminal.findings import format_problems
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


class FaultName(NamedTuple):
    """A fault in words, and the heading under which it is listed."""

    text: str
    group: FaultGroup


def format_short_plan(plan: Plan, forecast: Forecast, width: int) -> list[str]:
    """Return the findings, the faults by group, the client limit and the size of the run."""
    lines = format_problems(
        forecast.findings, verbose=False, folder=plan.settings.own_files, replacements=forecast.replacements
    )
    if plan.settings.app:
        lines += features.load("format_application")(plan.settings.app)
    if lines:
        lines.append("")
    lines += [*format_faults(name_faults(plan).values(), width), ""]
    lines += wrap_all([escape(f"client limit: {forecast.inputs.gate.client_limit_note.text}")], width)
    return lines + wrap_all([_describe_size(plan)], width)


def name_faults(plan: Plan) -> dict[ExperimentGroup, FaultName]:
    """Return the fault of each experiment, in running order."""
    experiments_per_id: Counter[str] = Counter()
    for experiment in plan.experiments:
        experiments_per_id.update(experiment.ids)

    names = {}
    for experiment in plan.experiments:
        scenario = _choose_main_scenario(experiment, experiments_per_id)
        group = _choose_group(scenario) if scenario else FaultGroup.ORDINARY
        names[experiment] = FaultName(_describe_fault(experiment, scenario), group)
    return names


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


def format_faults(names: Iterable[FaultName], width: int) -> list[str]:
    """Return a paragraph for each group. A fault is named once, even if several experiments inject it."""
    group_by_fault: dict[str, FaultGroup] = {}
    for name in names:
        group_by_fault.setdefault(name.text.removeprefix(NO_FAULT_PREFIX), name.group)

    heading_width = max((len(group) for group in group_by_fault.values()), default=0)
    lines = ["faults and checks:"]
    for group in FaultGroup:
        faults = [fault for fault, its_group in group_by_fault.items() if its_group is group]
        if faults:
            heading = f"  {group:<{heading_width}}  "
            lines += wrap_items(faults, width, first=heading, rest=" " * len(heading))
    return lines


def _describe_size(plan: Plan) -> str:
    tests = format_count(len(plan.tests), "test")
    if plan.scenario_tests:  # one may turn out not to apply
        tests = f"At most {tests}"
    duration = format_count(max(round(plan.seconds / 60), 1), "minute")
    return f"{tests}, about {duration}. Add -v for the scenarios, what is left out, and the usual assumptions."
