"""Judges what the runs have shown about an edit."""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum, auto

from pytest_rmqha.edits.repairs import Basis, Repair
from pytest_rmqha.fix.run_log import RunLog
from pytest_rmqha.fix.trials import Failure, FailureStatus, find_latest_status
from pytest_rmqha.scenarios.catalogue import Trait, find_ids


class Proof(Enum):
    """What the runs have shown about an edit."""

    HELPED = auto()
    """A check that failed with its defect passes with the edit."""
    DID_NOT_HELP = auto()
    UNDECIDED = auto()
    FILES_ONLY = auto()
    """The plan has a finding, of whatever kind, but no run has failed because of it."""
    PREDICTED = auto()
    """A promise was expected to fail without it, and was not run without it."""
    MADE_WORSE = auto()
    """A check that the user's files pass fails from this edit on."""


@dataclass(frozen=True)
class JudgedRepair:
    """A repair, and the failures on which its ``proof`` rests."""

    repair: Repair
    proof: Proof
    failures: tuple[Failure, ...] = ()


def judge_repair(applied: Repair, log: RunLog) -> JudgedRepair:
    rule = applied.rule.id
    failures: list[Failure] = []
    for run in log.runs:
        if rule not in run.rules:
            failures += [failure for failure in run.trial.failures if rule in failure.rules]
    # The promise that repeats the findings of the plan is no evidence beyond the files.
    failures = [failure for failure in failures if find_ids(Trait.PROVEN_DEFECTS).isdisjoint(failure.ids)]
    if applied.basis is Basis.PREDICTION and applied.rule.predicts:
        promise = applied.rule.predicts.promise
        if not any(run.trial.has_decided(promise) for run in log.runs if rule not in run.rules):
            return JudgedRepair(applied, Proof.PREDICTED)
        failures = [failure for failure in failures if promise in (*failure.ids, failure.check)]
    if not failures:
        return JudgedRepair(applied, Proof.FILES_ONLY)

    later_trials = [run.trial for run in log.runs if rule in run.rules]
    statuses = {failure: find_latest_status(failure, later_trials) for failure in failures}
    if resolved := tuple(failure for failure, status in statuses.items() if status is FailureStatus.PASSES):
        return JudgedRepair(applied, Proof.HELPED, resolved)
    proof = Proof.UNDECIDED if FailureStatus.UNKNOWN in statuses.values() else Proof.DID_NOT_HELP
    return JudgedRepair(applied, proof, tuple(statuses))
