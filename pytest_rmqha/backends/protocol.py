"""Defines what a back end implements. ``containers/backend`` and ``servers/backend`` do so, and ``choice`` picks one.

A ``Backend`` creates a stack, and ``ManagedStack`` is the life cycle of that stack. Scenarios see it as a
``LeasedStack``, whose members reach their services, logs and hosts through the protocols in ``model.protocols``.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from pytest_rmqha.checkers.audit.logs import BrokerBugs
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.deployment import Deployment
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.model.allowed_logs import AllowedLog
from pytest_rmqha.model.findings.difference import Difference
from pytest_rmqha.model.findings.finding import Finding
from pytest_rmqha.model.findings.notes import Note
from pytest_rmqha.model.protocols import ServiceControl
from pytest_rmqha.model.topology import Topology
from pytest_rmqha.results.runs.records import Facts
from pytest_rmqha.scenarios.leased_stack import Disposable, LeasedStack
from pytest_rmqha.settings.settings import Settings

OPTIONAL_CAPABILITIES = {
    "disposable": "a disposable stack or Toxiproxy",
    "servers": "the delivered servers (rmqha accept)",
    "reboots": "hosts that can be rebooted",
    "links": "links between brokers that can be cut and slowed",
    "disks": "disks that can lose power, fill up and stall",
}


@dataclass(frozen=True)
class MachineSize:
    """The machine on which a back end starts stacks. ``memory`` is its total, in bytes."""

    cores: int
    memory: int
    kernel: str


class Rebuildable(Disposable, Protocol):
    """What the owner can do only to a disposable stack."""

    rebuilds: int
    """The number of rebuilds that have begun."""
    failed_rebuilds: int
    """The number of rebuilds that have failed in a row."""
    is_upgraded: bool
    """Whether the stack has adopted the target of an upgrade."""

    def rebuild(self, variant: str | None = None, /) -> None:
        """Replace the stack with a new one of the tested release, with the shipped ``variant`` if one is named."""

    def enter_variant(self, name: str | None) -> None:
        """Make the stack run this shipped variant of its configuration, or with None the plain configuration."""

    def keep(self) -> list[str]:
        """Leave the stack running, and return the instructions for using and removing it."""


class Upkeep(Protocol):
    """Looks after the balancers of a copy around each fault. Its checks raise if a gap rules out a verdict."""

    def before_fault(self, fault: Fault, active: Sequence[Fault], /) -> None: ...
    def after_fault(self, fault: Fault, /) -> None: ...
    def repair(self) -> bool:
        """Start what the user's own scripts have stopped. Return whether nothing is left to start."""

    def require_own_recovery(self, since: float, /) -> None:
        """Raise InvariantNotUpheld if only a repair since that time has brought the stack back."""


class ManagedStack(LeasedStack, Protocol):
    """A stack as its owner sees it, who starts it, leases it to scenarios, audits it and removes it."""

    leases: int
    dump_policy: str
    """The value of ``--rmq-dump``."""
    imported: ConfigFile | None
    """The definitions that are imported through the API, because no broker loads them at its boot."""
    notes: list[Note]
    """What only the running stack has shown. The list grows during the run."""

    @property
    def upkeep(self) -> Upkeep | None: ...

    @property
    def engine(self) -> ServiceControl:
        """The means to control the members' services and to run commands on them."""

    @property
    def configuration(self) -> Configuration:
        """The configuration that the stack runs now."""

    @property
    def disposable(self) -> Rebuildable | None: ...

    def follow_load(self, on_load: Callable[[float, int, int], None]) -> None:
        """Have ``on_load`` called, in another thread, with the time and the confirmed and delivered totals."""

    def describe_files(self) -> Facts:
        """Return the manifest entries that are known before the stack runs."""

    def run_preflight(self, settings: Settings, /) -> list[Finding]:
        """Let the programs check the user's files. Return their warnings, or raise UserInputError on errors."""

    def start(self, settings: Settings, /) -> None:
        """Bring the stack to steady state."""

    def describe_stack(self, app: Path | None = None, /) -> Facts:
        """Return the manifest entries of the running stack, and of the application in ``app``."""

    def use_default_queue_type(self, vhost: str) -> None:
        """Give a scenario's vhost the brokers' default queue type, if they have one."""

    def dump(self, name: str, error: str = "", *, logs_only: bool = False) -> None:
        """Save masked logs and state in ``evidence/NAME``, as ``dump_policy`` allows. An ``error`` marks a failure."""

    def replace_stalled_watchers(self) -> tuple[str, ...]: ...
    def unexpected_logs(self, since: float, allowed: Sequence[AllowedLog]) -> tuple[str, ...]: ...
    def diagnoses(self, since: float, until: float | None = None) -> tuple[BrokerBugs, ...]: ...

    def disconnect(self) -> None:
        """Stop watching the stack, and leave it running."""

    def down(self) -> None:
        """Remove everything that the run created."""


class Backend(Protocol):
    """The steps from settings to a stack, in order, and then what a run says about them. A module implements it.

    The steps raise UserInputError for anything that the user must correct. Only ``make_stack`` changes something.
    """

    CAPABILITIES: frozenset[str]
    """The ``OPTIONAL_CAPABILITIES`` that it has."""
    HAS_PREFLIGHT: bool
    """Whether errors in the user's files stop a run before its stack starts."""

    def read_topology(self, settings: Settings, /) -> Topology:
        """Return the topology that the settings select. A program such as Compose may be run to validate it."""

    def preview_topology(self, settings: Settings, /) -> Topology:
        """Return the topology from the files alone, without running any program."""

    def resolve_series(self, settings: Settings, topology: Topology, /) -> Settings:
        """Return the settings with RabbitMQ's release series and metadata store resolved."""

    def validate_files(self, files: Configuration, /) -> None:
        """Refuse a configuration that cannot be tested, as far as the files alone show."""

    def validate_machine(self, settings: Settings, topology: Topology, /) -> None:
        """Refuse a run for which the container engine and its images, or the servers, are not ready."""

    def make_stack(
        self, settings: Settings, files: Configuration, run: str, reports: Path, say: Callable[[str], None], /
    ) -> ManagedStack:
        """Create the stack without starting it. ``say`` receives progress messages."""

    def measure_machine(self) -> MachineSize | None:
        """Return the size of the machine that would carry parallel stacks, if it is known."""

    def describe_machine(self) -> str:
        """Return the header line that says where the stack runs, or an empty string."""

    def warn_if_busy(self, settings: Settings, say: Callable[[str], None], /) -> None:
        """Warn if other work leaves too little CPU time for a stack."""

    def apply_settings(self, deployment: Deployment, settings: Settings, /) -> Deployment:
        """Return the deployment for ``describe``, with what the back end assumes about it and replaces in it."""

    def list_assumptions(self, files: Configuration, settings: Settings, /) -> list[Difference]:
        """Return what the back end supplies, translates or lacks for these files."""

    def describe_brokers(self, settings: Settings, topology: Topology, /) -> Iterable[str]:
        """Return sentences on what stands in for the brokers of a configuration folder."""
