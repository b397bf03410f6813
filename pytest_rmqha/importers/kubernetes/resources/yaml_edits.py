"""Changes values of a YAML file in place, so that its comments and its layout stay."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence

import yaml

from pytest_rmqha.formats.editing.changes import NotEditable, Splice, decode
from pytest_rmqha.formats.editing.lines import insert_after, remove_line
from pytest_rmqha.importers.kubernetes.resources.values import Value

INDENT = "  "
_PLAIN_TEXT = re.compile(r"[A-Za-z/][\w./-]*")
"""Matches ``when-synced``, which needs no quotes unless YAML takes it for a flag or for null."""


def format_scalar(value: object) -> str:
    """Return a value on one line. YAML also accepts JSON."""
    if isinstance(value, str) and _PLAIN_TEXT.fullmatch(value) and yaml.safe_load(value) == value:
        return value
    return json.dumps(value, ensure_ascii=False)


def format_block(members: Mapping[str, object]) -> list[str]:
    lines = []
    for key, value in members.items():
        if isinstance(value, Mapping) and value:
            lines.append(f"{format_scalar(key)}:")
            lines += [INDENT + line for line in format_block(value)]
        else:
            lines.append(f"{format_scalar(key)}: {format_scalar(value)}")
    return lines


def replace_value(value: Value, new_value: object) -> Splice:
    node = require_own_node(value)
    if node.start_mark.line != node.end_mark.line:
        raise NotEditable(f"{_name(value)} is not on one line")
    return Splice(
        value.file, _find_offset(value, node.start_mark), _find_offset(value, node.end_mark), format_scalar(new_value)
    )


def remove_member(value: Value) -> Splice:
    node = require_own_node(value)
    assert value.parent is not None
    is_on_own_line = node.end_mark.line + 1 == value.line and not _is_flow_mapping(value.parent)
    if not is_on_own_line:
        raise NotEditable(f"{_name(value)} is not on a line of its own")
    return remove_line(value.file, value.line)


def add_members(mapping: Value, members: Mapping[str, object]) -> Splice:
    if not _is_flow_mapping(mapping):
        return add_lines(mapping, format_block(members))
    node = require_own_node(mapping)
    inside = _find_offset(mapping, node.start_mark) + 1
    text = ", ".join(f"{format_scalar(key)}: {format_scalar(value)}" for key, value in members.items())
    return Splice(mapping.file, inside, inside, f"{text}, " if mapping.entries else text)


def add_lines(mapping: Value, lines: Sequence[str]) -> Splice:
    """Add lines at the start of a mapping in block style, and the mapping itself if it is absent."""
    if not mapping.is_written:
        assert mapping.parent is not None
        return add_lines(mapping.parent, [f"{mapping.key}:", *(INDENT + line for line in lines)])

    node = require_own_node(mapping)
    if not mapping.entries or _is_flow_mapping(mapping):
        raise NotEditable(f"{_name(mapping)} is not a mapping with one key on each line")
    first_key, _ = node.value[0]
    indent = " " * first_key.start_mark.column
    if mapping.parent is None:  # a resource has no key of its own, so its first line serves
        return insert_after(mapping.file, mapping["kind"].line, lines, indent)
    return insert_after(mapping.file, mapping.line, lines, indent)


def _is_flow_mapping(value: Value) -> bool:
    return isinstance(value.node, yaml.MappingNode) and bool(value.node.flow_style)


def require_own_node(value: Value) -> yaml.Node:
    """Return the value's node. Raise NotEditable if an anchor shares it, because the edit would reach others too."""
    ancestor: Value | None = value
    while ancestor is not None and ancestor.node is not None:
        start = _find_offset(ancestor, ancestor.node.start_mark)
        if decode(value.file.content).text.startswith("&", start) or _is_merged(ancestor):
            raise NotEditable(f"{_name(value)} is shared through a YAML anchor")
        ancestor = ancestor.parent
    assert value.node is not None
    return value.node


def _is_merged(value: Value) -> bool:
    parent = value.parent.node if value.parent else None
    return isinstance(parent, yaml.MappingNode) and all(node is not value.node for _, node in parent.value)


def _find_offset(value: Value, mark: yaml.Mark) -> int:
    source = decode(value.file.content)
    if mark.line >= len(source.lines):
        return len(source.text)
    return source.lines[mark.line].start + mark.column


def _name(value: Value) -> str:
    return f"{value.key} in {value.file.shown_path}:{value.line}"
