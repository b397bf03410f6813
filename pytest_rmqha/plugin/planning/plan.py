"""The output of ``--rmq-plan``: the tests in running order and their duration. ``-v`` adds each experiment."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path

import pytest

from pytest_rmqha.agreement.harms import is_known_loss, mark_accepted
from pytest_rmqha.agreement.predicting_rules import select_predicting_rules
from pytest_rmqha.agreement.stream_loss import list_unaccepted_streams, omit_accepted_streams
from pytest_rmqha.backends.choice import get_backend
from pytest_rmqha.base.text.escaping import escape
from pytest_rmqha.base.text.short_paths import shorten_path
from pytest_rmqha.base.text.text_layout import get_width, wrap
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.formats.findings import (
    START,
    Finding,
    select_errors,
)
from pytest_rmqha.importers.application import read_application
from pytest_rmqha.model.findings.notes import format_count
from pytest_rmqha.model.releases.scenarios import describe_expectations
from pytest_rmqha.plugin.collection.experiments import ExperimentGroup
from pytest_rmqha.plugin.collection.sharding import preview_shards
from pytest_rmqha.plugin.markers import MARKS
from pytest_rmqha.plugin.parallel import sizing
from pytest_rmqha.plugin.planning.agreement import get_day
from pytest_rmqha.plugin.planning.deployed import list_cut_routes, list_formerly_bound_routes
from pytest_rmqha.plugin.planning.durations import Durations
from pytest_rmqha.plugin.planning.upgrade import derive_gate_settings
from pytest_rmqha.plugin.stash import AGREEMENT, CONFIGURATION, DEFECTS, SETTINGS
from pytest_rmqha.results.runs import shards
from pytest_rmqha.results.runs.estimates import Estimate, minutes
from pytest_rmqha.rules.engine.stack_check import check_importable, check_stack
from pytest_rmqha.rules.engine.stack_findings import list_findings
from pytest_rmqha.scenarios.catalogue import Trait
from pytest_rmqha.settings.settings import Settings

ORDINARY_TEST = "ordinary test"
SHARD_OF_ORDINARY_TESTS = 1
MIN_SAVING = 30.0
"""The seconds that each further worker must save to be advised."""


def format_plan(
    experiments: Sequence[ExperimentGroup], settings: Settings, estimates: Durations, *, verbose: bool = True
) -> list[str]:
    """Format the plan, without the deselected tests."""
    if not experiments:
        return []
    durations = [estimates.of(experiment) for experiment in experiments]
    tests_per_id = _count_tests_per_id(experiments)
    lines = list(format_application(settings.app)) if settings.app else []
    if verbose:
        for number, (experiment, duration) in enumerate(zip(experiments, durations, strict=True), 1):
            lines += _format_heading(number, experiment, duration)
            lines += _format_scenarios(experiment, derive_gate_settings(settings), tests_per_id)
            lines += _format_ordinary_tests(experiment)
    else:
        if tests_per_id:
            lines += wrap(f"scenarios (see -v for their faults and tests): {' '.join(tests_per_id)}", get_width())
        if ordinary_count := sum(len(experiment.ordinary_tests) for experiment in experiments):
            lines.append(f"ordinary tests (see -v for their names and faults): {ordinary_count}")
    return [*lines, _format_total(experiments, durations, estimates.bring_up())]


def advise_workers(config: pytest.Config, experiments: Sequence[ExperimentGroup], estimates: Durations) -> list[str]:
    """Return a line with the ``-n`` to use and its saving, if the engine has room for several stacks."""
    settings = config.stash[SETTINGS]
    divisible_count = sum(1 for experiment in experiments if experiment.ids)
    can_be_divided = divisible_count > 1 and not settings.campaign  # each worker would run a whole campaign
    if not settings.plan or not can_be_divided or not sizing.accepts_workers(config, settings):
        return []
    most_workers = min(sizing.count_advisable_stacks(settings), divisible_count)
    if most_workers == 1:
        return []

    durations = [estimates.of(experiment).seconds for experiment in experiments]
    seconds_by_workers = {1: sum(durations)}
    for count in range(2, most_workers + 1):
        seconds_by_workers[count] = _estimate_longest_shard(experiments, durations, count)
    workers = min(seconds_by_workers, key=lambda count: seconds_by_workers[count] + count * MIN_SAVING)
    if workers == 1:
        return []
    total = minutes(seconds_by_workers[workers] + estimates.bring_up().seconds)
    saving = minutes(seconds_by_workers[1] - seconds_by_workers[workers])
    return [f"this engine has room for -n {workers}: about {total}, which saves {saving}"]


def _estimate_longest_shard(experiments: Sequence[ExperimentGroup], durations: Sequence[float], count: int) -> float:
    """Return the seconds of the busiest of ``count`` workers, with the division that a run would use."""
    scenario_tests = []
    for experiment in experiments:
        scenario_tests += experiment.scenario_tests
    shards_by_test = preview_shards(scenario_tests, count)

    seconds_by_shard: defaultdict[int, float] = defaultdict(float)
    for experiment, duration in zip(experiments, durations, strict=True):
        its_shards = shards_by_test[experiment.scenario_tests[0]] if experiment.ids else [SHARD_OF_ORDINARY_TESTS]
        for shard in its_shards:
            seconds_by_shard[shard] += duration
    longest = max(seconds_by_shard.values())
    has_idle_clients = any(experiment.has(Trait.IDLE_CLIENTS) for experiment in experiments)
    return max(longest, shards.IDLE_SECONDS) if has_idle_clients else longest


def format_duration(experiments: Sequence[ExperimentGroup], estimates: Durations) -> str:
    """Format the duration and the ids of the scenarios, for the operator who is asked for consent."""
    durations = [estimates.of(experiment) for experiment in experiments]
    total = minutes(sum(duration.seconds for duration in durations) + estimates.bring_up().seconds)
    ids = list(_count_tests_per_id(experiments))
    lines = [f"Duration: {total} if no fault is left out, plus what your hosts need to boot."]
    lines += wrap("Scenarios: " + " ".join(ids), get_width())
    return "\n".join(lines)


def _count_tests_per_id(experiments: Sequence[ExperimentGroup]) -> Counter[str]:
    """Return the number of tests of each scenario, in running order."""
    counts: Counter[str] = Counter()
    for experiment in experiments:
        counts.update(scenario.id for scenario in experiment.scenarios)
    return counts


def check_files(files: Configuration, settings: Settings) -> list[Finding]:
    """Return the findings of the static checks on the user's files. The programs' own checks need Docker."""
    if not files.own:
        return []
    findings = check_stack(files.topology, files.members, settings.version, files.imported)
    if files.imported is not None and get_backend(settings).HAS_PREFLIGHT:
        findings += check_importable(files.imported, settings.version)
    return list(dict.fromkeys(findings))


def predict_failures(config: pytest.Config, items: Sequence[pytest.Item]) -> set[str]:
    """Return the ids of the promises that a plan of these tests expects to fail."""
    defects = config.stash[DEFECTS] if DEFECTS in config.stash else list_defects(config, [], items)
    return {defect.promise for defect in defects if defect.promise}


def list_defects(config: pytest.Config, findings: Sequence[Finding], items: Sequence[pytest.Item]) -> list[Finding]:
    """Add to the findings the defects and risks. Only a promise that one of the ``items`` tests is expected to fail.

    After an upgrade, the promises are tested on other files and another series, so nothing is predicted for them.
    """
    settings = config.stash[SETTINGS]
    files = config.stash[CONFIGURATION]
    if not files.own:
        return list(findings)
    terms = config.stash[AGREEMENT]
    unaccepted_streams = list_unaccepted_streams(files, settings.series, terms)
    if settings.upgrade_to is not None:
        stated = list_findings(files, settings.series, predicting=(), further=findings)
        if settings.upgrade_first:  # the upgrade is their remedy, and no deviation is drafted for them
            stated = [finding for finding in stated if not is_known_loss(finding)]
        return omit_accepted_streams(stated, unaccepted_streams)
    selected_ids = {name for item in items for name in item.stash[MARKS].ids}
    # A lossy queue removes only the predictions about itself, and not those of whole rules.
    rules = select_predicting_rules(replace(terms, lossy_queues=()), settings.budget_scale)
    selected_rules = [rule for rule in rules if rule.predicts and rule.predicts.promise in {START, *selected_ids}]
    stated = list_findings(
        files,
        settings.series,
        predicting=selected_rules,
        lossy=terms.lossy_queues,
        further=[*findings, *list_cut_routes(config)],
        formerly_bound=list_formerly_bound_routes(config),
    )
    return mark_accepted(omit_accepted_streams(stated, unaccepted_streams), terms, get_day(config))


def predict_refusal(findings: Sequence[Finding], settings: Settings) -> str:
    """Return the last line of a plan whose run would stop at the preflight, or an empty string."""
    errors = select_errors(findings)
    has_preflight = get_backend(settings).HAS_PREFLIGHT and not settings.reuse
    if not errors or not has_preflight:
        return ""
    return f"A run would be refused. Correct the {format_count(len(errors), 'preflight error')} above."


def format_application(file: Path) -> Iterator[str]:
    return map(escape, _describe_application(file))


def _describe_application(file: Path) -> Iterator[str]:
    application = read_application(file)
    yield f"application {shorten_path(file)}"
    for name, service in application.services.items():
        logged = " and ".join(kind for kind in ("sent", "received") if (name, kind) in application.patterns)
        role = "judged" if name in application.judged else "runs, but is not judged"
        image = "built from its Dockerfile" if service.build else service.image
        line = f"    {name} ({image}): {role}"
        if logged:
            line += f"; logs the ids that it has {logged}"
        yield line
    if not application.patterns:
        yield "    message loss is not measured without the labels rmqha.sent and rmqha.received"
    yield from (f"    {note}" for note in application.notes)


def _format_heading(number: int, experiment: ExperimentGroup, duration: Estimate) -> Iterator[str]:
    all_marks = [item.stash[MARKS] for item in experiment.items]
    notes = list(dict.fromkeys(marks.kind if marks.ids else ORDINARY_TEST for marks in all_marks))
    notes += dict.fromkeys(f"variant {marks.variant}" for marks in all_marks if marks.variant)
    if any(marks.fresh_cluster for marks in all_marks):
        notes.append("fresh cluster")
    notes.append(f"{minutes(duration.seconds)} ({duration.source})")
    ids = " ".join(experiment.ids) or "-"
    yield f"{number:>3} {ids}  {'; '.join(notes)}  {experiment.name}"

    for name, description in experiment.faults:
        title = name.replace("_", " ").strip()
        yield f"    fault: {title}: {description}" if description else f"    fault: {title}"
    if not experiment.faults:
        yield "    fault: none found in the code"


def _format_scenarios(experiment: ExperimentGroup, settings: Settings, tests_per_id: Counter[str]) -> Iterator[str]:
    for item in experiment.items:
        for scenario in item.stash[MARKS].scenarios:
            yield f"    {scenario.id:<4} {scenario.title or item.name}"
            if scenario.title and tests_per_id[scenario.id] > 1:
                yield f"         test: {item.name}"
            if settings.is_reference:
                for expectation in describe_expectations(scenario.expects, settings.series):
                    yield f"         on {settings.version}, {expectation}"


def _format_ordinary_tests(experiment: ExperimentGroup) -> list[str]:
    """Name the ordinary tests that observe a shared experiment. Any other is named in its heading."""
    return [f"    -    {item.nodeid}" for item in experiment.ordinary_tests if item.nodeid != experiment.name]


def _format_total(experiments: Sequence[ExperimentGroup], durations: Sequence[Estimate], start_up: Estimate) -> str:
    tests = format_count(sum(len(experiment.items) for experiment in experiments), "test")
    if any(experiment.ids for experiment in experiments):  # a scenario may turn out not to apply
        tests = f"at most {tests}"
    total = minutes(sum(duration.seconds for duration in durations) + start_up.seconds)
    sources = Counter(duration.source for duration in durations).most_common()
    source_counts = ", ".join(f"{count} {source}" for source, count in sources)
    return (
        f"estimated total {total}: {tests} in {format_count(len(experiments), 'experiment')}, "
        f"start-up {minutes(start_up.seconds)} ({start_up.source}); "
        f"durations: {source_counts}"
    )
