"""Merges the shards of a run, or a run and those that resumed it, into one manifest.

When several runs have a record of the same test:

- The worst verdict stands. A later pass does not cancel a failure.
- A verdict replaces an attempt that has none, such as an undecided one.
- The exception is an attempt that lost messages. A pass without a loss does not replace it, because that pass shows
  that the test does not lose messages on purpose.

A *gap* is a result that no run has. A merge with gaps does not pass.

A test that ``-k``, ``-m`` or ``--deselect`` excluded is a gap too, unless all runs collected and excluded the same
tests. Then it is listed as deselected, as in a single run. A test that no run collected cannot be noticed.
"""

from __future__ import annotations

import contextlib
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import combinations
from pathlib import Path
from typing import Any, NamedTuple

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
    ServerChange,
    ServerDifference,
    ServersReport,
)
from pytest_rmqha.results.overall import describe_unexplained_exit
from pytest_rmqha.runs import identity, shards
from pytest_rmqha.runs.folder import MANIFEST

ASKED_BY = "rmqha report merge"
VERDICTS = (FAILED, ACCEPTED, PASSED)
"""The outcomes that decide a test, the worst first."""
PER_RUN_FIELDS = ("unfinished", "shard", "uncollected")
"""A merge does not have these fields."""
SHARED_FIELDS = ("code_sha256", "images_asked", *identity.STACK_FIELDS, "settled_on")
"""A merge keeps the entries of these fields on which the runs agree."""
CONTROLLER_FIELDS = frozenset(
    {
        "format",
        "run",
        "started",
        "finished",
        "exit_status",
        "unfinished",
        "seed",
        "again",
        "settings",
        "versions",
        "promises",
        "scenarios",
        "left_out",
        "not_reached",
        "shard",
        "code_sha256",
        "config_changes",
        "agreement",
    }
)
"""The fields that the controller of a parallel run does not take from its workers."""


class MergedWorkers(NamedTuple):
    """The records and the further manifest fields of a parallel run, and the differences between its stacks."""

    records: list[ScenarioRecord]
    facts: dict[str, Any]
    differences: list[str]


class _StackKey(NamedTuple):
    """Identifies the stack behind a result. Only results from the same stack can replace each other."""

    shard_index: int | None = None
    """None for a run that is not a shard."""
    merge_name: str | None = None
    """Set for a result that stands for all the stacks of an earlier merge."""


class _CollectedTests(NamedTuple):
    """The node ids that a run collected, and those of them that its command line deselected."""

    collected: frozenset[str]
    deselected: frozenset[str]


def merge(manifests: Sequence[Manifest], name: str) -> Manifest:
    """Return the merge of several runs. Its ``exit_status`` is 0 only if every test passed and there are no gaps.

    Raise UserInputError if the runs differ in settings, configuration, seed, code, version, images or programs.
    """
    _check_compatible(manifests)
    records = _merge_records(manifests)
    deselected, gaps = MergedRuns(manifests).find_missing()

    all_passed = bool(records) and all(record.outcome in SUCCESSFUL for record in records)
    needs_cleaning = any(manifest.needs_cleaning for manifest in manifests)
    is_successful = all_passed and not gaps and not needs_cleaning

    fields = {
        **_collect_common_fields(manifests),
        "run": name,
        "merged": [manifest.run for manifest in manifests],
        "of_shards": any(manifest.shard or manifest.of_shards for manifest in manifests),
        "merged_before": [run for manifest in manifests for run in _list_merged_runs(manifest)],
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
        "outages": _merge_outages(manifests),
    }
    server_reports = [manifest.servers for manifest in manifests if manifest.servers]
    if server_reports:
        fields["servers"] = _merge_servers(server_reports, needs_cleaning=needs_cleaning)
    return Manifest.model_validate(fields)


def merge_workers(manifests: Sequence[Manifest]) -> MergedWorkers:
    """Merge the results of the workers of a parallel run."""
    all_records = []
    not_reached: set[str] = set()
    for manifest in manifests:
        all_records += manifest.scenarios
        not_reached.update(manifest.not_reached)

    records = []
    for record in _worst_per_test(all_records):
        # A test that runs on every stack has not passed until it has passed on all.
        is_partial_pass = record.outcome in SUCCESSFUL and record.nodeid in not_reached
        if not is_partial_pass:
            records.append(record)

    differences = []
    for first, other in combinations(manifests, 2):
        differences += _describe_differences(identity.compare_stacks(first, other), first.run, other.run)
    return MergedWorkers(records, _merge_facts(manifests), differences)


def _merge_facts(workers: Sequence[Manifest]) -> dict[str, Any]:
    """Return the manifest fields that the controller takes from its workers."""
    facts: dict[str, Any] = {}
    for manifest in workers:
        for key, value in manifest.model_dump(exclude_unset=True, exclude=set(CONTROLLER_FIELDS)).items():
            facts[key] = _merge_fact(facts[key], value) if key in facts else value
    facts["outages"] = _merge_outages(workers)
    return facts


def _merge_fact(earlier: object, later: object) -> object:
    """Join two lists or two mappings. In any conflict, the earlier value wins."""
    if isinstance(earlier, dict) and isinstance(later, dict):
        return later | earlier
    if isinstance(earlier, list) and isinstance(later, list):
        return earlier + [entry for entry in later if entry not in earlier]
    return earlier


def compare_with_worker(own: Manifest, worker: Manifest) -> list[str]:
    """Describe how a worker's input differs from the controller's."""
    differences = []
    for what, here, there in identity.compare_runs(own, worker):
        # The topology can be a path, which differs between machines. The digest stands for it.
        if here != there and what != "topology":
            differences.append(f"{what} is {there} there and {here} here")
    if edited := identity.find_changed_code(own, worker):
        differences.append(f"the code differs: {format_list(edited, identity.MAX_NAMED_FILES)}")
    return differences


def move_evidence(workers: Sequence[Path], into: Path) -> None:
    """Move the workers' files to where a serial run has them. Manifests, timelines and names that are taken stay."""
    for folder in workers:
        top_files = [path for path in folder.glob("*") if path.is_file()]
        evidence = [path for path in top_files if not path.name.startswith((MANIFEST, "timeline."))]
        evidence.extend(folder.glob("*/*"))
        for path in evidence:
            target = into / path.relative_to(folder)
            if not target.exists():
                target.parent.mkdir(exist_ok=True)
                path.rename(target)

        for subfolder in list(folder.glob("*/")):
            with contextlib.suppress(OSError):  # it is not empty
                subfolder.rmdir()


def _merge_records(manifests: Sequence[Manifest]) -> list[ScenarioRecord]:
    """Return one record for each test: choose among the attempts on each stack, then take the worst stack."""
    records_by_stack: dict[_StackKey, list[ScenarioRecord]] = defaultdict(list)
    for manifest in manifests:
        for record in manifest.scenarios:
            records_by_stack[_get_record_stack(manifest, record)].append(record)

    chosen = []
    for records in records_by_stack.values():
        chosen += [_choose_attempt(attempts) for attempts in _group_by_test(records)]
    return _worst_per_test(chosen)


def _group_by_test(records: Iterable[ScenarioRecord]) -> Iterable[list[ScenarioRecord]]:
    groups: dict[str, list[ScenarioRecord]] = defaultdict(list)
    for record in records:
        groups[record.nodeid].append(record)
    return groups.values()


def _worst_per_test(records: Iterable[ScenarioRecord]) -> list[ScenarioRecord]:
    """Return the worst record of each test. A pass on one stack does not make up for a missing verdict on another."""
    return [_find_worst(group) for group in _group_by_test(records)]


def _find_worst(records: Sequence[ScenarioRecord]) -> ScenarioRecord:
    return min(records, key=lambda record: WORST_FIRST.index(record.outcome))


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


def _merge_outages(manifests: Sequence[Manifest]) -> dict[str, list[FaultOutage]]:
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
        differences = _describe_differences(identity.compare_runs(first, other), first.run, other.run)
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


def _describe_differences(aspects: Iterable[identity.Aspect], first_run: str, other_run: str) -> list[str]:
    return [
        f"{aspect.what} is {aspect.first} in {first_run} and {aspect.other} in {other_run}"
        for aspect in aspects
        if aspect.differs
    ]


class MergedRuns:
    """Finds the gaps of a merge: results that the runs should have between them, but do not.

    A resumed run deselects the *settled* tests: those that have a verdict in the run that it resumes. The merge must
    *confirm* each such verdict, by finding it among its own runs:

    - A failure is confirmed only by that earlier run's own failure.
    - A pass is confirmed by that run, or by a later verdict on the same stack.

    When a merge is merged again, its gaps remain unless they have been closed. A merge does not record its shards, so a
    missing shard remains missing: merge the original runs instead.
    """

    def __init__(self, manifests: Sequence[Manifest]) -> None:
        self._manifests = manifests
        self._run_names: set[str] = set()
        self._recorded_tests: set[str] = set()
        self._tests_by_stack: dict[_StackKey, set[str]] = defaultdict(set)
        self._outcomes_by_run_and_test: dict[tuple[str, str], set[str]] = defaultdict(set)
        self._deselections_by_test: dict[str, list[tuple[Manifest, Deselected]]] = {}
        for manifest in manifests:
            self._add_run(manifest)

    def _add_run(self, manifest: Manifest) -> None:
        names = [manifest.run, *_list_merged_runs(manifest)]
        self._run_names.update(names)
        for record in manifest.scenarios:
            self._recorded_tests.add(record.nodeid)
            self._tests_by_stack[_get_record_stack(manifest, record)].add(record.nodeid)
            for name in names:
                self._outcomes_by_run_and_test[name, record.nodeid].add(record.outcome)
        for test in manifest.left_out:
            self._deselections_by_test.setdefault(test.nodeid, []).append((manifest, test))

    def find_missing(self) -> tuple[list[Deselected], list[Gap]]:
        """Return the tests that the merge lists as deselected, and all its gaps."""
        deselected, not_run = self._find_deselected()
        inherited = list(self._find_inherited())
        present_shards = [manifest.shard for manifest in self._manifests if manifest.shard]

        # Gaps are listed by kind, each inherited one after the new ones of its kind.
        gaps = [Gap(text) for text in shards.describe_missing(present_shards)]
        gaps += self._find_not_reached()
        gaps += [gap for gap in inherited if gap.code == "not_reached"]
        gaps += not_run
        gaps += [gap for gap in inherited if gap.code != "not_reached"]
        for manifest in self._manifests:
            if unexplained_exit := describe_unexplained_exit(manifest):
                gaps.append(Gap(unexplained_exit))
        return deselected, list(dict.fromkeys(gaps))

    def _find_deselected(self) -> tuple[list[Deselected], list[Gap]]:
        """Return the tests that the merge lists as deselected, and a gap for each that should have run.

        A test that has a record is listed only if it refers to an earlier verdict that is not confirmed.
        """
        listed = []
        gaps = []
        selections = {_get_selection(manifest) for manifest in self._manifests}
        for nodeid in self._deselections_by_test:
            if unconfirmed := self._list_unconfirmed(nodeid):
                listed.append(_prefer_failure(unconfirmed))
                gaps += [self._build_not_run_gap(test) for test in unconfirmed]
                continue
            if nodeid in self._recorded_tests:
                continue

            # No run has a result, which is a gap unless one of the reasons justifies it.
            deselections = self._list_deselections(nodeid)
            justified = _find_justified(deselections, same_selection=len(selections) == 1)
            if justified:
                listed.append(justified)
            else:
                listed.append(deselections[0])
                gaps.append(self._build_not_run_gap(deselections[0]))
        return listed, gaps

    def _list_unconfirmed(self, nodeid: str) -> list[Deselected]:
        """Return the deselections of a test that refer to an earlier verdict which none of the runs has."""
        unconfirmed = []
        for manifest, test in self._deselections_by_test[nodeid]:
            if test.is_settled and not self._is_confirmed(manifest, test):
                unconfirmed.append(test)
        return unconfirmed

    def _list_deselections(self, nodeid: str) -> list[Deselected]:
        return [test for _, test in self._deselections_by_test.get(nodeid, ())]

    def _find_not_reached(self) -> Iterator[Gap]:
        """Yield a gap for each test that no run on its stack reached."""
        for manifest in self._manifests:
            if manifest.merged:
                continue
            reached = self._tests_by_stack[_get_run_stack(manifest)]
            for nodeid in sorted(set(manifest.not_reached) - reached):
                # Some tests turn out not to apply only when a run reaches them.
                if not any(test.code == "not_applicable" for test in self._list_deselections(nodeid)):
                    yield _build_not_reached_gap(manifest, nodeid)

    def _find_inherited(self) -> Iterator[Gap]:
        """Yield the gaps of earlier merges that the other runs do not close."""
        for manifest in self._manifests:
            if not manifest.merged:
                continue
            closed = {_strip_wording(gap) for gap in self._find_closed(manifest)}
            for gap in manifest.gaps:
                if _strip_wording(gap) not in closed:
                    yield gap

    def _find_closed(self, earlier_merge: Manifest) -> Iterator[Gap]:
        """Yield the gaps that the other runs close, whether or not the earlier merge has them."""
        other_runs = [manifest for manifest in self._manifests if manifest is not earlier_merge]
        for manifest in other_runs:
            for record in manifest.scenarios:
                if not _covers_all_shards(manifest, record):
                    yield _build_not_reached_gap(manifest, record.nodeid)
        for test in earlier_merge.left_out:
            if self._is_accounted_for(earlier_merge, test):
                yield self._build_not_run_gap(test)

    def _is_accounted_for(self, earlier_merge: Manifest, test: Deselected) -> bool:
        """Return whether a test that an earlier merge lists as deselected now has a result, or needs none."""
        if test.is_settled:
            return self._is_confirmed(earlier_merge, test)
        if test.nodeid in self._recorded_tests:
            return True
        return any(_is_inapplicable(entry) for entry in self._list_deselections(test.nodeid))

    def _is_confirmed(self, manifest: Manifest, test: Deselected) -> bool:
        """Return whether the earlier verdict that a deselected test refers to is present."""
        outcomes = self._outcomes_by_run_and_test[test.run, test.nodeid]
        if test.has_failed:
            return FAILED in outcomes
        if outcomes:
            return True
        if manifest.merged:  # its stacks are unknown
            return False
        return test.nodeid in self._tests_by_stack[_get_run_stack(manifest)]

    def _build_not_run_gap(self, test: Deselected) -> Gap:
        is_run_absent = test.is_settled and test.run not in self._run_names
        problem = "which is not among the runs" if is_run_absent else "and no run has it"
        text = f"{test.nodeid}: {test.reason}, {problem}"
        return Gap(text=text, code=test.code, nodeid=test.nodeid, shard=test.shard, run=test.run)


def _get_run_stack(manifest: Manifest) -> _StackKey:
    return _StackKey(shard_index=manifest.shard.index) if manifest.shard else _StackKey()


def _get_record_stack(manifest: Manifest, record: ScenarioRecord) -> _StackKey:
    if _covers_all_shards(manifest, record):
        return _StackKey(merge_name=manifest.run)  # a key of its own, so that no other run replaces the result
    return _get_run_stack(manifest)


def _covers_all_shards(manifest: Manifest, record: ScenarioRecord) -> bool:
    """Return whether the record is a merge's worst result of a test that every shard runs."""
    return manifest.of_shards and set(record.ids) <= shards.ON_EVERY_STACK


def _list_merged_runs(manifest: Manifest) -> list[str]:
    """Return the names of all runs that were merged into this one, at any depth."""
    return [*manifest.merged, *manifest.merged_before]


def _build_not_reached_gap(manifest: Manifest, nodeid: str) -> Gap:
    shard = str(manifest.shard or "")
    no_run = f"no run of shard {shard}" if shard else "no run"
    return Gap(text=f"{no_run} reached {nodeid}", code="not_reached", nodeid=nodeid, shard=shard)


def _strip_wording(gap: Gap) -> Gap:
    """Return a gap in a form for comparisons. Two merges can describe the same gap in different words."""
    return replace(gap, text="")


def _prefer_failure(deselections: Sequence[Deselected]) -> Deselected:
    """Return the first deselection that refers to an earlier failure, or else the first of all."""
    for test in deselections:
        if test.has_failed:
            return test
    return deselections[0]


def _find_justified(deselections: Sequence[Deselected], *, same_selection: bool) -> Deselected | None:
    """Return the first deselection of a test that justifies that no run has its result."""
    for test in deselections:
        if _is_inapplicable(test) or (same_selection and test.code == "not_selected"):
            return test
    return None


def _is_inapplicable(test: Deselected) -> bool:
    """Return whether the reason lies in the test and its stack, so that no run was expected to have a result."""
    return not test.is_settled and test.code not in ("shard", "not_selected", "withheld")


def _get_selection(manifest: Manifest) -> _CollectedTests:
    collected = set(manifest.not_reached)
    collected.update(record.nodeid for record in manifest.scenarios)
    collected.update(test.nodeid for test in manifest.left_out)
    deselected = {test.nodeid for test in manifest.left_out if test.code == "not_selected"}
    return _CollectedTests(frozenset(collected), frozenset(deselected))
