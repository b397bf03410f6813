"""The running order: by chapter on the reference stack, short experiments first on a user-supplied configuration."""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence

import pytest

from pytest_rmqha.plugin.collection.companions import move_behind_leads
from pytest_rmqha.plugin.collection.experiments import ExperimentGroup, group_by_experiment
from pytest_rmqha.plugin.markers import MARKS
from pytest_rmqha.plugin.planning.config_base import Relevance, record_changes
from pytest_rmqha.plugin.stash import CONFIGURATION, SETTINGS
from pytest_rmqha.scenarios.catalogue import AT_THE_END, BALANCERS, WHOLE_CLUSTER, Trait

SHORT_SECONDS = 30.0
"""The limit for a short experiment. Longer ones stay in chapter order."""
LONG_SERIES_SECONDS = 120.0
"""An idle client needs 90 s, and the first faults of a series may strike its broker."""


def sort_for_session(config: pytest.Config, items: Sequence[pytest.Item]) -> list[pytest.Item]:
    """Return the items in running order. Raise UsageError if ``--rmq-config-base`` is unusable."""
    by_chapter = sort_by_chapter(items)
    changes = record_changes(config)
    settings = config.stash[SETTINGS]
    worker_number = _get_worker_number(config)
    if worker_number is None and not settings.own_files:
        return move_behind_leads(by_chapter)

    first = []
    middle = []
    last = []
    for experiment in group_by_experiment(by_chapter):
        if experiment.has(Trait.BEFORE_FAULTS):
            first.append(experiment)
        elif _runs_last(experiment):
            last.append(experiment)
        else:
            middle.append(experiment)

    middle = _sort_short_first(middle) if worker_number is None else _sort_for_worker(middle, worker_number)
    if settings.own_files:
        # What relates most to the user's change runs first. The sort is stable, so ties keep the order above.
        middle.sort(key=Relevance(changes, config.stash[CONFIGURATION]))

    ordered: list[pytest.Item] = []
    for experiment in first + middle + last:
        ordered += experiment.items
    return move_behind_leads(ordered)


def sort_by_chapter(items: Sequence[pytest.Item]) -> list[pytest.Item]:
    """Sort by variant (the plain configuration first) and then by chapter, with fresh clusters last.

    A fresh cluster is built with its variant, so switching variants costs nothing there.
    """

    def key(item: pytest.Item) -> tuple[bool, str, int]:
        marks = item.stash[MARKS]
        chapter = min(scenario.turn for scenario in marks.scenarios)
        return marks.fresh_cluster, marks.variant or "", chapter

    return sorted(items, key=key)


def replace_scenarios(
    items: list[pytest.Item], scenarios: Sequence[pytest.Item], ordered: Sequence[pytest.Item]
) -> None:
    """Replace ``scenarios`` in ``items`` with ``ordered``, leaving other tests in place."""
    replaced = set(scenarios)
    waiting = deque(ordered)
    placed = []
    for item in items:
        if item not in replaced:
            placed.append(item)
        elif waiting:
            placed.append(waiting.popleft())
    items[:] = placed


def list_final_restarts(scenarios: Sequence[pytest.Item]) -> list[pytest.Item]:
    """Return the restarts of the cluster that are not followed by a long series of faults which spare some clients."""
    final_restarts: list[pytest.Item] = []
    seconds_in_series = 0.0
    for experiment in reversed(group_by_experiment(scenarios)):
        if experiment.has(Trait.RESTARTS_CLUSTER):
            final_restarts += experiment.items
        spares_clients = _keeps_some_clients(experiment) and not experiment.has(Trait.RESTARTS_CLUSTER)
        if spares_clients and not _runs_last(experiment):
            seconds_in_series += experiment.estimate.seconds
        else:
            seconds_in_series = 0.0
        if seconds_in_series >= LONG_SERIES_SECONDS:
            break
    return final_restarts


def _keeps_some_clients(experiment: ExperimentGroup) -> bool:
    return experiment.turn not in (BALANCERS, WHOLE_CLUSTER)


def _get_worker_number(config: pytest.Config) -> int | None:
    """Return the number of this pytest-xdist worker, or None unless the session is one of several."""
    shard = config.stash[SETTINGS].shard
    if hasattr(config, "workerinput") and shard and shard.count > 1:
        return shard.index
    return None


def _runs_last(experiment: ExperimentGroup) -> bool:
    """Return whether the experiment replaces the cluster, or checks the entire run."""
    marks = experiment.items[0].stash[MARKS]
    if marks.variant or marks.fresh_cluster:
        return True
    return all(scenario.runs_with == AT_THE_END for scenario in experiment.scenarios)


def _sort_short_first(experiments: Sequence[ExperimentGroup]) -> list[ExperimentGroup]:
    """Return the short experiments, followed by the long ones in their given order."""
    short = [experiment for experiment in experiments if experiment.estimate.seconds <= SHORT_SECONDS]
    long = [experiment for experiment in experiments if experiment.estimate.seconds > SHORT_SECONDS]
    return sorted(short, key=_rank_short_experiment) + long


def _rank_short_experiment(experiment: ExperimentGroup) -> tuple[bool, bool, float]:
    """Return a sort key that puts experiments without faults first, and then those that disconnect every client.

    The idle clients must stay connected for 90 s. In this order, that time can pass during the faults
    of single brokers, instead of delaying the end of the run.
    """
    has_faults = bool(experiment.faults)
    return has_faults, _keeps_some_clients(experiment), experiment.estimate.seconds


def _sort_for_worker(experiments: Sequence[ExperimentGroup], worker_number: int) -> list[ExperimentGroup]:
    """Return the experiments by chapter, backwards on every second worker. Those without faults come first.

    Booting brokers takes the CPU, while balancer faults mostly wait. Neighbouring workers therefore do these at
    different times.
    """
    by_chapter = sorted(experiments, key=lambda experiment: experiment.turn, reverse=worker_number % 2 == 0)
    return sorted(by_chapter, key=lambda experiment: bool(experiment.faults))
