"""The base of readers for hand-written YAML files, which report each mistake with its file and line.

It tolerates a byte order mark, UTF-16, CRLF, Unicode spaces and any letter case. It uses the text of a value rather
than its YAML type, so a date may be quoted and ``010`` is ten.
"""

from __future__ import annotations

import contextlib
import difflib
import re
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import ClassVar

import yaml

from pytest_rmqha.base.text.decoding import decode_text
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.quantities import advise_on_comma
from pytest_rmqha.formats.yaml_loader import (
    MAX_VALUES,
    NestingTooDeep,
    TooManyValues,
    compose_document,
    compose_documents,
)

UNICODE_SPACES = {
    ord("\N{NO-BREAK SPACE}"): " ",
    ord("\N{FIGURE SPACE}"): " ",
    ord("\N{NARROW NO-BREAK SPACE}"): " ",
    ord("\N{IDEOGRAPHIC SPACE}"): " ",
    ord("\N{ZERO WIDTH SPACE}"): "",
    ord("\N{ZERO WIDTH NO-BREAK SPACE}"): "",
}
_TAB_INDENTATION = re.compile(r" *\t\s*[^\s#]")
"""Matches a line such as ``<TAB>key: value``, but not a blank line or a comment."""
_WORD_SEPARATOR = re.compile(r"[\s_-]+")
"""Matches what separates the words in ``max outage``, ``max-outage`` and ``max_outage``."""
MAX_SHOWN = 60


class ExcessiveYaml(UserInputError):
    """A file has too many values. Unlike a syntax error, this does not suggest that it is a template."""


def parse_nodes(text: str) -> yaml.Node | None:
    """Return the root node, or None if the document is empty. Raise YAMLError if it is malformed."""
    root = compose_document(text)
    return None if root is None or is_null(root) else root


@dataclass(frozen=True)
class YamlReader:
    """The steps that all readers share. ``name`` begins each error message, as in "agreement limits.yaml"."""

    name: str
    max_bytes: ClassVar[int] = 1_000_000

    def _make_error(self, line: int, what: str, got: str, allowed: str, remedy: str) -> UserInputError:
        excerpt = got if len(got) <= MAX_SHOWN else f"{got[:MAX_SHOWN]} (first {MAX_SHOWN} of {len(got)} characters)"
        return UserInputError(f"{self.name}:{line}: {what}", excerpt, allowed, remedy)

    def _reject_node(self, node: yaml.Node, what: str, allowed: str, remedy: str) -> UserInputError:
        return self._make_error(get_line(node), what, describe_node(node), allowed, remedy)

    def _read_head(self, file: Path) -> bytes:
        try:
            with file.open("rb") as stream:
                return stream.read(self.max_bytes + 1)  # the extra byte reveals a file that is too large
        except OSError as error:
            raise UserInputError(self.name, error.strerror, "a readable file", "make it readable") from None

    def _read_bytes(self, file: Path) -> bytes:
        raw = self._read_head(file)
        if len(raw) > self.max_bytes:
            remedy = "check that this is the right file, or shorten it"
            raise UserInputError(self.name, f"{file.stat().st_size} bytes", f"at most {self.max_bytes} bytes", remedy)
        return raw

    def _decode(self, raw: bytes) -> str:
        return decode_text(raw).translate(UNICODE_SPACES)

    def _parse_yaml(self, raw: bytes) -> yaml.Node | None:
        text = self._decode(raw)
        with self._explaining_errors(text):
            root = parse_nodes(text)
        has_invalid_bytes = decode_text(raw, errors="ignore") != decode_text(raw)
        if root is not None and has_invalid_bytes:
            self._refuse_replaced_characters(root)
        return root

    def _refuse_replaced_characters(self, root: yaml.Node) -> None:
        """Refuse a key or a value that has lost a character in decoding. In a comment, that does no harm."""
        pending = [root]
        while pending:
            node = pending.pop()
            if isinstance(node, yaml.MappingNode):
                pending += reversed([part for entry in node.value for part in entry])
            elif isinstance(node, yaml.SequenceNode):
                pending += reversed(node.value)
            elif "\N{REPLACEMENT CHARACTER}" in node.value:
                raise self._reject_node(node, "text", "UTF-8", "save the file as UTF-8")

    def _parse_documents(self, text: str) -> list[yaml.Node]:
        """Return the root of each document that is not empty."""
        with self._explaining_errors(text):
            return [root for root in compose_documents(text) if not is_null(root)]

    @contextlib.contextmanager
    def _explaining_errors(self, text: str) -> Iterator[None]:
        try:
            yield
        except yaml.reader.ReaderError as error:
            line = text[: error.position].count("\n") + 1
            got = f"the character U+{ord(text[error.position]):04X}"
            raise self._make_error(line, "text", got, "printable text", "delete it") from None
        except NestingTooDeep as error:
            line = error.line
            raise self._make_error(line, "YAML", "very deep nesting", "a few levels", "check the brackets") from None
        except TooManyValues as error:
            got = f"more than {MAX_VALUES} values by this line"
            expected = "fewer, with each alias counted as all that it stands for"
            remedy = "remove what does not concern RabbitMQ"
            raise ExcessiveYaml(f"{self.name}:{error.line}: size", got, expected, remedy) from None
        except yaml.MarkedYAMLError as error:
            raise self._explain_syntax_error(error, text.splitlines()) from None

    def _explain_syntax_error(self, error: yaml.MarkedYAMLError, lines: list[str]) -> UserInputError:
        mark = error.problem_mark or error.context_mark
        line = mark.line + 1 if mark else 1
        for number, text in enumerate(lines[:line], 1):
            if _TAB_INDENTATION.match(text):
                return self._make_error(number, "indentation", "a tab", "spaces", "replace the tab with spaces")

        excerpt = f"'{lines[line - 1].strip()}'" if line <= len(lines) else "the end of the file"
        problem = error.problem or error.context
        return self._make_error(line, "YAML", excerpt, "valid YAML", f"correct the syntax ({problem})")

    def _read_mapping(self, node: yaml.Node, known: Collection[str], what: str) -> dict[str, yaml.Node]:
        """Return a mapping's values by canonical key, rejecting unknown and duplicate keys."""
        if not isinstance(node, yaml.MappingNode):
            example = next(iter(known))
            remedy = f"write a key such as '{example}:', followed by a space and its value"
            raise self._reject_node(node, what, ", ".join(known), remedy)

        values: dict[str, yaml.Node] = {}
        for key, value in node.value:
            if node.flow_style and values and is_null(value):
                previous_name = list(values)[-1]
                self._reject_split_number(previous_name, values[previous_name], key)
            name = self._read_choice(key, known, "key")
            if name in values:
                raise self._make_error(get_line(key), "key", f"{name} twice", "no duplicates", "merge the two")
            values[name] = value
        return values

    def _reject_split_number(self, name: str, value: yaml.Node, next_key: yaml.Node) -> None:
        """Raise UserInputError for ``{name: 1,5}``, which YAML reads as the value 1 followed by the key 5."""
        text = f"{value.value},{next_key.value}"
        if advice := advise_on_comma(text):
            raise self._make_error(get_line(next_key), name, f"'{text}'", "a number without a comma", advice)

    def _read_sequence(self, node: yaml.Node | None, what: str) -> list[yaml.Node]:
        """Return the entries of a list. A missing or empty value has none."""
        if node is None or is_null(node):
            return []
        if not isinstance(node, yaml.SequenceNode):
            raise self._reject_node(node, what, "a list", "begin each entry with a dash and a space")
        return list(node.value)

    def _read_text(self, node: yaml.Node, what: str) -> str:
        if not isinstance(node, yaml.ScalarNode) or not node.value.strip():
            remedy = "write a single value, in quotes if it contains a colon"
            raise self._reject_node(node, what, "text", remedy)
        return " ".join(node.value.split())

    def _read_choice(self, node: yaml.Node, known: Collection[str], what: str, allowed: str = "") -> str:
        """Return the name in ``known`` that the node spells, or raise UserInputError suggesting the closest."""
        text = self._read_text(node, what)
        by_key = {normalise_key(name): name for name in known}
        if normalise_key(text) in by_key:
            return by_key[normalise_key(text)]
        close = difflib.get_close_matches(normalise_key(text), by_key, n=1, cutoff=0.5)
        remedy = f"write {by_key[close[0]]}" if close else "use one of these"
        raise self._reject_node(node, what, allowed or ", ".join(known), remedy)


def normalise_key(text: str) -> str:
    return _WORD_SEPARATOR.sub("_", text.strip().casefold())


def list_entries(node: yaml.Node | None) -> list[tuple[yaml.ScalarNode, yaml.Node]]:
    """Return the keys and values of a mapping, except where the key is not text. Any other node has none."""
    if not isinstance(node, yaml.MappingNode):
        return []
    return [(key, value) for key, value in node.value if isinstance(key, yaml.ScalarNode)]


def get_line(node: yaml.Node) -> int:
    return int(node.start_mark.line) + 1


def is_null(node: yaml.Node) -> bool:
    return isinstance(node, yaml.ScalarNode) and node.tag == "tag:yaml.org,2002:null"


def describe_node(node: yaml.Node) -> str:
    if isinstance(node, yaml.ScalarNode):
        return f"'{node.value}'" if node.value else "nothing"
    return "a list" if isinstance(node, yaml.SequenceNode) else "a mapping"
