"""Merges the shards of a run, or a run and those that resumed it, into one manifest.

When several runs have a record of the same test:

- The worst verdict stands. A later pass does not cancel a failure.
- Of equal verdicts, the one that lost most messages stands, and then the one with the longest outage.
- A verdict replaces an attempt that has none, such as an undecided one.
- The exception is an attempt that lost messages. A pass without a loss does not replace it, because that pass shows
  that the test does not lose messages on purpose.

A *gap* is a result that no run has (see ``merge_gaps``). A merge with gaps does not pass.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from itertools import combinations
from typing import Any

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.model.assumptions import Assumption
from pytest_rmqha.model.known_failures import Baseline
from pytest_rmqha.model.notes import format_list
from pytest_rmqha.results.model import (
    ACCEPTED,
    FAILED,
    PASSED,
    SUCCESSFUL,
    FaultOutage,
    Manifest,
    ScenarioRecord,
    ServerChange,
    ServerDifference,
    ServersReport,
    worst,
)
from pytest_rmqha.results.runs import identity
from pytest_rmqha.results.runs.merge_gaps import MergedRuns, StackKey, get_record_stack, list_merged_runs

ASKED_BY = "rmqha report merge"
VERDICTS = (FAILED, ACCEPTED, PASSED)
"""The outcomes that decide a test, the worst first."""
PER_RUN_FIELDS = ("unfinished", "shard", "uncollected", "baseline", "displaced")
"""A merge does not have these fields."""
SHARED_FIELDS = ("code_sha256", "images_asked", *identity.STACK_FIELDS, "settled_on")
"""A merge keeps the entries of these fields on which the runs agree."""


def merge(manifests: Sequence[Manifest], name: str) -> Manifest:
    """Return the merge of several runs. Its ``exit_status`` is 0 only if every test passed and there are no gaps.

    Raise UserInputError if the runs differ in settings, configuration, seed, code, version, images or programs.
    """
    _check_compatible(manifests)
    records_of_stacks = _choose_attempts(manifests)
    records = select_worst_per_test(records_of_stacks)
    deselected, gaps = MergedRuns(manifests).find_missing()

    all_passed = bool(records) and all(record.outcome in SUCCESSFUL for record in records)
    needs_cleaning = any(manifest.needs_cleaning for manifest in manifests)
    missing_parts = [part for manifest in manifests for part in manifest.missing_parts]
    is_successful = all_passed and not gaps and not needs_cleaning and not missing_parts

    fields = {
        **_collect_common_fields(manifests),
        "run": name,
        "merged": [manifest.run for manifest in manifests],
        "of_shards": any(manifest.shard or manifest.of_shards for manifest in manifests),
        "merged_before": [run for manifest in manifests for run in list_merged_runs(manifest)],
        "started": min(manifest.started for manifest in manifests),
        "finished": max(manifest.finished for manifest in manifests),
        "exit_status": 0 if is_successful else 1,
        "again": "; ".join(manifest.again for manifest in manifests),
        "scenarios": records,
        "left_out": deselected,
        "not_reached": sorted({gap.nodeid for gap in gaps if gap.code == "not_reached"}),
        "gaps": gaps,
        "lacking": [gap.text for gap in gaps],
        "narrowed": _merge_narrowed(manifests),
        "outages": merge_outages(manifests),
    }
    baselines = [manifest.baseline for manifest in manifests if manifest.baseline]
    if len(baselines) == len(manifests):
        fields["baseline"] = _merge_baselines(baselines)
        fields["displaced"] = list_displaced(manifests, records_of_stacks, records)
    if missing_parts:
        fields["missing_parts"] = list(dict.fromkeys(missing_parts))
    server_reports = [manifest.servers for manifest in manifests if manifest.servers]
    if server_reports:
        fields["servers"] = _merge_servers(server_reports, needs_cleaning=needs_cleaning)
    return Manifest.model_validate(fields)


def _merge_baselines(baselines: Sequence[Baseline]) -> Baseline:
    """Return the latest one. A run that had no deployed files must not hide the assumptions that another has found."""
    assumptions: dict[object, Assumption] = {}
    for baseline in baselines:
        for assumption in baseline.new_assumptions:
            # Each runner may have its checkout in another folder.
            assumptions.setdefault(replace(assumption, file=""), assumption)
    latest = max(baselines, key=lambda baseline: baseline.day)
    return replace(latest, new_assumptions=tuple(assumptions.values()))


def _choose_attempts(manifests: Sequence[Manifest]) -> list[ScenarioRecord]:
    """Return one record for each test on each stack."""
    records_by_stack: dict[StackKey, list[ScenarioRecord]] = defaultdict(list)
    for manifest in manifests:
        for record in manifest.scenarios:
            records_by_stack[get_record_stack(manifest, record)].append(record)

    chosen = []
    for records in records_by_stack.values():
        chosen += [_choose_attempt(attempts) for attempts in _group_by_test(records)]
    return chosen


def list_displaced(
    manifests: Sequence[Manifest], records_of_stacks: Sequence[ScenarioRecord], kept: Sequence[ScenarioRecord]
) -> list[ScenarioRecord]:
    """Return the unsuccessful results that a merge does not keep. A known failure must not hide them."""
    records = [record for record in records_of_stacks if record.outcome not in (FAILED, *SUCCESSFUL)]
    for manifest in manifests:
        records += [record for record in manifest.scenarios if record.outcome == FAILED]
        records += manifest.displaced
    return [record for record in records if record not in kept]


def _group_by_test(records: Iterable[ScenarioRecord]) -> Iterable[list[ScenarioRecord]]:
    groups: dict[str, list[ScenarioRecord]] = defaultdict(list)
    for record in records:
        groups[record.nodeid].append(record)
    return groups.values()


def select_worst_per_test(records: Iterable[ScenarioRecord]) -> list[ScenarioRecord]:
    """Return the worst record of each test. A pass on one stack does not make up for a missing verdict on another."""
    return [_find_worst(group) for group in _group_by_test(records)]


def _find_worst(records: Sequence[ScenarioRecord]) -> ScenarioRecord:
    outcome = worst(record.outcome for record in records)
    candidates = [record for record in records if record.outcome == outcome]
    return max(candidates, key=lambda record: (record.measured.lost or 0, record.measured.outage or 0.0))


def _choose_attempt(attempts: Sequence[ScenarioRecord]) -> ScenarioRecord:
    """Return the worst verdict or, if there is none, the last attempt."""
    decided = [record for record in attempts if record.outcome in VERDICTS]
    chosen = _find_worst(decided) if decided else attempts[-1]
    if chosen.outcome == FAILED or chosen.measured.lost:
        return chosen

    # The chosen attempt shows neither a failure nor a loss, so it must not hide the loss of an undecided one.
    for record in attempts:
        if record.measured.lost and record.outcome not in VERDICTS:
            return record
    return chosen


def _collect_common_fields(manifests: Sequence[Manifest]) -> dict[str, Any]:
    """Return the fields of the first run, with those in ``SHARED_FIELDS`` reduced to what all runs agree on."""
    runs = [manifest.as_dict() for manifest in manifests]
    fields = {key: value for key, value in runs[0].items() if key not in PER_RUN_FIELDS and key not in SHARED_FIELDS}
    for key in SHARED_FIELDS:
        agreed = _find_agreed_entries(run[key] for run in runs if run.get(key))
        if agreed:
            fields[key] = agreed
    return fields


def _find_agreed_entries(mappings: Iterable[Mapping[str, object]]) -> dict[str, object]:
    """Return the entries for which no mapping has another value."""
    entries: dict[str, object] = {}
    disputed = set()
    for mapping in mappings:
        for name, value in mapping.items():
            first_value = entries.setdefault(name, value)
            if value != first_value:
                disputed.add(name)
    return {name: value for name, value in entries.items() if name not in disputed}


def _merge_narrowed(manifests: Sequence[Manifest]) -> list[str]:
    """Return the restrictions of all runs, or none if one run collected every file."""
    clauses = []
    for manifest in manifests:
        if not manifest.narrowed:
            return []
        clauses += manifest.narrowed
    return list(dict.fromkeys(clauses))


def merge_outages(manifests: Sequence[Manifest]) -> dict[str, list[FaultOutage]]:
    outages: dict[str, list[FaultOutage]] = {}
    for manifest in manifests:
        for experiment, faults in manifest.outages.items():
            outages.setdefault(experiment, []).extend(faults)
    return outages


def _merge_servers(reports: Sequence[ServersReport], *, needs_cleaning: bool) -> ServersReport:
    """Return a report with the changes and findings of all runs."""
    changes: list[ServerChange] = []
    traces: list[str] = []
    differences: list[ServerDifference] = []
    also_affected: set[str] = set()
    unexplained_addresses: set[str] = set()
    for report in reports:
        changes.extend(report.changes)
        traces.extend(report.traces or ())
        differences.extend(report.differences or ())
        also_affected.update(report.also_affected)
        unexplained_addresses.update(report.unexplained_addresses)

    # One run's clean audit does not stand for another's missing one.
    traces_unknown = not traces and needs_cleaning
    differences_unknown = not differences and any(report.differences is None for report in reports)
    return replace(
        reports[0],
        changes=tuple(sorted(changes, key=lambda change: change.at)),
        traces=None if traces_unknown else tuple(dict.fromkeys(traces)),
        differences=None if differences_unknown else tuple(dict.fromkeys(differences)),
        also_affected=tuple(sorted(also_affected)),
        unexplained_addresses=tuple(sorted(unexplained_addresses)),
    )


def _check_compatible(manifests: Sequence[Manifest]) -> None:
    """Raise UserInputError unless the runs are distinct, and all have tested the same thing."""
    names = [manifest.run for manifest in manifests]
    if not names:
        raise UserInputError(ASKED_BY, "no run", "at least one run's folder", "name the runs")
    for name in names:
        if names.count(name) > 1:
            raise UserInputError(ASKED_BY, f"{name} twice", "each run once", "name each run once")

    for first, other in combinations(manifests, 2):
        differences = describe_differences(identity.compare_runs(first, other), first.run, other.run)
        if edited := identity.find_changed_code(first, other):
            files = format_list(edited, identity.MAX_NAMED_FILES)
            differences.append(f"the code differs in {first.run} and {other.run}: {files}")
        if differences:
            raise UserInputError(
                ASKED_BY,
                "; ".join(differences),
                "runs of the same stack, images, programs, configuration, profile, seed, code and version",
                "give all shards the same --rmq-seed and the same image tags (build a custom image once and pull it "
                "on the other machines)",
            )


def describe_differences(aspects: Iterable[identity.Aspect], first_run: str, other_run: str) -> list[str]:
    return [
        f"{aspect.what} is {aspect.first} in {first_run} and {aspect.other} in {other_run}"
        for aspect in aspects
        if aspect.differs
    ]
