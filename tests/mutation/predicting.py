"""Predicts the failures of a case from its files, as the plan does, and compares them with its recorded run."""

from __future__ import annotations

import functools
import tempfile
from pathlib import Path
from typing import NamedTuple

from pytest_rmqha.agreement.predicting_rules import select_predicting_rules
from pytest_rmqha.agreement.terms import AgreementTerms
from pytest_rmqha.base.text.location import Location
from pytest_rmqha.model.findings.finding import START
from pytest_rmqha.rules.engine.rule import Match
from pytest_rmqha.rules.engine.suspects import locate_match
from tests.mutation.blame import THE_LINE, classify_first_suspect
from tests.mutation.judging import Result
from tests.mutation.mutant import Harmless, Mutant
from tests.support.inputs.read_folders import read_stack
from tests.support.static_checks import predict

DOES_NOT_COME_UP = "this configuration does not come up"


class PredictedFailure(NamedTuple):
    rule: str
    promise: str
    location: Location
    is_race: bool
    subject: str


@functools.cache
def predict_case(change: Mutant | Harmless) -> tuple[PredictedFailure, ...]:
    with tempfile.TemporaryDirectory() as scratch:
        words = [f"--config={change.write(Path(scratch) / 'config')}", f"--version={change.series}"]
        stack = read_stack(*words)
        rules = select_predicting_rules(AgreementTerms(), budget_scale=1)
        matches = predict(rules, stack.files, stack.settings.series)
        return tuple(_describe(match) for match in matches)


def _describe(match: Match) -> PredictedFailure:
    prediction = match.rule.predicts
    return PredictedFailure(
        rule=match.rule.id,
        promise=prediction.promise,
        location=locate_match(match),
        is_race=prediction.is_race,
        subject=match.subject,
    )


def list_confirmed(mutant: Mutant, result: Result) -> list[PredictedFailure]:
    """Return the predictions that name the failed promise, and a line of the mistake or the queue that failed."""
    failed = START if DOES_NOT_COME_UP in result.line else result.id
    confirmed = []
    for prediction in predict_case(mutant):
        if prediction.promise != failed:
            continue
        names_queue = prediction.subject.startswith("queue ") and prediction.subject in result.line
        if names_queue or classify_first_suspect(mutant, [prediction.location]) == THE_LINE:
            confirmed.append(prediction)
    return confirmed
