"""Reduces the record of a test to what it shows about each check and subject, in the terms of an entry."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from enum import Enum, auto
from itertools import zip_longest

from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.checkers.verdict import FINISHES
from pytest_rmqha.config.source.yaml_reader import UNICODE_SPACES
from pytest_rmqha.model.known_failures import WAITS, FailureKey, FileDefect, Race
from pytest_rmqha.results.model import FAILED, PASSED, SUCCESSFUL, UNDECIDED, WAIT_CHECKS, Check, ScenarioRecord

NEAR_LIMIT = 0.5
"""In a failed test, a wait beyond this share of its limit may exceed the limit in the next run."""
FAILURE_TYPES = ("InvariantNotUpheld", "AssertionError", "Failed")


class Seen(Enum):
    FAILED = auto()
    NO_START = auto()
    HELD = auto()
    HELD_BY_CHANCE = auto()
    UNTRIED = auto()  # a failure has ended the experiment before this subject's turn
    UNDECIDED = auto()  # a failure may be the cause
    UNUSABLE = auto()  # undecided because of the machine, the harness or a setting, which no entry can excuse


@dataclass(frozen=True)
class Observation:
    seen: Seen
    key: FailureKey
    message: str


def normalise_subject(subject: str) -> str:
    """Return a subject as it reads after it has been printed, and pasted into an agreement."""
    return clean(" ".join(subject.translate(UNICODE_SPACES).split()))


def name_test(nodeid: str) -> str:
    return nodeid.partition("::")[2] or nodeid


def name_check(name: str) -> str:
    return WAITS if name in WAIT_CHECKS else name


class Chances:
    """Knows which checks may pass in one run and fail in the next, although nothing has changed."""

    def __init__(self, defects: Sequence[FileDefect], records: Sequence[ScenarioRecord]) -> None:
        self._rules_by_subject = {defect.subject: defect.rule for defect in defects if defect.is_proven}
        self._races = {defect.rule: defect.races for defect in defects if defect.is_proven}
        self._records = records

    def explain(self, record: ScenarioRecord, check: Check, subject: str) -> str:
        """Return why a check that has passed may fail next time, or ""."""
        if check.counts_lost and subject in self._rules_by_subject:
            return f"{self._rules_by_subject[subject]} can make it fail in another run"
        for rule, races in self._races.items():
            if any(self._is_raced(race, record, check) for race in races):
                return f"{rule} makes it fail in some runs"
        is_near_limit = check.value and check.limit and check.value > NEAR_LIMIT * check.limit
        if check.name in WAIT_CHECKS and is_near_limit and self._has_failed_experiment(record):
            return f"it came close to its limit in an experiment that failed: {check.message}"
        return ""

    def _is_raced(self, race: Race, record: ScenarioRecord, check: Check) -> bool:
        if name_check(check.name) not in race.checks:
            return False
        return any(race.scenario in other.ids for other in list_sharing(record, self._records))

    def _has_failed_experiment(self, record: ScenarioRecord) -> bool:
        return any(other.outcome == FAILED for other in list_sharing(record, self._records))


def list_sharing(record: ScenarioRecord, records: Sequence[ScenarioRecord]) -> list[ScenarioRecord]:
    """Return the test itself, and then the others that judge its experiment."""
    experiment = record.measured.experiment
    others = [other for other in records if other is not record and other.measured.experiment == experiment]
    return [record, *others] if experiment else [record]


def observe(record: ScenarioRecord, chances: Chances) -> Iterator[Observation]:
    """Yield what a test shows. One that is undecided as a whole has a single observation, which names no check."""
    test = FailureKey(scenario=record.ids[0], test=name_test(record.nodeid))
    if record.outcome not in (FAILED, *SUCCESSFUL) and not _is_undecided_by_race(record, chances):
        seen = Seen.UNDECIDED if _may_be_blocked(record) else Seen.UNUSABLE
        yield Observation(seen, test, record.problems[0].message if record.problems else "")
        return

    for check in record.checks:
        yield from _observe_check(record, check, replace(test, check=name_check(check.name)), chances)
    yield from _observe_ending(record, test)


def _is_undecided_by_race(record: ScenarioRecord, chances: Chances) -> bool:
    """Return whether only waits are undecided that a defect brings so near their limit that clients' timers count."""
    waits = [check for check in record.checks if check.name in WAIT_CHECKS and check.outcome == UNDECIDED]
    if not waits or len(waits) < len(record.problems) or not _may_be_blocked(record):
        return False
    return all(chances.explain(record, wait, subject="") for wait in waits)


def _may_be_blocked(record: ScenarioRecord) -> bool:
    if record.outcome != UNDECIDED or record.is_untestable:
        return False
    if record.exception and (record.exception.stack_not_up or record.exception.further_errors):
        return False
    return not any(problem.blames_machine for problem in record.problems)


def _observe_check(record: ScenarioRecord, check: Check, key: FailureKey, chances: Chances) -> Iterator[Observation]:
    def about(subject: str) -> FailureKey:
        return replace(key, subject=normalise_subject(subject))

    if check.outcome == UNDECIDED:
        yield Observation(Seen.UNUSABLE if check.blames_machine else Seen.UNDECIDED, key, check.message)
        return
    if check.outcome == FAILED and not check.accepted:
        for subject in check.subjects.failed or ("",):
            yield Observation(Seen.FAILED, about(subject), check.message)
        for subject in check.subjects.undecided:
            yield Observation(Seen.UNDECIDED, about(subject), "the check has no evidence for this subject")
    for subject in check.subjects.untried:
        yield Observation(Seen.UNTRIED, about(subject), "not tried, because a failure had ended the experiment")

    passed_subjects = check.subjects.passed
    if check.outcome == PASSED and not passed_subjects:
        passed_subjects = ("",)
    for subject in passed_subjects:
        doubt = chances.explain(record, check, subject)
        yield Observation(Seen.HELD_BY_CHANCE if doubt else Seen.HELD, about(subject), doubt)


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
    if not is_among_checks:
        yield Observation(Seen.FAILED if error.type in FAILURE_TYPES else Seen.UNUSABLE, key, error.message)
    for text, check in zip_longest(error.further_errors, error.further_checks, fillvalue=""):
        yield Observation(Seen.FAILED if check else Seen.UNUSABLE, replace(test, check=check), text)
