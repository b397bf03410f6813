"""Reads the definitions as they are declared. Each object is a scope, and a binding is a setting of its exchange."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any, NamedTuple

from pytest_rmqha.deployment.effective.comparison import SettingDifference, compare_settings
from pytest_rmqha.deployment.effective.setting import Quote, Scope, Setting, declare
from pytest_rmqha.deployment.files.opaque import find_in_json
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.definitions.definitions import Entry, find_entry_line, read_definitions
from pytest_rmqha.model.queues.queue import quote_name
from pytest_rmqha.model.setting_changes import Program

BINDING = "binding to"
"""How the key of a binding begins."""

_KINDS = {
    "vhosts": "vhost",
    "users": "user",
    "permissions": "permissions of",
    "topic_permissions": "topic permissions of",
    "queues": "queue",
    "exchanges": "exchange",
    "policies": "policy",
    "global_parameters": "global parameter",
}
_IDENTIFYING_FIELDS = ("vhost", "name", "user", "component")
_DEFAULTS = {"durable": True, "auto_delete": False, "internal": False, "priority": 0, "apply-to": "all", "tags": ""}
"""To state one of these is the same as to leave it out."""
_OWN_DATA = re.compile(
    r"global_parameters (?!value$).*|parameters .*(?:headers|application.properties|annotations)\..*"
)
"""Matches the section and the key of the user's own data, where a key does not show that its value is harmless."""


class EntryLine(NamedTuple):
    """The line of an entry. Finding it takes a second pass over the file, which an unchanged entry does not need."""

    file: ConfigFile
    section: str
    entry: Entry
    key: str = "name"

    @property
    def number(self) -> int:
        return find_entry_line(self.file, self.section, self.entry, self.key)


def compare_declarations(old: Sequence[ConfigFile], new: Sequence[ConfigFile]) -> list[SettingDifference]:
    """Compare two sets of definitions. An export can have thousands of entries, so equal ones are not read."""
    if [file.sha256 for file in old] == [file.sha256 for file in new]:
        return []
    before = _index_entries(old)
    after = _index_entries(new)
    removed = [line for text, line in before.items() if text not in after]
    added = [line for text, line in after.items() if text not in before]
    return compare_settings(read_declarations(removed), read_declarations(added))


def list_entries(files: Iterable[ConfigFile]) -> Iterator[EntryLine]:
    for file in files:
        for section, entries in read_definitions(file).items():
            yield from (EntryLine(file, section, entry) for entry in entries)


def _index_entries(files: Iterable[ConfigFile]) -> dict[tuple[str, str], EntryLine]:
    return {(line.section, repr(line.entry)): line for line in list_entries(files)}


def read_declarations(entries: Iterable[EntryLine]) -> list[Setting]:
    settings: list[Setting] = []
    bindings = []
    for line in entries:
        if line.section == "bindings":
            bindings.append(_read_binding(line._replace(key="routing_key")))
        else:
            settings += _read_entry(line)
    bindings.sort(key=lambda binding: binding.value)
    return list(dict.fromkeys([*settings, *bindings]))


def make_scope(kind: str, name: object, vhost: object = None) -> Scope:
    parent = None if vhost is None else Scope("vhost", quote_name(str(vhost)))
    return Scope(kind, quote_name(str(name)), parent)


def make_setting(scope: Scope, key: str, value: object, line: EntryLine | None, *, field: str) -> Setting:
    """Return a value of JSON as a setting. The name of its ``field`` decides whether it may be shown."""
    text = json.dumps(value, sort_keys=True, ensure_ascii=False)
    quote = Quote(text, find_in_json, f"{json.dumps(field)}: ")
    return Setting(program=Program.DEFINITIONS, scope=scope, key=key, value=text, line=line, quote=quote)


def _read_entry(line: EntryLine) -> Iterator[Setting]:
    entry = line.entry
    scope = _identify(line.section, entry)
    yield declare(Program.DEFINITIONS, scope, line)
    for name, written in entry.items():
        value = _join_tags(written) if name == "tags" else written
        is_default = name in _DEFAULTS and _DEFAULTS[name] == value
        if name in _IDENTIFYING_FIELDS or is_default:
            continue
        its_line = line._replace(key=name)
        for path, leaf in _flatten((name,), value):
            key = ".".join(path).removeprefix("value.")
            setting = make_setting(scope, key, leaf, its_line, field=key)
            yield replace(setting, quote=None) if _OWN_DATA.fullmatch(f"{line.section} {key}") else setting


def _identify(section: str, entry: Entry) -> Scope:
    kind = str(entry.get("component")) if section == "parameters" else _KINDS.get(section, section)
    name = entry.get("name", entry.get("user", ""))
    if section == "topic_permissions":
        name = f"{name} on exchange {entry.get('exchange')}"
    return make_scope(kind, name, entry.get("vhost"))


def _join_tags(tags: object) -> object:
    """Return the same text for a list of tags and for the string that older releases export."""
    names = tags.split(",") if isinstance(tags, str) else tags
    return ", ".join(sorted(str(name).strip() for name in names)) if isinstance(names, list) else tags


def _flatten(path: tuple[str, ...], value: Any) -> Iterator[tuple[tuple[str, ...], object]]:
    if isinstance(value, Mapping):
        for name, item in value.items():
            yield from _flatten((*path, name), item)
    elif value != []:  # an export has it for "no limits"
        yield path, value


def _read_binding(line: EntryLine) -> Setting:
    entry = line.entry
    scope = make_scope("exchange", entry.get("source"), entry.get("vhost"))
    key = f"{BINDING} {entry.get('destination_type')} {quote_name(str(entry.get('destination')))}"
    routing_key = entry.get("routing_key", "")
    arguments = entry.get("arguments")
    value = [routing_key, arguments] if arguments else routing_key
    return make_setting(scope, key, value, line, field="routing_key")
