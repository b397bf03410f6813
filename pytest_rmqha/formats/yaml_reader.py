"""Parses hand-written YAML files into nodes, and reports a file that cannot be parsed with its name and line.

``yaml_models`` turns the nodes of the project's own formats into models. Files of other programs are read as nodes.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

import yaml

from pytest_rmqha.base.masking.quotable import is_quotable
from pytest_rmqha.base.text.advice import Advice
from pytest_rmqha.base.text.decoding import decode_text
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.yaml_errors import describe_error, locate_error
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
"""What text that was pasted from a web page may have in place of a space."""
_TAB_INDENTATION = re.compile(r" *\t\s*[^\s#]")
"""Matches a line such as ``<TAB>key: value``, but not a blank line or a comment."""
_WORD_SEPARATOR = re.compile(r"[\s_-]+")
"""Matches what separates the words in ``max outage``, ``max-outage`` and ``max_outage``."""
MAX_SHOWN = 60
NULL_TAG = "tag:yaml.org,2002:null"


class ExcessiveYaml(UserInputError):
    """A file has too many values. Unlike a syntax error, this does not suggest that it is a template."""


def parse_nodes(text: str) -> yaml.Node | None:
    """Return the root node, or None if the document is empty. Raise YAMLError if it is malformed."""
    root = compose_document(text)
    return None if root is None or is_null(root) else root


@dataclass(frozen=True)
class YamlReader:
    """Reads one file. ``name`` begins each error message, as in "agreement limits.yaml"."""

    name: str
    max_bytes: int = 1_000_000

    def make_error(
        self, line: int, what: str, got: str, allowed: str, remedy: str | Sequence[Advice]
    ) -> UserInputError:
        excerpt = got if len(got) <= MAX_SHOWN else f"{got[:MAX_SHOWN]} (first {MAX_SHOWN} of {len(got)} characters)"
        return UserInputError(f"{self.name}:{line}: {what}", excerpt, allowed, remedy)

    def reject_node(self, node: yaml.Node, what: str, allowed: str, remedy: str) -> UserInputError:
        return self.make_error(get_line(node), what, describe_node(node, what), allowed, remedy)

    def reject_nesting(self, line: int) -> UserInputError:
        return self.make_error(line, "YAML", "very deep nesting", "a few levels", "check the brackets")

    def read_head(self, file: Path) -> bytes:
        """Return the start of the file, whatever its size."""
        try:
            with file.open("rb") as stream:
                return stream.read(self.max_bytes + 1)  # the extra byte reveals a file that is too large
        except OSError as error:
            raise UserInputError(self.name, error.strerror, "a readable file", "make it readable") from None

    def read_bytes(self, file: Path) -> bytes:
        raw = self.read_head(file)
        if len(raw) > self.max_bytes:
            remedy = "check that this is the right file, or shorten it"
            raise UserInputError(self.name, f"{file.stat().st_size} bytes", f"at most {self.max_bytes} bytes", remedy)
        return raw

    def parse(self, raw: bytes) -> yaml.Node | None:
        """Return the root of the only document, or None if it is empty."""
        text = decode_text(raw).translate(UNICODE_SPACES)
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
                got = "a byte of another encoding"  # the value may be a password
                raise self.make_error(get_line(node), "text", got, "UTF-8", "save the file as UTF-8")

    def parse_documents(self, text: str) -> list[yaml.Node]:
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
            raise self.make_error(line, "text", got, "printable text", "delete it") from None
        except NestingTooDeep as error:
            raise self.reject_nesting(error.line) from None
        except TooManyValues as error:
            got = f"more than {MAX_VALUES} values by this line"
            expected = "fewer, with each alias counted as all that it stands for"
            remedy = "remove what does not concern RabbitMQ"
            raise ExcessiveYaml(f"{self.name}:{error.line}: size", got, expected, remedy) from None
        except yaml.MarkedYAMLError as error:
            raise self._explain_syntax_error(error, text.splitlines()) from None

    def _explain_syntax_error(self, error: yaml.MarkedYAMLError, lines: list[str]) -> UserInputError:
        line, column = locate_error(error)
        for number, text in enumerate(lines[:line], 1):
            if _TAB_INDENTATION.match(text):
                return self.make_error(number, "indentation", "a tab", "spaces", "replace the tab with spaces")

        problem = describe_error(error)
        got = f"{problem.found} in column {column}"
        return UserInputError(f"{self.name}:{line}: YAML", got, "valid YAML", problem.remedy)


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
    return isinstance(node, yaml.ScalarNode) and node.tag == NULL_TAG


def describe_text(text: str, key: str = "") -> str:
    """Quote the value of a key, unless it may hold a secret."""
    return f"'{text}'" if is_quotable(text, key=key) else "other text"


def describe_node(node: yaml.Node, key: str = "") -> str:
    if isinstance(node, yaml.ScalarNode):
        return describe_text(node.value, key) if node.value else "nothing"
    return "a list" if isinstance(node, yaml.SequenceNode) else "a mapping"
