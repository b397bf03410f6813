"""What a back end implements. ``stack/from_settings`` does so for containers, and ``servers/backend`` for servers.

``Backend`` creates a stack, and ``ManagedStack`` is its life cycle. Scenarios see it as a ``LeasedStack``, whose members reach
their services, logs, hosts and packet filters through the protocols in ``outside``.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol, TypeVar

from pytest_rmqha.config.loading.configuration import Configuration
from pytest_rmqha.lease import LeasedStack
from pytest_rmqha.runs.records import Facts
from pytest_rmqha.runs.settings import Settings
from pytest_rmqha.topology import Topology

OPTIONAL_CAPABILITIES = {
    "disposable": "a disposable stack or Toxiproxy",
    "servers": "the delivered servers (rmqha accept)",
    "reboots": "hosts that can be rebooted",
    "links": "links between brokers that can be cut and slowed",
    "disks": "disks that can lose power, fill up and stall",
}


@dataclass(frozen=True)
class Release:
    """A configuration, and the images that were built from it, by service."""

    configuration: Configuration
    built_images: Mapping[str, str]


class ManagedStack(LeasedStack, Protocol):
    """A stack as its owner sees it. Only a ``disposable`` one is rebuilt or enters a variant."""

    failed_rebuilds: int

    @property
    def configuration(self) -> Configuration: ...
    def rebuild(self, variant: str | None = None) -> None: ...
    def enter_variant(self, name: str | None) -> None: ...
    def disconnect(self) -> None:
        """Stop watching the stack, and leave it running."""

    def down(self) -> None:
        """Remove everything that the run created."""


_Stack = TypeVar("_Stack", bound=ManagedStack)


class Backend(Protocol[_Stack]):
    """The steps from settings to a running stack, in order. ``CAPABILITIES`` are the optional ones that it has."""

    CAPABILITIES: frozenset[str]

    def declared_topology(self, settings: Settings) -> Topology: ...
    def resolve_series(self, settings: Settings, topology: Topology) -> Settings: ...
    def validate_machine(self, settings: Settings, topology: Topology) -> None: ...
    def make_stack(
        self, settings: Settings, files: Configuration, run: str, reports: Path, say: Callable[[str], None]
    ) -> _Stack: ...
    def run_preflight(self, stack: _Stack, settings: Settings) -> list[str]: ...
    def start_stack(self, stack: _Stack, settings: Settings) -> None: ...
    def describe_stack(self, stack: _Stack, app: Path | None = None) -> Facts: ...
    def keep_stack(self, stack: _Stack) -> list[str]: ...
