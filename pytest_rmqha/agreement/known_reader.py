"""Reads an agreement's ``known_failures``. A cause becomes one ``KnownFailure`` for each subject and effect."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import replace

import yaml

from pytest_rmqha.agreement.field_reader import FieldReader, Fields
from pytest_rmqha.agreement.form import (
    CAUSE_FIELDS,
    CONFIRMATION_FIELDS,
    EFFECT_FIELDS,
    FIELDS,
    KNOWN_FAILURE_FORMS,
    KNOWN_FAILURE_TERMS,
    KNOWN_FAILURES,
    SAME_SUBJECTS,
    SINGLE_FIELDS,
    SUBJECT_FIELDS,
)
from pytest_rmqha.deployment.files.opaque import mask_quote
from pytest_rmqha.formats.quantities import advise_on_comma
from pytest_rmqha.formats.yaml_reader import get_line
from pytest_rmqha.model.findings.assumptions import CONFIRMED
from pytest_rmqha.model.findings.known_failures import (
    BOUND_ROUTES,
    MADE_FOR,
    NO_EXTENT,
    Extent,
    FailureKey,
    KnownFailure,
)
from pytest_rmqha.rules.catalogue import RULES_BY_ID

NUMBER = re.compile(r"[0-9]{1,15}(\.[0-9]+)?(e-[0-9]+)?")  # 50, 0.05 or 5.0e-05
COUNT = re.compile(r"[0-9]{1,9}")  # 3
TRUTH_VALUES = {"true": True, "yes": True, "false": False, "no": False}
COPY_FROM_DRAFT = "copy the entry from a draft of --fail-on-new"
WHAT = f"entry of {KNOWN_FAILURES}"


class KnownFailuresReader(FieldReader):
    def read(self, sections: Fields) -> tuple[tuple[KnownFailure, ...], dict[str, int]]:
        """Return the known failures, and what they were made for. Drafts are appended, so the last one says that."""
        made_for: dict[str, int] = {}
        singles = []
        nodes_by_cause: dict[str, list[yaml.Node]] = {}
        for node in self._read_list(sections, KNOWN_FAILURES):
            entry = self._read_mapping(node, FIELDS[KNOWN_FAILURES], WHAT)
            if MADE_FOR in entry:
                made_for = self._read_size(self._read_mapping(node, [MADE_FOR], WHAT)[MADE_FOR])
            elif "cause" in entry:
                nodes_by_cause.setdefault(self._read_cause_id(entry["cause"]), []).append(node)
            elif BOUND_ROUTES not in entry and CONFIRMED not in entry:
                singles.append(node)

        failures = self._read_singles(singles)
        for cause, nodes in nodes_by_cause.items():
            failures += self._read_cause(cause, nodes)
        return tuple(dict.fromkeys(failures)), made_for

    def read_bound_routes(self, sections: Fields) -> frozenset[str]:
        """Return the names in all such entries, because each draft adds those that are new."""
        names: set[str] = set()
        for node in self._read_list(sections, KNOWN_FAILURES):
            if BOUND_ROUTES in self._read_mapping(node, FIELDS[KNOWN_FAILURES], WHAT):
                entry = self._read_mapping(node, [BOUND_ROUTES], WHAT)
                names.update(self._read_text(name, "route") for name in self._read_list(entry, BOUND_ROUTES))
        return frozenset(names)

    def read_confirmations(self, sections: Fields) -> dict[str, str]:
        """Return who has confirmed each assumption."""
        owners = {}
        for node in self._read_list(sections, KNOWN_FAILURES):
            if CONFIRMED in self._read_mapping(node, FIELDS[KNOWN_FAILURES], WHAT):
                entry = self._read_fields(node, KNOWN_FAILURES, CONFIRMATION_FIELDS, CONFIRMATION_FIELDS)
                owner = self._read_filled_in(entry, "owner")
                for name in self._read_list(entry, CONFIRMED):
                    owners[self._read_text(name, "assumption")] = owner
        return owners

    def _read_size(self, node: yaml.Node) -> dict[str, int]:
        if not isinstance(node, yaml.MappingNode) or not node.value:
            expected = "counts such as 'brokers: 3'"
            raise self._reject_node(node, MADE_FOR, expected, COPY_FROM_DRAFT)
        names = [self._read_text(key, "key") for key, _ in node.value]
        counts = self._read_mapping(node, names, MADE_FOR)
        return {name: self._read_count(count, name) for name, count in counts.items()}

    def _read_cause_id(self, node: yaml.Node) -> str:
        expected = "a rule id such as keepalived.preemption, or a scenario id such as G4"
        name = self._read_choice(node, [*RULES_BY_ID, *self.scenarios], "cause", expected)
        return RULES_BY_ID[name].cause if name in RULES_BY_ID else name

    def _read_cause(self, cause: str, nodes: Sequence[yaml.Node]) -> list[KnownFailure]:
        """Read all entries of a cause. One has the terms, and the others continue it."""
        entries = {node: self._read_mapping(node, CAUSE_FIELDS, WHAT) for node in nodes}
        with_terms = [node for node, entry in entries.items() if not entry.keys().isdisjoint(KNOWN_FAILURE_TERMS)]
        if len(with_terms) > 1:
            remedy = f"remove owner, reason and expires here, to continue the entry in line {get_line(with_terms[0])}"
            raise self._make_error(get_line(with_terms[1]), "cause", f"{cause} twice", "one owner and date", remedy)
        terms = replace(self._read_terms(with_terms[0] if with_terms else nodes[0]), cause=cause)

        accepted = []
        for entry in entries.values():
            accepted += [self._read_subject(node, terms) for node in self._read_list(entry, "subjects")]
        subjects = [failure.key.subject for failure in accepted]
        for entry in entries.values():
            for node in self._read_list(entry, "effects"):
                effects = self._read_effect(node, subjects)
                accepted += [replace(terms, key=key, extent=extent) for key, extent in effects]
        if not accepted:
            got = "neither subjects nor effects"
            raise self._make_error(
                get_line(nodes[0]), "cause", got, "what it accepts", f"remove it, or {COPY_FROM_DRAFT}"
            )
        return accepted

    def _read_subject(self, node: yaml.Node, terms: KnownFailure) -> KnownFailure:
        cause = terms.cause
        if cause not in RULES_BY_ID:
            got = f"subjects of the scenario {cause}"
            raise self._make_error(get_line(node), "cause", got, "only effects", "move them into an effect")
        if isinstance(node, yaml.ScalarNode):
            return replace(terms, key=FailureKey(rule=cause, subject=self._read_text(node, "subject")))
        fields = self._read_fields(node, "subjects", SUBJECT_FIELDS, ["subject"])
        key = FailureKey(rule=cause, subject=self._read_text(fields["subject"], "subject"))
        ceiling = self._read_seconds(fields["ceiling"]) if "ceiling" in fields else None
        return replace(terms, key=key, extent=self._read_extent(fields), ceiling=ceiling)

    def _read_effect(self, node: yaml.Node, subjects_of_cause: Sequence[str]) -> list[tuple[FailureKey, Extent]]:
        fields = self._read_fields(node, "effects", EFFECT_FIELDS, ["scenario", "check"])
        key = FailureKey(
            scenario=self._read_scenario(fields["scenario"]),
            test=self._read_text(fields["test"], "test") if "test" in fields else "",
            check=self._read_text(fields["check"], "check"),
        )
        if "subjects" not in fields:
            subjects = [""]
        elif isinstance(fields["subjects"], yaml.ScalarNode):
            self._read_choice(fields["subjects"], [SAME_SUBJECTS], "subjects", EFFECT_FIELDS["subjects"])
            subjects = list(subjects_of_cause)
        else:
            subjects = [self._read_text(subject, "subject") for subject in self._read_list(fields, "subjects")]
        extent = self._read_extent(fields)
        return [(replace(key, subject=subject), extent) for subject in subjects]

    def _read_extent(self, fields: Fields) -> Extent:
        extent = NO_EXTENT
        for name, node in fields.items():
            match name:
                case "value":
                    extent = replace(extent, value=self._read_text(node, name))
                case "seconds":
                    extent = replace(extent, at_most=self._read_seconds(node))
                case "at_most":
                    extent = replace(extent, at_most=self._read_number(node, name))
                case "at_least":
                    extent = replace(extent, at_least=self._read_number(node, name))
                case "hosts":
                    extent = replace(extent, hosts=self._read_count(node, name))
                case "messages":
                    extent = replace(extent, messages=self._read_count(node, name))
                case "cut_short":
                    extent = replace(extent, cut_short=TRUTH_VALUES[self._read_choice(node, TRUTH_VALUES, name)])
                case "until_repaired":
                    extent = replace(extent, until_repaired=TRUTH_VALUES[self._read_choice(node, TRUTH_VALUES, name)])
        return _mask_line(extent)

    def _read_number(self, node: yaml.Node, what: str) -> float:
        text = self._read_text(node, what)
        if not NUMBER.fullmatch(text):
            remedy = advise_on_comma(text) or "write it without a unit or a sign"
            raise self._reject_node(node, what, "a number such as 50 or 0.5", remedy)
        return float(text)

    def _read_count(self, node: yaml.Node, what: str) -> int:
        text = self._read_text(node, what)
        if not COUNT.fullmatch(text):
            raise self._reject_node(node, what, "a whole number", "write only digits")
        return int(text)

    def _read_terms(self, node: yaml.Node) -> KnownFailure:
        """Return an entry's owner, reason and date, without a key."""
        entry = self._read_fields(node, KNOWN_FAILURES, FIELDS[KNOWN_FAILURES], KNOWN_FAILURE_TERMS)
        return KnownFailure(
            key=FailureKey(),
            owner=self._read_filled_in(entry, "owner"),
            reason=self._read_filled_in(entry, "reason"),
            expires=self._read_date(entry["expires"]).isoformat(),
        )

    def _read_singles(self, nodes: Sequence[yaml.Node]) -> list[KnownFailure]:
        failures: dict[FailureKey, KnownFailure] = {}
        for node in nodes:
            line = get_line(node)
            key = self._read_failure_key(line, self._read_mapping(node, SINGLE_FIELDS, WHAT))
            if key in failures:
                raise self._make_error(line, "known failure", f"{key} twice", "no duplicates", "remove one")
            failures[key] = replace(self._read_terms(node), key=key)
        return list(failures.values())

    def _read_failure_key(self, line: int, entry: Fields) -> FailureKey:
        given = [field for field in entry if field not in KNOWN_FAILURE_TERMS]
        is_complete = any(set(form).issubset(given) for form in KNOWN_FAILURE_FORMS)
        mixes_rule = "rule" in given and set(given) != {"rule", "subject"}
        mixes_blocker = "blocked_by" in given and "subject" in given
        if not is_complete or mixes_rule or mixes_blocker:
            got = ", ".join(given) or "neither rule nor scenario"
            expected = ", or ".join(" and ".join(form) for form in KNOWN_FAILURE_FORMS)
            raise self._make_error(line, "known failure", got, expected, COPY_FROM_DRAFT)
        return FailureKey(**{field: self._read_key_field(entry[field], field) for field in given})

    def _read_key_field(self, node: yaml.Node, field: str) -> str:
        if field == "rule":
            return self._read_choice(node, RULES_BY_ID, field, "a rule id such as keepalived.preemption")
        if field in ("scenario", "blocked_by"):
            return self._read_scenario(node, field)
        return self._read_text(node, field)


def _mask_line(extent: Extent) -> Extent:
    """Mask a value that is a line, and not the name of a quantity. An entry may have the whole line."""
    is_quantity = extent.at_most is not None or extent.at_least is not None
    return extent if is_quantity else replace(extent, value=mask_quote(extent.value))
