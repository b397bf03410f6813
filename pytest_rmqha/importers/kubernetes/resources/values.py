"""Reads the values of a resource together with their lines, so that every message can name the user's line."""

from __future__ import annotations

import difflib
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from fractions import Fraction
from functools import cached_property
from pathlib import Path
from typing import Any

import yaml

from pytest_rmqha.base.text.advice import Advice, Correction, advise
from pytest_rmqha.base.text.escaping import has_control_character
from pytest_rmqha.base.text.location import Location
from pytest_rmqha.base.waiting import truncate
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.config_file import ConfigFile, SourceLine
from pytest_rmqha.formats.yaml_reader import describe_node, get_line, is_null, list_entries

MAX_SHOWN = 60
MAX_DATA_NODES = 10_000
MAX_DATA_DEPTH = 20
MERGE_KEY = "<<"
_TYPED_TAGS = tuple(f"tag:yaml.org,2002:{name}" for name in ("null", "bool", "int", "float"))
_QUANTITY = re.compile(r"\+?(?P<number>\d{1,20}(?:\.\d{0,20})?(?:[eE]\d{1,2})?)(?P<suffix>[KMGTPE]i|[mkMGTPE]|)")
"""Matches ``2Gi``, ``500M`` or ``1e9``."""
_FACTORS: dict[str, Fraction | int] = {
    "m": Fraction(1, 1000),
    "": 1,
    **{suffix: 1000**power for power, suffix in enumerate("kMGTPE", 1)},
    **{f"{suffix}i": 1024**power for power, suffix in enumerate("KMGTPE", 1)},
}


@dataclass(frozen=True, eq=False)
class Value:
    """A value in a YAML file. One that is absent or null is false, and has the line of its nearest parent."""

    file: ConfigFile
    node: yaml.Node | None
    line: int
    """The line of its key, if it has one."""
    key: str = ""
    parent: Value | None = field(default=None, repr=False)
    is_written: bool = True
    """False if not even its key is in the file."""

    def __bool__(self) -> bool:
        return self.node is not None and not is_null(self.node)

    def __getitem__(self, key: str) -> Value:
        if key in self.entries:
            return self.entries[key]
        return Value(self.file, None, self.line, key, parent=self, is_written=False)

    @cached_property
    def entries(self) -> dict[str, Value]:
        """The members of a mapping. Raise UserInputError for any other value, unless it is absent."""
        if not self:
            return {}
        if not isinstance(self.node, yaml.MappingNode):
            raise self.reject("a mapping")
        members = {}
        for key, node in _list_pairs(self.node):
            members[key.value] = Value(self.file, node, get_line(key), key.value, parent=self)
        return members

    @cached_property
    def items(self) -> list[Value]:
        if not self:
            return []
        if not isinstance(self.node, yaml.SequenceNode):
            raise self.reject("a list")
        return [Value(self.file, node, get_line(node), self.key, parent=self) for node in self.node.value]

    @property
    def text(self) -> str:
        """The value as it is written, or "" if it is absent."""
        if not self:
            return ""
        if not isinstance(self.node, yaml.ScalarNode):
            raise self.reject("a single value")
        return str(self.node.value)

    @property
    def texts(self) -> list[str]:
        return [item.text for item in self.items]

    @property
    def is_true(self) -> bool:
        flag = self.read_data()
        if flag is not None and not isinstance(flag, bool):
            raise self.reject("true or false, without quotes")
        return bool(flag)

    @property
    def position(self) -> str:
        return self.file.where(self.line)

    def find_item(self, name: str) -> Value | None:
        """Return the item of a list that has this ``name``."""
        return next((item for item in self.items if item["name"].text == name), None)

    def require_text(self) -> str:
        if not self.text:
            raise self.reject("a value", "add it")
        return self.text

    def read_integer(self, default: int) -> int:
        number = self.read_data()
        if number is None:
            return default
        if isinstance(number, bool) or not isinstance(number, int):
            raise self.reject("a whole number, without quotes")
        return int(number)

    def read_bytes(self) -> int:
        """Return a quantity such as ``2Gi``."""
        quantity = _QUANTITY.fullmatch(self.text.strip())
        if quantity is None:
            raise self.reject("a quantity such as 2Gi")
        return round(Fraction(quantity["number"]) * _FACTORS[quantity["suffix"]])

    def read_data(self) -> Any:
        """Return the value as JSON would hold it. Aliases cannot make it large, because its size is limited."""
        remaining = MAX_DATA_NODES

        def convert(value: Value, depth: int) -> Any:
            nonlocal remaining
            remaining -= 1
            if remaining < 0 or depth > MAX_DATA_DEPTH:
                raise self.reject(f"at most {MAX_DATA_NODES} values on {MAX_DATA_DEPTH} levels", "simplify it")
            if isinstance(value.node, yaml.MappingNode):
                return {key: convert(member, depth + 1) for key, member in value.entries.items()}
            if isinstance(value.node, yaml.SequenceNode):
                return [convert(item, depth + 1) for item in value.items]
            return value._read_scalar()

        return convert(self, 0)

    def _read_scalar(self) -> Any:
        if self.node is None:
            return None
        if self.node.tag not in _TYPED_TAGS:  # Kubernetes takes a date for text
            return self.node.value
        try:
            return yaml.constructor.SafeConstructor().construct_object(self.node)
        except (ValueError, KeyError):
            raise self.reject("a value of the type that its tag states") from None

    def locate(self, *, fix: str) -> Location:
        """Return the value's line. If the value is absent, that of its parent says so."""
        if not self.is_written:
            text = f"{self.key} is not set"
        elif isinstance(self.node, yaml.ScalarNode):
            text = f"{self.key}: {truncate(self.node.value, MAX_SHOWN)}"
        else:
            text = self.key
        return Location(self.file.shown_path, self.line, text, fix=fix)

    def cite(self) -> SourceLine:
        return SourceLine(self.file, self.line, f"{self.key}: {self.text}" if self else "")

    def advise_spelling(self, known: Iterable[str], folder: Path) -> str | list[Advice]:
        """Return the correction to the known name that resembles this value, or else a sentence."""
        names = list(known)
        close_names = difflib.get_close_matches(self.text, names, n=1) or [name for name in names if self.text in name]
        if len(close_names) != 1:
            return "correct the value"
        name = close_names[0]
        file = str(self.file.origin.relative_to(folder))
        old = f"{self.key}: {self.text}"
        is_on_its_line = old in self.file.text.split("\n")[self.line - 1]  # not if it is quoted, or further down
        if not is_on_its_line or has_control_character(name):
            return f"write {name}, if that is meant"
        return [advise(Correction(file, self.line, old, f"{self.key}: {name}"), when=f"if {name} is meant")]

    def reject(self, expected: str, remedy: str | list[Advice] = "correct the value") -> UserInputError:
        got = truncate(describe_node(self.node), MAX_SHOWN) if self.node is not None else "nothing"
        return UserInputError(f"{self.key or 'resource'} in {self.position}", got, expected, remedy)


def _list_pairs(mapping: yaml.MappingNode) -> list[tuple[yaml.ScalarNode, yaml.Node]]:
    """Return the keys and values, with those that ``<<`` merges in. Of equal keys, the last one counts."""
    pairs = []
    for merged in reversed(list(walk_mappings([mapping], _list_merged))):
        pairs += list_entries(merged)
    return [(key, node) for key, node in pairs if key.value != MERGE_KEY]


def _list_merged(mapping: yaml.MappingNode) -> list[yaml.Node]:
    """Return the values of ``<<``. Of several such keys, the last one wins."""
    return [value for key, value in reversed(mapping.value) if key.value == MERGE_KEY]


def walk_mappings(
    roots: Sequence[yaml.Node], list_children: Callable[[yaml.MappingNode], Sequence[yaml.Node]]
) -> Iterator[yaml.MappingNode]:
    """Yield each mapping once, depth first. The walk enters every list, and the given children of each mapping."""
    waiting = list(reversed(roots))
    visited = set()
    while waiting:
        node = waiting.pop()
        if id(node) in visited:
            continue
        visited.add(id(node))
        if isinstance(node, yaml.SequenceNode):
            waiting += reversed(node.value)
        elif isinstance(node, yaml.MappingNode):
            yield node
            waiting += reversed(list_children(node))
