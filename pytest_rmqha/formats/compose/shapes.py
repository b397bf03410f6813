"""Refuses a service's key whose value has a type that Compose refuses (compose-spec.json).

The copy would otherwise read such a value in some way of its own, and test a project that cannot be started.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

import yaml

from pytest_rmqha.base.text.decoding import decode_text
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.yaml_reader import get_line, list_entries, parse_nodes

_MERGE_KEY = "<<"


class _Shape(NamedTuple):
    description: str
    remedy: str
    accepts: Callable[[object], bool]


def _is_single(value: object) -> bool:
    return not isinstance(value, list | dict)


def _is_flat_list(value: object) -> bool:
    return isinstance(value, list) and all(map(_is_single, value))


def _is_flat_mapping(value: object) -> bool:
    return isinstance(value, dict) and all(map(_is_single, value.values()))


_BEGIN_ENTRIES = "put each entry on a line of its own that begins with '- '"
_SINGLE = _Shape("a single value", "write one value, in quotes if it contains a colon", _is_single)
_MAPPING = _Shape(
    "a mapping", "write each entry as 'KEY: VALUE', without a dash", lambda value: isinstance(value, dict)
)
_LIST = _Shape("a list", _BEGIN_ENTRIES, lambda value: isinstance(value, list))
_WORDS = _Shape(
    "text, or a list of texts",
    "put each text that contains a colon in quotes",
    lambda value: _is_single(value) or _is_flat_list(value),
)
_NAMES = _Shape(
    "a list of names, or a mapping", _BEGIN_ENTRIES, lambda value: _is_flat_list(value) or isinstance(value, dict)
)
_ASSIGNMENTS = _Shape(
    "a list of NAME=VALUE, or a mapping of single values",
    "write each entry on a line of its own, either all as '- NAME=VALUE' or all as 'NAME: VALUE'",
    lambda value: _is_flat_list(value) or _is_flat_mapping(value),
)
_KEYS_BY_SHAPE = {
    _SINGLE: (
        "container_name domainname hostname image mem_limit network_mode pid privileged read_only restart scale "
        "stop_grace_period stop_signal user working_dir deploy.mode deploy.replicas"
    ),
    _MAPPING: "deploy healthcheck logging ulimits deploy.resources deploy.restart_policy deploy.update_config",
    _LIST: (
        "cap_add cap_drop configs devices expose external_links group_add links ports profiles secrets security_opt "
        "volumes volumes_from"
    ),
    _WORDS: "command dns dns_search entrypoint tmpfs healthcheck.test",
    _NAMES: "depends_on networks",
    _ASSIGNMENTS: "annotations environment labels sysctls build.args",
}
_SHAPES = {tuple(key.split(".")): shape for shape, keys in _KEYS_BY_SHAPE.items() for key in keys.split()}


def reject_wrong_shapes(service: str, body: object, file: Path) -> None:
    """Raise UserInputError for the first such key. It does not quote the value, which may be a password."""
    for keys, value in _iter_values(body):
        shape = _SHAPES.get(keys)
        if shape and value is not None and not shape.accepts(value):
            line = _find_line(file, service, keys)
            place = f"{file}:{line}" if line else str(file)
            what = f"{'.'.join(keys)} of service {service} in Compose file {place}"
            raise UserInputError(what, _describe(value), shape.description, shape.remedy)


def _iter_values(body: object) -> Iterator[tuple[tuple[str, ...], object]]:
    """Yield the values of the first two levels, each with the keys that lead to it."""
    if not isinstance(body, dict):
        return
    for key, value in body.items():
        yield (key,), value
        if isinstance(value, dict):
            for inner_key, inner_value in value.items():
                yield (key, inner_key), inner_value


def _describe(value: object) -> str:
    if isinstance(value, list):
        return "a list" if _is_flat_list(value) else "a list with a mapping or a list in it"
    if isinstance(value, dict):
        return "a mapping" if _is_flat_mapping(value) else "a mapping with a mapping or a list in it"
    return "a single value"


def _find_line(file: Path, service: str, keys: tuple[str, ...]) -> int:
    """Return the line of the last key, or of the nearest one above it that is found, or else 0."""
    node = None
    with suppress(yaml.YAMLError):  # Compose also accepts several documents
        node = parse_nodes(decode_text(file.read_bytes()))
    line = 0
    for key in ("services", service, *keys):
        if entry := _find_entry(node, key):  # version 1 of the format has no "services"
            key_node, node = entry
            line = get_line(key_node)
    return line


def _find_entry(node: yaml.Node | None, wanted: str) -> tuple[yaml.Node, yaml.Node] | None:
    """Return the key and the value in a mapping, or else in those that it merges in."""
    merged: list[yaml.Node] = []
    for key, value in list_entries(node):
        if key.value == wanted:
            return key, value
        if key.value == _MERGE_KEY:
            merged += value.value if isinstance(value, yaml.SequenceNode) else [value]
    return next(filter(None, (_find_entry(mapping, wanted) for mapping in merged)), None)
