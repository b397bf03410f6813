"""Relates the problems of a run to its comparison with the known failures."""

from __future__ import annotations

from collections.abc import Sequence

from pytest_rmqha.model.findings.known_failures import NO_DEFECT_IS_PROVEN
from pytest_rmqha.results.known.entries import FAILING, ComparedFailure, Standing, find_cause
from pytest_rmqha.results.known.observations import name_check, name_test
from pytest_rmqha.results.known.subjects import normalise_subject
from pytest_rmqha.results.model import RunProblem
from pytest_rmqha.scenarios.catalogue import PROMISE


def find_standings(problem: RunProblem, compared: Sequence[ComparedFailure]) -> set[Standing]:
    """Return how the subjects of a problem compare. An exception takes the standings of its whole test."""
    if problem.name == NO_DEFECT_IS_PROVEN:
        causes = {find_cause(location.rule) for location in problem.locations}
        return {item.standing for item in compared if item.key.rule and find_cause(item.key.rule) in causes}

    subjects = {normalise_subject(subject) for subject in problem.subjects}
    standings = set()
    for item in compared:
        is_of_test = item.key.scenario in problem.ids and item.key.test in ("", name_test(problem.nodeid))
        is_of_check = problem.source != "check" or item.key.check in ("", name_check(problem.name))
        is_of_subject = not subjects or item.key.subject in subjects
        if problem.kind == PROMISE and is_of_test and is_of_check and is_of_subject:
            standings.add(item.standing)
    return standings


def is_covered(problem: RunProblem, compared: Sequence[ComparedFailure]) -> bool:
    """Return whether the known failures let the problem pass."""
    standings = find_standings(problem, compared)
    return bool(standings) and standings.isdisjoint((*FAILING, Standing.UNDECIDED))
