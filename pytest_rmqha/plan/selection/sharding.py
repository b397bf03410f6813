"""Divides the selected experiments among shards of about equal duration."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.model.findings.notes import format_count
from pytest_rmqha.plan.selection.experiments import ExperimentGroup, group_by_experiment
from pytest_rmqha.plan.selection.order import sort_by_chapter
from pytest_rmqha.plan.selection.tests import CollectedTest
from pytest_rmqha.results.model import Reason
from pytest_rmqha.results.runs import shards
from pytest_rmqha.scenarios.catalogue import PARTITIONS, Trait, rank_subject
from pytest_rmqha.settings.parsers import ShardSelection


def explain_other_shards(
    selected: Sequence[CollectedTest], shard: ShardSelection, *, may_idle: bool, is_selected_by_change: bool = False
) -> dict[CollectedTest, Reason]:
    """Divide the experiments among the shards, and return a reason for each test that this shard does not run.

    A pipeline has the same shards for any change. If that selects too little, each shard still needs a result.
    """
    tests = sort_by_chapter(selected)
    experiments = _list_divided_experiments(tests)
    if len(experiments) < shard.count and not may_idle and not is_selected_by_change:
        expected = f"at most {format_count(len(experiments), 'shard')}, one per selected experiment"
        raise UserInputError("--rmq-shard", shard, expected, "use fewer shards")

    shard_count = min(shard.count, len(experiments)) if may_idle else shard.count
    shards_by_test = _find_shards_by_test(tests, experiments, shard_count)
    if not may_idle and not any(shard.index in its_shards for its_shards in shards_by_test.values()):
        shards_by_test |= {test: [shard.index] for test in tests if test.marks.has(Trait.PROVEN_DEFECTS)}
    return {
        test: shards.why_elsewhere(min(its_shards), shard_count)
        for test, its_shards in shards_by_test.items()
        if shard.index not in its_shards
    }


def preview_shards(selected: Sequence[CollectedTest], count: int) -> dict[CollectedTest, Collection[int]]:
    """Return the shards that would run each test with ``count`` workers."""
    tests = sort_by_chapter(selected)
    experiments = _list_divided_experiments(tests)
    return _find_shards_by_test(tests, experiments, min(count, len(experiments)))


def _list_divided_experiments(tests: Sequence[CollectedTest]) -> Sequence[ExperimentGroup]:
    """Leave out the checks of every stack, unless nothing else is selected."""
    assignable = [test for test in tests if not test.marks.runs_in_every_shard]
    return group_by_experiment(assignable or tests)


def _find_shards_by_test(
    tests: Sequence[CollectedTest], experiments: Sequence[ExperimentGroup], shard_count: int
) -> dict[CollectedTest, Collection[int]]:
    """Return the shards that run each test: one for a test of the ``experiments``, and possibly more for any other."""
    shard_of = _assign_tests(experiments, shard_count)
    position = {test.nodeid: number for number, test in enumerate(tests)}
    fault_tests = [experiment.nodeids[0] for experiment in experiments if experiment.faults]

    shards_by_test: dict[CollectedTest, Collection[int]] = {}
    for test in tests:
        if test.nodeid in shard_of:
            shards_by_test[test] = [shard_of[test.nodeid]]
            continue
        earlier_fault_tests = [nodeid for nodeid in fault_tests if position[nodeid] < position[test.nodeid]]
        shards_with_faults = [shard_of[nodeid] for nodeid in earlier_fault_tests]
        after_faults = test.marks.has(Trait.AFTER_FAULTS)
        shards_by_test[test] = shards.find_shards_for_check(shard_count, shards_with_faults, after_faults=after_faults)
    return shards_by_test


def _assign_tests(experiments: Sequence[ExperimentGroup], count: int) -> dict[str, int]:
    """Return the shard of each test. The tests of an experiment go where its first test goes."""
    costs = {experiment.nodeids[0]: experiment.estimate.seconds for experiment in experiments}
    shard_of_first = shards.assign_shards(costs, count, _group_with_idle_clients(experiments, count))
    shard_of = {}
    for experiment in experiments:
        for nodeid in experiment.nodeids:
            shard_of[nodeid] = shard_of_first[experiment.nodeids[0]]
    return shard_of


def _group_with_idle_clients(experiments: Sequence[ExperimentGroup], count: int) -> list[str]:
    """Return the first tests of the experiments that share a shard with the idle clients.

    The idle clients only have to stay connected for a long time, so other experiments can run meanwhile. Those must not
    disconnect all clients, or the wait would begin again and delay the shard.
    """
    chosen = [experiment for experiment in experiments if _only_waits(experiment)]
    if not chosen:
        return []

    seconds_to_fill = max(shards.IDLE_SECONDS, _sum_seconds(experiments) / count)
    longest_first = sorted(experiments, key=_rank_longest_first)
    for experiment in longest_first:
        fits = _sum_seconds([experiment, *chosen]) <= seconds_to_fill
        if fits and _keeps_clients_connected(experiment):
            chosen.append(experiment)

    other_experiments = len(experiments) - len(chosen)
    other_shards = count - 1
    if other_experiments < other_shards:  # the group would leave a shard empty
        return []
    return [experiment.nodeids[0] for experiment in chosen]


def _rank_longest_first(experiment: ExperimentGroup) -> tuple[float, int, tuple[str, ...]]:
    return -experiment.estimate.seconds, rank_subject(experiment.nodeids[0]), experiment.nodeids


def _only_waits(experiment: ExperimentGroup) -> bool:
    return all(Trait.IDLE_CLIENTS in scenario.traits for scenario in experiment.scenarios)


def _keeps_clients_connected(experiment: ExperimentGroup) -> bool:
    """Return whether some connections survive. From the chapter after the partitions on, a fault may end all."""
    marks = experiment.tests[0].marks
    if marks.variant or marks.fresh_cluster:
        return False
    return experiment.turn <= PARTITIONS


def _sum_seconds(experiments: Sequence[ExperimentGroup]) -> float:
    return sum(experiment.estimate.seconds for experiment in experiments)
