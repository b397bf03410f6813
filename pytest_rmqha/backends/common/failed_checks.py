"""Finds the checks of keepalived whose result did not follow their own HAProxy during a fault, and their lines."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import cast

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.base.timeline import Event, EventKind
from pytest_rmqha.deployment.origin import Files
from pytest_rmqha.faults.fault import FaultKind
from pytest_rmqha.formats.findings import locate
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.stack_context import StackContext
from pytest_rmqha.rules.keepalived.scripts.script_commands import list_requests
from pytest_rmqha.rules.keepalived.tracked_checks import SENDS_A_REQUEST, list_checks
from pytest_rmqha.stack.readiness import SCRIPT_RESULT

FAILED_ON_STANDBY = "this check failed on the standby too, which therefore could not hold the VIP"
PASSED_WITHOUT_HAPROXY = "keepalived did not see this check fail while the HAProxy of its host was down"
FIX_CHECK = (
    "Make the check depend only on the HAProxy of its own host: it must fail while that does not answer, and pass "
    "while only its partner is down."
)


@dataclass(frozen=True)
class FaultPeriod:
    """The time from the injection of a fault to its repair, and the services that it struck."""

    start: float
    end: float
    recovered: float
    """When the targets were back, which can be long after the repair."""
    targets: frozenset[str]
    strikes_haproxy: bool
    """Whether HAProxy is down on the targets while their keepalived runs."""


def list_fault_periods(events: Sequence[Event]) -> list[FaultPeriod]:
    """Return the periods of the latest experiment. A fault that has not been repaired has no end."""
    began = max((event.at for event in events if event.kind == EventKind.SCENARIO_BEGIN), default=0.0)
    periods = []
    for event in events:
        if event.kind == EventKind.FAULT_INJECTED and event.at >= began:
            targets = frozenset(cast("Sequence[str]", event.data.get("targets", ())))
            kinds = cast("Sequence[str]", event.data.get("kinds", ()))
            period = FaultPeriod(
                start=event.at,
                end=_find_next(events, EventKind.FAULT_HEALED, event),
                recovered=_find_next(events, EventKind.FAULT_GONE, event),
                targets=targets,
                strikes_haproxy=FaultKind.HAPROXY in kinds,
            )
            periods.append(period)
    return periods


def _find_next(events: Sequence[Event], kind: EventKind, injection: Event) -> float:
    """Return the time of this fault's next event of that kind, or infinity."""
    own_events = [event for event in events if event.kind == kind and event.subject == injection.subject]
    return min((event.at for event in own_events if event.at >= injection.at), default=math.inf)


def cut_after_last_failure(log: str) -> str:
    """Return the log up to the result that follows its last failed check, or all of it if there is no such result."""
    end = len(log)
    for earlier, later in pairwise(SCRIPT_RESULT.finditer(log)):
        if later[2] != "succeeded":
            end = len(log)
        elif earlier[2] != "succeeded":
            end = log.rfind("\n", 0, later.start()) + 1
    return log[:end]


def name_failing_checks(log: str) -> set[str]:
    """Return the checks whose last result in the log is a failure."""
    last_results = dict(SCRIPT_RESULT.findall(log))
    return {name for name, result in last_results.items() if result != "succeeded"}


def name_passing_checks(log: str) -> set[str]:
    """Return the checks of the log if the last result of each is a success, and otherwise none."""
    if name_failing_checks(log):
        return set()
    return {name for name, _ in SCRIPT_RESULT.findall(log)}


def select_requesting_checks(files: Files, names: set[str]) -> set[str]:
    """Return those of the checks that make a request. Another one, such as a switch for maintenance, may be sound."""
    requesting = set()
    for check in list_checks(Context(StackContext([files]), files)):
        if any(SENDS_A_REQUEST.search(line) for line in check.lines):
            requesting.add(check.name)
    return names & requesting


def locate_checks(files: Files, names: set[str], why: str) -> Iterator[Location]:
    """Yield the lines with which these checks make their requests, or else their ``script`` lines."""
    for check in list_checks(Context(StackContext([files]), files)):
        if check.name not in names:
            continue
        lines = []
        for script in check.scripts:
            lines += [(script, number, text) for number, text in script.bare_lines if any(list_requests([text]))]
        for file, number, text in lines or [(check.command.file, check.command.number, check.command.text)]:
            yield locate(file, number, text.strip(), why, FIX_CHECK)
