"""The runs of one search, and what they have shown together. Nothing here starts a run."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from enum import Enum, auto

from pytest_rmqha.edits.check_power import BalancerCheck
from pytest_rmqha.edits.workspace import Revision
from pytest_rmqha.fix.trials import Failure, FailureStatus, Trial, is_untested, never_starts


class CheckEvidence(Enum):
    """What keepalived's log has said about a check."""

    PASSED = auto()
    FAILED = auto()
    SILENT = auto()
    """It was in the files of a run, but has no result."""
    UNTRIED = auto()


@dataclass(frozen=True, kw_only=True)
class LoggedRun:
    trial: Trial
    revision: Revision
    rules: frozenset[str] = frozenset()
    """The ids of the rules whose edits the files had."""
    selection: tuple[str, ...] | None = None
    """The promises that were asked for, or the ``WHOLE_GATE``. None for a run that the user has made."""
    checks: frozenset[BalancerCheck] = frozenset()
    """The checks of keepalived whose results it has looked for."""

    @property
    def is_gate(self) -> bool:
        """Whether it gives the verdict. A stack that does not start fails every selection alike."""
        if self.selection is None:
            return False
        return not self.selection or never_starts([self.trial])


@dataclass
class RunLog:
    runs: list[LoggedRun] = field(default_factory=list)

    def find_gate(self, revision: Revision) -> LoggedRun | None:
        return next((run for run in self.runs if run.is_gate and run.revision == revision), None)

    def list_original_trials(self) -> list[Trial]:
        return [run.trial for run in self.runs if not run.revision]

    def list_ids_to_compare(self, failures: Iterable[Failure]) -> tuple[str, ...]:
        """Return the promises of these failures that are yet to run on the user's files. Each is asked for once."""
        asked_ids: set[str] = set()
        for run in self.runs:
            if not run.revision:
                asked_ids.update(run.selection or ())
        originals = self.list_original_trials()
        ids: list[str] = []
        for failure in failures:
            if is_untested(failure, originals):
                ids += [name for name in failure.ids if name not in asked_ids]
        return tuple(dict.fromkeys(ids))

    def list_contradicted(self, gate: LoggedRun) -> list[Failure]:
        """Return the failures that another run of the gate's files had, and the gate did not."""
        failures: list[Failure] = []
        for run in self.runs:
            if run.revision == gate.revision:
                failures += run.trial.failures
        return [failure for failure in failures if gate.trial.find_status(failure) is not FailureStatus.FAILS]

    def list_vanished(self, gate: LoggedRun) -> list[Failure]:
        """Return the failures of other files that the gate passes, although none of its edits was meant for them."""
        failures: list[Failure] = []
        for run in self.runs:
            if run.revision != gate.revision:
                failures += [failure for failure in run.trial.failures if gate.rules.isdisjoint(failure.rules)]
        return [failure for failure in failures if gate.trial.find_status(failure) is FailureStatus.PASSES]

    def find_evidence(self, check: BalancerCheck) -> CheckEvidence:
        """Return the check's result. One failure outweighs any pass, unless only the pass was on a healthy stack."""
        trials = [run.trial for run in self.runs if check in run.checks]
        if not trials and check.is_script:
            return CheckEvidence.UNTRIED
        healthy_trials = [trial for trial in trials if trial.has_started]
        results = [
            trial.keepalived_checks.get(check.balancer, {}).get(check.name) for trial in healthy_trials or trials
        ]
        if False in results:
            return CheckEvidence.FAILED
        return CheckEvidence.PASSED if True in results else CheckEvidence.SILENT
