"""Reads ``rmqha.yaml``, the optional file that states what cannot be derived from a deployment."""

from __future__ import annotations

import difflib
import os.path
import re
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, field, fields
from enum import StrEnum
from pathlib import Path
from typing import Any

import yaml

from pytest_rmqha.base.problems import Problems
from pytest_rmqha.base.text.advice import (
    Advice,
    Command,
    Correction,
    Draft,
    advise,
    quote_path,
)
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.config_file import read_file
from pytest_rmqha.formats.keepalived.vrrp import is_ipv4
from pytest_rmqha.formats.yaml_loader import MAX_BRACKETS, TooManyValues
from pytest_rmqha.formats.yaml_reader import describe_node, get_line, is_null, list_entries, parse_nodes
from pytest_rmqha.importers.common.listing import is_file
from pytest_rmqha.model.releases.feature_flags import KNOWN_FLAGS, is_known_flag
from pytest_rmqha.model.releases.series import KHEPRI, KHEPRI_FLAG, MNESIA, STORES, normalise_version

FILE_NAME = "rmqha.yaml"
MISSPELT_FILE_NAMES = ("rmqha.yml", "rmqha.yaml.txt", ".rmqha.yaml", ".rmqha.yml", "RMQHA.yaml")
ANY_SERVICE = "SERVICE"
"""In advice, it stands for a name that only the user knows."""
MAX_BYTES = 32_000
MAX_CHARACTERS_SHOWN = 80
MAX_PORT = 65535
UPSTREAM = "upstream"
DEBIAN = "debian"
BUILDS = (UPSTREAM, DEBIAN)
FLAG_STATES = {
    **dict.fromkeys(("true", "enabled", "yes", "on"), True),
    **dict.fromkeys(("false", "disabled", "no", "off"), False),
}
SYNONYMS = {"balancer": "proxy", "ubuntu": DEBIAN}
MIN_FLAG_SIMILARITY = 0.85

INTERFACE = re.compile(r"\w[\w.-]{0,14}", re.ASCII)
"""Matches ``ens192`` or ``bond0.100``. Linux allows 15 characters."""
HAPROXY_VERSION = re.compile(r"[1-9]\.[0-9]{1,2}(?:\.[0-9]{1,3})?")
"""Matches ``2.8`` or ``2.8.14``."""
_PRINTED_HAPROXY_VERSION = re.compile(
    rf"(?:HA-?Proxy version |v)?(?P<version>{HAPROXY_VERSION.pattern}(?:[-+~][\w.+~-]+)?)(?: +\d{{4}}/\d\d/\d\d.*)?",
    re.ASCII | re.IGNORECASE,
)
"""Matches ``v2.8``, and ``HAProxy version 2.8.5-1ubuntu3 2024/04/01 - https://haproxy.org/`` or its version alone."""
_FLAG_NAME = re.compile(r"[a-z][a-z0-9_.]*")
"""Matches ``stream_filtering`` or ``rabbitmq_4.0.0``."""
_PORT = re.compile(r"[0-9]{1,5}")
"""Matches ``5672``, without the signs and underscores that ``int`` would accept."""


class StatedRole(StrEnum):
    """A role that the user gives to a Compose service or a host."""

    BROKER = "broker"
    PROXY = "proxy"
    IGNORE = "ignore"


@dataclass(frozen=True)
class HostOverride:
    """An entry under ``hosts``. What is empty is derived from the files."""

    address: str = ""
    interface: str = ""


@dataclass(frozen=True)
class Overrides:
    """The content of ``rmqha.yaml``. Paths are relative to the deployment's folder."""

    version: str = ""
    compose: tuple[str, ...] = ()
    """The Compose files in merge order."""
    roles: Mapping[str, str] = field(default_factory=dict)
    """The value of a ``StatedRole``, by Compose service or host."""
    hosts: Mapping[str, HostOverride] = field(default_factory=dict)
    definitions: str = ""
    vip: str = ""
    entry_port: int | None = None
    lines: Mapping[tuple[str, ...], int] = field(default_factory=dict, compare=False)
    """The line of each key with a value, by its path, such as ``("hosts", "lb1", "address")``."""
    build: str = ""
    """Whose package of RabbitMQ the servers run: one of ``BUILDS``."""
    feature_flags: Mapping[str, bool] = field(default_factory=dict)
    """Whether each flag is enabled."""
    store: str = ""
    haproxy_version: str = ""

    @property
    def stated_store(self) -> str:
        """Return the metadata store that ``khepri_db`` or ``store`` states, or an empty string."""
        if KHEPRI_FLAG in self.feature_flags:
            return KHEPRI if self.feature_flags[KHEPRI_FLAG] else MNESIA
        return self.store

    def locate(self, *key: str) -> str:
        """Return the file and the line of a key, for an error."""
        return f"{FILE_NAME}:{self.lines[key]}" if key in self.lines else FILE_NAME

    def advise_spelling(self, section: str, name: str, known: Iterable[str], otherwise: str) -> str | list[Advice]:
        """Return the correction of a name in a section if it resembles a known one, or else the sentence."""
        return _advise_spelling(name, self.lines.get((section, name)), known, otherwise)

    def list_names(self, role: StatedRole) -> list[str]:
        """Return the services or hosts that have this role."""
        return [name for name, stated_role in self.roles.items() if stated_role == role]


def _advise_spelling(word: str, line: int | None, known: Iterable[str], otherwise: str) -> str | list[Advice]:
    close_words = difflib.get_close_matches(word.lower(), list(known), n=1)
    if not close_words or line is None:
        return otherwise
    return [advise(Correction(FILE_NAME, line, word, close_words[0]))]


def draft_roles(names: Iterable[str], role: StatedRole) -> Draft:
    """Return the setting that gives the role to each name."""
    return Draft({"roles": dict.fromkeys(names, role.value)})


def read_overrides(folder: Path) -> Overrides:
    """Read the folder's ``rmqha.yaml``, if it has one. Raise UserInputError with all of its mistakes."""
    path = folder / FILE_NAME
    has_file = path.exists() or path.is_symlink()
    for misspelt in folder.glob("*"):  # on macOS, RMQHA.yaml exists wherever rmqha.yaml does
        if misspelt.name not in MISSPELT_FILE_NAMES:
            continue
        if has_file:
            remedy = f"move its keys into {FILE_NAME}, and remove it"
            raise UserInputError(f"file in {folder}", f"{misspelt.name} as well", f"only {FILE_NAME}", remedy)
        command = Command(f"mv {quote_path(misspelt)} {quote_path(path)}")
        raise UserInputError(f"file in {folder}", misspelt.name, FILE_NAME, [advise(command, when="to rename it")])
    return _OverridesReader(path).read() if has_file else Overrides()


def _parse(path: Path) -> yaml.Node | None:
    """Return the nodes, which keep their lines and their text: as a number, version 3.10 would be 3.1."""
    if not path.is_file() or path.stat().st_size > MAX_BYTES:
        got = f"{path.stat().st_size} bytes" if path.is_file() else "a folder or a broken link"
        raise UserInputError(str(path), got, f"a file of at most {MAX_BYTES} bytes", "draft a new one with rmqha init")

    text = read_file(path, "").text.replace("\N{NO-BREAK SPACE}", " ")  # as pasted from a web page
    try:
        return parse_nodes(text)
    except TooManyValues as error:
        got = "aliases that stand for too many values"
        raise UserInputError(f"{path}:{error.line}", got, "a short file", "write the values without aliases") from None
    except yaml.YAMLError as error:
        got = (
            getattr(error, "problem", None) or f"control characters or very deep nesting (the limit is {MAX_BRACKETS})"
        )
        if repr("\t") in got:
            got = "a tab in the indentation"
        mark = getattr(error, "problem_mark", None)
        where = f"{path}:{mark.line + 1}" if mark else str(path)
        raise UserInputError(where, got, "YAML, indented with spaces", "correct the syntax") from None


def _locate_keys(node: yaml.Node | None, parent_path: tuple[str, ...] = ()) -> dict[tuple[str, ...], int]:
    """Return the line of each key by its path. An empty key is left out, unless it names a host or a service."""
    lines: dict[tuple[str, ...], int] = {}
    keys_are_names = len(parent_path) == 1
    for key, value in list_entries(node):
        has_value = not is_null(value) and bool(value.value)
        if has_value or keys_are_names:
            path = (*parent_path, key.value)
            lines[path] = get_line(key)
            lines.update(_locate_keys(value, path))
    return lines


def _refuse_contradictory_store(overrides: Overrides) -> None:
    if not overrides.store or overrides.store == overrides.stated_store:
        return
    state = "enabled" if overrides.feature_flags[KHEPRI_FLAG] else "disabled"
    flag_place = overrides.locate("feature_flags", KHEPRI_FLAG)
    raise UserInputError(
        f"store in {overrides.locate('store')}",
        overrides.store,
        f"{overrides.stated_store}, because {KHEPRI_FLAG} is {state} in {flag_place}",
        "remove the one that is wrong",
    )


class _OverridesReader:
    """Reads one file, and goes on after a mistake so that all of them are reported together."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.problems = Problems()

    def read(self) -> Overrides:
        root = _parse(self.path)
        known_keys = [setting.name for setting in fields(Overrides) if setting.name != "lines"]
        values: dict[str, Any] = {}
        for key, node in self._read_mapping(root, "the file", known_keys).items():
            if not is_null(node):
                with self.problems.collecting():
                    values[key] = self._read_setting(key, node)
        self.problems.raise_if_any()
        overrides = Overrides(**values, lines=_locate_keys(root))
        _refuse_contradictory_store(overrides)
        return overrides

    def _read_setting(self, key: str, node: yaml.Node) -> object:
        match key:
            case "version":
                expected = "a RabbitMQ version such as 3.13 or 4.1.2"
                return normalise_version(self._read_text(node, key, normalise_version, expected))
            case "haproxy_version":
                expected = "an HAProxy version such as 2.8 or 2.8.14, as 'haproxy -v' prints it"
                return _find_haproxy_version(self._read_text(node, key, _find_haproxy_version, expected))
            case "build" | "store":
                choices = BUILDS if key == "build" else STORES
                return self._read_choice(node, key, choices, " or ".join(choices))
            case "feature_flags":
                return self._read_entries(node, key, self._read_flag)
            case "vip":
                return self._read_text(node, key, is_ipv4, "an IPv4 address without a prefix length")
            case "entry_port":
                return int(self._read_text(node, key, _is_port, f"a port from 1 to {MAX_PORT}"))
            case "definitions":
                return self._read_path(node, key)
            case "compose":
                items = node.value if isinstance(node, yaml.SequenceNode) else [node]
                return tuple(self._read_path(item, key) for item in items)
            case "roles":
                return self._read_entries(node, key, self._read_role)
            case _:  # hosts
                return self._read_entries(node, key, self._read_host)

    def _read_entries(
        self, node: yaml.Node, key: str, read_entry: Callable[[yaml.Node, str], object]
    ) -> dict[str, object]:
        entries = {}
        for name, value in self._read_mapping(node, key).items():
            with self.problems.collecting():
                entries[name] = read_entry(value, name)
        return entries

    def _read_flag(self, node: yaml.Node, name: str) -> bool:
        if not _FLAG_NAME.fullmatch(name):
            raise UserInputError(
                f"feature flag in {self.path}:{get_line(node)}",
                name[:MAX_CHARACTERS_SHOWN],
                "a name such as stream_filtering or rabbitmq_4.0.0",
                "write each flag of 'rabbitmqctl list_feature_flags' as NAME: STATE, with a space after the colon",
            )
        if intended_name := _find_intended_flag(name):
            advice = advise(Correction(FILE_NAME, get_line(node), name, intended_name))
            expected = "a name that 'rabbitmqctl list_feature_flags' prints"
            raise UserInputError(f"feature flag in {self.path}:{get_line(node)}", name, expected, [advice])
        expected = "true, false, enabled or disabled"
        return FLAG_STATES[self._read_choice(node, f"feature flag {name}", FLAG_STATES, expected)]

    def _read_role(self, node: yaml.Node, name: str) -> str:
        return self._read_choice(
            node, f"role of {name}", [role.value for role in StatedRole], "broker, proxy or ignore"
        )

    def _read_choice(self, node: yaml.Node, what: str, choices: Collection[str], expected: str) -> str:
        """Return one of the choices, which may be written in any case or as a synonym."""
        text = self._read_text(node, what, bool, expected)
        choice = SYNONYMS.get(text.lower(), text.lower())
        if choice not in choices:
            remedy = _advise_spelling(text, get_line(node), choices, "correct the value")
            raise self._make_error(node, what, expected, remedy)
        return choice

    def _read_mapping(self, node: yaml.Node | None, what: str, known: Collection[str] = ()) -> dict[str, yaml.Node]:
        """Return a mapping's values by key. Without ``known`` keys, any name is accepted."""
        if node is None or is_null(node):
            return {}
        if not isinstance(node, yaml.MappingNode):
            expected = f"the keys {', '.join(known)}" if known else "one entry per name"
            raise self._make_error(node, what, expected, "write each entry as KEY: VALUE, with a space after the colon")

        values: dict[str, yaml.Node] = {}
        for key, value in node.value:
            name = self._read_text(key, "key", bool, "a name")
            if known and name not in known:
                remedy = _advise_spelling(name, get_line(key), known, "remove it, or correct its indentation")
                self.problems.add(self._make_error(key, "key", f"one of {', '.join(known)}", remedy))
            elif name in values:
                self.problems.add(self._make_error(key, "repeated key", "each key once", "merge the two entries"))
            else:
                values[name] = value
        return values

    def _read_host(self, node: yaml.Node, name: str) -> HostOverride:
        values = {}
        for key, value in self._read_mapping(node, f"host {name}", ("address", "interface")).items():
            if is_null(value):
                continue
            what = f"{key} of {name}"
            with self.problems.collecting():
                if key == "address":
                    values[key] = self._read_text(value, what, is_ipv4, "an IPv4 address")
                else:
                    values[key] = self._read_text(value, what, INTERFACE.fullmatch, "a name such as ens192")
        return HostOverride(**values)

    def _read_path(self, node: yaml.Node, what: str) -> str:
        folder = self.path.parent.resolve()

        def is_file_in_folder(name: str) -> bool:
            if not name.isprintable():
                return False
            real_path = Path(os.path.realpath(folder / name))
            return is_file(real_path) and real_path.is_relative_to(folder)

        return self._read_text(node, what, is_file_in_folder, f"the relative path of a file in {folder}")

    def _read_text(self, node: yaml.Node, what: str, accepts: Callable[[str], object], expected: str) -> str:
        if not isinstance(node, yaml.ScalarNode) or not accepts(node.value):
            raise self._make_error(node, what, expected, "correct the value")
        return str(node.value)

    def _make_error(self, node: yaml.Node, what: str, expected: str, remedy: str | list[Advice]) -> UserInputError:
        if isinstance(node, yaml.ScalarNode):
            got = node.value[:MAX_CHARACTERS_SHOWN] or "nothing"
        else:
            got = describe_node(node)
        return UserInputError(f"{what} in {self.path}:{get_line(node)}", got, expected, remedy)


def _find_intended_flag(name: str) -> str:
    """Return the known flag of which this is a misspelling, or "". Any other name may be that of a plugin's flag."""
    if is_known_flag(name) or any(character.isdecimal() for character in name):  # a newer release counts on
        return ""
    completions = [flag for flag in KNOWN_FLAGS if flag.startswith(f"{name}_")]
    close_flags = difflib.get_close_matches(name, list(KNOWN_FLAGS), n=1, cutoff=MIN_FLAG_SIMILARITY)
    return next(iter(close_flags or completions), "")


def _find_haproxy_version(text: str) -> str:
    """Return the version with its package's revision, which tells the distribution, or "" if the text is none."""
    printed = _PRINTED_HAPROXY_VERSION.fullmatch(text.strip())
    return printed["version"] if printed else ""


def _is_port(text: str) -> bool:
    return _PORT.fullmatch(text) is not None and 1 <= int(text) <= MAX_PORT
