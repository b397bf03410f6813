"""Ranks the problems of a run by their severity, and lists the changes that they call for."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from enum import IntEnum

from pytest_rmqha.catalogue import PROMISE, place
from pytest_rmqha.checkers.delivery import APPLICATION_LOSS, LOSS
from pytest_rmqha.location import MAX_SHOWN
from pytest_rmqha.masking.known import clean
from pytest_rmqha.results.model import FAILED, PASSED, SAFETY_CHECKS, SUCCESSFUL, Check, Error, ScenarioRecord

REVIEW = "Review the suspect lines."
"""For lines without a fix, which only stored runs and the user's own scenarios have."""
UPGRADE = "Use a RabbitMQ version without the bug that the failure names."
READ_EVIDENCE = "No cause was identified. Read the logs in the run's evidence folder."


class Severity(IntEnum):
    """The kinds of problem, the most serious first."""

    LOSS = 0
    NO_START = 1
    INCONSISTENCY = 2
    OUTAGE = 3
    RISK = 4
    EXPOSURE = 5
    OTHER = 6
    UNDECIDED = 7


_CHECKS = {
    Severity.LOSS: (LOSS, APPLICATION_LOSS),
    Severity.INCONSISTENCY: (*SAFETY_CHECKS, "members_are_whole", "one_holder_is_left"),
    Severity.OUTAGE: (
        *("enough_brokers_remain", "connections_through_the_vip", "its_clients_are_served", "its_clients_move"),
        *("every_port_outlives_each_broker", "every_broker_routes_alike", "somebody_can_log_in"),
        *("certificates_are_valid", "the_vip_moves_once", "the_return_interrupts_nobody", "idle_client_survives"),
    ),
    Severity.RISK: (
        *("each_queue_has_its_replicas", "in_sync_after_the_return", "overflow_settings_apply"),
        *("length_limits_outlast_a_failover", "confirmed_messages_wait_for_the_longest_outage"),
        *("declared_things_are_there", "silent_client_is_noticed"),
    ),
    Severity.EXPOSURE: ("no_open_doors",),
}
"""The checks whose severity does not follow from what they measure. The first match counts."""


@dataclass(frozen=True)
class Cause:
    """One problem of one test."""

    record: ScenarioRecord
    problem: Check | Error

    @property
    def severity(self) -> Severity:
        problem = self.problem
        if self.record.outcome != FAILED or (isinstance(problem, Check) and problem.outcome != FAILED):
            return Severity.UNDECIDED
        if isinstance(problem, Error):  # a wait for clients or for recovery has ended, unless it is a plain assertion
            is_wait = problem.type == "InvariantNotUpheld"
            return Severity.NO_START if problem.stack_not_up else Severity.OUTAGE if is_wait else Severity.OTHER
        if problem.counts_lost:
            return Severity.LOSS
        default = Severity.OUTAGE if problem.unit == "s" else Severity.OTHER
        return next((severity for severity, names in _CHECKS.items() if problem.name in names), default)

    @property
    def size(self) -> float:
        """The messages that were lost or the seconds that were measured, to compare causes of one severity."""
        one = self.problem
        return (one.value or 0.0) if isinstance(one, Check) and (one.counts_lost or one.unit == "s") else 0.0


@dataclass(frozen=True)
class Change:
    """A fix, the positions (``FILE:LINE``) at which it applies, and the scenarios whose problems suggest it."""

    fix: str
    positions: tuple[str, ...]
    ids: tuple[str, ...]


def list_problems(record: ScenarioRecord) -> list[Check | Error]:
    """Return the checks that did not pass, and the exception unless it only repeats one of them."""
    checks = [check for check in record.checks if check.outcome != PASSED and not check.accepted]
    if (error := record.exception) is None:
        return [*checks] or [Error("", "no reason was recorded")]
    if not (checks and any(clean(line).startswith(error.message) for line in record.verdicts)):
        return [*checks, error]
    # A diagnosis that was made after the checks is attached to the exception only.
    if not any(check.locations for check in checks):
        checks[0] = replace(checks[0], locations=error.locations, findings=checks[0].findings or error.findings)
    return [*checks]


def rank_causes(records: Iterable[ScenarioRecord]) -> list[Cause]:
    """Return the problems of the promises that did not pass, the most serious first."""
    unsuccessful = (record for record in records if record.kind == PROMISE and record.outcome not in SUCCESSFUL)
    causes = (Cause(record, problem) for record in unsuccessful for problem in list_problems(record))
    return sorted(causes, key=lambda cause: (cause.severity, -cause.size, min(map(place, cause.record.ids))))


def list_changes(records: Iterable[ScenarioRecord]) -> list[Change]:
    """Return each fix once, in the order of the most serious problem that suggests it."""
    found: dict[str, tuple[dict[str, None], set[str]]] = {}
    for cause in rank_causes(records):
        for fix, position in _list_fixes(cause):
            positions, ids = found.setdefault(fix, ({}, set()))
            positions.update({position: None} if position else {})
            ids.update(cause.record.ids)
    return [Change(fix, tuple(positions), tuple(sorted(ids, key=place))) for fix, (positions, ids) in found.items()]


def _list_fixes(cause: Cause) -> Iterator[tuple[str, str]]:
    """Yield each fix with its position. Every failed test gets at least one."""
    record, problem = cause.record, cause.problem
    if record.exception and record.exception.known_defects:
        yield UPGRADE, ""
    elif isinstance(problem, Check) and problem.fix:
        yield from ((problem.fix, position) for position in [one.position for one in problem.locations] or [""])
    elif problem.locations:
        fixes = [*dict.fromkeys(one.fix for one in problem.locations if one.fix)][:MAX_SHOWN]
        yield from ((one.fix or REVIEW, one.position) for one in problem.locations if one.fix in fixes or not fixes)
    elif record.outcome == FAILED and not record.locations and not any(check.fix for check in record.checks):
        yield READ_EVIDENCE, ""
