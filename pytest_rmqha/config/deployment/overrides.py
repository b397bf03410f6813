"""Reads ``rmqha.yaml``, the optional file that states what cannot be derived from a deployment."""

from __future__ import annotations

import os.path
import re
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass, field, fields
from pathlib import Path
from typing import Any

import yaml

from pytest_rmqha.config.deployment.problems import Problems
from pytest_rmqha.config.keepalived.vrrp import is_ipv4
from pytest_rmqha.config.source.config_file import read_file
from pytest_rmqha.config.source.yaml_loader import TabTolerantLoader
from pytest_rmqha.errors import UserInputError, suggest

FILE_NAME = "rmqha.yaml"
MAX_BYTES = 32_000
ROLES = ("broker", "proxy", "ignore")
UPSTREAM, DEBIAN = BUILDS = ("upstream", "debian")
INTERFACE = re.compile(r"\w[\w.-]{0,14}", re.ASCII)
VERSION = re.compile(r"\d{1,2}\.\d{1,2}(?:\.\d{1,3})?", re.ASCII)


@dataclass(frozen=True)
class HostOverride:
    address: str = ""
    interface: str = ""


@dataclass(frozen=True)
class Overrides:
    """The content of ``rmqha.yaml``. Paths are relative to the deployment's folder.

    ``compose`` lists the Compose files in merge order. ``roles`` maps a Compose service or a host to "broker", "proxy" or "ignore".
    ``lines`` has the line of each key with a value, by its path, such as ``("hosts", "lb1", "address")``.
    ``build`` says whose package of RabbitMQ the servers run: one of ``BUILDS``.
    """

    version: str = ""
    compose: tuple[str, ...] = ()
    roles: Mapping[str, str] = field(default_factory=dict)
    hosts: Mapping[str, HostOverride] = field(default_factory=dict)
    definitions: str = ""
    vip: str = ""
    entry_port: int | None = None
    lines: Mapping[tuple[str, ...], int] = field(default_factory=dict, compare=False)
    build: str = ""

    def locate(self, *key: str) -> str:
        """Return the file and the line of a key, for an error."""
        return f"{FILE_NAME}:{self.lines[key]}" if key in self.lines else FILE_NAME


def read_overrides(folder: Path) -> Overrides:
    """Read the folder's ``rmqha.yaml``, if it has one. Raise UserInputError with all of its mistakes."""
    path = folder / FILE_NAME
    if not path.exists() and not path.is_symlink():
        for name in ("rmqha.yml", "rmqha.yaml.txt", ".rmqha.yaml", ".rmqha.yml", "RMQHA.yaml"):
            if (folder / name).exists():
                raise UserInputError(f"file in {folder}", name, FILE_NAME, "rename it")
        return Overrides()
    reader = _OverridesReader(path)
    values: dict[str, Any] = {}
    root, keys = _parse(path), [one.name for one in fields(Overrides) if one.name != "lines"]
    for key, node in reader.read_mapping(root, "the file", keys).items():
        with reader.problems.collecting():
            values |= {} if _is_empty(node) else {key: reader.read_setting(key, node)}
    reader.problems.raise_if_any()
    return Overrides(**values, lines=dict(_list_lines(root)))


def _parse(path: Path) -> yaml.Node | None:
    """Return the nodes, which keep their lines and their text: as a number, version 3.10 would be 3.1."""
    if not path.is_file() or path.stat().st_size > MAX_BYTES:
        got = f"{path.stat().st_size} bytes" if path.is_file() else "a folder or a broken link"
        raise UserInputError(str(path), got, f"a file of at most {MAX_BYTES} bytes", "draft a new one with rmqha init")
    text = read_file(path, "").text.replace("\N{NO-BREAK SPACE}", " ")  # as pasted from a web page
    try:
        node: yaml.Node | None = yaml.compose(text, TabTolerantLoader)
    except (yaml.YAMLError, RecursionError) as error:
        mark = getattr(error, "problem_mark", None)
        got = getattr(error, "problem", None) or "control characters or very deep nesting"
        got = "a tab in the indentation" if "'\\t'" in got else got
        where = f"{path}:{mark.line + 1}" if mark else str(path)
        raise UserInputError(where, got, "YAML, indented with spaces", "correct the syntax") from None
    return node


def _list_lines(node: yaml.Node | None, *above: str) -> Iterator[tuple[tuple[str, ...], int]]:
    for key, value in node.value if isinstance(node, yaml.MappingNode) else ():
        if len(above) == 1 or (not _is_empty(value) and value.value):
            yield (*above, key.value), key.start_mark.line + 1
            yield from _list_lines(value, *above, key.value)


def _is_empty(node: yaml.Node) -> bool:
    return node.tag.endswith(":null")


class _OverridesReader:
    def __init__(self, path: Path) -> None:
        self.path, self.problems = path, Problems()

    def read_setting(self, key: str, node: yaml.Node) -> object:
        match key:
            case "version":
                return self._read_text(node, key, VERSION.fullmatch, "a RabbitMQ version such as 3.13 or 4.1.2")
            case "build":
                return self._read_text(node, key, lambda text: text.lower() in BUILDS, "upstream or debian").lower()
            case "vip":
                return self._read_text(node, key, is_ipv4, "an IPv4 address without a prefix length")
            case "entry_port":
                return int(self._read_text(node, key, _is_port, "a port from 1 to 65535"))
            case "definitions":
                return self._read_path(node, key)
            case "compose":
                items = node.value if isinstance(node, yaml.SequenceNode) else [node]
                return tuple(self._read_path(item, key) for item in items)
        found = {}
        for name, value in self.read_mapping(node, key).items():
            with self.problems.collecting():
                found[name] = self._read_role(value, name) if key == "roles" else self._read_host(value, name)
        return found

    def _read_role(self, node: yaml.Node, name: str) -> str:
        return self._read_text(node, f"role of {name}", ROLES.__contains__, "broker, proxy or ignore")

    def read_mapping(self, node: yaml.Node | None, what: str, known: Collection[str] = ()) -> dict[str, yaml.Node]:
        if node is None or _is_empty(node):
            return {}
        if not isinstance(node, yaml.MappingNode):
            expected = f"the keys {', '.join(known)}" if known else "one entry per name"
            raise self._make_error(node, what, expected, "write each entry as KEY: VALUE, with a space after the colon")
        found: dict[str, yaml.Node] = {}
        for key, value in node.value:
            name = self._read_text(key, "key", bool, "a name")
            if known and name not in known:
                remedy = suggest(name.lower(), known, "remove it, or correct its indentation")
                self.problems.add(self._make_error(key, "key", f"one of {', '.join(known)}", remedy))
            elif name in found:
                self.problems.add(self._make_error(key, "repeated key", "each key once", "merge the two entries"))
            else:
                found[name] = value
        return found

    def _read_host(self, node: yaml.Node, name: str) -> HostOverride:
        rules: dict[str, tuple[Callable[[str], object], str]] = {
            "address": (is_ipv4, "an IPv4 address"),
            "interface": (INTERFACE.fullmatch, "a name such as ens192"),
        }
        values: dict[str, str] = {}
        for key, value in self.read_mapping(node, f"host {name}", rules).items():
            with self.problems.collecting():
                values |= {} if _is_empty(value) else {key: self._read_text(value, f"{key} of {name}", *rules[key])}
        return HostOverride(**values)

    def _read_path(self, node: yaml.Node, what: str) -> str:
        folder = self.path.parent.resolve()

        def is_inside(name: str) -> bool:
            real = os.path.realpath(folder / name) if name.isprintable() else ""
            return os.path.isfile(real) and Path(real).is_relative_to(folder)  # noqa: PTH113 - never raises

        return self._read_text(node, what, is_inside, f"the relative path of a file in {folder}")

    def _read_text(self, node: yaml.Node, what: str, accepts: Callable[[str], object], expected: str) -> str:
        if not isinstance(node, yaml.ScalarNode) or not accepts(node.value):
            raise self._make_error(node, what, expected, "correct the value")
        return str(node.value)

    def _make_error(self, node: yaml.Node, what: str, expected: str, remedy: str) -> UserInputError:
        kind = "a list" if isinstance(node, yaml.SequenceNode) else "a mapping"
        got = node.value[:80] or "nothing" if isinstance(node, yaml.ScalarNode) else kind
        return UserInputError(f"{what} in {self.path}:{node.start_mark.line + 1}", got, expected, remedy)


def _is_port(text: str) -> bool:
    return re.fullmatch(r"[0-9]{1,5}", text) is not None and 0 < int(text) < 2**16
