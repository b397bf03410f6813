"""Gives each container of a Compose project a service of its own, in memory, where the files define fewer.

This is the counterpart of an ``Overlay``, for the changes that need no decision of the user's.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from pytest_rmqha.importers.compose.candidate import Candidate
from pytest_rmqha.importers.notes import Notes

ORIGIN = "x-rmqha-origin"
"""The key of an amended service's ``Origin``."""


@dataclass(frozen=True)
class Origin:
    """What the user's files say about a service that an amendment has made or changed."""

    service: str
    has_hostname: bool
    server: str = ""
    """The machine that runs it, if the members are known to be on separate ones."""
    files: Sequence[str] = ()
    """The files that define it, if others have a service of the same name."""


@dataclass
class Amendment:
    """Services that replace or extend those of a project, and the sentences that tell the user."""

    roles: Mapping[str, str]
    """The roles in rmqha.yaml."""
    services: dict[str, Mapping[str, Any]] = field(default_factory=dict)
    substitutions: list[str] = field(default_factory=list)
    assumptions: list[str] = field(default_factory=list)

    def add_container(self, model: Candidate, hostname: str, origin: Origin, *, name: str) -> None:
        """Define one container like the model. Under the model's own name, it replaces the model."""
        body = {**model.body, "hostname": hostname, ORIGIN: origin}
        body.pop("scale", None)
        if "deploy" in body:
            body["deploy"] = {**body["deploy"], "mode": "replicated", "replicas": 1}
        node, at_sign, _ = model.environment.get("RABBITMQ_NODENAME", "").partition("@")
        if at_sign:
            body["environment"] = {**body["environment"], "RABBITMQ_NODENAME": f"{node}@{hostname}"}

        if name != model.name:  # a name or an address leads to one container
            body.pop("container_name", None)
            if model.networks:
                body["networks"] = {network: {} for network in model.networks}
            if model.name in self.roles:
                body["labels"] = {**body.get("labels", {}), "rmqha.role": str(self.roles[model.name])}
        self.services[name] = body

    def choose_name(self, model: Candidate, wanted: str) -> str:
        """Return a name for a further container that no service has."""
        name = wanted
        while name in model.project["services"] or name in self.services:
            name = f"{model.name}-{name}"
        return name

    def apply(self, project: Mapping[str, Any], notes: Notes) -> dict[str, Any]:
        """Return the amended project, and note the changes."""
        for sentence in self.substitutions:
            notes.substitute(sentence)
        for sentence in self.assumptions:
            notes.assume(sentence)
        return {**project, "services": {**project["services"], **self.services}}


def get_origin(service: Candidate) -> Origin:
    """Return what the user's files say about any service, amended or not."""
    has_hostname = bool(service.body.get("hostname")) or service.body.get("network_mode") == "host"
    origin: Origin = service.body.get(ORIGIN) or Origin(service.name, has_hostname)
    return origin
