"""An agreement removes a prediction only if it allows more time for the metric that the defect breaks."""

from datetime import date

import pytest

from pytest_rmqha.agreement.predicting_rules import select_predicting_rules
from pytest_rmqha.agreement.terms import AgreementTerms, Deviation
from tests.support.inputs.fix_folders import PREDICTING_RULES


def accept(promise, metric):
    return AgreementTerms(
        deviations=(Deviation(promise, metric, seconds=90, owner="us", reason="rare", expires=date.max),)
    )


@pytest.mark.parametrize(
    "terms",
    [
        accept("G8", "failover"),
        accept("V12", "boot"),
        AgreementTerms(objectives={("broker_frozen", "publishing"): 90}),
        AgreementTerms(objectives={("broker_frozen", "noticed"): 5}),
    ],
)
def test_other_metric_or_stricter_limit_removes_no_prediction(terms):
    assert select_predicting_rules(terms, budget_scale=1) == PREDICTING_RULES


def test_deviation_excuses_a_slow_check_but_not_one_that_never_fails():
    ids = {rule.id for rule in select_predicting_rules(accept("V12", "noticed"), budget_scale=1)}

    assert "haproxy.slow-check" not in ids
    assert "haproxy.connect-only-check" in ids


def test_accepted_single_proxy_is_not_expected_to_fail():
    rules = select_predicting_rules(accept("G13", "failover"), budget_scale=1)

    assert [rule.id for rule in PREDICTING_RULES if rule not in rules] == ["deployment.single-proxy"]
