"""An agreement's file, read as people save it. What is wrong is a UserInputError with file and line.

A byte order mark, UTF-16, CRLF and blanks that only look like blanks are taken as what was meant, and so is any case. The
text of a value counts, not the type that YAML sees in it: a date may stand in quotes, and ``010`` is ten.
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
from pytest_rmqha.agreement.form import DEVIATIONS, FIELDS, LOSSY_QUEUES, OBJECTIVES, OPTIONAL, SAFETY
from pytest_rmqha.agreement.terms import Agreement, Deviation
from pytest_rmqha.budgets import BUDGETS
from pytest_rmqha.config.source.patterns import of_policy
from pytest_rmqha.config.source.yaml_loader import TabTolerantLoader
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.objectives import SITUATIONS, measures_of
from pytest_rmqha.queues.queue import LossyQueues

LIKE_BLANKS = {**dict.fromkeys((0xA0, 0x2007, 0x202F, 0x3000), " "), **dict.fromkeys((0x200B, 0xFEFF))}
TABBED = re.compile(r" *\t\s*[^\s#]")
SEPARATED = re.compile(r"[\s_-]+")
LONGEST = 60


def read_agreement(file: Path, scenarios: Collection[str]) -> Agreement:
    """``scenarios``: every id that there is."""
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
        root = self._parsed(self._text(raw))
        if root is None:
            raise self._wrong(
                1, "the file", "nothing", _either(FIELDS), "write what was agreed, or leave the option out"
            )
        lists = self._mapping(root, FIELDS, "the file")
        objectives: dict[tuple[str, str], float] = {}
        for line, entry in self._entries(lists, OBJECTIVES):
            key, seconds = self._objective(entry)
            if key in objectives:
                raise self._wrong(line, "objective", ", ".join(key), "each once", "take one of them out")
            objectives[key] = seconds
        deviations: dict[tuple[str, str], Deviation] = {}
        for line, entry in self._entries(lists, DEVIATIONS):
            found = self._deviation(entry)
            if (found.scenario, found.measure) in deviations:
                got = f"{found.scenario}, {found.measure}"
                raise self._wrong(line, "deviation", f"{got} a second time", "each once", "take one of them out")
            deviations[found.scenario, found.measure] = found
        lossy = tuple(self._lossy_queues(entry) for _, entry in self._entries(lists, LOSSY_QUEUES))
        return Agreement(objectives, tuple(deviations.values()), hashlib.sha256(raw).hexdigest(), lossy)

    def _wrong(self, line: int, what: str, got: str, allowed: str, remedy: str) -> UserInputError:
        shown = got if len(got) <= LONGEST else f"{got[:LONGEST]}…"
        return UserInputError(f"agreement {self.name}:{line}: {what}", shown, allowed, remedy)

    def _text(self, raw: bytes) -> str:
        wide = raw.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
        try:
            return raw.decode("utf-16" if wide else "utf-8-sig").translate(LIKE_BLANKS)
        except UnicodeDecodeError as error:
            line = raw[: error.start].count(b"\n") + 1
            got = f"the byte {raw[error.start : error.start + 1]!r}"
            raise self._wrong(line, "text", got, "UTF-8", "save the file as UTF-8") from None

    def _parsed(self, text: str) -> yaml.Node | None:
        try:
            found: yaml.Node | None = yaml.compose(text, Loader=TabTolerantLoader)
        except yaml.reader.ReaderError as error:
            line = text[: error.position].count("\n") + 1
            got = f"the character U+{ord(text[error.position]):04X}"
            raise self._wrong(line, "text", got, "text that can be printed", "delete it") from None
        except yaml.MarkedYAMLError as error:
            mark = error.problem_mark or error.context_mark
            line = mark.line + 1 if mark else 1
            lines = text.splitlines()
            if tabbed := next((n for n, told in enumerate(lines[:line], 1) if TABBED.match(told)), 0):
                remedy = "put blanks in its place: YAML allows no tab there"
                raise self._wrong(tabbed, "indentation", "a tab", "blanks", remedy) from None
            shown = lines[line - 1].strip() if line <= len(lines) else "its end"
            raise self._wrong(
                line, "YAML", repr(shown), "YAML", f"correct it: {error.problem or error.context}"
            ) from None
        return None if found is None or _is_nothing(found) else found

    def _mapping(self, node: yaml.Node, known: Collection[str], what: str) -> dict[str, yaml.Node]:
        """Keys in any case, each known and there once."""
        if not isinstance(node, yaml.MappingNode):
            remedy = f"write e.g. {next(iter(known))}: and its value (a blank after the colon)"
            raise self._wrong(_line(node), what, _shown(node), _either(known), remedy)
        found: dict[str, yaml.Node] = {}
        for key, value in node.value:
            name = self._one_of(key, known, "key")
            if name in found:
                raise self._wrong(_line(key), "key", f"{name} a second time", "each once", "put both into one")
            found[name] = value
        return found

    def _entries(self, lists: Mapping[str, yaml.Node], name: str) -> Iterator[tuple[int, dict[str, yaml.Node]]]:
        node = lists.get(name)
        if node is None or _is_nothing(node):
            return
        if not isinstance(node, yaml.SequenceNode):
            raise self._wrong(_line(node), name, _shown(node), "a list", "begin each entry with a dash and a blank")
        for one in node.value:
            entry = self._mapping(one, FIELDS[name], f"entry of {name}")
            required = (field for field in FIELDS[name] if field not in OPTIONAL)
            if lacking := [field for field in required if field not in entry or _is_nothing(entry[field])]:
                said = f"{lacking[0]}: {FIELDS[name][lacking[0]]}"
                raise self._wrong(_line(one), f"entry of {name}", f"no {', no '.join(lacking)}", said, "add it")
            yield _line(one), entry

    def _objective(self, entry: Mapping[str, yaml.Node]) -> tuple[tuple[str, str], float]:
        situation = self._one_of(entry["situation"], SITUATIONS, "situation")
        measure = self._measure(entry["measure"], measures_of(situation), f" of {situation}")
        return (situation, measure), self._seconds(entry["seconds"])

    def _deviation(self, entry: Mapping[str, yaml.Node]) -> Deviation:
        return Deviation(
            self._one_of(entry["scenario"], self.scenarios, "scenario"),
            self._measure(entry["measure"], BUDGETS),
            self._seconds(entry["seconds"]),
            self._words(entry["owner"], "owner"),
            self._words(entry["reason"], "reason"),
            self._date(entry["expires"]),
        )

    def _lossy_queues(self, entry: Mapping[str, yaml.Node]) -> LossyQueues:
        pattern = self._words(entry["pattern"], "pattern")
        if of_policy(pattern) is None:
            remedy = r"write it as in a policy, for example '^metrics\.' in single quotes"
            raise self._wrong(_line(entry["pattern"]), "pattern", pattern, "a regular expression", remedy)
        vhost = self._words(entry["vhost"], "vhost") if "vhost" in entry else ""
        return LossyQueues(pattern, self._words(entry["reason"], "reason"), vhost)

    def _words(self, node: yaml.Node, what: str) -> str:
        if not isinstance(node, yaml.ScalarNode) or not node.value.strip():
            raise self._wrong(
                _line(node), what, _shown(node), "text", "write it in one value, in quotes if it has a colon"
            )
        return " ".join(node.value.split())

    def _one_of(self, node: yaml.Node, known: Collection[str], what: str, allowed: str = "") -> str:
        text = self._words(node, what)
        by_key = {_key(name): name for name in known}
        if _key(text) in by_key:
            return by_key[_key(text)]
        close = difflib.get_close_matches(_key(text), by_key, n=1, cutoff=0.5)
        remedy = f"write {by_key[close[0]]}" if close else "use one of these"
        allowed = allowed or ("an id of the catalogue, G1 to L10" if what == "scenario" else _either(known))
        raise self._wrong(_line(node), what, repr(text), allowed, remedy)

    def _measure(self, node: yaml.Node, known: Collection[str], of: str = "") -> str:
        return self._one_of(node, known, "measure", f"{_either(known)}{of}; {SAFETY}")

    def _seconds(self, node: yaml.Node) -> float:
        text = self._words(node, "seconds")
        if re.fullmatch(r"\d{1,6}(\.\d+)?", text) and float(text) > 0:
            return float(text)
        number = re.match(r"(\d+)(?:[.,](\d+))?\s*(s|sec|secs|seconds?)?$", text, re.IGNORECASE)
        meant = f"{number[1]}.{number[2]}" if number and number[2] else number[1] if number else ""
        remedy = f"write {meant}" if meant.strip("0.") else "write e.g. 90 for a minute and a half"
        raise self._wrong(_line(node), "seconds", repr(text), "a number above 0, up to 999999, without a unit", remedy)

    def _date(self, node: yaml.Node) -> date:
        text = self._words(node, "expires")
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
                expected, remedy = "a date with a four-digit year", "write year, month and day, as 2027-03-31"
        raise self._wrong(_line(node), "expires", repr(text), expected, remedy)


def _key(text: str) -> str:
    return SEPARATED.sub("_", text.strip().casefold())


def _either(names: Collection[str]) -> str:
    return ", ".join(names)


def _line(node: yaml.Node) -> int:
    return int(node.start_mark.line) + 1


def _is_nothing(node: yaml.Node) -> bool:
    return isinstance(node, yaml.ScalarNode) and node.tag == "tag:yaml.org,2002:null"


def _shown(node: yaml.Node) -> str:
    if isinstance(node, yaml.ScalarNode):
        return repr(node.value) if node.value else "nothing"
    return "a list" if isinstance(node, yaml.SequenceNode) else "keys and values"
