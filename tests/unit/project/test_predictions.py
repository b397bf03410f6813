"""The plan's predictions agree with the recorded runs of the benchmark."""

import pytest

from pytest_rmqha.model.findings.finding import START
from pytest_rmqha.model.findings.known_failures import WAITS
from pytest_rmqha.model.findings.verdict import RECOVERS
from pytest_rmqha.rules.catalogue import ALL_RULES
from pytest_rmqha.scenarios.catalogue import list_promises
from tests.mutation import judging
from tests.mutation.mutant import Mutant
from tests.mutation.predicting import list_confirmed, predict_case
from tests.mutation.run_mutants import CASES, read_results
from tests.mutation.scenarios import SUITES

# The predictions of each case are cached in the process.
pytestmark = pytest.mark.xdist_group("predictions")

RESULTS = read_results()
PREDICTING_RULES = [rule for rule in ALL_RULES if rule.predicts]


@pytest.mark.slow
@pytest.mark.parametrize("case_id", CASES)
def test_no_run_contradicts_a_prediction(case_id):
    result = RESULTS[case_id]
    predictions = predict_case(CASES[case_id])
    predicted = {prediction.promise for prediction in predictions if not prediction.is_race}

    if result.outcome == judging.PASSED_GATE:
        assert predictions == ()
    elif result.outcome == judging.MISSED:
        assert predicted == set()
    else:  # the run has stopped at its first failure
        assert predicted.isdisjoint(set(result.ran) - {result.id})


@pytest.mark.slow
def test_each_rule_lists_exactly_the_series_on_which_a_run_has_confirmed_it():
    confirmed = set()
    for case in CASES.values():
        if isinstance(case, Mutant) and RESULTS[case.id].outcome == judging.CAUGHT:
            confirmed |= {(prediction.rule, case.series) for prediction in list_confirmed(case, RESULTS[case.id])}

    for rule in PREDICTING_RULES:
        # Rules share one Prediction if they find the same state of the stack, such as a queue with one copy.
        sharing = {other.id for other in PREDICTING_RULES if other.predicts is rule.predicts}
        assert set(rule.predicts.confirmed_on) == {series for rule_id, series in confirmed if rule_id in sharing}, (
            rule.id
        )
        needs_no_run = rule.predicts.is_race or rule.predicts.lacks_redundancy or rule.predicts.is_by_design
        assert rule.predicts.confirmed_on or needs_no_run, rule.id


def test_every_predicted_promise_is_in_the_gate():
    assert {rule.predicts.promise for rule in PREDICTING_RULES} <= {START, *list_promises("gate")}


def test_races_name_checks_that_the_suites_make():
    source = "".join(path.read_text(encoding="utf-8") for path in SUITES.rglob("*.py"))
    races = [race for rule in ALL_RULES for race in rule.races]

    assert races
    for race in races:
        assert race.scenario in list_promises("nightly")
        assert [name for name in race.checks if name not in (WAITS, RECOVERS) and f'"{name}"' not in source] == []
