"""The plan of a run as data, and its short form for the terminal."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass

import pytest

from pytest_rmqha.backends.choice import get_backend
from pytest_rmqha.base.text_layout import wrap
from pytest_rmqha.deployment.describe import Description
from pytest_rmqha.model.expectations.scenarios import describe_test
from pytest_rmqha.model.notes import format_count
from pytest_rmqha.results.model import Deselected
from pytest_rmqha.scenarios.catalogue import Scenario, Trait, place
from pytest_rmqha.session import ending
from pytest_rmqha.session.experiments import ExperimentGroup, group_by_experiment
from pytest_rmqha.session.stash import CHOSEN, CONFIGURATION, DESELECTED, SETTINGS

NO_FAULT = "no fault: checks of the healthy stack"


@dataclass(frozen=True)
class PlannedExperiment:
    """A fault in words, and the scenarios that observe it."""

    fault: str
    scenarios: tuple[Scenario, ...]
    tests: int
    seconds: float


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
    chosen = config.stash[CHOSEN]
    deselected = config.stash[DESELECTED]
    groups = group_by_experiment(chosen)
    estimates = ending.load_estimates(config)
    experiments_per_id: Counter[str] = Counter()
    for group in groups:
        experiments_per_id.update(group.ids)

    experiments = []
    for group in groups:
        experiment = PlannedExperiment(
            fault=_describe_fault(group, experiments_per_id),
            scenarios=tuple(dict.fromkeys(group.scenarios)),
            tests=len(group.items),
            seconds=estimates.of(group.nodeids, group.estimate).seconds,
        )
        experiments.append(experiment)
    return RunPlan(
        stack=get_backend(settings).describe_deployment(config.stash[CONFIGURATION].deployment, settings),
        series=settings.version,
        experiments=tuple(experiments),
        seconds=estimates.bring_up().seconds + sum(experiment.seconds for experiment in experiments),
        deselected=tuple(deselected),
    )


def _describe_fault(group: ExperimentGroup, experiments_per_id: Counter[str]) -> str:
    """Return the words that the summary of the run will use: those of the scenario that fewest experiments share."""
    described = [scenario for scenario in group.scenarios if scenario.situation]
    if not described:
        return describe_test(group.nodeids[0])
    most_specific = min(described, key=lambda scenario: (experiments_per_id[scenario.id], place(scenario.id)))
    return NO_FAULT if Trait.NO_FAULT in most_specific.traits else most_specific.situation


def format_faults(experiments: Sequence[PlannedExperiment], width: int) -> list[str]:
    lines = ["faults and checks, in running order:"]
    for fault in dict.fromkeys(experiment.fault for experiment in experiments):
        lines += wrap(fault, width, first="  - ", rest="    ")
    return lines


def describe_size(plan: RunPlan) -> str:
    tests = format_count(sum(experiment.tests for experiment in plan.experiments), "test")
    duration = format_count(max(round(plan.seconds / 60), 1), "minute")
    return f"{tests}, about {duration}. Add -v for the scenarios, what is left out, and the usual substitutions."
