"""Changes values in a definitions file. New values are laid out like their neighbours.

A *path* leads to an object or a list, as ``("policies", 0, "definition")`` does. The file must be one that
``parse_definitions`` accepts, so it may have comments and trailing commas.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping, Sequence
from functools import lru_cache

from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.definitions.json_text import TOKEN, JsonSpan, locate_values
from pytest_rmqha.formats.editing.changes import NotEditable, Splice, decode

JsonPath = Sequence[str | int]

_DEFAULT_INDENT = "  "


def set_members(file: ConfigFile, path: JsonPath, members: Mapping[str, object]) -> list[Splice]:
    """Set keys of an object. Those that it lacks are added at its end."""
    text = _read_text(file)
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

    text = _read_text(file)
    for start, end in spans:
        if any(token["comment"] for token in TOKEN.finditer(text, start, end)):
            raise NotEditable(f"{file.shown_path} has a comment in what would be removed")
    return [Splice(file, start, end, "") for start, end in spans if start < end]


def append_entries(file: ConfigFile, section: str, entries: Sequence[object]) -> list[Splice]:
    """Add entries to a section such as "policies", and the section itself if the file lacks it."""
    text = _read_text(file)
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


def _add_children(file: ConfigFile, parent: JsonSpan, children: Sequence[str]) -> Splice:
    if not parent.children:
        inside = parent.value_start + 1
        return Splice(file, inside, inside, ", ".join(children))

    text = _read_text(file)
    last = parent.children[-1]
    indent = _read_indent(text, last)
    if indent is not None:
        separator = f",\n{indent}"
    elif _read_colon(text, parent) == ":":  # an export has no spaces
        separator = ","
    else:
        separator = ", "
    return Splice(file, last.end, last.end, "".join(separator + child for child in children))


def _read_indent(text: str, value: JsonSpan) -> str | None:
    """Return the indentation of a value, or None if it does not begin its line."""
    start = value.start
    while start > 0 and text[start - 1] in " \t":
        start -= 1
    return text[start : value.start] if start > 0 and text[start - 1] in "\r\n" else None


def _read_colon(text: str, parent: JsonSpan) -> str:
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


def _find(file: ConfigFile, path: JsonPath) -> JsonSpan:
    value = _parse(file)
    for step in path:
        child = value.find(step) if isinstance(step, str) else value.children[step]
        if child is None:
            raise NotEditable(f"an entry of {file.shown_path} has no key {step}")
        value = child
    return value


@lru_cache(maxsize=8)
def _parse(file: ConfigFile) -> JsonSpan:
    return locate_values(_read_text(file))


@lru_cache(maxsize=8)
def _read_text(file: ConfigFile) -> str:
    return decode(file.content).text
