"""One run of a schedule of faults, and its verdicts."""

from __future__ import annotations

from dataclasses import dataclass, field

from pytest_rmqha.base.waiting import format_error
from pytest_rmqha.campaign.analysis import Injection
from pytest_rmqha.campaign.schedule import Schedule
from pytest_rmqha.checkers.time_limits import excuse_time_limit, is_timed
from pytest_rmqha.checkers.verdict import is_accepted
from pytest_rmqha.errors import DiagnosedError, InvariantNotUpheld
from pytest_rmqha.execution.experiments.observation import Observed
from pytest_rmqha.execution.judge import find_unreported
from pytest_rmqha.execution.overload import has_lost
from pytest_rmqha.execution.stated_load import check_load
from pytest_rmqha.model.findings.notes import Note
from pytest_rmqha.model.findings.verdict import RECOVERS, Outcome, Verdict

RAN = "the_schedule_ran"


@dataclass
class Episode:
    """One run of a schedule, and what was observed in it."""

    name: str
    schedule: Schedule
    roles: str = ""
    injections: list[Injection] = field(default_factory=list)
    verdicts: list[Verdict] = field(default_factory=list)
    notes: list[Note] = field(default_factory=list)

    @property
    def problems(self) -> list[Verdict]:
        """Return the failures that are not accepted, or else the undecided checks, which failures would explain.

        Failures that do not depend on timing come first, as they reproduce best.
        """
        not_passed = [verdict for verdict in self.verdicts if verdict.outcome is not Outcome.HELD]
        problems = [verdict for verdict in not_passed if not is_accepted(verdict)]
        failures = [verdict for verdict in problems if verdict.outcome is Outcome.BROKEN]
        return sorted(failures or problems, key=is_timed)

    @property
    def failed_checks(self) -> list[str]:
        return [name_check(verdict) for verdict in self.problems if verdict.outcome is Outcome.BROKEN]

    def fails(self, check: str) -> bool | None:
        """Return whether the check failed, or None if the episode is undecided."""
        if self.problems and not self.failed_checks:
            return None
        return check in self.failed_checks

    def conclude(self, observed: Observed) -> None:
        """Add the verdicts on the stated load, an abort and safety. Excuse time limits if the machine was starved."""
        if observed.load:
            self.verdicts += check_load(observed.load)
        reported = [verdict.checker for verdict in self.verdicts if verdict.outcome is Outcome.BROKEN]
        is_reported = isinstance(observed.error, DiagnosedError) and observed.error.check in reported
        if observed.error is not None and not is_reported:
            self.verdicts.append(_to_verdict(observed.error))
        self.verdicts += find_unreported([*observed.safety, *observed.ordinary_verdicts], self.verdicts)

        overload = "" if has_lost(observed.histories) else observed.overload
        self.verdicts[:] = [excuse_time_limit(verdict, overload) for verdict in self.verdicts]


def name_check(verdict: Verdict) -> str:
    """Return the name of a verdict's check, without the arguments in brackets."""
    return verdict.checker.partition("(")[0]


def _to_verdict(error: BaseException) -> Verdict:
    """Return the verdict on an episode that was aborted, or after which the stack was not healthy."""
    if not isinstance(error, DiagnosedError):
        return Verdict(Outcome.UNDECIDED, RAN, format_error(error))
    message = str(error.args[0] if error.args else "").partition("\n")[0]
    if not isinstance(error, InvariantNotUpheld):
        return Verdict(Outcome.UNDECIDED, RAN, message)
    name = error.check or RECOVERS
    return Verdict(Outcome.BROKEN, name, message, locations=error.locations, findings=error.findings)
