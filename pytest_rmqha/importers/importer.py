"""Defines the protocol of the importers, which ``loader.IMPORTERS`` lists."""

from __future__ import annotations

from dataclasses import dataclass, field
from pathlib import Path
from typing import Protocol

from pytest_rmqha.base.problems import Problems
from pytest_rmqha.deployment.deployment import Deployment
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.importers.overrides import Overrides
from pytest_rmqha.model.topology import Topology


@dataclass(frozen=True)
class Source:
    """What the user has asked to test."""

    folder: Path
    file: Path | None = None
    """The YAML file that was named, if any."""
    topology: Topology | None = None
    """The topology, if that file's labels or a hook declare it."""
    overrides: Overrides = field(default_factory=Overrides)
    is_reference: bool = False
    is_copy: bool = True
    """False if the servers themselves will be tested: no target is guessed, and a host may have several interfaces."""


class ImportRefused(UserInputError):
    """The ``problems`` of an import, with a ``draft`` in which the caller can look for further ones."""

    problems: Problems
    draft: Deployment


class Importer(Protocol):
    def __call__(self, source: Source, /) -> Deployment | None:
        """Return the deployment, or None for a source of another kind. Raise UserInputError if it cannot be tested."""
