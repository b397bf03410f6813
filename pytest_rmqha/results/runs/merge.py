"""Merges the shards of a run, or a run and those that resumed it, into one manifest.

``attempts`` says what counts if several runs have a record of the same test.

A *gap* is a result that no run has (see ``merge_gaps``). A merge with gaps does not pass.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from itertools import combinations
from typing import Any

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.model.findings.difference import Difference
from pytest_rmqha.model.findings.known_failures import Baseline
from pytest_rmqha.model.findings.loss import Loss
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.results.model import (
    FORMAT,
    SUCCESSFUL,
    FaultOutage,
    Manifest,
    ScenarioRecord,
    ServerChange,
    ServerDifference,
    ServersReport,
)
from pytest_rmqha.results.runs import identity
from pytest_rmqha.results.runs.attempts import combine_attempts, omit_replaced
from pytest_rmqha.results.runs.merge_gaps import MergedRuns, StackKey, get_record_stack, list_merged_runs

ASKED_BY = "rmqha report merge"
PER_RUN_FIELDS = ("unfinished", "shard", "baseline", "losses", "displaced", "scenarios", "left_out")
"""A merge does not take these fields from its runs as they are."""
SHARED_FIELDS = ("code_sha256", "images_asked", *identity.STACK_FIELDS, "settled_on")
"""A merge keeps the entries of these fields on which the runs agree."""


def merge(manifests: Sequence[Manifest], name: str) -> Manifest:
    """Return the merge of several runs. Its ``exit_status`` is 0 only if every test passed and there are no gaps.

    Raise UserInputError if the runs differ in settings, configuration, seed, code, version, images or programs.
    """
    _check_compatible(manifests)
    records, displaced = combine_attempts(_list_attempts(manifests))
    deselected, gaps = MergedRuns(manifests).find_missing()

    all_passed = bool(records) and all(record.outcome in SUCCESSFUL for record in records)
    needs_cleaning = any(manifest.needs_cleaning for manifest in manifests)
    lacks_parts = any(manifest.missing_parts for manifest in manifests)
    is_successful = all_passed and not gaps and not needs_cleaning and not lacks_parts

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
        "displaced": displaced,
        "altered": list_altered(manifests),
        "losses": _merge_losses(manifests),
    }
    baselines = [manifest.baseline for manifest in manifests if manifest.baseline]
    if len(baselines) == len(manifests):
        fields["baseline"] = _merge_baselines(baselines)
    server_reports = [manifest.servers for manifest in manifests if manifest.servers]
    if server_reports:
        fields["servers"] = _merge_servers(server_reports, needs_cleaning=needs_cleaning)
    return Manifest.model_validate(fields)


def _merge_baselines(baselines: Sequence[Baseline]) -> Baseline:
    """Return the latest one. A run that had no deployed files must not hide what another has found with them."""
    latest = max(baselines, key=lambda baseline: baseline.day)
    assumptions: dict[object, Difference] = {}
    defects = list(latest.defects)
    for baseline in baselines:
        # Each runner may have its checkout in another folder.
        for assumption in baseline.new_assumptions:
            assumptions.setdefault(replace(assumption, path=""), assumption)
        known = {(defect.rule, defect.subject, defect.is_proven) for defect in defects}
        defects += [new for new in baseline.defects if (new.rule, new.subject, new.is_proven) not in known]
    return replace(latest, new_assumptions=tuple(assumptions.values()), defects=tuple(defects))


def _merge_losses(manifests: Sequence[Manifest]) -> list[Loss]:
    """Return the losses that any run has found. A confirmation may have expired between two runs."""
    losses: dict[str, Loss] = {}
    for manifest in manifests:
        for loss in manifest.losses:
            if loss.subject not in losses or losses[loss.subject].is_confirmed:
                losses[loss.subject] = loss
    return list(losses.values())


def _list_attempts(manifests: Sequence[Manifest]) -> list[ScenarioRecord]:
    """Return the attempts that count. A pass on one stack does not make up for a missing verdict on another."""
    runs_by_stack: dict[StackKey, dict[str, list[ScenarioRecord]]] = defaultdict(dict)
    for manifest in sorted(manifests, key=lambda manifest: manifest.started):
        for attempt in manifest.attempts:
            runs_by_stack[get_record_stack(manifest, attempt)].setdefault(manifest.run, []).append(attempt)

    attempts = []
    for runs in runs_by_stack.values():
        attempts += omit_replaced(list(runs.values()))

    positions: dict[str, int] = {}
    for manifest in manifests:
        for record in (*manifest.scenarios, *manifest.displaced):
            positions.setdefault(record.nodeid, len(positions))
    return sorted(attempts, key=lambda attempt: positions[attempt.nodeid])


def list_altered(manifests: Iterable[Manifest]) -> list[str]:
    """Return the altered files of these runs, each with the name of its run."""
    return [f"{manifest.run}/{name}" for manifest in manifests for name in manifest.altered]


def _collect_common_fields(manifests: Sequence[Manifest]) -> dict[str, Any]:
    """Return the fields of all runs, with those in ``SHARED_FIELDS`` reduced to what the runs agree on."""
    runs = [manifest.model_dump(exclude_unset=True, exclude=set(PER_RUN_FIELDS)) for manifest in manifests]
    fields = {key: value for key, value in join_fields(runs).items() if key not in SHARED_FIELDS}
    for key in SHARED_FIELDS:
        agreed = _find_agreed_entries(run[key] for run in runs if run.get(key))
        if agreed:
            fields[key] = agreed
    return {**fields, "format": FORMAT}


def join_fields(runs: Iterable[Mapping[str, Any]]) -> dict[str, Any]:
    """Return the fields of several runs as one, so that what only a later run has found is not dropped."""
    fields: dict[str, Any] = {}
    for run in runs:
        for key, value in run.items():
            fields[key] = _join_values(fields[key], value) if key in fields else value
    return fields


def _join_values(earlier: object, later: object) -> object:
    """Join two lists or two mappings. In any conflict, the earlier value wins."""
    if isinstance(earlier, dict) and isinstance(later, dict):
        return later | earlier
    if isinstance(earlier, list) and isinstance(later, list):
        return earlier + [entry for entry in later if entry not in earlier]
    return later if earlier in (None, "") else earlier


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
            known = outages.get(experiment, [])  # a resumed run repeats some of the earlier one
            outages[experiment] = known + [fault for fault in faults if fault not in known]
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
                "runs of the same stack, images, programs, configuration, profile, selection, seed, code and version",
                "give all shards the same --rmq-seed, the same deployed files and the same image tags (build a custom "
                "image once and pull it on the other machines)",
            )


def describe_differences(aspects: Iterable[identity.Aspect], first_run: str, other_run: str) -> list[str]:
    return [
        f"{aspect.what} is {aspect.first} in {first_run} and {aspect.other} in {other_run}"
        for aspect in aspects
        if aspect.differs
    ]
