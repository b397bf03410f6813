"""Runs a companion beside its lead (see ``scenarios.sharing``), so that an error of one does not end the other."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from enum import Enum, auto
from typing import Any

from pytest_rmqha.base import clock
from pytest_rmqha.base.timeline import EventKind
from pytest_rmqha.checkers.verdict import recording
from pytest_rmqha.execution.experiments.observation import Observed
from pytest_rmqha.execution.experiments.repetition import is_harness_failure, may_be_unsafe
from pytest_rmqha.execution.leasing import ENDS_THE_SESSION, Withdrawn
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.scenarios.experiment import Companion, Steps
from pytest_rmqha.scenarios.sharing import FaultSharing
from pytest_rmqha.scenarios.stage import Stage

MAX_DELAY = 5.0
"""The seconds after a fault's confirmation within which the lead must hand over.

Any later, the companion's waits would begin too late, and its clients would suffer a longer fault than they do alone.
"""


class _Progress(Enum):
    ABSENT = auto()
    LOADED = auto()
    OBSERVED = auto()
    FINISHED = auto()
    FAILED = auto()


class CompanionRun(FaultSharing):
    """One companion of one lead. It takes part in one fault at most.

    ``record`` receives its observation if it has finished or failed. If the lead has left it unfinished, it is
    *withdrawn*: nothing is recorded, so that it runs alone later, unless it may have lost messages already.
    """

    def __init__(
        self,
        lead: Stage,
        companion: Companion,
        open_lease: Callable[[], AbstractContextManager[Stage]],
        record: Callable[[Observed], None],
    ) -> None:
        self._lead = lead
        self._companion = companion
        self._open_lease = open_lease
        self._record = record
        self._progress = _Progress.ABSENT
        self._is_offered = False
        self._resources = contextlib.ExitStack()
        self._running_load = contextlib.ExitStack()
        self._stage: Stage | None = None
        self._fault: Fault
        self._steps: Steps[Any]
        self._result: Any = None
        self._error: BaseException | None = None
        self._early_error: BaseException | None = None  # an error of the harness before the fault, and any check

    @contextlib.contextmanager
    def offer(self) -> Iterator[None]:
        self._is_offered = self._progress is _Progress.ABSENT
        with contextlib.ExitStack() as ending:
            # These run in reverse order. Each receives the lead's error, or an interrupt of the one before.
            ending.push(lambda _type, error, _traceback: self._end_lease(error))
            ending.push(lambda _type, error, _traceback: self._finish(error))
            yield

    def before_fault(self, fault: Fault) -> None:
        if not self._has_reached(_Progress.ABSENT):
            return
        with recording() as verdicts:
            self._load(fault)
        if is_harness_failure(self._error, verdicts):
            self._early_error = self._error

    def _load(self, fault: Fault) -> None:
        """Lease the stack, and run the steps up to the fault."""
        with self._keeping_error():
            if not self._companion.accepts(self._lead, fault):
                return
            stage = self._resources.enter_context(self._open_lease())
            stage.chaos = self._lead.chaos
            stage.is_companion = True
            stage.timeline.add(EventKind.NOTE, stage.name, f"shares the fault of {self._lead.name}")
            self._stage = stage
            self._fault = fault

            self._steps = self._companion.steps(stage, fault)
            self._resources.enter_context(self._running_load)  # so that an error aborts the load before the lease ends
            self._running_load.enter_context(self._steps.running())
            self._progress = _Progress.LOADED

    def during_fault(self) -> None:
        if not self._has_reached(_Progress.LOADED) or not self._is_fault_fresh():
            return
        with self._keeping_error():
            self._steps.during_fault()
            self._progress = _Progress.OBSERVED

    def _finish(self, lead_error: BaseException | None) -> None:
        """End the load and take the result if the fault is gone, even if the lead has failed."""
        chaos = self._lead.chaos
        is_gone = not chaos.active and not chaos.stayed_down
        if not self._has_reached(_Progress.OBSERVED) or not is_gone or isinstance(lead_error, ENDS_THE_SESSION):
            return
        with self._keeping_error():
            self._running_load.close()
            self._result = self._steps.result
            self._progress = _Progress.FINISHED

    def _has_reached(self, progress: _Progress) -> bool:
        return self._is_offered and self._progress is progress

    def _is_fault_fresh(self) -> bool:
        """Return whether the accepted fault, and no other, is in effect and was confirmed a moment ago."""
        chaos = self._lead.chaos
        if chaos.active != (self._fault,) or self._fault not in chaos.confirmed:
            return False
        confirmed_at = max(event.at for event in self._lead.events if event.kind == EventKind.FAULT_SEEN)
        return clock.now() - confirmed_at <= MAX_DELAY

    @contextlib.contextmanager
    def _keeping_error(self) -> Iterator[None]:
        """Keep the companion's error until its lease can end, which requires a healed stack."""
        try:
            yield
        except Exception as error:
            self._error = error
            self._progress = _Progress.FAILED

    def _end_lease(self, lead_error: BaseException | None) -> None:
        stage = self._stage if self._is_offered else None
        self._is_offered = False
        if stage is None:
            return

        is_finished = self._progress is _Progress.FINISHED
        if not is_finished and self._error is None:
            self._error = Withdrawn("it could not follow the fault that it shared with another test to its end")
        try:
            with self._keeping_error(), self._resources:
                if isinstance(lead_error, ENDS_THE_SESSION):
                    raise lead_error
                if self._error is not None:
                    raise self._error
        finally:
            self._report(stage, is_finished=is_finished)

    def _report(self, stage: Stage, *, is_finished: bool) -> None:
        if stage.stack.needs_rebuild:
            self._lead.request_rebuild()
        if stage.lease.is_timeline_incomplete:  # its audit has replaced the watcher, so the lead's would find nothing
            self._lead.lease.is_timeline_incomplete = True
        if isinstance(self._error, Withdrawn) and not may_be_unsafe(stage):
            stage.timeline.add(EventKind.NOTE, stage.name, f"runs alone later: {self._error}")
        else:
            observed = Observed.of(stage, self._result, self._error, is_over=is_finished)
            has_only_early_error = self._error is not None and self._error is self._early_error
            observed.is_repeatable = has_only_early_error and not may_be_unsafe(stage)
            self._record(observed)
