"""Reads an agreement file, and reports each mistake as a UserInputError with file and line."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping
from pathlib import Path

import yaml

from pytest_rmqha.agreement.digest import compute_agreement_digest
from pytest_rmqha.agreement.field_reader import FieldReader, Fields
from pytest_rmqha.agreement.form import (
    DEFECT,
    DEFECT_FIELDS,
    DEVIATIONS,
    FIELDS,
    KEYS,
    LOAD,
    LOAD_FIELDS,
    LOSSY_QUEUES,
    MOST_BYTES,
    NEVER,
    OBJECTIVES,
    RECOVERY_POINTS,
    REQUIRED_DEFECT_FIELDS,
    SAFETY,
    SIZE,
    list_required,
)
from pytest_rmqha.agreement.known_reader import KnownFailuresReader
from pytest_rmqha.agreement.terms import AcceptedDefect, AgreementTerms, Deviation
from pytest_rmqha.formats.patterns import compile_policy_pattern
from pytest_rmqha.formats.quantities import advise_on_comma, parse_bytes
from pytest_rmqha.formats.yaml_reader import get_line, is_null, list_entries, normalise_key
from pytest_rmqha.model.budgets import BUDGETS
from pytest_rmqha.model.load import Load
from pytest_rmqha.model.objectives import SITUATIONS, list_metrics
from pytest_rmqha.model.queues.queue import LossyQueues, RecoveryPoint
from pytest_rmqha.rules.catalogue import RULES_BY_ID

WHOLE_NUMBER = re.compile(r"[0-9]{1,12}|[0-9]{1,3}([ ,_][0-9]{3}){1,3}")  # 20000, 20,000 or 20 000
THOUSANDS_SEPARATOR = re.compile(r"[ ,_]")
MEGABYTE = 1_000_000


def read_agreement(file: Path, scenarios: Collection[str]) -> AgreementTerms:
    """Read an agreement file. ``scenarios`` holds all valid scenario ids."""
    return _AgreementReader(f"agreement {file.name}", scenarios).read(file)


def read_load(file: Path) -> Load | None:
    """Read only the load, for which the scenarios need not be known."""
    return _AgreementReader(f"agreement {file.name}", ()).read_load(file)


class _AgreementReader(FieldReader):
    max_bytes = 5 * MEGABYTE  # a draft has up to 200 bytes for each defective queue

    def read(self, file: Path) -> AgreementTerms:
        raw = self._read_bytes(file)
        root = self._parse_yaml(raw)
        if root is None:
            raise self._make_error(1, "the file", "nothing", ", ".join(KEYS), "add an entry, or omit --rmq-agreement")

        sections = self._read_mapping(root, KEYS, "the file")
        known_reader = KnownFailuresReader(self.name, self.scenarios)
        known_failures, made_for = known_reader.read(sections)
        return AgreementTerms(
            objectives=self._read_objectives(sections),
            deviations=self._read_deviations(sections),
            sha256=compute_agreement_digest(raw),
            lossy_queues=tuple(
                self._read_lossy_queues(entry) for _, entry in self._read_entries(sections, LOSSY_QUEUES)
            ),
            load=self._read_load(sections.get(LOAD)),
            recovery_points=self._read_recovery_points(sections),
            known_failures=known_failures,
            made_for=made_for,
            bound_routes=known_reader.read_bound_routes(sections),
            accepted_defects=self._read_accepted_defects(sections),
            confirmations=known_reader.read_confirmations(sections),
        )

    def read_load(self, file: Path) -> Load | None:
        root = self._parse_yaml(self._read_bytes(file))
        if root is None:
            return None
        sections = self._read_mapping(root, KEYS, "the file")
        return self._read_load(sections.get(LOAD))

    def _read_entries(self, sections: Mapping[str, yaml.Node], name: str) -> Iterator[tuple[int, Fields]]:
        """Yield the line and the fields of each entry of a list. Refuse an entry that lacks a required field."""
        for node in self._read_list(sections, name):
            yield get_line(node), self._read_fields(node, name, FIELDS[name], list_required(name))

    def _read_objectives(self, sections: Mapping[str, yaml.Node]) -> dict[tuple[str, str], float]:
        objectives: dict[tuple[str, str], float] = {}
        for line, entry in self._read_entries(sections, OBJECTIVES):
            situation = self._read_choice(entry["situation"], SITUATIONS, "situation")
            measure = self._read_metric(entry["measure"], list_metrics(situation), f" of {situation}")
            seconds = self._read_seconds(entry["seconds"])
            if (situation, measure) in objectives:
                got = f"{situation}, {measure} twice"
                raise self._make_error(line, "objective", got, "no duplicates", "remove one")
            objectives[situation, measure] = seconds
        return objectives

    def _read_deviations(self, sections: Mapping[str, yaml.Node]) -> tuple[Deviation, ...]:
        deviations: dict[tuple[str, str], Deviation] = {}
        for node in self._read_list(sections, DEVIATIONS):
            if _names_defect(node):
                continue
            entry = self._read_fields(node, DEVIATIONS, FIELDS[DEVIATIONS], list_required(DEVIATIONS))
            deviation = self._read_deviation(entry)
            key = (deviation.scenario, deviation.measure)
            if key in deviations:
                got = f"{deviation.scenario}, {deviation.measure} twice"
                raise self._make_error(get_line(node), "deviation", got, "no duplicates", "remove one")
            deviations[key] = deviation
        return tuple(deviations.values())

    def _read_deviation(self, entry: Mapping[str, yaml.Node]) -> Deviation:
        return Deviation(
            scenario=self._read_scenario(entry["scenario"]),
            measure=self._read_metric(entry["measure"], BUDGETS),
            seconds=self._read_seconds(entry["seconds"]),
            owner=self._read_text(entry["owner"], "owner"),
            reason=self._read_text(entry["reason"], "reason"),
            expires=self._read_date(entry["expires"]),
        )

    def _read_accepted_defects(self, sections: Mapping[str, yaml.Node]) -> tuple[AcceptedDefect, ...]:
        nodes = filter(_names_defect, self._read_list(sections, DEVIATIONS))
        entries = [self._read_fields(node, DEVIATIONS, DEFECT_FIELDS, REQUIRED_DEFECT_FIELDS) for node in nodes]
        return tuple(map(self._read_accepted_defect, entries))

    def _read_accepted_defect(self, entry: Fields) -> AcceptedDefect:
        rule_id = self._read_choice(entry[DEFECT], RULES_BY_ID, DEFECT, "a rule id such as definitions.mirrored-queues")
        subjects = frozenset(self._read_text(node, "subject") for node in self._read_list(entry, "subjects"))
        if "subjects" in entry and not subjects:
            raise self._reject_node(entry["subjects"], "subjects", "at least one", "omit the field to accept all")
        never_expires = normalise_key(self._read_text(entry["expires"], "expires")) == NEVER
        return AcceptedDefect(
            cause=RULES_BY_ID[rule_id].cause,
            subjects=subjects,
            owner=self._read_filled_in(entry, "owner"),
            reason=self._read_filled_in(entry, "reason"),
            expires=None if never_expires else self._read_date(entry["expires"]),
        )

    def _read_recovery_points(self, sections: Mapping[str, yaml.Node]) -> tuple[RecoveryPoint, ...]:
        points = []
        for _, entry in self._read_entries(sections, RECOVERY_POINTS):
            queues = self._read_lossy_queues(entry)
            seconds = self._read_seconds(entry["seconds"])
            points.append(
                RecoveryPoint(pattern=queues.pattern, reason=queues.reason, vhost=queues.vhost, seconds=seconds)
            )
        return tuple(points)

    def _read_lossy_queues(self, entry: Mapping[str, yaml.Node]) -> LossyQueues:
        pattern = self._read_text(entry["pattern"], "pattern")
        if compile_policy_pattern(pattern) is None:
            remedy = r"use Python's syntax, for example '^metrics\.' in single quotes"
            raise self._make_error(get_line(entry["pattern"]), "pattern", pattern, "a regular expression", remedy)
        vhost = self._read_text(entry["vhost"], "vhost") if "vhost" in entry else ""
        return LossyQueues(pattern, self._read_text(entry["reason"], "reason"), vhost)

    def _read_load(self, node: yaml.Node | None) -> Load | None:
        if node is None or is_null(node):
            return None
        entry = self._read_mapping(node, LOAD_FIELDS, LOAD)
        if not entry:
            return None

        load = Load(**{field: self._read_count(value, field) for field, value in entry.items()})
        self._refuse_too_many_bytes(load, entry, node)
        return load

    def _refuse_too_many_bytes(self, load: Load, entry: Mapping[str, yaml.Node], node: yaml.Node) -> None:
        """Refuse a rate or a backlog that is valid by itself, but too large with messages of this size."""
        for field, most in MOST_BYTES.items():
            count = getattr(load, field)
            if count * load.message_size > most:
                got = f"{count} messages of {load.message_size} bytes"
                meaning = LOAD_FIELDS[field].description
                allowed = f"at most {most // MEGABYTE} MB of {meaning}, as all brokers share this machine"
                remedy = f"set {field} to {most // load.message_size} or less, or lower message_size"
                raise self._make_error(get_line(entry.get(field, node)), field, got, allowed, remedy)

    def _read_count(self, node: yaml.Node, field: str) -> int:
        meaning, least, most = LOAD_FIELDS[field]
        text = node.value.strip() if isinstance(node, yaml.ScalarNode) else ""
        count = _parse_count(text, allows_unit=field == SIZE)
        if count is None:
            remedy = f"write a whole number of {meaning}"
            if field == SIZE:
                remedy = advise_on_comma(text) or f"{remedy}, or a size with the unit kB or KiB"
        elif count < least:
            remedy = f"write {least} or more"
        elif count > most:
            remedy = f"write {most} or less, as all brokers share this machine"
        else:
            return count
        raise self._reject_node(node, field, f"{least} to {most} {meaning}", remedy)

    def _read_metric(self, node: yaml.Node, known: Collection[str], suffix: str = "") -> str:
        return self._read_choice(node, known, "measure", f"{', '.join(known)}{suffix}; {SAFETY}")


def _names_defect(deviation: yaml.Node) -> bool:
    return any(normalise_key(key.value) == DEFECT for key, _ in list_entries(deviation))


def _parse_count(text: str, *, allows_unit: bool) -> int | None:
    """Parse a whole number or, if allowed, a size such as ``4 KiB``. Return None for anything else."""
    if WHOLE_NUMBER.fullmatch(text):
        return int(THOUSANDS_SEPARATOR.sub("", text))
    if text and text[-1].isdigit():  # without a unit, 1.000 may mean one or a thousand
        return None
    return parse_bytes(text) if allows_unit else None
