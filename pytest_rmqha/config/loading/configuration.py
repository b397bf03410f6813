"""The configuration of a run. It is read once, so later edits affect only the next run."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

from pytest_rmqha.config.keepalived.vrrp import find_other_vips
from pytest_rmqha.config.loading.endpoints import find_services, find_unrelated_servers, format_header_lines
from pytest_rmqha.config.loading.folder import load_members
from pytest_rmqha.config.loading.origin import (
    defer_export,
    describe_omitted_files,
    describe_origins,
    describe_untested_files,
    find_imported_definitions,
    is_user_supplied,
    read_topology_to_import,
)
from pytest_rmqha.config.loading.site_settings import SiteSettings, read_site_settings
from pytest_rmqha.config.rabbitmq.broker_environment import resolve_node_names
from pytest_rmqha.config.rabbitmq.definitions import read_definitions
from pytest_rmqha.config.rabbitmq.listeners import amqp_ports, management_ports, plugin_ports
from pytest_rmqha.config.source.config_file import ConfigFile, Export, MemberFiles
from pytest_rmqha.config.source.deployment import Deployment
from pytest_rmqha.topology import HAPROXY, Services, Topology

Files = Mapping[str, list[ConfigFile]]


@dataclass(frozen=True)
class Configuration:
    """The files of all members, by service, brokers first.

    ``folders`` are the layers that were read; a later one wins. ``own`` is the user's folder, or None for the
    reference. ``imported`` holds the definitions to import once the cluster has formed. A ``deployment`` has no layers.
    """

    topology: Topology
    folders: tuple[Path, ...]
    own: Path | None
    members: Files
    imported: ConfigFile | None
    deployment: Deployment | None = None

    @classmethod
    def of_deployment(cls, deployment: Deployment) -> Configuration:
        members: dict[str, list[ConfigFile]] = {}
        for member in deployment.topology.members:
            files, known = deployment.services[member.service].files, dict(member.environment)
            host = member.hostname.partition(".")[0]
            variables, is_broker = {"HOSTNAME": member.hostname, **known}, member in deployment.topology.brokers
            members[member.service] = MemberFiles(files, host, member.address, variables, is_broker=is_broker)
        return cls(deployment.topology, (), deployment.folder, members, deployment.imported, deployment)

    @classmethod
    def read(cls, topology: Topology, folders: Sequence[Path], own: Path | None) -> Configuration:
        """Read the folders. Raise UserInputError if a file is unreadable."""
        members = load_members(topology, folders, own)
        brokers = [members[broker.service] for broker in topology.brokers]
        if own is not None:
            defer_export(brokers, own)
        return cls(topology, tuple(folders), own, members, read_topology_to_import(folders, own, brokers))

    def with_folder(self, folder: Path) -> Configuration:
        """Return this configuration with a variant folder layered on top."""
        return Configuration.read(self.topology, [*self.folders, folder], self.own)

    @property
    def brokers(self) -> Files:
        return {broker.service: self.members[broker.service] for broker in self.topology.brokers}

    @property
    def balancers(self) -> Files:
        """Return the files of the balancers that run HAProxy."""
        return {b.service: self.members[b.service] for b in self.topology.balancers if b.program == HAPROXY}

    @property
    def needs_cookie(self) -> bool:
        return self.deployment is None or self.deployment.needs_cookie

    @cached_property
    def other_vips(self) -> tuple[str, ...]:
        """Return the addresses that keepalived manages besides the VIP."""
        hosts = {balancer.service: balancer.hostname for balancer in self.topology.balancers}
        return find_other_vips(self.topology.vip or "", self.balancers, hosts)

    @property
    def definitions(self) -> list[ConfigFile]:
        """Return each definitions file that reaches the cluster, in import order."""
        files = {file.origin: file for broker in self.brokers.values() for file in find_imported_definitions(broker)}
        return [*files.values(), *([self.imported] if self.imported is not None else [])]

    @cached_property
    def queue_count(self) -> int:
        queues = (queue for file in self.definitions for queue in read_definitions(file).get("queues", ()))
        return len({(str(queue.get("vhost")), str(queue.get("name"))) for queue in queues})

    @property
    def export(self) -> ConfigFile | None:
        return next((file for file in self.definitions if isinstance(file, Export)), None)

    @cached_property
    def services(self) -> Services:
        """Return the AMQP and management endpoints. Raise UserInputError if the test clients cannot use them."""
        environments = {b.service: dict(b.environment) for b in self.topology.members}
        topology = self.topology
        moved = {*self.other_vips} - {balancer.address for balancer in topology.balancers}
        return find_services(
            self.brokers, self.balancers, topology.vip, environments, moved, entry_port=topology.entry_port
        )

    @cached_property
    def site(self) -> SiteSettings:
        return read_site_settings(self.topology, self.members, self.other_vips)

    def servers_elsewhere(self, balancer: str) -> frozenset[str]:
        """Return "backend/server" for a balancer's HAProxy servers that do not stand for a broker."""
        brokers = self.topology.brokers
        hosts = {name for b in brokers for name in (b.service, b.hostname, b.address)}
        ports = {*amqp_ports(self.brokers.values()), *management_ports(self.brokers.values())}
        environment = dict(self.topology.member(balancer).environment)
        others = plugin_ports(self.brokers.values())
        return find_unrelated_servers(self.members[balancer], environment, hosts, ports, others)

    @cached_property
    def node_names(self) -> Mapping[str, str]:
        return resolve_node_names(self.topology, self.members)

    def origin(self) -> list[str]:
        """Return the header lines: where each file comes from, non-default endpoints, and what is not tested."""
        if self.own is None:
            return []
        if self.deployment is not None:
            at = "the VIP" if self.topology.vip else "the proxy"
            return format_header_lines(self.services, at) if self.topology.balancers else []
        members = dict(self.members)
        if self.imported is not None and is_user_supplied(self.imported, self.own):
            members["cluster"] = [self.imported]
        lines = describe_origins(self.own, members)
        lines += describe_omitted_files(self.folders, self.own, self.brokers)
        if self.export is not None:
            lines.append(f"{self.export.name} is imported after the cluster has formed: none of your settings loads it")
        endpoints = format_header_lines(self.services) if self.topology.vip else []
        return [*lines, *endpoints, *describe_untested_files(self.own, self.topology)]
