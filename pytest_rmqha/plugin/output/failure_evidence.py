"""Attaches a failed test's evidence to its report: the error and the end of each member's log, as saved (redacted).

The stack saves it under ``evidence/NAME`` in the run folder, unless ``--rmq-dump=never`` is set.
"""

from __future__ import annotations

import traceback
from collections.abc import Sequence
from pathlib import Path

from pytest_rmqha.backends.clients.debug_log import warn_on_error
from pytest_rmqha.backends.protocol import ManagedStack
from pytest_rmqha.base.timeline import Event, EventKind
from pytest_rmqha.checkers.audit.logs import BrokerBugs
from pytest_rmqha.model.findings.notes import format_count
from pytest_rmqha.report.allure import allure

MAX_LINES = 200
MAX_CHARACTERS = 60_000
ERROR = "error.txt"
LOGS = "-log.txt"
FAULT_STEPS: dict[str, str] = {
    EventKind.FAULT_INJECTED: "injected",
    EventKind.FORCED_STOP: "killed, because it did not shut down",
    EventKind.FAULT_SEEN: "in effect",
    EventKind.FAULT_HEALED: "healed",
    EventKind.FAULT_GONE: "recovered",
}


def has_evidence(folder: Path, name: str) -> bool:
    """Return whether evidence was saved for this experiment, scenario or start-up."""
    error = folder / "evidence" / name / ERROR
    return error.is_file() and error.stat().st_size > 0


def describe_faults_and_logs(folder: Path, name: str, events: Sequence[Event], began: float) -> str:
    """List the faults of a test that began at ``began``, and say where its logs were saved."""
    lines = []
    for event in events:
        if event.kind in FAULT_STEPS and event.at >= began:
            step = "injection failed" if event.data.get("is_partial") else FAULT_STEPS[event.kind]
            lines.append(f"{event.at - began:6.1f} s  {step}: {event.subject}")
    if not lines:
        lines.append("no fault was injected")

    if has_evidence(folder, name):
        lines.append(f"logs of the brokers and balancers: {folder / 'evidence' / name}")
    else:
        lines.append("no logs were saved (see --rmq-dump)")
    return "\n".join(lines)


def attach(folder: Path, name: str) -> None:
    """Attach the saved error and the end of each member's log, if any, to the current test."""
    if has_evidence(folder, name):
        evidence = folder / "evidence" / name
        for file in (evidence / ERROR, *sorted(evidence.glob(f"*{LOGS}"))):
            allure.attach_text(take_tail(file.read_text(errors="replace"), f"evidence/{name}/{file.name}"), file.name)


def take_tail(text: str, path: str) -> str:
    """Return the end of a log, within both limits. If it is shortened, a first line refers to the full file."""
    last_lines = text.splitlines(keepends=True)[-MAX_LINES:]
    excerpt = "".join(last_lines)[-MAX_CHARACTERS:]
    if len(excerpt) == len(text):
        return text
    omitted = text.count("\n") - excerpt.count("\n")
    return f"(shortened by {format_count(omitted, 'line')}; the full text is in {path})\n{excerpt}"


def save_for_experiment(
    stack: ManagedStack, folder: Path, experiment: str, error: BaseException, since: float, until: float | None = None
) -> tuple[BrokerBugs, ...]:
    """Save and attach evidence when an experiment completed but one of its tests failed. It is saved only once.

    Return the known RabbitMQ bugs that the logs show between ``since`` and ``until`` (monotonic seconds), unless the
    error already names one. Later log entries belong to other experiments.
    """
    with warn_on_error("save the evidence"):
        if not has_evidence(folder, experiment):
            stack.dump(experiment, "".join(traceback.format_exception(error)))
        attach(folder, experiment)
    with warn_on_error("search the logs for known bugs"):
        if not getattr(error, "known_defects", ()):
            return stack.diagnoses(since, until)
    return ()


def save_for_start_up(stack: ManagedStack, folder: Path, error: BaseException) -> None:
    """Save and attach evidence of a failed start-up, if any member exists. After an interrupt, save only the logs."""
    with warn_on_error("save the evidence of the start-up"):
        if stack.engine.services():
            stack.dump("bring-up", f"{type(error).__name__}: {error}\n", logs_only=not isinstance(error, Exception))
            attach(folder, "bring-up")
