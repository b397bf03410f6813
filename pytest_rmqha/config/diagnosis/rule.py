"""A diagnosis rule: which lines of a configuration file can explain a symptom, why, and how to fix them."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import ParamSpec

from pytest_rmqha.config.diagnosis.context import Context
from pytest_rmqha.config.rabbitmq.definitions import Entry
from pytest_rmqha.expectations.problems import Symptom
from pytest_rmqha.expectations.series import Series

PORTS = "AMQP_PORTS"
"""In ``pattern``, ``required`` and ``setting``: any port on which the brokers listen for AMQP."""
CHECK_SCRIPTS = "*.sh"
NOTIFY_SCRIPTS = "notify*.sh"
"""As ``file``: the scripts that keepalived runs as checks or on transitions, whatever their names."""
START_SCRIPTS = "start*.sh"
"""As ``file``: the scripts of a deployment's broker, whatever their names."""
MAIN_FILES = {
    "rabbitmq": "rabbitmq.conf",
    "haproxy": "haproxy.cfg",
    "keepalived": "keepalived.conf",
    "definitions": "definitions.json",
}
"""Each stands for everything that its program loads, including drop-ins and other file formats."""

Predicate = Callable[[str, Context], bool]
"""Tests a matching line, or a JSON key with its value. A value that cannot be parsed normally counts as suspect."""
EntryFilter = tuple[str, Callable[[Entry, Context], bool]]
"""A section of the definitions, such as "policies", and a test that selects some of its entries."""
_JSON_VALUE = r'(?:\s*:\s*(?:"[^"]*"|[\w.-]+))?'
"""Matches the scalar value, if any, after a JSON key: ``: "all"`` or ``: 2``."""
_Fields = ParamSpec("_Fields")


@dataclass(frozen=True, kw_only=True)
class Rule:
    """Reports each line that matches ``pattern``, and a file in which no line matches ``required``."""

    id: str  # "program.name"
    symptoms: Sequence[Symptom]
    message: str  # how the line causes the symptoms
    fix: str  # one imperative sentence
    file: str = ""  # default: the main file of the program
    also_in: str = ""  # a second file to search
    pattern: str = ""
    required: str = ""
    setting: str = ""  # names ``required`` in "... is not set"
    default: str = ""  # the line that the predicate tests if ``required`` is missing
    only_if: str = ""  # the rule applies only if a line matches this
    unless: str = ""  # the rule does not apply if a line matches this
    needs: str = ""  # the rule applies only to release series with this fact (see ``expectations.series``)
    all_sections: bool = False  # HAProxy: also search the sections that do not serve AMQP
    entries: EntryFilter | None = None  # definitions: search only these entries
    rank: int = 0  # suspects are listed by rank, then in the order of ``MAIN_FILES``, then as declared
    predicate: Predicate | None = None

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


def _registering(create: Callable[_Fields, Rule]) -> Callable[_Fields, Callable[[Predicate], Predicate]]:
    """Build the ``rule`` function. Wrapping the constructor lets mypy check each declaration against its fields."""

    def register(*args: _Fields.args, **fields: _Fields.kwargs) -> Callable[[Predicate], Predicate]:
        declared = create(*args, **fields)
        if not declared.file:
            declared = replace(declared, file=MAIN_FILES[declared.program])
        index = len(DECLARED)
        DECLARED.append(declared)

        def attach(predicate: Predicate) -> Predicate:
            DECLARED[index] = replace(DECLARED[index], predicate=predicate)
            return predicate

        return attach

    return register


rule = _registering(Rule)
"""Declare a rule with the fields of ``Rule``: as a decorator on its predicate, or as a plain call if it has none."""
