"""Selects the rules whose predictions hold under an agreement. Their defects are stated under any agreement."""

from __future__ import annotations

from pytest_rmqha.agreement.terms import AgreementTerms
from pytest_rmqha.model.objectives import FOLLOWING, ROWS, Objectives, list_metrics
from pytest_rmqha.rules.catalogue import ALL_RULES
from pytest_rmqha.rules.engine.rule import Prediction, Rule


def select_predicting_rules(terms: AgreementTerms, budget_scale: float) -> list[Rule]:
    """Return the rules that predict, except those whose failure the agreement or longer limits may excuse."""
    rules = []
    for rule in ALL_RULES:
        may_be_lossy = rule.program == "definitions" and bool(terms.lossy_queues)
        if rule.predicts and not may_be_lossy and not may_be_excused(rule.predicts, terms, budget_scale):
            rules.append(rule)
    return rules


def may_be_excused(prediction: Prediction, terms: AgreementTerms, budget_scale: float = 1.0) -> bool:
    """Return whether more time is allowed for the metric that the defect breaks. No other failure can be accepted."""
    situation = prediction.limit
    if not situation:
        return terms.covering(prediction.promise, prediction.metric) is not None
    if budget_scale > 1:
        return True
    metrics = [prediction.metric] if prediction.metric else list_metrics(situation)
    has_deviation = any(terms.covering(prediction.promise, metric) for metric in metrics)
    return has_deviation or any(_is_extended(situation, metric, terms) for metric in metrics)


def _is_extended(situation: str, metric: str, terms: AgreementTerms) -> bool:
    if (situation, metric) in terms.objectives:
        return terms.objectives[situation, metric] > Objectives()(situation, metric)
    follows_publishing = metric in FOLLOWING and (situation, metric) not in ROWS
    return follows_publishing and _is_extended(situation, "publishing", terms)
