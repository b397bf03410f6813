"""A diagnosis rule: which lines of a configuration file can explain a symptom, why, and how to fix them.

The modules in ``rules/`` declare them. This one reports each ``retries`` line for which its predicate is true::

    @rule(id="haproxy.few-retries", pattern="retries ", symptoms=[...], message="...", fix="...")
    def retries_too_little(line: str, context: Context) -> bool: ...

A plain call of ``rule(...)`` declares a rule without a predicate, which reports every matching line.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple, ParamSpec

from pytest_rmqha.config.diagnosis.context import Context
from pytest_rmqha.config.rabbitmq.definitions import Entry
from pytest_rmqha.model.expectations.problems import Symptom
from pytest_rmqha.model.expectations.series import Series

PORTS = "AMQP_PORTS"
"""A placeholder in a rule's ``pattern``, ``required`` and ``setting`` for the brokers' AMQP ports."""

# These values of a rule's ``file`` select scripts by their role, whatever their names.
CHECK_SCRIPTS = "*.sh"  # keepalived runs them as health checks
NOTIFY_SCRIPTS = "notify*.sh"  # keepalived runs them when its state changes
START_SCRIPTS = "start*.sh"  # they start a deployment's broker

MAIN_FILES = {
    "rabbitmq": "rabbitmq.conf",
    "haproxy": "haproxy.cfg",
    "keepalived": "keepalived.conf",
    "definitions": "definitions.json",
}
"""The default ``file`` of each program's rules. It stands for all that the program loads, including drop-ins."""

Predicate = Callable[[str, Context], bool]
"""Tests a matching line, or a JSON key with its value. A value that cannot be parsed normally counts as suspect."""
_JSON_VALUE = r'(?:\s*:\s*(?:"[^"]*"|[\w.-]+))?'
"""Matches the scalar value, if any, after a JSON key: ``: "all"`` or ``: 2``."""
_Fields = ParamSpec("_Fields")


class EntryFilter(NamedTuple):
    """Selects entries in one section of the definitions, such as "policies"."""

    section: str
    is_selected: Callable[[Entry, Context], bool]


@dataclass(frozen=True, kw_only=True)
class Rule:
    """Reports each line that matches ``pattern``, and a file in which no line matches ``required``."""

    id: str  # "program.name"
    symptoms: Sequence[Symptom]
    message: str  # how the line causes the symptoms
    fix: str  # one imperative sentence
    rank: int = 0  # suspects are listed by rank, then in the order of ``MAIN_FILES``, then as declared

    # Where to search.
    file: str = ""  # default: the main file of the program
    also_in: str = ""  # a second file to search
    all_sections: bool = False  # HAProxy: also search the sections that do not serve AMQP
    entries: EntryFilter | None = None  # definitions: search only these entries

    # To report a line that is present.
    pattern: str = ""  # a regular expression for the start of the line
    predicate: Predicate | None = None  # a further test of each matching line

    # To report a line that is missing.
    required: str = ""  # a regular expression that some line must match
    setting: str = ""  # its name in the message "... is not set"
    default: str = ""  # the program's default, such as "heartbeat = 60", which the predicate tests instead

    # When the rule applies.
    only_if: str = ""  # some line must match this regular expression
    unless: str = ""  # no line may match this one
    needs: str = ""  # the release series must have this fact, such as "has_mirrors"

    @property
    def program(self) -> str:
        return self.id.partition(".")[0]

    def with_ports(self, ports: Iterable[int]) -> Rule:
        """Return the rule with these ports in place of ``PORTS``."""
        numbers = [str(port) for port in ports]
        alternatives = "|".join(numbers)
        return replace(
            self,
            pattern=self.pattern.replace(PORTS, alternatives),
            required=self.required.replace(PORTS, alternatives),
            setting=self.setting.replace(PORTS, " or ".join(numbers)),
        )

    def find_json_matches(self, text: str) -> Iterator[str]:
        """Yield each key that ``pattern`` matches in a line of JSON, with its value: ``"ha-mode": "all"``."""
        key_pattern = self.pattern.removeprefix(".*")  # a match then starts at the key, not at the start of the line
        for match in re.finditer(key_pattern + _JSON_VALUE, text):
            yield match[0]

    def applies_to(self, series: Series | None) -> bool:
        if series is None or not self.needs:
            return True
        return series.facts[self.needs].value is True


DECLARED: list[Rule] = []
"""Every rule, in the order of declaration. Importing the ``rules`` package fills it."""


def _make_rule_decorator(create: Callable[_Fields, Rule]) -> Callable[_Fields, Callable[[Predicate], Predicate]]:
    """Build the ``rule`` function. Wrapping the constructor lets mypy check each declaration against its fields."""

    def register(*args: _Fields.args, **fields: _Fields.kwargs) -> Callable[[Predicate], Predicate]:
        declared = create(*args, **fields)
        if not declared.file:
            declared = replace(declared, file=MAIN_FILES[declared.program])
        # The rule is registered at once, because a predicate may never follow.
        index = len(DECLARED)
        DECLARED.append(declared)

        def attach_predicate(predicate: Predicate) -> Predicate:
            DECLARED[index] = replace(DECLARED[index], predicate=predicate)
            return predicate

        return attach_predicate

    return register


rule = _make_rule_decorator(Rule)
"""Declare a rule with the fields of ``Rule``: as a decorator on its predicate, or as a plain call if it has none."""
