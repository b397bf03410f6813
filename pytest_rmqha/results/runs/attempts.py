"""Decides what several attempts at one test come to, for a merge, a resumed run and the workers of a parallel run.

- A verdict always counts. A later pass does not cancel a failure.
- An attempt without a verdict is replaced by another run's verdict or later attempt, if that was on the same stack.
- Nothing replaces an attempt whose messages are missing or unverified: a second attempt has other messages. The
  exception is a test that loses messages on purpose, which a pass with a loss of that order shows.
- The worst attempt that counts is the test's record. It also gets the others' losses, failed checks and notes.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import replace

from pytest_rmqha.checkers.messages.delivery import ACCOUNTED_FOR
from pytest_rmqha.model.findings.known_failures import compute_message_ceiling
from pytest_rmqha.results.experiments import Experiment
from pytest_rmqha.results.model import FAILED, PASSED, SUCCESSFUL, WORST_FIRST, Check, ScenarioRecord

VERDICTS = (FAILED, *SUCCESSFUL)


def lacks_messages(attempt: ScenarioRecord) -> bool:
    """Return whether confirmed messages of the attempt are lost, missing or unverified."""
    return bool(_count_lost(attempt)) or _has_unverified(attempt)


def _has_unverified(attempt: ScenarioRecord) -> bool:
    return bool(attempt.measured.undecided) or any(check.name == ACCOUNTED_FOR for check in attempt.checks)


def _count_lost(attempt: ScenarioRecord) -> int:
    return Experiment((attempt,), situation="").lost or 0


def omit_replaced(runs: Sequence[Sequence[ScenarioRecord]]) -> list[ScenarioRecord]:
    """Return the attempts that count, given those of each run on one stack. The earliest run comes first."""
    attempts_by_run = [_group_by_test(attempts) for attempts in runs]
    counting = []
    for index, attempts in enumerate(runs):
        for attempt in attempts:
            earlier = _list_further(attempt, attempts_by_run[:index])
            later = _list_further(attempt, attempts_by_run[index + 1 :])
            if not _is_replaced(attempt, earlier, later):
                counting.append(attempt)
    return counting


def _list_further(attempt: ScenarioRecord, runs: Iterable[dict[str, list[ScenarioRecord]]]) -> list[ScenarioRecord]:
    further = []
    for attempts_by_test in runs:
        further += attempts_by_test.get(attempt.nodeid, [])
    return further


def _is_replaced(attempt: ScenarioRecord, earlier: Sequence[ScenarioRecord], later: Sequence[ScenarioRecord]) -> bool:
    if attempt.outcome in VERDICTS or _has_unverified(attempt):
        return False
    verdicts = [other for other in (*earlier, *later) if other.outcome in VERDICTS]
    lost = _count_lost(attempt)
    if not lost:
        return bool(verdicts or later)
    intended = max((_count_lost(other) for other in verdicts if other.outcome in SUCCESSFUL), default=0)
    return bool(intended) and lost <= compute_message_ceiling(intended)


def combine_attempts(attempts: Iterable[ScenarioRecord]) -> tuple[list[ScenarioRecord], list[ScenarioRecord]]:
    """Return one record for each test, and the attempts that are not among those records."""
    records = []
    displaced = []
    for attempts_of_test in _group_by_test(attempts).values():
        record = _combine(attempts_of_test)
        records.append(record)
        displaced += [attempt for attempt in attempts_of_test if attempt != record]
    return records, displaced


def _group_by_test(attempts: Iterable[ScenarioRecord]) -> dict[str, list[ScenarioRecord]]:
    groups: dict[str, list[ScenarioRecord]] = defaultdict(list)
    for attempt in attempts:
        if attempt not in groups[attempt.nodeid]:  # a resumed run repeats those of the earlier one
            groups[attempt.nodeid].append(attempt)
    return groups


def _combine(attempts: Sequence[ScenarioRecord]) -> ScenarioRecord:
    worst, *others = sorted(attempts, key=_rank)
    record = worst
    for other in others:
        record = _add_failed_checks(_add_counts(record, other), other)
        further_notes = [note for note in other.notes if note not in record.notes]  # one may be a condition
        record = replace(record, notes=(*record.notes, *further_notes))
    return worst if record == worst else replace(record, is_combined=True)


def _rank(attempt: ScenarioRecord) -> tuple[float, ...]:
    """Sort the worst first."""
    outage = attempt.measured.outage or 0.0
    return WORST_FIRST.index(attempt.outcome), -_count_lost(attempt), -attempt.measured.undecided, -outage


def _add_counts(record: ScenarioRecord, other: ScenarioRecord) -> ScenarioRecord:
    measured = record.measured
    if _count_lost(other) > _count_lost(record):
        measured = replace(measured, lost=_count_lost(other))
    if other.measured.undecided > measured.undecided:
        measured = replace(measured, undecided=other.measured.undecided, why_undecided=other.measured.why_undecided)
    return replace(record, measured=measured)


def _add_failed_checks(record: ScenarioRecord, other: ScenarioRecord) -> ScenarioRecord:
    """Return the record with the failures that only the other attempt has, in place of the checks that contradict."""
    reported = {check.name for check in record.checks if _is_harm(check)}
    added = [check for check in other.checks if _is_harm(check) and check.name not in reported]
    added_names = {check.name for check in added}
    kept = [check for check in record.checks if check.outcome != PASSED or check.name not in added_names]
    return replace(record, checks=(*kept, *added))


def _is_harm(check: Check) -> bool:
    return (check.outcome == FAILED and not check.accepted) or check.name == ACCOUNTED_FOR
