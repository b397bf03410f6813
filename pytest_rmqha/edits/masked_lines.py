"""Prepares a user's file for a diff: its lines without comments and secrets, each with its section.

Only the kinds of file that a run saves are shown, because their syntax is known. A user's file may have
any name, so its kind is judged by its content too.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property, lru_cache
from pathlib import Path, PurePosixPath

import yaml

from pytest_rmqha.base.masking.harmless import find_in_urls
from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.deployment.files.opaque import Syntax, find_in_json, find_in_yaml, mask_line
from pytest_rmqha.formats.config_file import ConfigFile, SourceLine
from pytest_rmqha.formats.definitions.definitions import find_line, parse_definitions
from pytest_rmqha.formats.definitions.json_text import locate_values
from pytest_rmqha.formats.haproxy.parser import PROXIES, read_sections
from pytest_rmqha.formats.keepalived.parser import parse_statements
from pytest_rmqha.formats.references import ConfLanguage, detect_language
from pytest_rmqha.formats.yaml_loader import compose_documents
from pytest_rmqha.formats.yaml_reader import get_line
from pytest_rmqha.importers.kubernetes.resources.resources import YAML_SUFFIXES
from pytest_rmqha.results.runs.saved_config import KEPT, masked

HAPROXY_CFG = "haproxy.cfg"
KEEPALIVED_CONF = "keepalived.conf"
RABBITMQ_CONF = "rabbitmq.conf"
DEFINITIONS_JSON = "definitions.json"
NAMES_BY_LANGUAGE = {ConfLanguage.RABBITMQ: RABBITMQ_CONF, ConfLanguage.KEEPALIVED: KEEPALIVED_CONF}
NAMES_BY_FIELD = {"additionalConfig": RABBITMQ_CONF}
"""The files that the fields of a RabbitmqCluster stand for."""

_JSON_WORD = re.compile(
    r"""//[^\n]*|/\*.*?\*/
    |"(?:[^"\\]++|\\.)*+"
    |[{}\[\]:,]
    |[^\s{}\[\]:,"/]+""",
    re.VERBOSE | re.DOTALL,
)
"""Matches a comment, a string, a punctuation mark or a scalar such as ``true``."""
_SHELL_ASSIGNMENT = re.compile(r"\s*(?:export\s+)?[A-Z_]+=")
"""Matches ``NODENAME=rabbit@mq1``, which tells rabbitmq-env.conf from rabbitmq.conf."""


@dataclass(frozen=True, kw_only=True)
class MaskedLine:
    """A line of a file, or an entry of a JSON file."""

    number: int
    section: str = ""
    source: str | None = field(repr=False)
    """The text before its last masking, or None if secrets in it could not be masked reliably."""
    identity: str = field(repr=False)
    """What is compared. It may hold secrets."""
    is_blank: bool = False
    syntax: Syntax = find_in_urls
    """Finds the opaque text that ``source`` still has."""

    @cached_property
    def text(self) -> str | None:
        """What may be shown. Masking is slow, and few entries of a large export are ever shown."""
        return clean(mask_line(self.source, self.syntax)) if self.source else self.source


def read_masked_lines(path: str, content: bytes) -> list[MaskedLine]:
    """Return the lines of the file at this path within the user's folder."""
    file = ConfigFile(name=PurePosixPath(path).name, origin=Path(path), target="", content=content, mode=0)
    if file.origin.suffix in YAML_SUFFIXES:
        return _read_resources(file)

    file = replace(file, name=_choose_standard_name(file))
    if file.name == DEFINITIONS_JSON:
        return _read_definitions(file)
    texts = _mask(file)
    if texts is None:
        return _hide(file)
    return _label(file, texts, _find_headings(file, texts))


def _choose_standard_name(file: ConfigFile) -> str:
    """Return the name of the main file whose syntax this one has, or "" for any other, such as a script."""
    suffix = file.origin.suffix
    if file.is_script or suffix == ".config" or file.name == "rabbitmq-env.conf":
        return ""
    if suffix == ".json":
        return DEFINITIONS_JSON
    if file.name in KEPT:
        return file.name
    if suffix == ".cfg" or any(section.kind in PROXIES for section in read_sections(file)):
        return HAPROXY_CFG
    if ".conf" not in file.origin.suffixes or any(_SHELL_ASSIGNMENT.match(line) for line in file.lines):
        return ""
    return NAMES_BY_LANGUAGE.get(detect_language(file), "") if file.text.strip() else RABBITMQ_CONF


def _mask(file: ConfigFile) -> list[str] | None:
    """Return the masked text of each line, or None if the file is not shown."""
    text = masked(file, clean)
    if text is None:
        return None
    texts = text.split("\n")[:-1]
    return texts if len(texts) == len(file.lines) else None  # masking a private key joins its lines


def _hide(file: ConfigFile) -> list[MaskedLine]:
    return [MaskedLine(number=number, source=None, identity=line) for number, line in enumerate(file.lines, 1)]


def _label(file: ConfigFile, texts: Sequence[str], headings: Mapping[int, str]) -> list[MaskedLine]:
    """Return the lines, each in the section of the last heading."""
    lines = []
    section = ""
    for (number, original), text in zip(file.bare_lines, texts, strict=True):
        section = headings.get(number, section)
        line = MaskedLine(number=number, section=section, source=text, identity=original.rstrip(), is_blank=not text)
        lines.append(line)
    return lines


def _find_headings(file: ConfigFile, texts: Sequence[str]) -> dict[int, str]:
    """Return the name of each section, by the number of its first line."""
    headings = {}
    if file.name == HAPROXY_CFG:
        for section in read_sections(replace(file, content="\n".join(texts).encode()))[1:]:
            headings[section.lines[0].number] = f"{section.kind} {section.name}".strip()
    elif file.name == KEEPALIVED_CONF:
        for statement in parse_statements(SourceLine(file, number, text) for number, text in enumerate(texts, 1)):
            headings[statement.heading.number] = statement.block[0] if statement.block else ""
    return headings


@lru_cache(maxsize=4)  # the result of one edit is the start of the next
def _read_definitions(file: ConfigFile) -> list[MaskedLine]:
    """Return each entry as one line, whether the file is minified or not."""
    try:
        parse_definitions(file)
    except ValueError:
        return _hide(file)

    text = file.text
    lines = []
    for section, start, end in _list_entries(text):
        entry = _join_words(text[start:end])
        number = find_line(file, start)
        identity = f"{section} {entry}"
        lines.append(
            MaskedLine(
                number=number, section=section, source=entry, identity=identity, is_blank=not entry, syntax=find_in_json
            )
        )
    return lines


def _list_entries(text: str) -> Iterator[tuple[str, int, int]]:
    """Yield the section, start and end of the items of each list in the top object, and of its other members.

    The end of a list or of the object is an empty entry, which marks the place of one that is appended.
    """
    top = locate_values(text)
    for member in top.children:
        if text[member.value_start] == "[":
            section = clean(member.key)
            yield from ((section, item.start, item.end) for item in member.children)
            yield section, member.end - 1, member.end - 1
        else:
            yield "", member.start, member.end
    yield "", top.end - 1, top.end - 1


def _join_words(text: str) -> str:
    """Return JSON on one line, without comments."""
    words = [word for word in _JSON_WORD.findall(text) if not word.startswith("/")]
    return "".join(f"{word} " if word in (",", ":") else word for word in words)


def _read_resources(file: ConfigFile) -> list[MaskedLine]:
    """Return the lines of Kubernetes resources. A block of text is read as the file that it holds."""
    try:
        documents = [node for node in compose_documents(file.text) if isinstance(node, yaml.MappingNode)]
    except yaml.YAMLError:
        return _hide(file)

    texts = [line.rstrip() for _, line in file.bare_lines]
    lines = _label(file, texts, {get_line(document): _name_resource(document) for document in documents})
    for index, line in enumerate(lines):
        kind = line.section.partition(" ")[0]
        if kind in ("", "Secret"):  # a document without a kind is no resource, and may hold anything
            lines[index] = replace(line, source=None)
        else:
            lines[index] = replace(line, syntax=find_in_yaml)

    blocks: list[tuple[str, yaml.ScalarNode]] = []
    for document in documents:
        blocks += _find_blocks(document, seen=set())
    for key, block in sorted(blocks, key=lambda entry: get_line(entry[1]), reverse=True):
        start = get_line(block)  # the index of the line after the one with the |
        end = block.end_mark.line + bool(block.end_mark.column)
        lines[start:end] = _read_block(key, block, lines[start - 1].section)
    return lines


def _name_resource(document: yaml.MappingNode) -> str:
    words = [_get_child(document, "kind"), _get_child(_get_child(document, "metadata"), "name")]
    return clean(" ".join(word.value for word in words if isinstance(word, yaml.ScalarNode)))


def _get_child(node: yaml.Node | None, name: str) -> yaml.Node | None:
    if not isinstance(node, yaml.MappingNode):
        return None
    return next((value for key, value in node.value if key.value == name), None)


def _find_blocks(node: yaml.Node, seen: set[int], key: str = "") -> Iterator[tuple[str, yaml.ScalarNode]]:
    """Yield each block of text after ``|``, with its key. An alias leads to a node that was ``seen``."""
    if id(node) in seen:
        return
    seen.add(id(node))
    if isinstance(node, yaml.MappingNode):
        for child_key, child in node.value:
            yield from _find_blocks(child, seen, str(child_key.value))
    elif isinstance(node, yaml.SequenceNode):
        for child in node.value:
            yield from _find_blocks(child, seen)
    elif isinstance(node, yaml.ScalarNode) and node.style == "|":
        yield key, node


def _read_block(key: str, block: yaml.ScalarNode, resource: str) -> Iterator[MaskedLine]:
    for line in read_masked_lines(NAMES_BY_FIELD.get(key, key), block.value.encode(errors="replace")):
        section = ", ".join(filter(None, [resource, key, line.section]))
        yield replace(line, number=get_line(block) + line.number, section=section)
