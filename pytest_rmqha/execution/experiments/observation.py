"""The observation of an experiment: what its stage had recorded when it ended."""

from __future__ import annotations

import contextlib
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from pytest_rmqha.base import clock
from pytest_rmqha.base.timeline import Event, EventKind
from pytest_rmqha.checkers.availability.ordinary import check_ordinary_clients
from pytest_rmqha.checkers.availability.ordinary_record import OrdinaryRecord
from pytest_rmqha.checkers.availability.ordinary_waits import list_tuned_waits
from pytest_rmqha.errors import HarnessError
from pytest_rmqha.execution.experiments.abnormal_state import describe_abnormal_state
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.workload.history import History
from pytest_rmqha.workload.load import LoadRun


@dataclass
class Observed:
    """The result or error of an experiment, with its histories and the timeline so far."""

    name: str
    result: Any
    error: BaseException | None
    history: History | None
    """The history of the last workload, or None if there was none."""
    events: tuple[Event, ...]
    """The timeline from before the experiment, because the chart needs the initial states."""
    faults: tuple[Fault, ...]
    """The faults that took effect."""
    began: float
    ended: float
    files: dict[str, Path] = field(default_factory=dict)
    """The chart and the ledger by their names as attachments, once they are written."""
    is_presented: bool = False
    """Whether a test has presented the experiment already."""
    earlier: tuple[History, ...] = ()
    """The histories of the other workloads."""
    overload: str = ""
    """Why time limits cannot be judged, or "" if they can."""
    load: LoadRun | None = None
    safety: tuple[Verdict, ...] = ()
    """The safety checks of the lease that did not pass."""
    is_repeatable: bool = False
    """Whether ``error`` is a failure of the harness before the first fault, so that the attempt has shown nothing."""
    first_error: BaseException | None = None
    """If this is a second attempt, the error that ended the first."""
    abnormal_state: tuple[str, ...] = ()
    """What was abnormal during the faults, apart from their victims."""
    ordinary: OrdinaryRecord | None = None
    """What the ordinary clients observed, if they ran."""
    expected_losses: Mapping[str, str] = field(default_factory=dict)
    """The patterns of the streams that lose messages on purpose, each with its reason."""

    @staticmethod
    def of(stage: Stage, result: Any, error: BaseException | None, *, is_over: bool = True) -> Observed:
        """Capture the stage. ``is_over`` is False if the experiment was aborted before it drained its queues."""
        with contextlib.suppress(HarnessError):  # an unreachable broker gets no lane in the chart
            stage.stack.note_changes(stage.started, stage.cluster.vhost)
        ended = clock.now()
        events = tuple(event for event in stage.timeline.between(0, ended) if not _begins_companion(event, stage))

        # An aborted experiment may have left messages in its queues, but that must not excuse a failed safety check.
        has_failed_safety_check = any(verdict.outcome is Outcome.BROKEN for verdict in stage.lease.safety)
        if is_over or has_failed_safety_check:
            histories = tuple(stage.histories)
        else:
            histories = tuple(history.as_aborted() for history in stage.histories)
        last = histories[-1] if histories else None

        ordinary = stage.ordinary_clients.record if stage.ordinary_clients else None
        if ordinary is not None:
            ordinary = replace(ordinary, tuned_waits=list_tuned_waits(histories))
        return Observed(
            name=stage.name,
            result=result,
            error=error,
            history=last,
            events=events,
            faults=tuple(stage.chaos.confirmed),
            began=stage.started,
            ended=ended,
            earlier=histories[:-1],
            overload=stage.lease.overload,
            load=stage.load,
            safety=stage.lease.safety,
            abnormal_state=describe_abnormal_state(stage, events),
            ordinary=ordinary,
            expected_losses=dict(stage.lease.expected_losses),
        )

    @property
    def fault_titles(self) -> tuple[str, ...]:
        return tuple(fault.title for fault in self.faults)

    @property
    def histories(self) -> tuple[History, ...]:
        return self.earlier if self.history is None else (*self.earlier, self.history)

    @property
    def ordinary_verdicts(self) -> list[Verdict]:
        """The checks of the ordinary clients that did not pass."""
        return check_ordinary_clients(self.ordinary) if self.ordinary else []

    def outcome(self) -> Any:
        """Return the experiment's result, or raise its error."""
        if self.error is not None:
            raise self.error
        return self.result


def _begins_companion(event: Event, stage: Stage) -> bool:
    """Return whether the event begins a lease within this one. Reports would take it for the experiment's start."""
    return event.kind == EventKind.SCENARIO_BEGIN and event.at > stage.started
