"""The running order: by chapter on the reference stack, short experiments first on a user-supplied configuration.

Nearly all of a run is spent waiting for the stack, above all for brokers to boot. An idle client needs 90 s without a
fault that touches it, so the order lets that time pass during the faults of single brokers. A restart of the whole
cluster waits for it, if the connection is already 45 s old.

On a user's files, the check of the declared objects runs first, and what a change affects runs early. The checks that
cover the entire run come last.
"""

from __future__ import annotations

from collections.abc import Sequence

from pytest_rmqha.plan.inputs import Inputs
from pytest_rmqha.plan.selection.affected import rank_by_change
from pytest_rmqha.plan.selection.experiments import ExperimentGroup, group_by_experiment, pair_with_companions
from pytest_rmqha.plan.selection.tests import CollectedTest
from pytest_rmqha.scenarios.catalogue import AT_THE_END, BALANCERS, WHOLE_CLUSTER, Trait

SHORT_SECONDS = 30.0
"""The limit for a short experiment. Longer ones stay in chapter order."""
LONG_SERIES_SECONDS = 120.0
"""An idle client needs 90 s, and the first faults of a series may strike its broker."""


def sort_for_session(tests: Sequence[CollectedTest], inputs: Inputs, *, is_worker: bool = False) -> list[CollectedTest]:
    """Return the scenarios in running order. ``is_worker`` says that their shard runs beside others on one machine."""
    settings = inputs.settings
    ordered = sort_by_chapter(tests)
    worker_number = settings.shard.index if is_worker and settings.shard and settings.shard.count > 1 else None
    if worker_number is not None or settings.own_files:
        ordered = _sort_experiments(ordered, inputs, worker_number)
    if inputs.may_share_faults:
        ordered = _move_behind_leads(ordered)
    if settings.upgrade_first:
        ordered.sort(key=lambda test: not test.marks.is_upgrade)
    return ordered


def _sort_experiments(
    by_chapter: Sequence[CollectedTest], inputs: Inputs, worker_number: int | None
) -> list[CollectedTest]:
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
    if areas := inputs.impact.areas_of_files:
        # The faults that can show the user's change come before the others. Ties keep the order above.
        middle.sort(key=lambda experiment: rank_by_change(experiment, areas))

    ordered: list[CollectedTest] = []
    for experiment in first + middle + last:
        ordered += experiment.tests
    return ordered


def _move_behind_leads(tests: Sequence[CollectedTest]) -> list[CollectedTest]:
    """Move each companion's first test behind the last of its lead, so that its result is reported without delay."""
    ordered = list(tests)
    for lead, companion_test in pair_with_companions(tests):
        if companion_test is not lead:
            ordered.remove(companion_test)
            ordered.insert(ordered.index(lead) + 1, companion_test)
    return ordered


def sort_by_chapter(tests: Sequence[CollectedTest]) -> list[CollectedTest]:
    """Sort by variant (the plain configuration first) and then by chapter, with fresh clusters last.

    A fresh cluster is built with its variant, so switching variants costs nothing there.
    """

    def key(test: CollectedTest) -> tuple[bool, str, int]:
        marks = test.marks
        chapter = min(scenario.turn for scenario in marks.scenarios)
        return marks.fresh_cluster, marks.variant or "", chapter

    return sorted(tests, key=key)


def list_final_restarts(experiments: Sequence[ExperimentGroup]) -> list[CollectedTest]:
    """Return the restarts of the cluster that are not followed by a long series of faults which spare some clients."""
    final_restarts: list[CollectedTest] = []
    seconds_in_series = 0.0
    for experiment in reversed(experiments):
        if experiment.has(Trait.RESTARTS_CLUSTER):
            final_restarts += experiment.tests
        if spares_clients(experiment) and not _runs_last(experiment):
            seconds_in_series += experiment.estimate.seconds
        else:
            seconds_in_series = 0.0
        if seconds_in_series >= LONG_SERIES_SECONDS:
            break
    return final_restarts


def spares_clients(experiment: ExperimentGroup) -> bool:
    """Return whether an idle client can stay connected during the experiment."""
    return _keeps_some_clients(experiment) and not experiment.has(Trait.RESTARTS_CLUSTER)


def _keeps_some_clients(experiment: ExperimentGroup) -> bool:
    return experiment.turn not in (BALANCERS, WHOLE_CLUSTER)


def _runs_last(experiment: ExperimentGroup) -> bool:
    """Return whether the experiment replaces the cluster, or checks the entire run."""
    marks = experiment.tests[0].marks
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
