"""The observations of an upgrade. They are filled in as it proceeds, so that an early end keeps them."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from dataclasses import dataclass, field, replace

from pytest_rmqha.base import clock
from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.base.timeline import Event
from pytest_rmqha.checkers.availability.vip import Window
from pytest_rmqha.errors import DiagnosedError
from pytest_rmqha.model.findings.notes import Note
from pytest_rmqha.model.findings.verdict import Verdict
from pytest_rmqha.model.releases.upgrade_steps import UpgradeStep
from pytest_rmqha.results.runbook import RunbookStep
from pytest_rmqha.results.upgrade_findings import UpgradeFinding, UpgradeImpact
from pytest_rmqha.rollout.traffic import Backlog
from pytest_rmqha.workload.history import History


@dataclass(frozen=True)
class TimedAction:
    """An entry of the runbook, and when it was carried out."""

    entry: RunbookStep
    window: Window


@dataclass
class StepRecord:
    """The observations of one step. A finding belongs to the step at which it takes effect, even if found earlier."""

    step: UpgradeStep
    findings: list[UpgradeFinding] = field(default_factory=list)
    actions: list[TimedAction] = field(default_factory=list)
    verdicts: list[Verdict] = field(default_factory=list)
    window: Window | None = None
    """When the step ran under load, or None if it was not reached."""
    coverage: str = ""
    """What was examined for findings."""
    is_complete: bool = False
    is_impassable: bool = False
    """Whether the step's version rejects the files in a way that the copy cannot work around."""

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        """Extend the window by the block. The first step can take two, each with a load of its own."""
        began = self.window[0] if self.window else clock.now()
        try:
            yield
        finally:
            self.window = (began, clock.now())

    @contextlib.contextmanager
    def acting(self, entry: RunbookStep) -> Iterator[None]:
        """Add an entry to the runbook, with the duration of the block and any error that ends it."""
        began = clock.now()
        try:
            yield
        except DiagnosedError as error:
            entry = replace(entry, problem=summarise(error))
            raise
        finally:
            ended = clock.now()
            self.actions.append(TimedAction(replace(entry, seconds=ended - began), (began, ended)))


@dataclass
class Rehearsal:
    """The observations of the whole upgrade."""

    records: list[StepRecord]
    notes: list[Note] = field(default_factory=list)
    events: tuple[Event, ...] = ()
    history: History | None = None
    """None if the load never ran."""
    correction_history: History | None = None
    """That of the earlier load, under which the definitions were corrected."""
    script: str = ""
    """The text of upgrade.sh."""
    script_output: str = ""
    replaced_functions: tuple[str, ...] = ()
    """The site functions of the script for which the rehearsal supplied its own."""
    client_pause: float | None = None
    """The seconds for which the clients of replaced queues were paused."""
    standard_streams: tuple[str, ...] = ()
    backlogs: tuple[Backlog, ...] = ()
    error: DiagnosedError | None = None
    """An error that is no step's finding: one of the harness, or a failure after the last step."""

    @property
    def current(self) -> StepRecord | None:
        """The first step that is not complete, if there is one."""
        return next((record for record in self.records if not record.is_complete), None)

    def list_histories(self, window: Window) -> list[History]:
        """Return the history of each load that ran during the window."""
        began, ended = window
        histories = [history for history in (self.correction_history, self.history) if history is not None]
        return [history for history in histories if history.window[0] < ended and began < history.window[1]]

    def list_findings(self, impact: UpgradeImpact) -> list[UpgradeFinding]:
        findings = []
        for record in self.records:
            findings += [finding for finding in record.findings if finding.impact is impact]
        return findings


def summarise(error: DiagnosedError) -> str:
    """Return the first line of an error's message, with secrets masked."""
    first_line, _, _ = str(error.args[0]).partition("\n")
    return clean(first_line)
