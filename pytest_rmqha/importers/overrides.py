"""The content of ``rmqha.yaml``, the optional file that states what cannot be derived from a deployment."""

from __future__ import annotations

import difflib
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from enum import StrEnum

from pytest_rmqha.base.text.advice import (
    Advice,
    Correction,
    Draft,
    advise,
)
from pytest_rmqha.model.releases import KHEPRI, MNESIA
from pytest_rmqha.model.releases.series import KHEPRI_FLAG

FILE_NAME = "rmqha.yaml"
ANY_SERVICE = "SERVICE"
"""In advice, it stands for a name that only the user knows."""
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
