"""Compares the definitions that a broker imports at every boot with the live ones, which a restart would overwrite."""

from __future__ import annotations

import base64
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from pytest_rmqha.base.text.decoding import decode_text
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.formats.definitions.definitions import parse_lenient_json
from pytest_rmqha.formats.definitions.users import get_tags, has_password
from pytest_rmqha.servers.collect.definitions import (
    Definitions,
    Entry,
    Key,
    index_definitions,
    omit_transient_queues,
)
from pytest_rmqha.servers.collect.survey import Survey, query_broker
from pytest_rmqha.stack.state import GENERATED

# Three settings can name the definitions, and each of them may name a file or a folder.
_LOCATIONS = """
Settings = rabbit_data_coercion:to_map(application:get_env(rabbit, definitions, [])),
Paths = [
  application:get_env(rabbit, load_definitions, none),
  maps:get(local_path, Settings, none),
  application:get_env(rabbitmq_management, load_definitions, none)
],
ListFiles = fun(Path) ->
  case file:list_dir(Path) of
    {ok, Names} -> [filename:join(Path, Name) || Name <- lists:sort(Names)];
    _ -> [Path]
  end
end,
"""
_RESULT = """\
#{
  has_url => maps:is_key(url, Settings),
  skips_unchanged => maps:get(skip_if_unchanged, Settings, false) =:= true
    andalso rabbit_runtime_parameters:lookup_global(imported_definition_hash_value) =/= not_found,
  files => [
    [
      unicode:characters_to_binary(File),
      case file:read_file(File) of {ok, Content} -> base64:encode(Content); _ -> null end
    ]
    || Path <- lists:usort(Paths),
       not is_atom(Path),
       File <- ListFiles(Path),
       not filelib:is_dir(File)
  ]
}
"""
BOOT_FILES = _LOCATIONS + _RESULT
"""Erlang that reports the definitions which a broker imports at boot.

``files`` has each path with its content in Base64, or null if it is unreadable. ``skips_unchanged`` says that the
broker has imported them before, and does not import the same content again.
"""
OVERWRITTEN_FIELDS = {
    "users": ("tags",),
    "vhosts": (),
    "permissions": ("configure", "write", "read"),
    "topic_permissions": ("write", "read"),
    "policies": ("pattern", "definition", "priority", "apply-to"),
    "parameters": ("value",),
    "global_parameters": ("value",),
}
"""The fields that an import overwrites, by section. It leaves an existing queue, exchange or binding as it is."""
DEFAULTS = {"tags": [], "priority": 0, "apply-to": "all"}


@dataclass(frozen=True)
class BootFile:
    """A definitions file that the broker on ``host`` imports at every boot."""

    host: str
    path: str
    definitions: Definitions


def read_boot_files(brokers: Sequence[Survey]) -> list[BootFile]:
    """Return the files that a restart would import. Raise ToolFailed if one cannot be read."""
    sources = [query_broker(broker.evaluate, BOOT_FILES, broker.name) for broker in brokers]
    are_equal = all(source == sources[0] for source in sources)
    if are_equal and sources[0]["skips_unchanged"] and not sources[0]["has_url"]:
        return []

    files = []
    for broker, source in zip(brokers, sources, strict=True):
        if source["has_url"]:
            raise ToolFailed(f"{broker.name} imports definitions from a URL at boot, so a restart may change anything")
        for path, encoded in source["files"]:
            files.append(BootFile(broker.name, path, _parse(broker.name, path, encoded)))
    return files


def _parse(host: str, path: str, encoded: str | None) -> Definitions:
    if encoded is None:
        raise ToolFailed(f"{host} imports {path} at boot, but the broker cannot read it")
    try:
        definitions = parse_lenient_json(decode_text(base64.b64decode(encoded)))
    except ValueError:
        definitions = None
    if not isinstance(definitions, dict):
        raise ToolFailed(f"{host} imports {path} at boot, which is not a JSON object")
    return definitions


def list_contradictions(file: BootFile, live: Definitions) -> Iterator[str]:
    """Yield what an import of the file would change. No value is quoted, because it may be secret."""
    live_objects = index_definitions(live)
    for key, stated in index_definitions(omit_transient_queues(file.definitions)).items():
        if _is_ignored(key):
            continue
        if key not in live_objects:
            yield f"create {key}"
        elif fields := _list_differing_fields(key, stated, live_objects[key]):
            yield f"change the {' and '.join(fields)} of {key}"


def _is_ignored(key: Key) -> bool:
    if key.section == "exchanges":  # the built-in ones exist, but are not exported
        return key.name == "" or key.name.startswith("amq.")
    return key.section == "global_parameters" and key.name in GENERATED


def _list_differing_fields(key: Key, stated: Entry, live: Entry) -> list[str]:
    fields = []
    if key.section == "users" and not has_password(live, stated):
        fields.append("password")
    for field in OVERWRITTEN_FIELDS.get(key.section, ()):
        if _get_value(stated, field) != _get_value(live, field):
            fields.append(field)
    return fields


def _get_value(entry: Entry, field: str) -> Any:
    return get_tags(entry) if field == "tags" else entry.get(field, DEFAULTS.get(field))
