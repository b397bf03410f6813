"""Changes values in a definitions file. New values are laid out like their neighbours.

A *path* leads to an object or a list, as ``("policies", 0, "definition")`` does. The file must be one that
``parse_definitions`` accepts, so it may have comments and trailing commas.
"""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import lru_cache

from pytest_rmqha.config.editing.changes import NotEditable, Splice, decode
from pytest_rmqha.config.source.config_file import ConfigFile

JsonPath = Sequence[str | int]

_TOKEN = re.compile(
    r"""(?P<comment>//[^\n]*|/\*.*?\*/)
    |"(?:[^"\\]++|\\.)*+"
    |[{}\[\]]
    |[^\s{}\[\]:,"/\ufeff]+""",
    re.VERBOSE | re.DOTALL,
)
"""Matches a comment, a string, a bracket or a scalar such as ``true``. Commas and colons are skipped."""
_CLOSING = ("}", "]")
_DEFAULT_INDENT = "  "


@dataclass
class _Value:
    """The position of a value. For a member of an object, ``start`` to ``key_end`` is its key."""

    start: int
    value_start: int
    end: int
    key: str = ""
    key_end: int = 0
    children: list[_Value] = field(default_factory=list)

    def find(self, key: str) -> _Value | None:
        """Return the member with this key. Of duplicates, the last one counts."""
        for child in reversed(self.children):
            if child.key == key:
                return child
        return None


def set_members(file: ConfigFile, path: JsonPath, members: Mapping[str, object]) -> list[Splice]:
    """Set keys of an object. Those that it lacks are added at its end."""
    text = decode(file.content).text
    parent = _find(file, path)
    splices = []
    additions = []
    for key, value in members.items():
        if existing := parent.find(key):
            splices.append(Splice(file, existing.value_start, existing.end, _dump(value)))
        else:
            additions.append(_dump(key) + _read_colon(text, parent) + _dump(value))
    if additions:
        splices.append(_add_children(file, parent, additions))
    return splices


def replace_member(file: ConfigFile, path: JsonPath, key: str, new_key: str, value: object) -> list[Splice]:
    """Put another key and value in the place of a member."""
    member = _find(file, (*path, key))
    return [
        Splice(file, member.start, member.key_end, _dump(new_key)),
        Splice(file, member.value_start, member.end, _dump(value)),
    ]


def remove_children(file: ConfigFile, path: JsonPath, names: Collection[str | int]) -> list[Splice]:
    """Remove keys of an object, or items of a list by their index, with the commas that they leave."""
    parent = _find(file, path)
    children = parent.children
    is_removed = [child.key in names or index in names for index, child in enumerate(children)]

    spans = []
    if all(is_removed):
        spans.append((parent.value_start + 1, parent.end - 1))
    else:
        first_kept = is_removed.index(False)
        spans.append((children[0].start, children[first_kept].start))
        for index in range(first_kept + 1, len(children)):
            if is_removed[index]:
                spans.append((children[index - 1].end, children[index].end))

    text = decode(file.content).text
    for start, end in spans:
        if any(token["comment"] for token in _TOKEN.finditer(text, start, end)):
            raise NotEditable(f"{file.short_origin} has a comment in what would be removed")
    return [Splice(file, start, end, "") for start, end in spans if start < end]


def append_entries(file: ConfigFile, section: str, entries: Sequence[object]) -> list[Splice]:
    """Add entries to a section such as "policies", and the section itself if the file lacks it."""
    text = decode(file.content).text
    root = _find(file, ())
    unit = _read_indent(text, root.children[0]) if root.children else None
    existing = root.find(section)
    if existing is None:
        member = _dump(section) + _read_colon(text, root) + _dump_block(entries, unit, unit or "")
        return [_add_children(file, root, [member])]
    if not existing.children:
        return [Splice(file, existing.value_start, existing.end, _dump_block(entries, unit, unit or ""))]

    last = existing.children[-1]
    indent = _read_indent(text, last)
    if indent is None or "\n" not in text[last.start : last.end]:
        return [_add_children(file, existing, [_dump(entry) for entry in entries])]
    blocks = [_dump_block(entry, unit or _DEFAULT_INDENT, indent) for entry in entries]
    return [_add_children(file, existing, blocks)]


def _add_children(file: ConfigFile, parent: _Value, children: Sequence[str]) -> Splice:
    if not parent.children:
        inside = parent.value_start + 1
        return Splice(file, inside, inside, ", ".join(children))

    text = decode(file.content).text
    last = parent.children[-1]
    indent = _read_indent(text, last)
    if indent is not None:
        separator = f",\n{indent}"
    elif _read_colon(text, parent) == ":":  # an export has no spaces
        separator = ","
    else:
        separator = ", "
    return Splice(file, last.end, last.end, "".join(separator + child for child in children))


def _read_indent(text: str, value: _Value) -> str | None:
    """Return the indentation of a value, or None if it does not begin its line."""
    start = value.start
    while start > 0 and text[start - 1] in " \t":
        start -= 1
    return text[start : value.start] if start > 0 and text[start - 1] in "\r\n" else None


def _read_colon(text: str, parent: _Value) -> str:
    """Return the colon as the object's first member writes it."""
    if not parent.children or not parent.children[0].key_end:
        return ": "
    first = parent.children[0]
    return ":" if text[first.key_end : first.value_start] == ":" else ": "


def _dump(value: object) -> str:
    return json.dumps(value, ensure_ascii=False)


def _dump_block(value: object, unit: str | None, indent: str) -> str:
    """Format a value on several lines, or on one if there is no ``unit`` of indentation."""
    return json.dumps(value, ensure_ascii=False, indent=unit).replace("\n", f"\n{indent}")


def _find(file: ConfigFile, path: JsonPath) -> _Value:
    value = _parse(file.content)
    for step in path:
        child = value.find(step) if isinstance(step, str) else value.children[step]
        if child is None:
            raise NotEditable(f"an entry of {file.short_origin} has no key {step}")
        value = child
    return value


@lru_cache(maxsize=2)
def _parse(content: bytes) -> _Value:
    tokens = (token for token in _TOKEN.finditer(decode(content).text) if not token["comment"])
    return _parse_value(next(tokens), tokens)


def _parse_value(first: re.Match[str], tokens: Iterator[re.Match[str]]) -> _Value:
    value = _Value(start=first.start(), value_start=first.start(), end=first.end())
    if first[0] not in ("{", "["):
        return value

    token = next(tokens)
    while token[0] not in _CLOSING:
        if first[0] == "{":
            child = _parse_value(next(tokens), tokens)
            child.start = token.start()
            child.key_end = token.end()
            child.key = token[0][1:-1]
        else:
            child = _parse_value(token, tokens)
        value.children.append(child)
        token = next(tokens)
    value.end = token.end()
    return value
