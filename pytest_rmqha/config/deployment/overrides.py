"""Reads ``rmqha.yaml``, the optional file that states what cannot be derived from a deployment."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

FILE_NAME = "rmqha.yaml"


@dataclass(frozen=True)
class HostOverride:
    address: str = ""
    interface: str = ""


@dataclass(frozen=True)
class Overrides:
    """The content of ``rmqha.yaml``. Paths are relative to the deployment's folder.

    ``compose`` lists the Compose files in merge order. ``roles`` maps a Compose service to "broker", "proxy" or "ignore".
    """

    version: str = ""
    compose: tuple[str, ...] = ()
    roles: Mapping[str, str] = field(default_factory=dict)
    hosts: Mapping[str, HostOverride] = field(default_factory=dict)
    definitions: str = ""
    vip: str = ""
    entry_port: int | None = None
