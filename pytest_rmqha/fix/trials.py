"""What a run has shown about one revision of the files, and what runs say about each other's failures."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum, auto
from pathlib import Path

from pytest_rmqha.model.findings.finding import START
from pytest_rmqha.scenarios.catalogue import order

WHOLE_GATE: tuple[str, ...] = ()


@dataclass(frozen=True)
class Failure:
    """A failed check of one test, or the type of the error that ended it."""

    test: str
    ids: tuple[str, ...]
    check: str
    rules: tuple[str, ...] = ()
    """The ids of the rules that have found a suspect line, the most likely first."""
    is_safety_failure: bool = False
    lasting_waits: frozenset[str] = field(default=frozenset(), compare=False)
    """If a client has waited until the repair: this check, and the others of its test in which one has."""

    @property
    def label(self) -> str:
        return "the start" if self.check == START else ", ".join(self.ids)


class FailureStatus(Enum):
    """What another run says about a failure."""

    FAILS = auto()
    PASSES = auto()
    UNKNOWN = auto()


@dataclass(frozen=True)
class OpenTest:
    """A test that ran without a verdict."""

    test: str
    ids: tuple[str, ...]


@dataclass(frozen=True)
class Trial:
    """The promises' results in one run, whose evidence is in ``folder``."""

    folder: Path
    failures: tuple[Failure, ...] = ()
    undecided: tuple[OpenTest, ...] = ()
    passed_tests: frozenset[str] = frozenset()
    passed_checks: frozenset[tuple[str, str]] = frozenset()
    """Pairs of a test and a check that it has passed, even if it failed another."""
    decided_ids: frozenset[str] = frozenset()
    """The promises that have passed or failed."""
    has_started: bool = False
    is_finished: bool = True
    """Whether every selected test was reached."""
    keepalived_checks: Mapping[str, Mapping[str, bool]] = field(default_factory=dict)
    """By balancer and name, whether each ``vrrp_script`` passed before the first fault."""

    @property
    def has_failed_to_start(self) -> bool:
        return any(failure.check == START for failure in self.failures)

    def has_decided(self, promise: str) -> bool:
        """Return whether the promise, or the ``START``, has passed or failed."""
        if promise == START:
            return self.has_started or self.has_failed_to_start
        return promise in self.decided_ids

    def is_open(self, promise: str) -> bool:
        """Return whether the promise was not run, or has a test without a result."""
        return promise not in self.decided_ids or any(promise in test.ids for test in self.undecided)

    def has_passed(self, promise: str) -> bool:
        return not self.is_open(promise) and not any(promise in failure.ids for failure in self.failures)

    def list_ids(self) -> list[str]:
        """Return the promises that have run, with or without a result."""
        undecided_ids = [promise for test in self.undecided for promise in test.ids]
        return sorted({*self.decided_ids, *undecided_ids}, key=order)

    def has_failed(self, test: str) -> bool:
        return any(failure.test == test for failure in self.failures)

    def has_same_outage(self, failure: Failure) -> bool:
        """Return whether a failure of another run is part of an outage that lasts until the repair in this one too."""
        return any(own.test == failure.test and own.lasting_waits & failure.lasting_waits for own in self.failures)

    def find_status(self, failure: Failure) -> FailureStatus:
        """Return what this run says about a failure of another. A test that did not run says nothing."""
        if failure.check == START:
            if self.has_failed_to_start:
                return FailureStatus.FAILS
            return FailureStatus.PASSES if self.has_started else FailureStatus.UNKNOWN
        if any((own.test, own.check) == (failure.test, failure.check) for own in self.failures):
            return FailureStatus.FAILS
        if failure.test in self.passed_tests or (failure.test, failure.check) in self.passed_checks:
            return FailureStatus.PASSES
        return FailureStatus.UNKNOWN


RunScenarios = Callable[[Sequence[str], str], Trial]
"""Runs the scenarios with these ids, or the ``WHOLE_GATE``, on the copy. The text says what the copy holds."""


def find_latest_status(failure: Failure, trials: Sequence[Trial]) -> FailureStatus:
    for trial in reversed(trials):
        status = trial.find_status(failure)
        if status is not FailureStatus.UNKNOWN:
            return status
    return FailureStatus.UNKNOWN


def select_scenarios(failures: Sequence[Failure]) -> tuple[str, ...]:
    """Return the ids to run again for these failures."""
    if any(failure.check == START for failure in failures):  # no promise has been tested yet
        return WHOLE_GATE
    return tuple(dict.fromkeys(scenario for failure in failures for scenario in failure.ids))


@dataclass(frozen=True)
class PatchEffect:
    """The promises that the patch has made worse, and those of which that is not known."""

    worse: tuple[str, ...] = ()
    unknown: tuple[str, ...] = ()

    @property
    def is_harmless(self) -> bool:
        return not self.worse and not self.unknown


def never_starts(trials: Sequence[Trial]) -> bool:
    """Return whether the stack has failed to start, and never come up. One that fails a later start has promises."""
    return any(trial.has_failed_to_start for trial in trials) and not any(trial.has_started for trial in trials)


def is_worse(failure: Failure, originals: Sequence[Trial]) -> bool:
    """Return whether the user's own files have passed what the patched ones fail, and have never failed it."""
    # Chance decides which clients are caught in an outage that lasts until the repair, so one more is no worse.
    if any(trial.has_same_outage(failure) for trial in originals):
        return False
    statuses = {trial.find_status(failure) for trial in originals}
    return FailureStatus.PASSES in statuses and FailureStatus.FAILS not in statuses


def is_untested(failure: Failure, originals: Sequence[Trial]) -> bool:
    """Return whether the user's own files may pass the check. If they fail its test otherwise, only safety counts."""
    if never_starts(originals) or any(trial.find_status(failure) is not FailureStatus.UNKNOWN for trial in originals):
        return False
    return failure.is_safety_failure or not any(trial.has_failed(failure.test) for trial in originals)


def compare(failures: Sequence[Failure], gate: Trial, originals: Sequence[Trial]) -> PatchEffect:
    """Compare what the patched files did not pass with the runs of the user's own files."""
    if never_starts(originals):
        return PatchEffect()

    worse = [failure.label for failure in failures if is_worse(failure, originals)]
    unknown = [failure.label for failure in failures if is_untested(failure, originals)]
    for test in gate.undecided:
        if not any(trial.has_failed(test.test) for trial in originals):
            unknown.append(", ".join(test.ids))
    if not gate.is_finished:
        unknown.append("the scenarios that were not reached")
    return PatchEffect(tuple(dict.fromkeys(worse)), tuple(dict.fromkeys(unknown)))
