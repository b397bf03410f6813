"""Reduces the record of a test to what it shows about each check and subject, in the terms of an entry."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from enum import Enum, auto
from itertools import zip_longest

from pytest_rmqha.checkers.messages.delivery import ACCOUNTED_FOR, LOSS, PHANTOM, REPEAT
from pytest_rmqha.checkers.messages.ordering import ORDER
from pytest_rmqha.model.findings.known_failures import NO_EXTENT, WAITS, Extent, FailureKey
from pytest_rmqha.model.findings.notes import format_count
from pytest_rmqha.model.findings.verdict import FINISHES, LOGS, RECOVERS, SAFETY_IS_CHECKED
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
COUNTS_OF_DELIVERED = (ORDER, PHANTOM, REPEAT)
"""These checks count messages that have arrived."""
FAILURE_TYPES = ("InvariantNotUpheld", "AssertionError", "Failed")


class Seen(Enum):
    FAILED = auto()
    NO_START = auto()
    HELD = auto()
    STARVED = auto()  # undecided because of the machine
    UNTRIED = auto()  # a failure has ended the experiment before this subject's turn
    UNREAD = auto()  # a failure has left confirmed messages unverified, and its own entry does not accept that
    UNDECIDED = auto()  # a failure may be the cause
    UNACCOUNTED = auto()  # messages are missing from a queue that could be read, which only a known loss covers
    UNUSABLE = auto()  # undecided for a reason that no entry can excuse, such as the harness or a setting


@dataclass(frozen=True)
class Observation:
    seen: Seen
    key: FailureKey
    message: str
    check: Check | None = None
    extent: Extent = NO_EXTENT
    worse_subject: str | None = None
    """If the subject names a milder kind of failure, that of the worse kind, whose entry covers it too."""

    @property
    def may_be_loss(self) -> bool:
        """Whether confirmed messages were lost, or may have been."""
        if self.seen is Seen.UNACCOUNTED:  # even if they were not counted
            return True
        return bool(self.extent.messages) and self.key.check not in COUNTS_OF_DELIVERED


def name_test(nodeid: str) -> str:
    return nodeid.partition("::")[2] or nodeid


def identify_test(record: ScenarioRecord) -> tuple[str, str]:
    """Return the scenario and the function of a test. They match between runs even if its file has moved."""
    return record.ids[0], name_test(record.nodeid)


def name_check(name: str) -> str:
    if name == ACCOUNTED_FOR:
        return LOSS
    return WAITS if name in WAIT_CHECKS else name


def name_metric(check: Check) -> str:
    return check.metric or METRICS_OF_WAITS.get(check.name, "")


def _measure(check: Check, record: ScenarioRecord) -> Extent:
    """Return how bad a failure is. How many clients are interrupted depends on chance, so that has no bound."""
    value = check.excused_value if check.blames_machine else check.value
    if check.is_minimum:
        return Extent(at_least=value) if check.unit == "connections" else NO_EXTENT
    if check.unit == "messages" and value is not None and math.isfinite(value):
        return Extent(messages=math.ceil(value))
    if check.unit != "s":
        return NO_EXTENT

    if value is None or not math.isfinite(value):
        # What never happened is not known to need a repair, if the run did not wait for the stack's timers.
        has_stopped_waiting = check.is_lower_limit or record.measured.is_lower_limit
        is_cut_short = has_stopped_waiting and not (check.needed_repair or record.measured.needed_repair)
        return Extent(cut_short=is_cut_short, until_repaired=not is_cut_short)
    is_unfinished = check.name in WAIT_CHECKS and not check.metric
    is_endless = check.needed_repair or is_unfinished
    return Extent(at_most=value, cut_short=check.is_lower_limit and not is_endless, until_repaired=is_endless)


def _measure_unverified(record: ScenarioRecord) -> Extent:
    """Return the loss that the unverified messages would be. If they were not counted, no ceiling covers them."""
    return Extent(messages=record.measured.undecided or None)


def observe(record: ScenarioRecord) -> Iterator[Observation]:
    """Yield what a test shows. One that is undecided as a whole has an observation that names no check."""
    test = FailureKey(scenario=record.ids[0], test=name_test(record.nodeid))
    observations = list(_observe_results(record, test))
    yield from observations
    if record.outcome not in SUCCESSFUL:
        yield from _observe_unread(record, test, observations)


def _observe_results(record: ScenarioRecord, test: FailureKey) -> Iterator[Observation]:
    has_verdict = record.outcome in (FAILED, *SUCCESSFUL)
    if not (has_verdict or _is_undecided_only_by_times(record)):
        seen = Seen.UNDECIDED if _may_be_blocked(record) else Seen.UNUSABLE
        yield Observation(seen, test, record.problems[0].message if record.problems else "")
        for check in record.checks:
            if check.name == ACCOUNTED_FOR:  # what has blocked the test does not explain this
                yield from _observe_unaccounted(check, record, test)
        return

    for check in record.checks:
        if check.name == ACCOUNTED_FOR:
            yield from _observe_unaccounted(check, record, test)
        elif check.name != SAFETY_IS_CHECKED:
            yield from _observe_check(check, record, replace(test, check=name_check(check.name)))
    yield from _observe_ending(record, test)


def _observe_unread(record: ScenarioRecord, test: FailureKey, others: Sequence[Observation]) -> Iterator[Observation]:
    """Yield the messages whose fate no other observation speaks of, as when a failure has ended the test early."""
    key = replace(test, check=SAFETY_IS_CHECKED)
    reasons = [check.message for check in record.checks if check.name == SAFETY_IS_CHECKED]
    is_in_doubt = any(other.key.check == LOSS and other.seen in (Seen.UNDECIDED, Seen.UNACCOUNTED) for other in others)
    unread = record.measured.undecided if reasons or not is_in_doubt else 0
    if not any(check.counts_lost and check.value is not None for check in record.checks):
        unread += record.measured.lost

    if unread or reasons:
        message = reasons[0] if reasons else f"nothing accounts for {format_count(unread, 'confirmed message')}"
        yield Observation(Seen.UNREAD, key, message, extent=Extent(messages=unread))


def observe_as_unread(blocked: Observation) -> Observation:
    """Return the messages that a blocked check has left in doubt. Its blocker explains why, but not how many."""
    key = replace(blocked.key, check=SAFETY_IS_CHECKED, subject="")
    return Observation(Seen.UNREAD, key, blocked.message, extent=Extent(messages=blocked.extent.messages))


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


def _observe_unaccounted(check: Check, record: ScenarioRecord, test: FailureKey) -> Iterator[Observation]:
    """Yield each queue that lacks messages, under the key that a loss in it would have."""
    for subject in check.subjects.undecided or ("",):
        key = replace(test, check=LOSS, subject=normalise_subject(subject))
        yield Observation(Seen.UNACCOUNTED, key, check.message, check, _measure_unverified(record))


def _observe_check(check: Check, record: ScenarioRecord, key: FailureKey) -> Iterator[Observation]:
    def about(subject: str) -> FailureKey:
        return replace(key, subject=normalise_subject(subject))

    extent = _measure(check, record)
    extent_in_doubt = _measure_unverified(record) if key.check == LOSS else extent
    if check.outcome == UNDECIDED and not check.blames_machine:
        yield Observation(Seen.UNDECIDED, key, check.message, check, extent_in_doubt)
        return
    if check.outcome != PASSED and not check.accepted:
        seen = Seen.FAILED if check.outcome == FAILED else Seen.STARVED
        for subject in check.subjects.failed or ("",):
            yield Observation(seen, about(subject), check.message, check, extent)
        for subject in check.subjects.undecided:
            message = "the check has no evidence for this subject"
            yield Observation(Seen.UNDECIDED, about(subject), message, check, extent_in_doubt)
    for subject in check.subjects.untried:
        yield Observation(Seen.UNTRIED, about(subject), "not tried, because a failure had ended the scenario")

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
    # The lease's failure to recover is not the one that a check of the same name has seen.
    is_among_checks = is_among_checks and (error.repeats_check or error.check != RECOVERS)
    if error.is_failed_recovery:  # it is chance whether the heal or the audit afterwards finds that
        yield from _observe_error(replace(test, check=RECOVERS), error.message)
    elif not is_among_checks and error.type in FAILURE_TYPES:
        yield from _observe_error(replace(key, subject=error.subject), error.message, error.kinds)
    elif not is_among_checks:
        yield Observation(Seen.UNUSABLE, key, error.message)

    further = zip_longest(error.further_errors, error.further_checks, error.further_subjects, fillvalue="")
    kinds = dict(enumerate(error.further_kinds))  # an earlier version has stored none
    for index, (text, check, subject) in enumerate(further):
        if check:
            yield from _observe_error(replace(test, check=check, subject=subject), text, kinds.get(index, ()))
        else:
            yield Observation(Seen.UNUSABLE, test, text)


def _observe_error(key: FailureKey, message: str, kinds: Sequence[str] = ()) -> Iterator[Observation]:
    """Yield a failure that was raised. A stack that stays unhealthy is worse than one that has needed a restart."""
    extent = Extent(until_repaired=key.check == RECOVERS)
    is_milder = bool(key.subject) and key.check != LOGS
    for kind in map(normalise_subject, kinds or ("",)):
        subject = ", ".join(part for part in (kind, key.subject) if part)
        worse_subject = kind if is_milder else None
        yield Observation(
            Seen.FAILED, replace(key, subject=subject), message, extent=extent, worse_subject=worse_subject
        )
