"""Reduces the record of a test to what it shows about each check and subject, in the terms of an entry."""

from __future__ import annotations

import math
from collections.abc import Iterator
from dataclasses import dataclass, replace
from enum import Enum, auto
from itertools import zip_longest

from pytest_rmqha.checkers.delivery import ACCOUNTED_FOR, LOSS
from pytest_rmqha.checkers.verdict import FINISHES, RECOVERS, SAFETY_IS_CHECKED
from pytest_rmqha.model.known_failures import NO_EXTENT, WAITS, Extent, FailureKey
from pytest_rmqha.results.known.subjects import normalise_subject
from pytest_rmqha.results.model import (
    FAILED,
    PASSED,
    SUCCESSFUL,
    UNDECIDED,
    WAIT_CHECKS,
    Check,
    ScenarioRecord,
)

METRICS_OF_WAITS = {
    "publishing_stalls_for_at_most": "publishing",
    "delivery_stalls_for_at_most": "delivery",
    "quiet_clients_are_served_within": "connecting",
    "new_connections_are_served_within": "connecting",
}
"""These checks record no metric if the wait had not ended when the workload did."""
FAILURE_TYPES = ("InvariantNotUpheld", "AssertionError", "Failed")


class Seen(Enum):
    FAILED = auto()
    NO_START = auto()
    HELD = auto()
    STARVED = auto()  # undecided because of the machine
    UNTRIED = auto()  # a failure has ended the experiment before this subject's turn, or kept a queue from being read
    UNDECIDED = auto()  # a failure may be the cause
    UNACCOUNTED = auto()  # messages are missing from a queue that could be read, which only a known loss covers
    UNUSABLE = auto()  # undecided for a reason that no entry can excuse, such as the harness or a setting


@dataclass(frozen=True)
class Observation:
    seen: Seen
    key: FailureKey
    message: str
    check: Check | None = None
    former_check: str = ""
    """The name under which earlier releases drafted this failure. Such entries still cover it."""


def name_test(nodeid: str) -> str:
    return nodeid.partition("::")[2] or nodeid


def name_check(name: str) -> str:
    if name == ACCOUNTED_FOR:
        return LOSS
    return WAITS if name in WAIT_CHECKS else name


def name_metric(check: Check) -> str:
    return check.metric or METRICS_OF_WAITS.get(check.name, "")


def measure(check: Check) -> Extent:
    """Return how bad a failure is. Counts of messages and clients depend on chance, so they have no bound."""
    value = check.excused_value if check.blames_machine else check.value
    if check.is_minimum:
        return Extent(at_least=value) if check.unit == "connections" else NO_EXTENT
    if check.unit != "s":
        return NO_EXTENT
    if value is None or not math.isfinite(value):
        return Extent(until_repaired=True)
    is_unfinished = check.name in WAIT_CHECKS and not check.metric
    # A lower limit does not show that the outage stays below any ceiling.
    return Extent(at_most=value, until_repaired=check.needed_repair or check.is_lower_limit or is_unfinished)


def observe(record: ScenarioRecord) -> Iterator[Observation]:
    """Yield what a test shows. One that is undecided as a whole has an observation that names no check."""
    test = FailureKey(scenario=record.ids[0], test=name_test(record.nodeid))
    has_verdict = record.outcome in (FAILED, *SUCCESSFUL)
    if not (has_verdict or _is_undecided_only_by_times(record)):
        seen = Seen.UNDECIDED if _may_be_blocked(record) else Seen.UNUSABLE
        yield Observation(seen, test, record.problems[0].message if record.problems else "")
        for check in record.checks:
            if check.name == ACCOUNTED_FOR:  # what has blocked the test does not explain this
                yield from _observe_unaccounted(check, test)
        return

    for check in record.checks:
        key = replace(test, check=name_check(check.name))
        if check.name == ACCOUNTED_FOR:
            yield from _observe_unaccounted(check, test)
        elif check.name == SAFETY_IS_CHECKED:
            yield Observation(Seen.UNTRIED, key, check.message)
        else:
            yield from _observe_check(check, key)
    yield from _observe_ending(record, test)


def _is_undecided_only_by_times(record: ScenarioRecord) -> bool:
    """Return whether the test ran to its end, and is undecided only because its missed time limits were excused."""
    has_further_errors = record.exception is not None and bool(record.exception.further_errors)
    if record.outcome != UNDECIDED or has_further_errors:
        return False
    excused = [check for check in record.checks if _is_excused(check)]
    accepted = [check for check in record.checks if check.accepted]
    return bool(excused) and len(excused) + len(accepted) == len(record.problems)


def _is_excused(check: Check) -> bool:
    """Return whether a starved machine, or the load client's own timers, may explain a missed limit."""
    has_time = check.unit == "s" and check.value is not None
    return check.blames_machine or (check.outcome == UNDECIDED and has_time)


def _may_be_blocked(record: ScenarioRecord) -> bool:
    if record.outcome != UNDECIDED or record.is_untestable:
        return False
    if record.exception and (record.exception.stack_not_up or record.exception.further_errors):
        return False
    return not any(problem.blames_machine for problem in record.problems)


def _observe_unaccounted(check: Check, test: FailureKey) -> Iterator[Observation]:
    """Yield each queue that lacks messages, under the key that a loss in it would have."""
    for subject in check.subjects.undecided or ("",):
        key = replace(test, check=LOSS, subject=normalise_subject(subject))
        yield Observation(Seen.UNACCOUNTED, key, check.message, check)


def _observe_check(check: Check, key: FailureKey) -> Iterator[Observation]:
    def about(subject: str) -> FailureKey:
        return replace(key, subject=normalise_subject(subject))

    if check.outcome == UNDECIDED and not check.blames_machine:
        yield Observation(Seen.UNDECIDED, key, check.message, check)
        return
    if check.outcome != PASSED and not check.accepted:
        seen = Seen.FAILED if check.outcome == FAILED else Seen.STARVED
        for subject in check.subjects.failed or ("",):
            yield Observation(seen, about(subject), check.message, check)
        for subject in check.subjects.undecided:
            yield Observation(Seen.UNDECIDED, about(subject), "the check has no evidence for this subject", check)
    for subject in check.subjects.untried:
        yield Observation(Seen.UNTRIED, about(subject), "not tried, because a failure had ended the experiment")

    passed_subjects = check.subjects.passed
    if check.outcome == PASSED and not passed_subjects:
        passed_subjects = ("",)
    for subject in passed_subjects:
        yield Observation(Seen.HELD, about(subject), "")


def _observe_ending(record: ScenarioRecord, test: FailureKey) -> Iterator[Observation]:
    """Yield what the test's exception adds to its checks."""
    error = record.exception
    failed_checks = {check.name for check in record.checks if check.outcome == FAILED and not check.accepted}
    if error is None:
        if record.outcome == FAILED and not failed_checks:
            yield Observation(Seen.UNUSABLE, test, "the test has failed without a recorded cause")
        return

    key = replace(test, check=name_check(error.check) or FINISHES)
    if error.stack_not_up:
        yield Observation(Seen.NO_START, key, error.message)
        return
    is_among_checks = (error.repeats_check and record.problems) or error.check in failed_checks
    if error.is_failed_recovery:  # it is chance whether the heal or the audit afterwards finds that
        yield Observation(Seen.FAILED, replace(test, check=RECOVERS), error.message, former_check=FINISHES)
    elif not is_among_checks:
        yield Observation(Seen.FAILED if error.type in FAILURE_TYPES else Seen.UNUSABLE, key, error.message)
    for text, check in zip_longest(error.further_errors, error.further_checks, fillvalue=""):
        yield Observation(Seen.FAILED if check else Seen.UNUSABLE, replace(test, check=check), text)
