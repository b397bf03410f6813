"""Reads the kinds of field that several lists of an agreement have."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from datetime import date

import yaml

from pytest_rmqha.agreement.dates import parse_dates
from pytest_rmqha.agreement.form import FIELDS, KNOWN_FAILURES
from pytest_rmqha.formats.quantities import advise_on_comma, parse_seconds
from pytest_rmqha.formats.yaml_reader import YamlReader, get_line, is_null
from pytest_rmqha.model.findings.known_failures import PLACEHOLDER

SECONDS_LIMIT = 1_000_000
Fields = Mapping[str, yaml.Node]


@dataclass(frozen=True)
class FieldReader(YamlReader):
    """``scenarios`` holds all valid scenario ids."""

    scenarios: Collection[str]

    def _read_list(self, fields: Fields, name: str) -> list[yaml.Node]:
        return self._read_sequence(fields.get(name), name)

    def _read_fields(self, node: yaml.Node, name: str, known: Mapping[str, str], required: Collection[str]) -> Fields:
        """Return the fields of an entry of the list ``name``. ``known`` has their descriptions."""
        entry = self._read_mapping(node, known, f"entry of {name}")
        missing = [field for field in required if field not in entry or is_null(entry[field])]
        if missing:
            got = ", ".join(f"no {field}" for field in missing)
            raise self._make_error(
                get_line(node), f"entry of {name}", got, f"{missing[0]}: {known[missing[0]]}", "add it"
            )
        return entry

    def _read_filled_in(self, entry: Fields, field: str) -> str:
        text = self._read_text(entry[field], field)
        if text.upper() == PLACEHOLDER:
            got = f"the draft's placeholder {text}"
            remedy = f"replace each {PLACEHOLDER} in the file"
            raise self._make_error(get_line(entry[field]), field, got, FIELDS[KNOWN_FAILURES][field], remedy)
        return text

    def _read_scenario(self, node: yaml.Node, what: str = "scenario") -> str:
        return self._read_choice(node, self.scenarios, what, "a scenario id such as G4")

    def _read_seconds(self, node: yaml.Node) -> float:
        text = self._read_text(node, "seconds")
        seconds = parse_seconds(text)
        if seconds and seconds < SECONDS_LIMIT:
            return seconds
        expected = "a number above 0, up to 999999, or a duration such as 30s or 2m"
        remedy = advise_on_comma(text) or "write it in seconds, or with the unit ms, s, m or h"
        raise self._reject_node(node, "seconds", expected, remedy)

    def _read_date(self, node: yaml.Node) -> date:
        text = self._read_text(node, "expires")
        try:
            dates = parse_dates(text)  # 03/04/2027 has two readings
        except ValueError:
            raise self._reject_node(node, "expires", "a day that exists", "correct the day or the month") from None
        if not dates:
            remedy = "write year, month and day, such as 2027-03-31"
            raise self._reject_node(node, "expires", "a date with a four-digit year", remedy)
        if len(dates) > 1:
            remedy = f"write {dates[0]} or {dates[1]}"
            raise self._reject_node(node, "expires", "a date whose day and month cannot be swapped", remedy)
        return dates[0]
