"""Reads ``rmqha.yaml``, the optional file that states what cannot be derived from a deployment."""

from __future__ import annotations

import difflib
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from pathlib import Path

import yaml

from pytest_rmqha.base.text.advice import (
    Advice,
    Command,
    Correction,
    Draft,
    advise,
    quote_path,
)
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.yaml_reader import YamlReader, get_line, is_null, list_entries, normalise_key
from pytest_rmqha.model.releases.series import KHEPRI, KHEPRI_FLAG, MNESIA

FILE_NAME = "rmqha.yaml"
MISSPELT_FILE_NAMES = ("rmqha.yml", "rmqha.yaml.txt", ".rmqha.yaml", ".rmqha.yml", "RMQHA.yaml")
ANY_SERVICE = "SERVICE"
"""In advice, it stands for a name that only the user knows."""
MAX_BYTES = 32_000
UPSTREAM = "upstream"
DEBIAN = "debian"
BUILDS = (UPSTREAM, DEBIAN)

INTERFACE = re.compile(r"\w[\w.-]{0,14}", re.ASCII)
"""Matches ``ens192`` or ``bond0.100``. Linux allows 15 characters."""
HAPROXY_VERSION = re.compile(r"[1-9]\.[0-9]{1,2}(?:\.[0-9]{1,3})?")
"""Matches ``2.8`` or ``2.8.14``."""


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
        line = self.lines.get((section, name))
        close_names = difflib.get_close_matches(name.lower(), list(known), n=1)
        if not close_names or line is None:
            return otherwise
        return [advise(Correction(FILE_NAME, line, name, close_names[0]))]

    def list_names(self, role: StatedRole) -> list[str]:
        """Return the services or hosts that have this role."""
        return [name for name, stated_role in self.roles.items() if stated_role == role]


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
    return _read_file(path) if has_file else Overrides()


def _read_file(path: Path) -> Overrides:
    from pytest_rmqha.formats.yaml_models import YamlDocument
    from pytest_rmqha.importers.overrides_model import OverridesFile

    if not path.is_file() or path.stat().st_size > MAX_BYTES:
        got = f"{path.stat().st_size} bytes" if path.is_file() else "a folder or a broken link"
        raise UserInputError(str(path), got, f"a file of at most {MAX_BYTES} bytes", "draft a new one with rmqha init")

    reader = YamlReader(str(path), MAX_BYTES)
    root = reader.parse(reader.read_bytes(path))
    stated = YamlDocument(reader, root, editable_as=FILE_NAME).validate(OverridesFile, folder=path.parent)
    overrides = stated.to_overrides(_locate_keys(root))
    _refuse_contradictory_store(overrides)
    return overrides


def _locate_keys(node: yaml.Node | None, parent_path: tuple[str, ...] = ()) -> dict[tuple[str, ...], int]:
    """Return the line of each key by its path. An empty key is left out, unless it names a host or a service."""
    lines: dict[tuple[str, ...], int] = {}
    keys_are_names = len(parent_path) == 1
    for key, value in list_entries(node):
        has_value = not is_null(value) and bool(value.value)
        if has_value or keys_are_names:
            path = (*parent_path, key.value if keys_are_names else normalise_key(key.value))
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
