"""Collects the problems of a run. The manifest has this list, and every report shows it."""

from __future__ import annotations

import math
from collections.abc import Iterator
from dataclasses import replace
from itertools import zip_longest

from pytest_rmqha.checkers.messages.delivery import APPLICATION_LOSS
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.results.model import (
    FAILED,
    NO_MESSAGE,
    WAIT_CHECKS,
    Check,
    Error,
    Manifest,
    RunProblem,
    ScenarioRecord,
    name_outcome,
)
from pytest_rmqha.results.verdict.ranking import RatedProblem, rate_problems, sort_problems
from pytest_rmqha.results.verdict.upgrade import list_repeating_checks, omit_upgrade_findings


def collect_problems(manifest: Manifest) -> list[RunProblem]:
    """Return the refused lines, the problems of the tests by their severity, and the failures of a resumed run."""
    records = manifest.scenarios
    of_upgrade = []
    for record in records:
        checks = [check for check in list_repeating_checks([record]) if not check.accepted]
        of_upgrade += [RatedProblem(record, check) for check in checks]

    problems = []
    for rated in sort_problems([*of_upgrade, *rate_problems(omit_upgrade_findings(records))]):
        problem = _to_problem(rated)
        problems.append(replace(problem, source="upgrade") if rated in of_upgrade else problem)
    for record in records:
        problems += _list_further_errors(record)
    return [*_list_refusals(manifest), *dict.fromkeys(problems), *_list_earlier_failures(manifest)]


def collect_test_problems(record: ScenarioRecord) -> list[RunProblem]:
    """Return the problems of one test in the order of its checks, for reports that are made before the run ends."""
    return list(dict.fromkeys(_to_problem(rated) for rated in rate_problems([record])))


def _to_problem(rated: RatedProblem) -> RunProblem:
    record = rated.record
    reported = rated.problem
    problem = RunProblem(
        source="check" if isinstance(reported, Check) else "exception",
        result=name_outcome(record.outcome),
        severity=rated.severity,
        message=describe_problem(reported),
        name=reported.name if isinstance(reported, Check) else reported.type,
        ids=record.ids,
        nodeid=record.nodeid,
        kind=record.kind,
        locations=reported.locations,
        findings=reported.findings,
        fix=reported.fix if isinstance(reported, Check) else "",
        risks_loss=rated.risks_loss,
        broken_link=reported.broken_link,
    )
    if isinstance(reported, Check) and reported.outcome == FAILED:
        return _add_harm(problem, reported)
    return problem


def _add_harm(problem: RunProblem, check: Check) -> RunProblem:
    # An application may log a message as sent that no broker has confirmed.
    counts_confirmed = check.counts_lost and check.name != APPLICATION_LOSS
    is_measured = bool(check.metric) and check.value != math.inf  # a lower bound has no metric
    is_finished_wait = check.name in WAIT_CHECKS and is_measured and not check.is_worst_case
    return replace(
        problem,
        subjects=check.subjects.failed,
        lost=int(check.value or 0) if counts_confirmed else 0,
        waited=check.value if is_finished_wait else None,
        needed_repair=check.needed_repair,
        is_lower_limit=check.is_lower_limit,
        is_worst_case=check.is_worst_case,
    )


def describe_problem(problem: Check | Error) -> str:
    if isinstance(problem, Check):
        return problem.message or f"the check {problem.name} did not pass"
    return problem.message or NO_MESSAGE


def _list_further_errors(record: ScenarioRecord) -> list[RunProblem]:
    if record.exception is None:
        return []
    locations = dict(zip(record.exception.further_errors, record.exception.further_locations, strict=False))
    errors = [Error("", text, locations.get(text, ())) for text in record.exception.further_errors]
    return [_to_problem(RatedProblem(record, error)) for error in errors]


def _list_refusals(manifest: Manifest) -> Iterator[RunProblem]:
    for line, location in zip_longest(manifest.refused, manifest.refused_locations):
        yield RunProblem(
            source="refusal",
            result=FAILED,
            severity=Severity.NO_START,
            message=line or str(location),
            locations=(location,) if location else (),
        )


def _list_earlier_failures(manifest: Manifest) -> Iterator[RunProblem]:
    for test in manifest.left_out:
        if test.has_failed:
            yield RunProblem(
                source="earlier_run",
                result=FAILED,
                severity=Severity.OTHER,
                message=test.reason,
                ids=test.ids,
                nodeid=test.nodeid,
                kind=test.kind,
            )
