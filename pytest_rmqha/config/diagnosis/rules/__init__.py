"""The diagnosis rules, one module per program. ``RULES`` lists them by symptom, in the order in which suspects are reported."""

from dataclasses import replace

from pytest_rmqha.config.diagnosis.rule import DECLARED, MAIN_FILES
from pytest_rmqha.config.diagnosis.rules import definitions, haproxy, keepalived, rabbitmq  # noqa: F401
from pytest_rmqha.expectations.problems import Symptom

_ORDERED = [
    replace(rule, file=file)
    for rule in sorted(DECLARED, key=lambda rule: (rule.rank, list(MAIN_FILES).index(rule.program)))
    for file in filter(None, (rule.file, rule.also_in))
]
RULES = {symptom.value: [rule for rule in _ORDERED if symptom in rule.symptoms] for symptom in Symptom}
