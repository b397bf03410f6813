"""What a scenario needs from a stack. Only servers have a ``Guard``, and only a copy is ``Disposable``."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Protocol, TypeVar

from pytest_rmqha.base.clock import RemoteClock
from pytest_rmqha.base.text.location import Diagnosis, Location
from pytest_rmqha.base.timeline import Timeline
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.errors import HarnessError
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.model.protocols import ArpCache, BrokerApi, ClientWire, ServiceManager
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.model.topology import Services, Topology
from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.stack.client_link import ClientLink
from pytest_rmqha.stack.cluster import Cluster
from pytest_rmqha.stack.links import Links
from pytest_rmqha.stack.member import ClientHost
from pytest_rmqha.stack.node import Node
from pytest_rmqha.stack.steady import SteadyState
from pytest_rmqha.stack.vip import Vip

T = TypeVar("T")


class Guard(Protocol):
    """Protects a stack that is not disposable. Its checks raise a HarnessError if it is unsafe to go on."""

    @property
    def manager(self) -> ServiceManager: ...
    def before_fault(self, fault: Fault, active: Sequence[Fault]) -> None: ...
    def after_heal(self) -> None: ...
    def after_scenario(self) -> None: ...
    def explain_refusal(self, fault: Fault) -> str:
        """Return why the fault would be withheld now, or ""."""


class Disposable(Protocol):
    """What a scenario can do only to a stack that is thrown away afterwards."""

    def open_arp_cache(self) -> ArpCache: ...
    def open_client_link(self, client: str = ..., /) -> ClientLink: ...
    def copy_policies(self, source: str, target: str, /, *, asked_by: str = ...) -> None: ...


class LeasedStack(Protocol):
    """The part of the stack that a scenario uses on any back end. The lease itself uses a ``ManagedStack``."""

    cluster: Cluster
    balancers: tuple[Balancer, ...]
    vip: Vip | None
    other_vips: tuple[Vip, ...]
    links: Links | None
    steady: SteadyState
    timeline: Timeline
    needs_rebuild: bool
    """Whether the stack is unhealthy and needs a rebuild."""
    topology: Topology
    config_files: Mapping[str, Sequence[ConfigFile]]
    deleted_queues: set[tuple[str, str]]

    @property
    def guard(self) -> Guard | None:
        """Return the guard, or None if the stack is disposable."""

    @property
    def disposable(self) -> Disposable | None: ...
    @property
    def configuration(self) -> Configuration: ...
    @property
    def services(self) -> Services: ...
    @property
    def client(self) -> ClientHost: ...
    @property
    def clock(self) -> RemoteClock: ...
    @property
    def entry_proxies(self) -> tuple[Balancer, ...]: ...
    @property
    def series(self) -> Series:
        """Return the RabbitMQ release series."""

    @property
    def wire(self) -> ClientWire | None:
        """Return the connection to the load client, or None if the stack never became healthy."""

    @property
    def front(self) -> str:
        """Return the addresses of the entry point, separated by commas."""

    @property
    def load_password(self) -> str: ...
    def entry_api(self) -> BrokerApi: ...
    def suspects(self, symptoms: Iterable[str]) -> list[Location]: ...
    def diagnose(self, symptoms: Iterable[str], hosts: Iterable[str] = (), since: float = 0.0) -> Diagnosis: ...
    def note_changes(self, since: float, vhost: str) -> None: ...


def require_disposable(disposable: T | None) -> T:
    """Return a stack's ``disposable`` part, or raise HarnessError if it has none."""
    if disposable is None:
        raise HarnessError("servers are never rebuilt, reconfigured or upgraded, so no further scenario can run")
    return disposable


def list_host_names(nodes: Iterable[Node], proxies: Iterable[Balancer], vip: Vip | None) -> set[str]:
    names = {vip.address} if vip else set()
    for node in nodes:
        names |= {node.service, node.hostname, node.name.partition("@")[2], node.address}
    for proxy in proxies:
        names |= {str(proxy), proxy.address}
    return names
