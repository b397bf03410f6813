"""Compares what the tests of promises have shown with the known failures."""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import product

from pytest_rmqha.checkers.messages.delivery import ACCOUNTED_FOR
from pytest_rmqha.model.findings.known_failures import WAITS, Baseline, FailureKey, KnownFailure, Race
from pytest_rmqha.model.findings.verdict import CLEANS_UP, FINISHES, LOGS, RECOVERS, SAFETY_IS_CHECKED
from pytest_rmqha.results.known.entries import NO_START, ComparedFailure, Entries, Standing, find_cause, normalise_key
from pytest_rmqha.results.known.observations import (
    Observation,
    Seen,
    name_check,
    name_metric,
    name_test,
    observe,
    observe_as_unread,
)
from pytest_rmqha.results.known.subjects import SubjectNames, normalise_subject
from pytest_rmqha.results.known.timers import KnownTimers
from pytest_rmqha.results.model import FAILED, PASSED, SUCCESSFUL, UNDECIDED, Deselected, ScenarioRecord
from pytest_rmqha.results.verdict.open_items import OPEN_BY_REASON
from pytest_rmqha.rules.catalogue import RULES_BY_ID
from pytest_rmqha.scenarios.catalogue import PROMISE, Trait, find_ids

IMPLICIT_CHECKS = frozenset({"", FINISHES, CLEANS_UP, RECOVERS, LOGS, SAFETY_IS_CHECKED})
"""These are recorded only if they fail, so the evidence for them is a test that has passed."""
QUEUE = "queue "
"""The start of a subject that is one of the user's queues."""
WITHOUT_EVIDENCE = (Seen.STARVED, Seen.UNUSABLE)


def _list_races(baseline: Baseline, scenario: str) -> Iterator[tuple[str, Race]]:
    """Yield the races of the files' defects in a scenario, each with its cause."""
    for rule_id in dict.fromkeys(defect.rule for defect in baseline.defects if defect.is_proven):
        if rule := RULES_BY_ID.get(rule_id):
            yield from ((rule.cause, race) for race in rule.races if race.scenario == scenario)


class Failures:
    """Compares the tests of one run or merge."""

    def __init__(
        self,
        baseline: Baseline,
        entries: Entries,
        records: Sequence[ScenarioRecord],
        left_out: Sequence[Deselected],
        timers: KnownTimers,
    ) -> None:
        self._timers = timers
        self._baseline = baseline
        self._entries = entries
        self._records = [record for record in records if record.kind == PROMISE]
        self._left_out = [test for test in left_out if test.kind == PROMISE and test.ids]
        self._names = SubjectNames(baseline.members)
        self._causes_by_subject: dict[str, list[str]] = defaultdict(list)
        self._races: set[Race] = set()
        for defect in baseline.defects:
            if defect.is_proven:
                self._causes_by_subject[normalise_subject(defect.part or defect.subject)].append(
                    find_cause(defect.rule)
                )
                self._races.update(defect.races)
        self._causes_of_queues = {
            find_cause(defect.rule) for defect in baseline.defects if defect.is_proven and defect.part.startswith(QUEUE)
        }
        self._remaining_causes = {find_cause(defect.rule) for defect in baseline.defects}
        self._observations = [(record, list(observe(record))) for record in self._records]

        self._seen: dict[FailureKey, set[Seen]] = defaultdict(set)
        for _, observations in self._observations:
            for observation in observations:
                key = observation.key
                self._seen[key].add(observation.seen)
                self._seen[self._generalise(key)].add(observation.seen)
        self._nodeids: dict[str, set[str]] = defaultdict(set)
        tests: list[ScenarioRecord | Deselected] = [*self._records, *self._left_out]
        for test in tests:
            self._nodeids[test.ids[0]].add(test.nodeid)

        # A shard cannot know whether a scenario of another shard has failed. The merge does.
        self._blockers = [record.ids[0] for record in self._records if record.outcome == FAILED]
        self._blockers += [test.ids[0] for test in self._left_out if test.code == "shard"]

    def _generalise(self, key: FailureKey) -> FailureKey:
        return replace(key, subject=self._names.generalise(key.subject))

    def _shorten(self, key: FailureKey) -> FailureKey:
        """Omit the name of a scenario's only test."""
        return replace(key, test="") if len(self._nodeids[key.scenario]) == 1 else key

    def compare(self) -> Iterator[ComparedFailure]:
        for record, observations in self._observations:
            yield from self._compare_test(record, observations)
            yield from self._report_abort(record)
        recorded = {record.nodeid for record in self._records}
        for test in self._left_out:
            if test.has_failed and test.nodeid not in recorded:
                message = f"it failed in {test.run}; merge the two runs to compare it"
                key = FailureKey(scenario=test.ids[0])
                yield ComparedFailure(
                    standing=Standing.UNDECIDED, key=key, message=message, can_be_listed=False, causes=(key.scenario,)
                )

    def _compare_test(self, record: ScenarioRecord, observations: Sequence[Observation]) -> Iterator[ComparedFailure]:
        failed_subjects: dict[str, list[str]] = defaultdict(list)
        for observation in observations:
            if observation.seen in (Seen.FAILED, Seen.STARVED):
                failed_subjects[observation.key.check].append(observation.key.subject)
        has_usable_attempt = self._has_usable_attempt(record)

        is_undecided = False
        pending = deque(observations)
        while pending:
            observation = pending.popleft()
            is_superseded = has_usable_attempt and observation.key.check and observation.seen in WITHOUT_EVIDENCE
            if observation.seen is Seen.HELD or is_superseded:
                continue
            item = self._describe(record, observation, failed_subjects[observation.key.check])
            # This comes last. Unless failures explain all the rest, they may not be why the messages are unread.
            if observation.seen is Seen.UNREAD and is_undecided:
                item = replace(item, standing=Standing.UNDECIDED, can_be_listed=False)
            item = self._judge(record, observation, item)
            is_undecided = is_undecided or item.standing is Standing.UNDECIDED
            if item.key.blocked_by and observation.may_be_loss:
                pending.append(observe_as_unread(observation))
            yield item

    def _has_usable_attempt(self, record: ScenarioRecord) -> bool:
        """Return whether a usable attempt at the test has made all the same checks."""
        if record.ids[0] in find_ids(Trait.EVERY_SHARD):  # its other results may be from other stacks
            return False
        names = {check.name for check in record.checks}
        for other, observations in self._observations:
            if other.nodeid != record.nodeid:
                continue
            is_usable = all(result.seen not in WITHOUT_EVIDENCE for result in observations)
            if is_usable and names <= {check.name for check in other.checks}:
                return True
        return False

    def _describe(self, record: ScenarioRecord, observation: Observation, failed: Sequence[str]) -> ComparedFailure:
        """Return the item as it stands without any entry. ``failed`` has the subjects that have failed its check."""
        key = self._shorten(observation.key)
        check = observation.check
        extent = observation.extent
        listed_as = self._generalise(key)
        if check and extent.at_most is None:  # a wait without a ceiling must not stand for the other waits
            listed_as = replace(listed_as, check=check.name)
        has_failed = observation.seen in (Seen.FAILED, Seen.UNREAD, Seen.NO_START)
        return ComparedFailure(
            standing=Standing.NEW if has_failed else Standing.UNDECIDED,
            key=key,
            message=observation.message,
            can_be_listed=observation.seen in (Seen.FAILED, Seen.UNREAD),
            causes=self._find_causes(record, observation) if has_failed else (key.scenario,),
            listed_as=listed_as,
            extent=replace(extent, hosts=self._names.count_hosts(key.subject, failed)),
            may_be_loss=observation.may_be_loss,
        )

    def _find_causes(self, record: ScenarioRecord, observation: Observation) -> tuple[str, ...]:
        """Return the rules that are blamed, or else the defects that concern it, or else its scenario."""
        key = observation.key
        problem = observation.check or record.exception
        locations = problem.locations if problem else ()
        causes = [find_cause(location.rule) for location in locations if location.rule in RULES_BY_ID]
        if observation.seen is Seen.NO_START:
            return (causes[0],) if len(set(causes)) == 1 else (NO_START,)
        # One check can fail for several queues, each with a cause of its own.
        causes = [cause for cause in causes if not self._is_of_other_queues(cause, key.subject)] or causes
        if not causes:
            causes = self._causes_by_subject.get(key.subject, [])
        if not causes:
            causes = [cause for cause, race in _list_races(self._baseline, key.scenario) if key.check in race.checks]
        return tuple(dict.fromkeys(causes)) or (key.scenario,)

    def _is_of_other_queues(self, cause: str, subject: str) -> bool:
        """Return whether the files show that the cause concerns certain queues, and not this one."""
        is_another_queue = subject.startswith(QUEUE) and cause not in self._causes_by_subject.get(subject, ())
        return is_another_queue and cause in self._causes_of_queues

    def _judge(self, record: ScenarioRecord, observation: Observation, item: ComparedFailure) -> ComparedFailure:
        entries = self._entries
        single = self._find_single(observation)
        deviation = self._find_deviation(record, observation)
        effects = [] if deviation else self._find_effects(observation)
        if observation.check and not (deviation or single or effects):  # what the list states comes first
            effects = self._timers.find_entries(observation.key, observation.check)
        match observation.seen:
            case Seen.FAILED:
                if deviation:
                    item = replace(item, entry=deviation, can_be_listed=False)
                return entries.judge(item, [*single, *effects])
            case Seen.STARVED if observation.key.check != FINISHES:  # if covered, either result would have passed
                entries.mark_used(single)
                return entries.judge(item, effects)
            case Seen.UNDECIDED:
                return self._judge_undecided(record, observation, item, [*single, *effects])
            case Seen.UNACCOUNTED | Seen.UNREAD:  # a blocker does not explain it
                return entries.judge(item, [*single, *effects], Standing.UNGUARDED)
            case Seen.UNTRIED:
                item = replace(item, standing=Standing.UNGUARDED)
        entries.mark_used([*single, *effects])
        return item

    def _find_deviation(self, record: ScenarioRecord, observation: Observation) -> KnownFailure | None:
        """Return the deviation for the check's metric. It alone decides how long that may take."""
        if observation.check:
            for scenario in record.ids:
                if deviation := self._entries.find_deviation(scenario, name_metric(observation.check)):
                    return deviation
        return None

    def _find_single(self, observation: Observation) -> list[KnownFailure]:
        """Return the single entries. They state no extent, so none accepts a loss or an endless outage."""
        key = observation.key
        single = self._entries.find_single(key)
        if observation.worse_subject is not None:
            single += self._entries.find_single(replace(key, subject=observation.worse_subject))
        if observation.extent.until_repaired and key.check in (WAITS, RECOVERS):
            self._entries.mark_used(single)
            return []
        return single

    def _find_effects(self, observation: Observation) -> list[KnownFailure]:
        key = self._generalise(observation.key)
        effects = self._entries.find_beneath_cause(key)
        if observation.check and key.check == WAITS:
            effects += self._entries.find_beneath_cause(replace(key, check=observation.check.name))
        if observation.worse_subject is not None:
            worse = self._generalise(replace(key, subject=observation.worse_subject))
            effects += self._entries.find_beneath_cause(worse)
        return effects

    def _judge_undecided(
        self,
        record: ScenarioRecord,
        observation: Observation,
        item: ComparedFailure,
        as_failure: Sequence[KnownFailure],
    ) -> ComparedFailure:
        """Look for an entry whose blocker has failed, or for one with which the result makes no difference."""
        keys = [observation.key]
        if record.outcome == UNDECIDED:
            keys.append(replace(observation.key, check="", subject=""))
        for blocker, key in product(self._blockers, keys):
            if blocked := self._entries.find_single(replace(key, blocked_by=blocker)):
                item = replace(item, key=replace(item.key, blocked_by=blocker), may_be_loss=False)
                return self._entries.judge(item, blocked, Standing.UNGUARDED)
        return self._entries.judge(item, as_failure, Standing.UNGUARDED)

    def _report_abort(self, record: ScenarioRecord) -> Iterator[ComparedFailure]:
        """Say that a test which an error has ended guards nothing beyond that error."""
        error = record.exception
        if record.outcome != FAILED or error is None or error.repeats_check or error.stack_not_up:
            return
        own_checks = [check for check in record.checks if check.name not in (ACCOUNTED_FOR, SAFETY_IS_CHECKED)]
        if not error.check or not own_checks:
            key = FailureKey(scenario=record.ids[0], test=name_test(record.nodeid))
            message = "its failure has ended it before the remaining checks"
            yield ComparedFailure(
                standing=Standing.UNGUARDED, key=key, message=message, can_be_listed=False, causes=(key.scenario,)
            )

    def judge_unused(self, entry: KnownFailure) -> Standing:
        """Return the standing of an entry that nothing has matched. A repair needs evidence from each of its tests."""
        key = replace(normalise_key(entry), check=name_check(entry.key.check))
        records = [record for record in self._records if _concerns(key, record)]
        has_missing_test = any(_concerns(key, test) and test.code in OPEN_BY_REASON for test in self._left_out)
        is_shard = any(test.code == "shard" for test in self._left_out)
        if has_missing_test or (is_shard and key.scenario in find_ids(Trait.EVERY_SHARD)):
            return Standing.UNCHECKED
        if records and any(race.scenario == key.scenario and key.check in race.checks for race in self._races):
            return Standing.INTERMITTENT
        if not records or not all(self._has_held(key, record) for record in records):
            return Standing.UNCHECKED
        # While the failure or the defect that caused it remains, so can its effect.
        cause = key.scenario if key.check == WAITS else key.blocked_by
        has_defective_line = entry.cause in self._remaining_causes and not key.subject.startswith(QUEUE)
        has_slow_timers = bool(self._timers.find_entries(key))
        may_return = cause in self._blockers or key.subject in self._causes_by_subject
        may_return = may_return or has_defective_line or has_slow_timers
        return Standing.INTERMITTENT if may_return else Standing.REPAIRED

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
