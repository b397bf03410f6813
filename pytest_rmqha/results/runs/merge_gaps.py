"""Finds the *gaps* of a merge: results that the runs should have between them, but do not.

A gap is one of these:

- A shard that is not among the runs.
- A test that a run did not reach, unless another run of the same shard did.
- A deselected test that applies to the stack, and that no run has a result for. A test that ``-k``, ``-m`` or
  ``--deselect`` excluded is no gap if all runs collected and excluded the same tests.
- A test that ``--rmq-resume`` deselected because of an earlier verdict, if that verdict is not among the runs.
- An exit status that the results of its run do not explain.
- The end of a run that was killed after its last test, unless another run of the same shard has finished.
- A gap that a parallel or a resumed run has recorded.

When a merge is merged again, its gaps remain unless another run closes them. A merge does not record its shards, so a
missing shard remains missing: merge the original runs instead. A test that no run collected cannot be noticed.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

from pytest_rmqha.results.model import FAILED, Deselected, Gap, Manifest, ScenarioRecord
from pytest_rmqha.results.runs import shards
from pytest_rmqha.results.verdict.open_items import describe_unexplained_exit
from pytest_rmqha.scenarios.catalogue import Trait, find_ids


class StackKey(NamedTuple):
    """Identifies the stack behind a result. Only results from the same stack can replace each other.

    Each shard has its own stack. A run and those that resume it count as having the same one.
    """

    shard_index: int | None = None
    """None for a run that is not a shard."""
    merge_name: str | None = None
    """Set for a result that stands for all the stacks of an earlier merge."""


class _CollectedTests(NamedTuple):
    """The node ids that a run collected, and those of them that its command line deselected."""

    collected: frozenset[str]
    deselected: frozenset[str]


class MergedRuns:
    """The runs of a merge, indexed by the tests that each has recorded or deselected."""

    def __init__(self, manifests: Sequence[Manifest]) -> None:
        self._manifests = manifests
        self._run_names: set[str] = set()
        self._recorded_tests: set[str] = set()
        self._tests_by_stack: dict[StackKey, set[str]] = defaultdict(set)
        self._outcomes_by_run_and_test: dict[tuple[str, str], set[str]] = defaultdict(set)
        self._deselections_by_test: dict[str, list[tuple[Manifest, Deselected]]] = {}
        for manifest in manifests:
            self._add_run(manifest)

    def _add_run(self, manifest: Manifest) -> None:
        names = [manifest.run, *list_merged_runs(manifest)]
        self._run_names.update(names)
        for record in manifest.scenarios:
            self._recorded_tests.add(record.nodeid)
            self._tests_by_stack[get_record_stack(manifest, record)].add(record.nodeid)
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
        gaps += self._find_unfinished()
        return deselected, list(dict.fromkeys(gaps))

    def _find_deselected(self) -> tuple[list[Deselected], list[Gap]]:
        """Return the tests that the merge lists as deselected, and a gap for each that should have run.

        A test that has a record is listed only if it refers to an earlier verdict that is missing.
        """
        listed = []
        gaps = []
        selections = {_get_selection(manifest) for manifest in self._manifests}
        same_selection = len(selections) == 1
        for nodeid in self._deselections_by_test:
            if missing_verdicts := self._list_missing_verdicts(nodeid):
                listed.append(_prefer_failure(missing_verdicts))
                gaps += [self._build_not_run_gap(test) for test in missing_verdicts]
                continue
            if nodeid in self._recorded_tests:
                continue

            # No run has a result, which is a gap unless one of the reasons justifies it.
            deselections = self._list_deselections(nodeid)
            justified = _find_justified(deselections, same_selection=same_selection)
            if justified:
                listed.append(justified)
            else:
                listed.append(deselections[0])
                gaps.append(self._build_not_run_gap(deselections[0]))
        return listed, gaps

    def _list_missing_verdicts(self, nodeid: str) -> list[Deselected]:
        """Return the deselections of a test that refer to an earlier verdict which none of the runs has."""
        missing_verdicts = []
        for manifest, test in self._deselections_by_test[nodeid]:
            if test.is_settled and not self._has_earlier_verdict(manifest, test):
                missing_verdicts.append(test)
        return missing_verdicts

    def _list_deselections(self, nodeid: str) -> list[Deselected]:
        return [test for _, test in self._deselections_by_test.get(nodeid, ())]

    def _find_not_reached(self) -> Iterator[Gap]:
        """Yield a gap for each test that no run on its stack reached."""
        for manifest in self._manifests:
            if manifest.merged:
                continue
            reached = self._tests_by_stack[_get_run_stack(manifest)]
            for nodeid in sorted(set(manifest.not_reached) - reached):
                # Some tests turn out not to apply, or to lack disks, only when a run reaches them.
                if not any(test.code in ("not_applicable", "no_disks") for test in self._list_deselections(nodeid)):
                    yield _build_not_reached_gap(manifest, nodeid)

    def _find_unfinished(self) -> Iterator[Gap]:
        finished_stacks = {_get_run_stack(manifest) for manifest in self._manifests if not manifest.unfinished}
        for manifest in self._manifests:
            if not manifest.not_reached and _get_run_stack(manifest) not in finished_stacks:
                yield Gap(f"{manifest.run} has not finished")

    def _find_inherited(self) -> Iterator[Gap]:
        """Yield the runs' own gaps, without those of an earlier merge that the other runs close."""
        for manifest in self._manifests:
            if not manifest.merged:
                yield from manifest.gaps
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
            return self._has_earlier_verdict(earlier_merge, test)
        if test.nodeid in self._recorded_tests:
            return True
        return any(_is_inapplicable(entry) for entry in self._list_deselections(test.nodeid))

    def _has_earlier_verdict(self, manifest: Manifest, test: Deselected) -> bool:
        """Return whether the runs include the verdict because of which ``manifest`` deselected the test.

        A failure must come from the very run that was resumed. For a pass, a later result on the same stack will do.
        """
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


def _get_run_stack(manifest: Manifest) -> StackKey:
    return StackKey(shard_index=manifest.shard.index) if manifest.shard else StackKey()


def get_record_stack(manifest: Manifest, record: ScenarioRecord) -> StackKey:
    if _covers_all_shards(manifest, record):
        return StackKey(merge_name=manifest.run)  # a key of its own, so that no other run replaces the result
    return _get_run_stack(manifest)


def _covers_all_shards(manifest: Manifest, record: ScenarioRecord) -> bool:
    """Return whether the record is a merge's worst result of a test that every shard runs."""
    return manifest.of_shards and set(record.ids) <= find_ids(Trait.EVERY_SHARD)


def list_merged_runs(manifest: Manifest) -> list[str]:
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
