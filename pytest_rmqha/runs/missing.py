"""Finds the gaps of a merge: results that the runs should have between them, but do not.

A test that was deselected because an earlier run has its verdict requires that run. An earlier failure is confirmed only by that
run's own failure, whatever else has passed the test. An earlier pass is confirmed by that run, or by a later verdict on the same
stack; a pass on another stack proves nothing about this one.

When a merge is merged again, its gaps remain unless they have been closed. A merge does not record its shards, so a missing shard
remains missing: merge the original runs instead.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import replace

from pytest_rmqha.results.model import FAILED, Deselected, Gap, Manifest, ScenarioRecord
from pytest_rmqha.runs.shards import ON_EVERY_STACK


class MergedRuns:
    """The runs of a merge, indexed by stack, run name and node id."""

    def __init__(self, manifests: Sequence[Manifest]) -> None:
        self._manifests = manifests
        self._names = {name for manifest in manifests for name in run_names(manifest)}
        self._on_stack: dict[object, set[str]] = defaultdict(set)
        self._outcomes: dict[tuple[str, str], set[str]] = defaultdict(set)
        self._deselected: dict[str, list[tuple[Manifest, Deselected]]] = defaultdict(list)
        for manifest in manifests:
            for record in manifest.scenarios:
                self._on_stack[stack_key(manifest, record)].add(record.nodeid)
                for name in run_names(manifest):
                    self._outcomes[name, record.nodeid].add(record.outcome)
            for one in manifest.left_out:
                self._deselected[one.nodeid].append((manifest, one))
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
    if record is not None and manifest.of_shards and set(record.ids) <= ON_EVERY_STACK:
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
    return not one.is_settled and one.code not in ("shard", "not_selected")


def _selection(manifest: Manifest) -> tuple[frozenset[str], frozenset[str]]:
    """Return the node ids that were collected, and those that the command line deselected."""
    collected = {record.nodeid for record in manifest.scenarios} | {one.nodeid for one in manifest.left_out}
    deselected = frozenset(one.nodeid for one in manifest.left_out if one.code == "not_selected")
    return frozenset(collected | set(manifest.not_reached)), deselected
