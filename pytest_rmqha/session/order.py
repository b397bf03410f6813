"""The running order: by chapter on the reference stack, short experiments first on a user-supplied configuration."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

import pytest

from pytest_rmqha.catalogue import AT_THE_END, BALANCERS, WHOLE_CLUSTER
from pytest_rmqha.session.config_base import Relevance, record_changes
from pytest_rmqha.session.experiments import ExperimentGroup, group_by_experiment
from pytest_rmqha.session.markers import MARKS
from pytest_rmqha.session.selection import in_order
from pytest_rmqha.session.stash import CONFIGURATION, SETTINGS

SHORT = 30.0
"""The limit in seconds for a short experiment. Longer ones stay in chapter order."""

BEGIN, BETWEEN, END = range(3)

Rank = Callable[[ExperimentGroup], int]
"""How closely an experiment relates to the configuration change; 0 is the closest."""


def of_session(config: pytest.Config, items: Sequence[pytest.Item]) -> list[pytest.Item]:
    """Return the items in running order. Raise UsageError if ``--rmq-config-base`` is unusable."""
    by_chapter = in_order(items)
    changes = record_changes(config)
    settings = config.stash[SETTINGS]
    rank: Rank = Relevance(changes, config.stash[CONFIGURATION]) if settings.own_files else lambda _: 0
    if hasattr(config, "workerinput") and settings.shard and settings.shard.count > 1:
        # Booting brokers takes the CPU, while balancer faults mostly wait. Neighbouring workers do these at different times.
        return short_ones_first(by_chapter, rank, direction=1 if settings.shard.index % 2 else -1)
    return short_ones_first(by_chapter, rank) if settings.own_files else by_chapter


def short_ones_first(items: Sequence[pytest.Item], rank: Rank, direction: int = 0) -> list[pytest.Item]:
    """Reorder the result of ``selection.in_order``: G10 first, then by ``rank``, with short experiments first in each rank.

    Variants, fresh clusters and the promises about the entire run stay at the end. Short balancer and whole-cluster
    experiments come first because they disconnect every client. The idle clients of G1 can then complete their 90 s
    during the faults of single brokers, instead of delaying the end of the run. With a ``direction`` of 1 or -1, the
    faults of each rank run in ascending or descending chapter order instead.
    """
    position = {item: number for number, item in enumerate(items)}

    def key(experiment: ExperimentGroup) -> tuple[Any, ...]:
        first, marks = position[experiment.items[0]], experiment.items[0].stash[MARKS]
        scenarios = [scenario for item in experiment.items for scenario in item.stash[MARKS].scenarios]
        if "G10" in experiment.ids:
            return BEGIN, first
        if marks.variant or marks.fresh_cluster or all(one.runs_with == AT_THE_END for one in scenarios):
            return END, first
        if direction:
            return BETWEEN, rank(experiment), bool(experiment.faults), direction * experiment.turn, first
        seconds = experiment.estimate.seconds
        if seconds > SHORT:
            return BETWEEN, rank(experiment), True, first
        disconnects_all = experiment.turn in (BALANCERS, WHOLE_CLUSTER)
        return BETWEEN, rank(experiment), False, bool(experiment.faults), not disconnects_all, seconds, first

    return [item for experiment in sorted(group_by_experiment(items), key=key) for item in experiment.items]
