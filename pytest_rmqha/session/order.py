"""The running order: by chapter on the reference stack, short experiments first on a user-supplied configuration."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

import pytest

from pytest_rmqha.catalogue import AT_THE_END, BALANCERS, WHOLE_CLUSTER
from pytest_rmqha.session.config_base import Relevance, record_changes
from pytest_rmqha.session.experiments import ExperimentGroup, group_by_experiment
from pytest_rmqha.session.markers import MARKS
from pytest_rmqha.session.selection import sort_by_chapter
from pytest_rmqha.session.stash import CONFIGURATION, SETTINGS

SHORT = 30.0
"""The limit in seconds for a short experiment. Longer ones stay in chapter order."""

RUNS_FIRST = "G10"
"""The promise that checks the stack before any fault."""
BEGIN, BETWEEN, END = range(3)
"""The parts of a run."""
ASCENDING = 1
DESCENDING = -1
BY_DURATION = 0
"""The directions of the sort within a rank. The first two are factors for the chapter."""

Rank = Callable[[ExperimentGroup], int]
"""How closely an experiment relates to the configuration change; 0 is the closest."""


def sort_for_session(config: pytest.Config, items: Sequence[pytest.Item]) -> list[pytest.Item]:
    """Return the items in running order. Raise UsageError if ``--rmq-config-base`` is unusable."""
    by_chapter = sort_by_chapter(items)
    changes = record_changes(config)
    settings = config.stash[SETTINGS]
    rank: Rank = Relevance(changes, config.stash[CONFIGURATION]) if settings.own_files else lambda _: 0
    is_worker = hasattr(config, "workerinput")
    if is_worker and settings.shard and settings.shard.count > 1:
        # Booting brokers takes the CPU, while balancer faults mostly wait.
        # Neighbouring workers therefore do these at different times.
        direction = ASCENDING if settings.shard.index % 2 else DESCENDING
        return sort_short_first(by_chapter, rank, direction)
    return sort_short_first(by_chapter, rank) if settings.own_files else by_chapter


def sort_short_first(items: Sequence[pytest.Item], rank: Rank, direction: int = BY_DURATION) -> list[pytest.Item]:
    """Reorder items that are sorted by chapter: G10 first, then by ``rank``, and within a rank short ones first.

    Variants, fresh clusters and the promises about the entire run stay at the end. Short balancer and whole-cluster
    experiments come first because they disconnect every client. The idle clients of G1 can then complete their 90 s
    during the faults of single brokers, instead of delaying the end of the run. With a ``direction``, the
    faults of each rank run in ascending or descending chapter order instead.
    """
    position = {item: number for number, item in enumerate(items)}

    def key(experiment: ExperimentGroup) -> tuple[Any, ...]:
        original_position = position[experiment.items[0]]
        if RUNS_FIRST in experiment.ids:
            return BEGIN, original_position
        if _runs_last(experiment):
            return END, original_position
        return BETWEEN, rank(experiment), _key_within_rank(experiment, direction), original_position

    ordered: list[pytest.Item] = []
    for experiment in sorted(group_by_experiment(items), key=key):
        ordered += experiment.items
    return ordered


def _runs_last(experiment: ExperimentGroup) -> bool:
    marks = experiment.items[0].stash[MARKS]
    if marks.variant or marks.fresh_cluster:
        return True
    return all(scenario.runs_with == AT_THE_END for scenario in experiment.scenarios)


def _key_within_rank(experiment: ExperimentGroup, direction: int) -> tuple[float, ...]:
    """Return the sort key among experiments of one rank. False sorts before True."""
    has_faults = bool(experiment.faults)
    if direction != BY_DURATION:
        return has_faults, direction * experiment.turn

    is_long = experiment.estimate.seconds > SHORT
    if is_long:
        return (is_long,)
    keeps_some_clients = experiment.turn not in (BALANCERS, WHOLE_CLUSTER)
    return is_long, has_faults, keeps_some_clients, experiment.estimate.seconds
