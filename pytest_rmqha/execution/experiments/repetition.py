"""Decides whether an attempt at an experiment has shown nothing about the stack, so that it may be repeated.

A verdict is never retried. An attempt has none if the harness failed before the first fault, and no check has objected.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from pytest_rmqha.base.timeline import EventKind
from pytest_rmqha.errors import FaultNotInjected, HarnessError, NotHealed, NoVerdict, StackNotUp
from pytest_rmqha.execution.stated_load import LoadNotStarted
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.scenarios.stage import Stage

NEVER_REPEATED = (AssertionError, NoVerdict, StackNotUp, FaultNotInjected, NotHealed)
"""The errors that are a verdict, or that say something about the stack or a fault."""


def is_harness_failure(error: BaseException | None, verdicts: Iterable[Verdict] = ()) -> bool:
    """Return whether only the harness has failed. ``verdicts`` are those that were reached before the error."""
    if not isinstance(error, HarnessError):
        return False
    # A clean-up that fails replaces the error that was on its way out, which may be a failure of the stack.
    for earlier in _follow_chain(error):
        if isinstance(earlier, NEVER_REPEATED) and not isinstance(earlier, LoadNotStarted):
            return False
    return all(verdict.outcome is Outcome.HELD for verdict in verdicts)


def _follow_chain(error: BaseException | None) -> Iterator[BaseException]:
    while error is not None:
        yield error
        error = error.__context__


def is_undisturbed(stage: Stage) -> bool:
    """Return whether no fault has begun on the stage, no broker has gone down, and no message can be lost."""
    if stage.chaos.has_begun or stage.lease.is_disturbed or may_be_unsafe(stage):
        return False
    # A test can also stop a broker without the injector.
    return not any(event.kind == EventKind.PEER and event.text == "down" for event in stage.events)


def may_be_unsafe(stage: Stage) -> bool:
    """Return whether a safety check has failed, or confirmed messages are missing from a queue that was seen empty."""
    for workload in stage.workloads:
        for batch in workload.batches:
            streams = batch.history.streams if batch.history else ()
            if any(stream.queue in batch.swept and stream.unseen.count() for stream in streams):
                return True
    return any(verdict.outcome is Outcome.BROKEN for verdict in stage.lease.safety)
