"""Reads an agreement file, and reports each mistake as a UserInputError with file and line.

The reader tolerates a byte order mark, UTF-16, CRLF, Unicode spaces and any letter case. It uses the text of a value
rather than its YAML type, so a date may be quoted and ``010`` is ten.
"""

from __future__ import annotations

import codecs
import difflib
import hashlib
import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from datetime import date
from pathlib import Path

import yaml

from pytest_rmqha.agreement.dates import parse_dates
from pytest_rmqha.agreement.form import (
    DEVIATIONS,
    FIELDS,
    KEYS,
    LOAD,
    LOAD_FIELDS,
    LOSSY_QUEUES,
    MOST_BYTES,
    OBJECTIVES,
    OPTIONAL,
    SAFETY,
)
from pytest_rmqha.agreement.terms import Agreement, Deviation
from pytest_rmqha.budgets import BUDGETS
from pytest_rmqha.config.source.patterns import compile_policy_pattern
from pytest_rmqha.config.source.yaml_loader import TabTolerantLoader
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.objectives import SITUATIONS, list_metrics
from pytest_rmqha.queues.queue import LossyQueues
from pytest_rmqha.workload.load import Load

UNICODE_SPACES = {**dict.fromkeys((0xA0, 0x2007, 0x202F, 0x3000), " "), **dict.fromkeys((0x200B, 0xFEFF))}
TABBED = re.compile(r" *\t\s*[^\s#]")
SEPARATED = re.compile(r"[\s_-]+")
MAX_SHOWN = 60


def read_agreement(file: Path, scenarios: Collection[str]) -> Agreement:
    """Read an agreement file. ``scenarios`` holds all valid scenario ids."""
    try:
        raw = file.read_bytes()
    except OSError as error:
        raise UserInputError(
            "agreement", str(file), "a readable file", f"make it readable ({error.strerror})"
        ) from None
    return _Reader(file.name, scenarios).read(raw)


@dataclass(frozen=True)
class _Reader:
    name: str
    scenarios: Collection[str]

    def read(self, raw: bytes) -> Agreement:
        root = self._parse_yaml(self._decode(raw))
        if root is None:
            raise self._make_error(1, "the file", "nothing", ", ".join(KEYS), "add an entry, or omit --rmq-agreement")
        lists = self._read_mapping(root, KEYS, "the file")
        objectives: dict[tuple[str, str], float] = {}
        for line, entry in self._read_entries(lists, OBJECTIVES):
            key, seconds = self._read_objective(entry)
            if key in objectives:
                raise self._make_error(line, "objective", f"{', '.join(key)} twice", "no duplicates", "remove one")
            objectives[key] = seconds
        deviations: dict[tuple[str, str], Deviation] = {}
        for line, entry in self._read_entries(lists, DEVIATIONS):
            found = self._read_deviation(entry)
            if (found.scenario, found.measure) in deviations:
                got = f"{found.scenario}, {found.measure} twice"
                raise self._make_error(line, "deviation", got, "no duplicates", "remove one")
            deviations[found.scenario, found.measure] = found
        lossy = tuple(self._read_lossy_queues(entry) for _, entry in self._read_entries(lists, LOSSY_QUEUES))
        load = self._read_load(lists.get(LOAD))
        return Agreement(objectives, tuple(deviations.values()), hashlib.sha256(raw).hexdigest(), lossy, load)

    def _make_error(self, line: int, what: str, got: str, allowed: str, remedy: str) -> UserInputError:
        shown = got if len(got) <= MAX_SHOWN else f"{got[:MAX_SHOWN]} (first {MAX_SHOWN} of {len(got)} characters)"
        return UserInputError(f"agreement {self.name}:{line}: {what}", shown, allowed, remedy)

    def _decode(self, raw: bytes) -> str:
        is_utf16 = raw.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
        try:
            return raw.decode("utf-16" if is_utf16 else "utf-8-sig").translate(UNICODE_SPACES)
        except UnicodeDecodeError as error:
            line = raw[: error.start].count(b"\n") + 1
            got = f"the byte 0x{raw[error.start]:02X}"
            raise self._make_error(line, "text", got, "UTF-8", "save the file as UTF-8") from None

    def _parse_yaml(self, text: str) -> yaml.Node | None:
        try:
            found: yaml.Node | None = yaml.compose(text, Loader=TabTolerantLoader)
        except yaml.reader.ReaderError as error:
            line = text[: error.position].count("\n") + 1
            got = f"the character U+{ord(text[error.position]):04X}"
            raise self._make_error(line, "text", got, "printable text", "delete it") from None
        except yaml.MarkedYAMLError as error:
            mark = error.problem_mark or error.context_mark
            line = mark.line + 1 if mark else 1
            lines = text.splitlines()
            if tabbed := next((n for n, source_line in enumerate(lines[:line], 1) if TABBED.match(source_line)), 0):
                raise self._make_error(
                    tabbed, "indentation", "a tab", "spaces", "replace the tab with spaces"
                ) from None
            shown = f"'{lines[line - 1].strip()}'" if line <= len(lines) else "the end of the file"
            remedy = f"correct the syntax ({error.problem or error.context})"
            raise self._make_error(line, "YAML", shown, "valid YAML", remedy) from None
        return None if found is None or _is_null(found) else found

    def _read_mapping(self, node: yaml.Node, known: Collection[str], what: str) -> dict[str, yaml.Node]:
        """Return a mapping's values by canonical key, rejecting unknown and duplicate keys."""
        if not isinstance(node, yaml.MappingNode):
            remedy = f"write a key such as '{next(iter(known))}:', followed by a space and its value"
            raise self._make_error(_get_line(node), what, _describe_node(node), ", ".join(known), remedy)
        found: dict[str, yaml.Node] = {}
        for key, value in node.value:
            name = self._read_choice(key, known, "key")
            if name in found:
                raise self._make_error(_get_line(key), "key", f"{name} twice", "no duplicates", "merge the two")
            found[name] = value
        return found

    def _read_entries(self, lists: Mapping[str, yaml.Node], name: str) -> Iterator[tuple[int, dict[str, yaml.Node]]]:
        node = lists.get(name)
        if node is None or _is_null(node):
            return
        if not isinstance(node, yaml.SequenceNode):
            raise self._make_error(
                _get_line(node), name, _describe_node(node), "a list", "begin each entry with a dash and a space"
            )
        for one in node.value:
            entry = self._read_mapping(one, FIELDS[name], f"entry of {name}")
            required = (field for field in FIELDS[name] if field not in OPTIONAL)
            if missing := [field for field in required if field not in entry or _is_null(entry[field])]:
                expected = f"{missing[0]}: {FIELDS[name][missing[0]]}"
                raise self._make_error(
                    _get_line(one), f"entry of {name}", f"no {', no '.join(missing)}", expected, "add it"
                )
            yield _get_line(one), entry

    def _read_objective(self, entry: Mapping[str, yaml.Node]) -> tuple[tuple[str, str], float]:
        situation = self._read_choice(entry["situation"], SITUATIONS, "situation")
        measure = self._read_metric(entry["measure"], list_metrics(situation), f" of {situation}")
        return (situation, measure), self._read_seconds(entry["seconds"])

    def _read_deviation(self, entry: Mapping[str, yaml.Node]) -> Deviation:
        return Deviation(
            self._read_choice(entry["scenario"], self.scenarios, "scenario"),
            self._read_metric(entry["measure"], BUDGETS),
            self._read_seconds(entry["seconds"]),
            self._read_text(entry["owner"], "owner"),
            self._read_text(entry["reason"], "reason"),
            self._read_date(entry["expires"]),
        )

    def _read_lossy_queues(self, entry: Mapping[str, yaml.Node]) -> LossyQueues:
        pattern = self._read_text(entry["pattern"], "pattern")
        if compile_policy_pattern(pattern) is None:
            remedy = r"write it as in a policy, for example '^metrics\.' in single quotes"
            raise self._make_error(_get_line(entry["pattern"]), "pattern", pattern, "a regular expression", remedy)
        vhost = self._read_text(entry["vhost"], "vhost") if "vhost" in entry else ""
        return LossyQueues(pattern, self._read_text(entry["reason"], "reason"), vhost)

    def _read_load(self, node: yaml.Node | None) -> Load | None:
        if node is None or _is_null(node) or not (entry := self._read_mapping(node, LOAD_FIELDS, LOAD)):
            return None
        load = Load(**{field: self._read_count(value, field) for field, value in entry.items()})
        for field, most in MOST_BYTES.items():
            if (count := getattr(load, field)) * load.message_size > most:
                got = f"{count} messages of {load.message_size} bytes"
                allowed = (
                    f"at most {most // 1_000_000} MB of {LOAD_FIELDS[field][0]}, as all brokers share this machine"
                )
                remedy = f"set {field} to {most // load.message_size} or less, or lower message_size"
                raise self._make_error(_get_line(entry.get(field, node)), field, got, allowed, remedy)
        return load

    def _read_count(self, node: yaml.Node, field: str) -> int:
        meaning, least, most = LOAD_FIELDS[field]
        text = node.value.strip() if isinstance(node, yaml.ScalarNode) else ""
        is_number = re.fullmatch(r"[0-9]{1,12}|[0-9]{1,3}([ ,_][0-9]{3}){1,3}", text)
        if is_number and least <= (count := int(re.sub(r"\D", "", text))) <= most:
            return count
        remedy = "write a whole number without a unit"
        if is_number:
            remedy = f"write {least}" if count < least else f"write {most} or less, as all brokers share this machine"
        raise self._make_error(_get_line(node), field, _describe_node(node), f"{least} to {most} {meaning}", remedy)

    def _read_text(self, node: yaml.Node, what: str) -> str:
        if not isinstance(node, yaml.ScalarNode) or not node.value.strip():
            remedy = "write a single value, in quotes if it contains a colon"
            raise self._make_error(_get_line(node), what, _describe_node(node), "text", remedy)
        return " ".join(node.value.split())

    def _read_choice(self, node: yaml.Node, known: Collection[str], what: str, allowed: str = "") -> str:
        text = self._read_text(node, what)
        by_key = {_normalise_key(name): name for name in known}
        if _normalise_key(text) in by_key:
            return by_key[_normalise_key(text)]
        close = difflib.get_close_matches(_normalise_key(text), by_key, n=1, cutoff=0.5)
        remedy = f"write {by_key[close[0]]}" if close else "use one of these"
        allowed = allowed or ("a scenario id from G1 to L10" if what == "scenario" else ", ".join(known))
        raise self._make_error(_get_line(node), what, f"'{text}'", allowed, remedy)

    def _read_metric(self, node: yaml.Node, known: Collection[str], suffix: str = "") -> str:
        return self._read_choice(node, known, "measure", f"{', '.join(known)}{suffix}; {SAFETY}")

    def _read_seconds(self, node: yaml.Node) -> float:
        text = self._read_text(node, "seconds")
        if re.fullmatch(r"\d{1,6}(\.\d+)?", text) and float(text) > 0:
            return float(text)
        number = re.match(r"(\d+)(?:[.,](\d+))?\s*(s|sec|secs|seconds?)?$", text, re.IGNORECASE)
        suggestion = f"{number[1]}.{number[2]}" if number and number[2] else number[1] if number else ""
        remedy = f"write {suggestion}" if suggestion.strip("0.") else "write, for example, 90 for a minute and a half"
        raise self._make_error(
            _get_line(node), "seconds", f"'{text}'", "a number above 0, up to 999999, without a unit", remedy
        )

    def _read_date(self, node: yaml.Node) -> date:
        text = self._read_text(node, "expires")
        try:
            dates = parse_dates(text)
        except ValueError:
            expected, remedy = "a day that exists", "correct the day or the month"
        else:
            if len(dates) == 1:
                return dates[0]
            if dates:
                expected, remedy = "a date whose day and month cannot be swapped", f"write {dates[0]} or {dates[1]}"
            else:
                expected, remedy = "a date with a four-digit year", "write year, month and day, such as 2027-03-31"
        raise self._make_error(_get_line(node), "expires", f"'{text}'", expected, remedy)


def _normalise_key(text: str) -> str:
    return SEPARATED.sub("_", text.strip().casefold())


def _get_line(node: yaml.Node) -> int:
    return int(node.start_mark.line) + 1


def _is_null(node: yaml.Node) -> bool:
    return isinstance(node, yaml.ScalarNode) and node.tag == "tag:yaml.org,2002:null"


def _describe_node(node: yaml.Node) -> str:
    if isinstance(node, yaml.ScalarNode):
        return f"'{node.value}'" if node.value else "nothing"
    return "a list" if isinstance(node, yaml.SequenceNode) else "a mapping"
