"""Says of each defect and failure whether it is new or known, and of each remaining entry whether it is repaired.

The comparison answers whether a change makes anything worse. No verdict depends on it.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum

from pytest_rmqha.checkers.verdict import CLEANS_UP, FINISHES, LOGS, RECOVERS
from pytest_rmqha.model.known_failures import WAITS, Baseline, FailureKey, FileDefect, KnownFailure
from pytest_rmqha.results.known.observations import (
    Chances,
    Observation,
    Seen,
    list_sharing,
    name_check,
    name_test,
    normalise_subject,
    observe,
)
from pytest_rmqha.results.model import FAILED, PASSED, SUCCESSFUL, UNDECIDED, Deselected, Manifest, ScenarioRecord
from pytest_rmqha.results.overall import OPEN_BY_REASON
from pytest_rmqha.scenarios.catalogue import PROMISE, Trait, find_ids

IMPLICIT_CHECKS = frozenset({"", FINISHES, CLEANS_UP, RECOVERS, LOGS})
"""These are recorded only if they fail, so the evidence for them is a test that has passed."""


class Standing(StrEnum):
    """How a failure or an entry compares, the most serious first. The locales word each under ``standing_VALUE``."""

    NEW = "new"
    EXPIRED = "expired"
    UNDECIDED = "undecided"
    KNOWN = "known"
    UNGUARDED = "guards_nothing"
    INTERMITTENT = "intermittent"
    REPAIRED = "repaired"
    UNCHECKED = "not_checked"


FAILING = (Standing.NEW, Standing.EXPIRED)
RANKS = {standing: rank for rank, standing in enumerate(Standing)}


@dataclass(frozen=True, kw_only=True)
class ComparedFailure:
    """A defect, a failure or an entry of ``known_failures``, and how it compares."""

    standing: Standing
    key: FailureKey
    message: str = ""
    entry: KnownFailure | None = None
    can_be_listed: bool = True
    file: str = ""
    line: int = 0


def compare_run(manifest: Manifest) -> list[ComparedFailure]:
    """Return the comparison of a run or a merge. It is empty if none was asked for."""
    if manifest.baseline is None:
        return []
    records = [*manifest.scenarios, *manifest.displaced]
    return compare(manifest.baseline, records, manifest.left_out, is_cut_short=bool(manifest.not_reached))


def compare(
    baseline: Baseline,
    records: Sequence[ScenarioRecord] = (),
    left_out: Sequence[Deselected] = (),
    *,
    is_cut_short: bool = False,
) -> list[ComparedFailure]:
    """Return each defect, failure and entry once, the most serious first."""
    entries = Entries(baseline)
    tests = _Tests(baseline, entries, records, left_out)
    items = [entries.compare_defect(defect) for defect in baseline.defects if defect.is_proven]
    items += tests.compare()

    matched = {item.entry for item in items}
    still_found = {_identify_defect(defect) for defect in baseline.defects}
    for key, entry in entries.by_key.items():
        if entry in matched:
            continue
        if key.rule:
            standing = Standing.UNCHECKED if key in still_found else Standing.REPAIRED
        else:
            standing = Standing.UNCHECKED if is_cut_short else tests.judge_unmatched(key)
        items.append(ComparedFailure(standing=standing, key=key, entry=entry))

    distinct: dict[FailureKey, ComparedFailure] = {}
    for item in sorted(items, key=lambda item: (RANKS[item.standing], item.can_be_listed)):
        distinct.setdefault(item.key, item)
    return list(distinct.values())


def has_new(items: Sequence[ComparedFailure]) -> bool:
    return any(item.standing in FAILING for item in items)


def _identify_defect(defect: FileDefect) -> FailureKey:
    return FailureKey(rule=defect.rule, subject=normalise_subject(defect.subject))


class Entries:
    """Looks up the entries of a baseline."""

    def __init__(self, baseline: Baseline) -> None:
        self._day = baseline.day
        self.by_key: dict[FailureKey, KnownFailure] = {}
        for entry in baseline.entries:
            key = replace(entry.key, check=name_check(entry.key.check), subject=normalise_subject(entry.key.subject))
            self.by_key[key] = entry

    def find(self, key: FailureKey) -> KnownFailure | None:
        return self.by_key.get(key) or self.by_key.get(replace(key, test=""))

    def compare(self, key: FailureKey, message: str, if_listed: Standing = Standing.KNOWN) -> ComparedFailure:
        """Compare something that needs an entry."""
        entry = self.find(key)
        if entry is None:
            return ComparedFailure(standing=Standing.NEW, key=key, message=message)
        standing = Standing.EXPIRED if self._day > entry.expires else if_listed
        return ComparedFailure(standing=standing, key=key, message=message, entry=entry)

    def compare_defect(self, defect: FileDefect) -> ComparedFailure:
        item = replace(self.compare(_identify_defect(defect), defect.message), file=defect.file, line=defect.line)
        return replace(item, standing=Standing.NEW, can_be_listed=False) if defect.prevents_start else item


class _Tests:
    """Compares what the tests of promises have shown."""

    def __init__(
        self, baseline: Baseline, entries: Entries, records: Sequence[ScenarioRecord], left_out: Sequence[Deselected]
    ) -> None:
        self._entries = entries
        self._records = [record for record in records if record.kind == PROMISE]
        self._left_out = [test for test in left_out if test.kind == PROMISE and test.ids]
        chances = Chances(baseline.defects, self._records)
        self._observations = [(record, list(observe(record, chances))) for record in self._records]

        self._seen: dict[FailureKey, set[Seen]] = defaultdict(set)
        for _, observations in self._observations:
            for observation in observations:
                self._seen[observation.key].add(observation.seen)
        self._nodeids: dict[str, set[str]] = defaultdict(set)
        tests: list[ScenarioRecord | Deselected] = [*self._records, *self._left_out]
        for test in tests:
            self._nodeids[test.ids[0]].add(test.nodeid)

        # A shard cannot know whether a scenario of another shard has failed. The merge does.
        self._blockers = [record.ids[0] for record in self._records if record.outcome == FAILED]
        self._blockers += [test.ids[0] for test in self._left_out if test.code == "shard"]

    def compare(self) -> Iterator[ComparedFailure]:
        for record, observations in self._observations:
            for observation in observations:
                if observation.seen is Seen.HELD or self._is_superseded(record, observation):
                    continue
                item = self._compare_observation(record, observation)
                is_only_test = len(self._nodeids[item.key.scenario]) == 1
                yield replace(item, key=replace(item.key, test="")) if is_only_test else item
            yield from self._report_abort(record)
        for test in self._left_out:
            if test.has_failed:
                message = f"it failed in {test.run}; merge the two runs to compare it"
                key = FailureKey(scenario=test.ids[0])
                yield ComparedFailure(standing=Standing.UNDECIDED, key=key, message=message, can_be_listed=False)

    def _is_superseded(self, record: ScenarioRecord, observation: Observation) -> bool:
        """Return whether it is an unusable check, and a usable attempt at the test has made all the same checks."""
        if observation.seen is not Seen.UNUSABLE or not observation.key.check:
            return False
        if record.ids[0] in find_ids(Trait.EVERY_SHARD):  # its other results may be from other stacks
            return False
        names = {check.name for check in record.checks}
        for other, observations in self._observations:
            is_usable = all(result.seen is not Seen.UNUSABLE for result in observations)
            if other.nodeid == record.nodeid and is_usable and names <= {check.name for check in other.checks}:
                return True
        return False

    def _compare_observation(self, record: ScenarioRecord, observation: Observation) -> ComparedFailure:
        item = self._entries.compare(observation.key, observation.message)
        match observation.seen:
            case Seen.NO_START:
                return replace(item, standing=Standing.NEW, can_be_listed=False)
            case Seen.UNUSABLE:
                return replace(item, standing=Standing.UNDECIDED, can_be_listed=False)
            case Seen.HELD_BY_CHANCE:
                return replace(item, standing=Standing.INTERMITTENT)
            case Seen.UNTRIED:
                return replace(item, standing=Standing.UNGUARDED)
            case Seen.UNDECIDED:
                return self._compare_undecided(record, observation)
        return item

    def _compare_undecided(self, record: ScenarioRecord, observation: Observation) -> ComparedFailure:
        """Look for an entry whose blocker has failed. That failure needs an entry of its own."""
        key = observation.key
        candidates = [replace(key, blocked_by=blocker) for blocker in self._blockers]
        if key.check:  # it may be listed as failing, and then its result makes no difference
            candidates.append(key)
        for candidate in candidates:
            if self._entries.find(candidate):
                return self._entries.compare(candidate, observation.message, Standing.UNGUARDED)

        if key.check == WAITS or key.subject:  # the entry for a failure covers both results
            return ComparedFailure(standing=Standing.UNDECIDED, key=key, message=observation.message)
        blocker = self._suggest_blocker(record)
        return ComparedFailure(
            standing=Standing.UNDECIDED,
            key=replace(key, blocked_by=blocker),
            message=observation.message,
            can_be_listed=bool(blocker),
        )

    def _suggest_blocker(self, record: ScenarioRecord) -> str:
        """Return a scenario that has failed in the same experiment, or "". Only the user can name any other cause."""
        failed = [other for other in list_sharing(record, self._records) if other.outcome == FAILED]
        return failed[0].ids[0] if failed else ""

    def _report_abort(self, record: ScenarioRecord) -> Iterator[ComparedFailure]:
        """Say that a test which an error has ended guards nothing beyond that error."""
        error = record.exception
        if record.outcome != FAILED or error is None or error.repeats_check or error.stack_not_up:
            return
        if not error.check or not record.checks:
            key = FailureKey(scenario=record.ids[0], test=name_test(record.nodeid))
            message = "its failure has ended it before the remaining checks"
            yield ComparedFailure(standing=Standing.UNGUARDED, key=key, message=message, can_be_listed=False)

    def judge_unmatched(self, key: FailureKey) -> Standing:
        """Return the standing of an entry that nothing has matched. A repair needs evidence from each of its tests."""
        records = [record for record in self._records if _concerns(key, record)]
        has_missing_test = any(_concerns(key, test) and test.code in OPEN_BY_REASON for test in self._left_out)
        is_shard = any(test.code == "shard" for test in self._left_out)
        if has_missing_test or (is_shard and key.scenario in find_ids(Trait.EVERY_SHARD)):
            return Standing.UNCHECKED
        if not records or not all(self._has_held(key, record) for record in records):
            return Standing.UNCHECKED
        # While the failure that caused a long wait or a missing verdict remains, so can its effect.
        cause = key.scenario if key.check == WAITS else key.blocked_by
        return Standing.INTERMITTENT if cause in self._blockers else Standing.REPAIRED

    def _has_held(self, key: FailureKey, record: ScenarioRecord) -> bool:
        if key.check in IMPLICIT_CHECKS:
            return record.outcome in SUCCESSFUL
        checks = [check for check in record.checks if name_check(check.name) == key.check]
        if any(check.accepted or check.outcome == UNDECIDED for check in checks):
            return False
        if self._seen[replace(key, test=name_test(record.nodeid), blocked_by="")] == {Seen.HELD}:
            return True
        # A check that names no subjects when it passes has judged all that there are.
        covers_subject = not key.subject or not any(check.subjects.passed for check in checks)
        return bool(checks) and covers_subject and all(check.outcome == PASSED for check in checks)


def _concerns(key: FailureKey, test: ScenarioRecord | Deselected) -> bool:
    return key.scenario == test.ids[0] and key.test in ("", name_test(test.nodeid))
