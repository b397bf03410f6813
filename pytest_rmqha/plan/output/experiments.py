"""Formats the tests of a plan in running order, with their duration. ``-v`` adds each experiment."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence

from pytest_rmqha import features
from pytest_rmqha.base.text.text_layout import get_width, wrap
from pytest_rmqha.model.findings.notes import format_count
from pytest_rmqha.model.releases.scenarios import describe_expectations
from pytest_rmqha.plan.plan import Plan
from pytest_rmqha.plan.selection.experiments import ExperimentGroup
from pytest_rmqha.results.runs.estimates import Estimate, minutes
from pytest_rmqha.scenarios.catalogue import PROMISE
from pytest_rmqha.settings.settings import Settings

ORDINARY_TEST = "ordinary test"
MIN_SAVING = 30.0
"""The seconds that each further worker must save to be advised."""


def format_experiments(plan: Plan, *, verbose: bool) -> list[str]:
    """Format the selected tests and their total duration."""
    experiments = plan.experiments
    if not experiments:
        return []
    tests_per_id = _count_tests_per_id(experiments)
    lines = list(features.load("format_application")(plan.settings.app)) if plan.settings.app else []
    if verbose:
        gate_settings = plan.inputs.gate_settings if plan.inputs else plan.settings
        for number, experiment in enumerate(experiments, 1):
            lines += _format_heading(number, experiment, plan.durations[experiment])
            lines += _format_scenarios(experiment, gate_settings, tests_per_id)
            lines += _format_ordinary_tests(experiment)
    else:
        if tests_per_id:
            lines += wrap(f"scenarios (see -v for their faults and tests): {' '.join(tests_per_id)}", get_width())
        if ordinary_count := sum(len(experiment.ordinary_tests) for experiment in experiments):
            lines.append(f"ordinary tests (see -v for their names and faults): {ordinary_count}")
    return [*lines, _format_total(plan)]


def advise_workers(plan: Plan, most_stacks: int) -> list[str]:
    """Return a line with the ``-n`` to use on an engine with room for ``most_stacks``, if that saves enough time."""
    counts = range(1, min(most_stacks, plan.most_shards) + 1)
    seconds_by_workers = {count: plan.estimate_longest_shard(count) for count in counts}
    workers = min(counts, key=lambda count: seconds_by_workers[count] + count * MIN_SAVING)
    if workers == 1:
        return []
    total = minutes(seconds_by_workers[workers] + plan.start_up.seconds)
    saving = minutes(seconds_by_workers[1] - seconds_by_workers[workers])
    return [f"this engine has room for -n {workers}: about {total}, which saves {saving}"]


def format_duration(plan: Plan) -> str:
    """Format the duration and the ids of the scenarios, for the operator who is asked for consent."""
    ids = list(_count_tests_per_id(plan.experiments))
    lines = [f"Duration: {minutes(plan.seconds)} if no fault is left out, plus what your hosts need to boot."]
    lines += wrap("Scenarios: " + " ".join(ids), get_width())
    return "\n".join(lines)


def _count_tests_per_id(experiments: Sequence[ExperimentGroup]) -> Counter[str]:
    """Return the number of tests of each scenario, in running order."""
    counts: Counter[str] = Counter()
    for experiment in experiments:
        counts.update(scenario.id for scenario in experiment.scenarios)
    return counts


def _format_heading(number: int, experiment: ExperimentGroup, duration: Estimate) -> Iterator[str]:
    all_marks = [test.marks for test in experiment.tests]
    kinds = dict.fromkeys(marks.kind if marks.ids else ORDINARY_TEST for marks in all_marks)
    notes = ["scenario" if kind == PROMISE else kind for kind in kinds]
    notes += dict.fromkeys(f"variant {marks.variant}" for marks in all_marks if marks.variant)
    if any(marks.fresh_cluster for marks in all_marks):
        notes.append("fresh cluster")
    notes.append(f"{minutes(duration.seconds)} ({duration.source})")
    ids = " ".join(experiment.ids) or "-"
    yield f"{number:>3} {ids}  {'; '.join(notes)}  {experiment.name}"

    for name, description in experiment.faults:
        title = name.replace("_", " ").strip()
        yield f"    fault: {description or title}"


def _format_scenarios(experiment: ExperimentGroup, settings: Settings, tests_per_id: Counter[str]) -> Iterator[str]:
    for test in experiment.tests:
        for scenario in test.marks.scenarios:
            yield f"    {scenario.id:<4} {scenario.title or test.name}"
            if scenario.title and tests_per_id[scenario.id] > 1:
                yield f"         test: {test.name}"
            if settings.is_reference:
                for expectation in describe_expectations(scenario.expects, settings.series):
                    yield f"         on {settings.version}, {expectation}"


def _format_ordinary_tests(experiment: ExperimentGroup) -> list[str]:
    """Name the ordinary tests that observe a shared experiment. Any other is named in its heading."""
    return [f"    -    {test.nodeid}" for test in experiment.ordinary_tests if test.nodeid != experiment.name]


def _format_total(plan: Plan) -> str:
    tests = format_count(len(plan.tests), "test")
    if plan.scenario_tests:  # a scenario may turn out not to apply
        tests = f"at most {tests}"
    sources = Counter(duration.source for duration in plan.durations.values()).most_common()
    source_counts = ", ".join(f"{count} {source}" for source, count in sources)
    return (
        f"estimated total {minutes(plan.seconds)}: {tests}, "
        f"start-up {minutes(plan.start_up.seconds)} ({plan.start_up.source}); "
        f"durations: {source_counts}"
    )
