"""Merges the shards of a run, or a run and those that resumed it, into one manifest.

The worst verdict of a test stands: a later pass does not cancel a failure. A test without a verdict in one run takes the verdict
of another, unless it lost messages in the first and not in the second, which shows that the loss was not intended. A result
that no run has is a gap, and a merge with gaps does not pass.

A test that ``-k``, ``-m`` or ``--deselect`` excluded is a gap too, unless all runs collected and excluded the same tests. Then it
is listed as deselected, as in a single run. A test that no run collected cannot be noticed.
"""

from __future__ import annotations

import contextlib
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import combinations
from pathlib import Path
from typing import Any, TypeVar

from pytest_rmqha.checkers.notes import format_list
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.results.model import (
    ACCEPTED,
    FAILED,
    PASSED,
    SUCCESSFUL,
    WORST_FIRST,
    Deselected,
    FaultOutage,
    Gap,
    Manifest,
    ScenarioRecord,
    ServersReport,
)
from pytest_rmqha.results.overall import describe_unexplained_exit
from pytest_rmqha.runs import identity, shards
from pytest_rmqha.runs.folder import MANIFEST

K = TypeVar("K")
V = TypeVar("V")
ASKED_BY = "rmqha report merge"
VERDICTS = (FAILED, ACCEPTED, PASSED)
PER_RUN = ("unfinished", "shard", "uncollected")
SHARED = ("code_sha256", "images_asked", *identity.STACK_FIELDS, "settled_on")
"""A merge keeps the entries of these fields on which the runs agree."""
OF_CONTROLLER = frozenset(
    {
        *("format", "run", "started", "finished", "exit_status", "unfinished", "seed", "again", "settings", "versions"),
        *("promises", "scenarios", "left_out", "not_reached", "shard", "code_sha256", "config_changes", "agreement"),
    }
)
"""The fields that the controller of a parallel run does not take from its workers."""


def merge(manifests: Sequence[Manifest], name: str) -> Manifest:
    """Return the merge of several runs. Its ``exit_status`` is 0 only if every test passed and there are no gaps.

    Raise UserInputError if the runs differ in settings, configuration, seed, code, version, images or programs.
    """
    _check_compatible(manifests)
    stacks = _group((stack_key(manifest, record), record) for manifest in manifests for record in manifest.scenarios)
    records = _worst_per_test(_choose_attempt(tries) for of_stack in stacks.values() for tries in _by_test(of_stack))
    runs = MergedRuns(manifests)
    left_out, not_run = runs.find_deselected()
    inherited = list(runs.find_inherited())
    not_reached = runs.find_not_reached() + [gap for gap in inherited if gap.code == "not_reached"]
    absent = map(Gap, shards.describe_missing([manifest.shard for manifest in manifests if manifest.shard]))
    exits = (Gap(text) for manifest in manifests if (text := describe_unexplained_exit(manifest)))
    gaps = list(dict.fromkeys([*absent, *not_reached, *not_run, *inherited, *exits]))
    passed = bool(records) and not gaps and all(record.outcome in SUCCESSFUL for record in records)
    passed = passed and not any(manifest.needs_cleaning for manifest in manifests)
    data = [manifest.as_dict() for manifest in manifests]
    return Manifest.model_validate(
        {
            **{key: value for key, value in data[0].items() if key not in (*PER_RUN, *SHARED)},
            **{key: agreed for key in SHARED if (agreed := _agreed_entries(one.get(key) or {} for one in data))},
            "run": name,
            "merged": [manifest.run for manifest in manifests],
            "of_shards": any(manifest.shard or manifest.of_shards for manifest in manifests),
            "merged_before": [name for manifest in manifests for name in run_names(manifest)[1:]],
            "started": min(manifest.started for manifest in manifests),
            "finished": max(manifest.finished for manifest in manifests),
            "exit_status": 0 if passed else 1,
            "again": "; ".join(manifest.again for manifest in manifests),
            "scenarios": records,
            "left_out": left_out,
            "not_reached": sorted({gap.nodeid for gap in not_reached}),
            "gaps": gaps,
            "lacking": [gap.text for gap in gaps],
            "narrowed": _merge_narrowed(manifests),
            "outages": _merge_outages(manifests),
            **_merge_servers(manifests),
        }
    )


def merge_workers(manifests: Sequence[Manifest]) -> tuple[list[ScenarioRecord], dict[str, Any], list[str]]:
    """Return the records and the further manifest fields of a parallel run, and the differences between its stacks.

    A test that runs on every stack has not passed until it has passed on all. Of a further field, the entries of a list or
    mapping are joined; any other value is that of the first worker that has one.
    """
    unreached = {nodeid for manifest in manifests for nodeid in manifest.not_reached}
    records = _worst_per_test(record for manifest in manifests for record in manifest.scenarios)
    facts: dict[str, Any] = {}
    for manifest in manifests:
        for key, value in manifest.model_dump(exclude_unset=True, exclude=set(OF_CONTROLLER)).items():
            known = facts.setdefault(key, value)
            if isinstance(known, dict) and isinstance(value, dict):
                facts[key] = value | known
            elif isinstance(known, list) and isinstance(value, list):
                facts[key] = known + [entry for entry in value if entry not in known]
    differences = [
        f"{what} is {a} in {one.run} and {b} in {other.run}"
        for one, other in combinations(manifests, 2)
        for what, a, b in identity.compare_stacks(one, other)
        if a != b
    ]
    records = [record for record in records if record.outcome not in SUCCESSFUL or record.nodeid not in unreached]
    return records, facts | {"outages": _merge_outages(manifests)}, differences


def compare_with_worker(own: Manifest, worker: Manifest) -> list[str]:
    """Describe how a worker's input differs from the controller's. Digests stand for paths, which differ between machines."""
    differences = [
        f"{what} is {there} there and {here} here"
        for what, here, there in identity.compare_runs(own, worker)
        if here != there and what != "topology"
    ]
    edited = identity.changed_files(own.code_sha256 or {}, worker.code_sha256 or {})
    return differences + [f"the code differs: {format_list(edited, 5)}"] * bool(edited)


def move_evidence(workers: Sequence[Path], into: Path) -> None:
    """Move the workers' files to where a serial run has them. Manifests, timelines and names that are taken stay."""
    for folder in workers:
        files = [
            path for path in folder.glob("*") if path.is_file() and not path.name.startswith((MANIFEST, "timeline."))
        ]
        for path in [*files, *folder.glob("*/*")]:
            target = into / path.relative_to(folder)
            if not target.exists():
                target.parent.mkdir(exist_ok=True)
                path.rename(target)
        for path in list(folder.glob("*/")):
            with contextlib.suppress(OSError):
                path.rmdir()


def _group(pairs: Iterable[tuple[K, V]]) -> dict[K, list[V]]:
    found: dict[K, list[V]] = {}
    for key, value in pairs:
        found.setdefault(key, []).append(value)
    return found


def _by_test(records: Iterable[ScenarioRecord]) -> Iterable[list[ScenarioRecord]]:
    return _group((record.nodeid, record) for record in records).values()


def _worst_per_test(records: Iterable[ScenarioRecord]) -> list[ScenarioRecord]:
    """Return the worst record of each test. A pass on one stack does not make up for a missing verdict on another."""
    return [min(of_test, key=lambda record: WORST_FIRST.index(record.outcome)) for of_test in _by_test(records)]


def _choose_attempt(attempts: Sequence[ScenarioRecord]) -> ScenarioRecord:
    """Return the worst verdict or, if there is none, the last attempt. Only a failure hides a loss that has no verdict."""
    decided = [record for record in attempts if record.outcome in VERDICTS]
    chosen = min(decided, key=lambda record: VERDICTS.index(record.outcome), default=attempts[-1])
    if chosen.outcome == FAILED or chosen.measured.lost:
        return chosen
    return next((record for record in attempts if record.measured.lost and record not in decided), chosen)


def _agreed_entries(mappings: Iterable[Mapping[str, Any]]) -> dict[str, object]:
    found = _group(entry for mapping in mappings for entry in mapping.items())
    return {name: values[0] for name, values in found.items() if all(value == values[0] for value in values)}


def _merge_narrowed(manifests: Sequence[Manifest]) -> list[str]:
    """Return the restrictions of all runs, or none if one run collected every file."""
    clauses = [manifest.narrowed for manifest in manifests]
    return list(dict.fromkeys(clause for of_run in clauses for clause in of_run)) if all(clauses) else []


def _merge_outages(manifests: Sequence[Manifest]) -> dict[str, list[FaultOutage]]:
    found = _group(entry for manifest in manifests for entry in manifest.outages.items())
    return {experiment: [fault for faults in lists for fault in faults] for experiment, lists in found.items()}


def _merge_servers(manifests: Sequence[Manifest]) -> dict[str, ServersReport]:
    """Return the field with the changes and traces of all runs. One run's clean audit does not stand for another's."""
    reports = [manifest.servers for manifest in manifests if manifest.servers]
    changes = tuple(sorted((change for one in reports for change in one.changes), key=lambda change: change.at))
    traces = tuple(dict.fromkeys(trace for one in reports for trace in one.traces or ()))
    is_unknown = not traces and any(manifest.needs_cleaning for manifest in manifests)
    if not reports:
        return {}
    differences = dict.fromkeys(difference for report in reports for difference in report.differences or ())
    is_compared = all(report.differences is not None for report in reports)
    merged = replace(
        reports[0],
        changes=changes,
        traces=None if is_unknown else traces,
        differences=tuple(differences) if differences or is_compared else None,
        also_affected=tuple(sorted({name for report in reports for name in report.also_affected})),
        unexplained_addresses=tuple(
            sorted({address for report in reports for address in report.unexplained_addresses})
        ),
    )
    return {"servers": merged}


def _check_compatible(manifests: Sequence[Manifest]) -> None:
    names = [manifest.run for manifest in manifests]
    if not names:
        raise UserInputError(ASKED_BY, "no run", "at least one run's folder", "name the runs")
    if repeated := [name for name in names if names.count(name) > 1]:
        raise UserInputError(ASKED_BY, f"{repeated[0]} twice", "each run once", "name each run once")
    for one, other in combinations(manifests, 2):
        rows = identity.compare_runs(one, other)
        differences = [f"{what} is {a} in {one.run} and {b} in {other.run}" for what, a, b in rows if a != b]
        if edited := identity.changed_files(one.code_sha256 or {}, other.code_sha256 or {}):
            differences.append(f"the code differs in {one.run} and {other.run}: {format_list(edited, 5)}")
        if differences:
            raise UserInputError(
                ASKED_BY,
                "; ".join(differences),
                "runs of the same stack, images, programs, configuration, profile, seed, code and version",
                "give all shards the same --rmq-seed and the same image tags (build a custom image once and pull it "
                "on the other machines)",
            )


class MergedRuns:
    """Finds the gaps of a merge: results that the runs should have between them, but do not.

    A test that was deselected because an earlier run has its verdict requires that run. An earlier failure is confirmed only by that
    run's own failure, whatever else has passed the test. An earlier pass is confirmed by that run, or by a later verdict on the same
    stack; a pass on another stack proves nothing about this one.

    When a merge is merged again, its gaps remain unless they have been closed. A merge does not record its shards, so a missing shard
    remains missing: merge the original runs instead.
    """

    def __init__(self, manifests: Sequence[Manifest]) -> None:
        self._manifests = manifests
        self._names = {name for manifest in manifests for name in run_names(manifest)}
        self._on_stack: dict[object, set[str]] = defaultdict(set)
        self._outcomes: dict[tuple[str, str], set[str]] = defaultdict(set)
        self._deselected = _group((one.nodeid, (run, one)) for run in manifests for one in run.left_out)
        for manifest in manifests:
            for record in manifest.scenarios:
                self._on_stack[stack_key(manifest, record)].add(record.nodeid)
                for name in run_names(manifest):
                    self._outcomes[name, record.nodeid].add(record.outcome)
        self._recorded = {nodeid for nodeids in self._on_stack.values() for nodeid in nodeids}

    def find_deselected(self) -> tuple[list[Deselected], list[Gap]]:
        """Return the tests that the merge lists as deselected, and a gap for each that should have run.

        A test that has a record is listed only if it refers to an earlier verdict that is not confirmed.
        """
        listed: list[Deselected] = []
        gaps: list[Gap] = []
        same_selection = len({_selection(manifest) for manifest in self._manifests}) == 1
        for nodeid, entries in self._deselected.items():
            if unconfirmed := [one for run, one in entries if one.is_settled and not self._is_confirmed(run, one)]:
                gaps += map(self._not_run_gap, unconfirmed)
                listed.append(min(unconfirmed, key=lambda one: not one.has_failed))
            elif nodeid not in self._recorded:
                valid = [o for _, o in entries if _is_inapplicable(o) or (same_selection and o.code == "not_selected")]
                listed.append(valid[0] if valid else entries[0][1])
                gaps += [] if valid else [self._not_run_gap(entries[0][1])]
        return listed, gaps

    def find_not_reached(self) -> list[Gap]:
        """Return a gap for each test that no run on its stack reached."""
        return [
            _not_reached_gap(manifest, nodeid)
            for manifest in self._manifests
            if not manifest.merged
            for nodeid in sorted(set(manifest.not_reached) - self._on_stack[stack_key(manifest)])
            if not self.is_inapplicable(nodeid)
        ]

    def is_inapplicable(self, nodeid: str) -> bool:
        """Return whether a run found that the test does not apply. Some find that out only when they reach it."""
        return any(one.code == "not_applicable" for _, one in self._deselected.get(nodeid, ()))

    def find_inherited(self) -> Iterator[Gap]:
        """Yield the gaps of earlier merges that the other runs do not close."""
        for manifest in self._manifests:
            if manifest.merged:
                closed = {replace(gap, text="") for gap in self._find_closed(manifest)}
                yield from (gap for gap in manifest.gaps if replace(gap, text="") not in closed)

    def _find_closed(self, merge: Manifest) -> Iterator[Gap]:
        for other in self._manifests:
            if other is not merge:
                records = (record for record in other.scenarios if stack_key(other, record) == stack_key(other))
                yield from (_not_reached_gap(other, record.nodeid) for record in records)
        for one in merge.left_out:
            if one.is_settled:
                if self._is_confirmed(merge, one):
                    yield self._not_run_gap(one)
            elif one.nodeid in self._recorded or any(_is_inapplicable(o) for _, o in self._deselected[one.nodeid]):
                yield self._not_run_gap(one)

    def _is_confirmed(self, manifest: Manifest, one: Deselected) -> bool:
        """Return whether the earlier verdict that ``one`` refers to is present. The stacks of a merge are unknown."""
        outcomes = self._outcomes[one.run, one.nodeid]
        if one.has_failed:
            return FAILED in outcomes
        return bool(outcomes) or (not manifest.merged and one.nodeid in self._on_stack[stack_key(manifest)])

    def _not_run_gap(self, one: Deselected) -> Gap:
        is_absent = one.is_settled and one.run not in self._names
        problem = "which is not among the runs" if is_absent else "and no run has it"
        return Gap(f"{one.nodeid}: {one.reason}, {problem}", one.code, one.nodeid, one.shard, one.run)


def stack_key(manifest: Manifest, record: ScenarioRecord | None = None) -> object:
    """Return what identifies the stack of a run: its shard index, or None for an unsharded run or a merge.

    In a merge of shards, a test that runs on every stack holds the worst of several results. It gets a key of its own, so that
    no other run replaces that result.
    """
    if record is not None and manifest.of_shards and set(record.ids) <= shards.ON_EVERY_STACK:
        return manifest.run
    return manifest.shard.index if manifest.shard else None


def run_names(manifest: Manifest) -> list[str]:
    """Return the name of the run, then those of all runs that were merged into it, at any depth."""
    return [manifest.run, *manifest.merged, *manifest.merged_before]


def _not_reached_gap(manifest: Manifest, nodeid: str) -> Gap:
    shard = str(manifest.shard or "")
    return Gap(f"no run{f' of shard {shard}' if shard else ''} reached {nodeid}", "not_reached", nodeid, shard)


def _is_inapplicable(one: Deselected) -> bool:
    """Return whether the reason lies in the test and its stack, so that no run was expected to have a result."""
    return not one.is_settled and one.code not in ("shard", "not_selected", "withheld")


def _selection(manifest: Manifest) -> tuple[frozenset[str], frozenset[str]]:
    """Return the node ids that were collected, and those that the command line deselected."""
    collected = {record.nodeid for record in manifest.scenarios} | {one.nodeid for one in manifest.left_out}
    deselected = frozenset(one.nodeid for one in manifest.left_out if one.code == "not_selected")
    return frozenset(collected | set(manifest.not_reached)), deselected
