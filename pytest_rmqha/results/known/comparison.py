"""Says of each defect and failure whether it is new or known, and of each remaining entry whether it is repaired.

The comparison answers whether a change makes anything worse. No verdict depends on it.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

from pytest_rmqha.model.findings.known_failures import NO_DEFECT_IS_PROVEN, Baseline
from pytest_rmqha.results.known.defects import Defects, compare_size
from pytest_rmqha.results.known.entries import (
    FAILING,
    ComparedFailure,
    Entries,
    Standing,
    find_cause,
    name_cause,
    normalise_key,
)
from pytest_rmqha.results.known.failures import Failures
from pytest_rmqha.results.known.observations import name_check, name_test
from pytest_rmqha.results.known.subjects import normalise_subject
from pytest_rmqha.results.known.timers import KnownTimers
from pytest_rmqha.results.model import FAILED, PASSED, Check, Deselected, Manifest, RunProblem, ScenarioRecord
from pytest_rmqha.results.verdict.repairs import mark_starved_checks
from pytest_rmqha.rules.catalogue import RULES_BY_ID
from pytest_rmqha.scenarios.catalogue import PROMISE

RANKS = {standing: rank for rank, standing in enumerate(Standing)}


def compare_run(manifest: Manifest) -> list[ComparedFailure]:
    """Return the comparison of a run or a merge. It is empty if none was asked for."""
    if manifest.baseline is None:
        return []
    records = []
    for record in manifest.attempts:
        records.append(mark_starved_checks(record, manifest.outages.get(record.measured.experiment, ())))
    return compare(
        manifest.baseline,
        records,
        manifest.left_out,
        is_cut_short=bool(manifest.not_reached),
        is_refused=bool(manifest.refused),
    )


def compare(
    baseline: Baseline,
    records: Sequence[ScenarioRecord] = (),
    left_out: Sequence[Deselected] = (),
    *,
    is_cut_short: bool = False,
    is_refused: bool = False,
) -> list[ComparedFailure]:
    """Return each defect, failure and entry once, the most serious first."""
    entries = Entries(baseline)
    defects = Defects(baseline, entries)
    compared_defects = list(defects.compare())
    records = [_omit_defects(record) for record in records]
    failures = Failures(baseline, entries, records, left_out, KnownTimers(baseline, compared_defects))
    missing = list(compare_size(baseline))
    items = [*missing, *compared_defects, *failures.compare()]

    # What a rule cannot read, it cannot find.
    may_be_unread = is_refused or bool(missing) or any(map(_is_broken_file, items))
    # A queue of another type has other defects, but is not sound.
    new_defects = [item.key for item in items if item.key.rule and item.standing is Standing.NEW]
    worse_queues = {key.subject for key in new_defects if key.subject.startswith("queue ")}

    unused = entries.list_unused()
    of_defects = {entry: defects.judge_unused(entry) for entry in unused if entry.key.rule}
    removed = {entry.key.subject for entry, standing in of_defects.items() if standing is Standing.REMOVED}
    for entry in unused:
        if entry.key.subject in removed:
            standing = Standing.REMOVED
        elif entry.key.rule:
            standing = of_defects[entry]
        else:
            standing = Standing.UNCHECKED if is_cut_short else failures.judge_unused(entry)
        is_doubtful = may_be_unread or entry.key.subject in worse_queues
        if standing in (Standing.REPAIRED, Standing.REMOVED) and is_doubtful:
            standing = Standing.UNCHECKED
        items.append(
            ComparedFailure(standing=standing, key=normalise_key(entry), entry=entry, causes=(name_cause(entry),))
        )
    return list(_omit_repaired_causes(_keep_most_serious(items)))


def _omit_defects(record: ScenarioRecord) -> ScenarioRecord:
    """Return the record as passed if it has failed only because it repeats the defects, which have their own items."""
    repeats_defects = all(isinstance(item, Check) and item.name == NO_DEFECT_IS_PROVEN for item in record.problems)
    if record.outcome != FAILED or not record.problems or not repeats_defects:
        return record
    if record.exception and record.exception.further_errors:
        return record
    return replace(record, outcome=PASSED, checks=(), exception=None)


def has_new(items: Sequence[ComparedFailure]) -> bool:
    return any(item.standing in FAILING for item in items)


def find_standings(problem: RunProblem, compared: Sequence[ComparedFailure]) -> set[Standing]:
    """Return how the subjects of a problem compare. An exception takes the standings of its whole test."""
    if problem.name == NO_DEFECT_IS_PROVEN:
        causes = {find_cause(location.rule) for location in problem.locations}
        return {item.standing for item in compared if item.key.rule and find_cause(item.key.rule) in causes}

    subjects = {normalise_subject(subject) for subject in problem.subjects}
    standings = set()
    for item in compared:
        is_of_test = item.key.scenario in problem.ids and item.key.test in ("", name_test(problem.nodeid))
        is_of_check = problem.source != "check" or item.key.check in ("", name_check(problem.name))
        is_of_subject = not subjects or item.key.subject in subjects
        if problem.kind == PROMISE and is_of_test and is_of_check and is_of_subject:
            standings.add(item.standing)
    return standings


def _is_broken_file(item: ComparedFailure) -> bool:
    rule = RULES_BY_ID.get(item.key.rule)
    if rule is None or item.standing is not Standing.NEW:
        return False
    return rule.hides_settings or not item.can_be_listed


def _keep_most_serious(items: Sequence[ComparedFailure]) -> list[ComparedFailure]:
    """Return one item for each key and cause. Each new value is kept, because a draft needs them all."""
    worst: dict[object, Standing] = {}
    distinct: dict[object, ComparedFailure] = {}
    for item in sorted(items, key=lambda item: (RANKS[item.standing], item.can_be_listed)):
        identity = (item.key, item.listed_as, item.causes)
        if worst.setdefault(identity, item.standing) is item.standing:
            extent = item.extent if item.standing is Standing.NEW else None
            distinct.setdefault((identity, extent), item)
    return list(distinct.values())


def _omit_repaired_causes(items: Sequence[ComparedFailure]) -> Iterator[ComparedFailure]:
    """Yield the items. A failure with several causes is left to those that remain."""
    defects = [item for item in items if item.key.rule]
    repaired = {item.causes[0] for item in defects}
    repaired -= {item.causes[0] for item in defects if item.standing is not Standing.REPAIRED}
    for item in items:
        remaining = tuple(cause for cause in item.causes if cause not in repaired)
        yield replace(item, causes=remaining or item.causes)
