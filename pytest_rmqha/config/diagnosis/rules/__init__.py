"""Collects the diagnosis rules. There is one module per program, and importing it declares its rules."""

from dataclasses import replace

from pytest_rmqha.config.diagnosis.rule import DECLARED, MAIN_FILES, Rule
from pytest_rmqha.config.diagnosis.rules import definitions, haproxy, keepalived, rabbitmq  # noqa: F401
from pytest_rmqha.model.expectations.problems import Symptom


def _group_by_symptom() -> dict[str, list[Rule]]:
    programs = list(MAIN_FILES)
    ordered = []
    for declared in sorted(DECLARED, key=lambda rule: (rule.rank, programs.index(rule.program))):
        ordered.append(declared)
        if declared.also_in:
            ordered.append(replace(declared, file=declared.also_in))

    by_symptom = {}
    for symptom in Symptom:
        by_symptom[symptom.value] = [rule for rule in ordered if symptom in rule.symptoms]
    return by_symptom


RULES = _group_by_symptom()
"""The rules for each symptom, in the order in which their suspects are reported."""
