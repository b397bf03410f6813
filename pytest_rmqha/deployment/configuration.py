"""The configuration of a run. It is read once, so later edits affect only the next run."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path

from pytest_rmqha.base.derived import derived_once
from pytest_rmqha.deployment.copy.site_settings import SiteSettings, describe_statistics, read_site_settings
from pytest_rmqha.deployment.deployment import Deployment, Service
from pytest_rmqha.deployment.facts.broker_routes import list_proxy_routes
from pytest_rmqha.deployment.facts.endpoints import (
    EntryPort,
    find_servers_on,
    find_services,
    find_unchecked_management_servers,
    find_unrelated_servers,
    format_header_lines,
    list_entry_ports,
)
from pytest_rmqha.deployment.facts.local_proxies import describe_local_proxies
from pytest_rmqha.deployment.files.folder import load_members
from pytest_rmqha.deployment.origin import (
    defer_export,
    describe_omitted_files,
    describe_origins,
    describe_untested_files,
    find_imported_definitions,
    is_user_supplied,
    read_topology_to_import,
)
from pytest_rmqha.formats.config_file import ConfigFile, Export, MemberFiles
from pytest_rmqha.formats.definitions.definitions import read_definitions
from pytest_rmqha.formats.definitions.leftovers import NO_LEFTOVERS, Leftovers
from pytest_rmqha.formats.haproxy.checks.logins import MEMBER_USER, CheckLogin, find_login
from pytest_rmqha.formats.keepalived.election import compute_election_times, find_delayed_preemptions
from pytest_rmqha.formats.keepalived.rise_time import read_rise_time
from pytest_rmqha.formats.keepalived.vrrp import Vrrp, find_other_vips, read_balancers
from pytest_rmqha.formats.rabbitmq.broker_environment import resolve_node_names
from pytest_rmqha.formats.rabbitmq.broker_settings import read_settings
from pytest_rmqha.formats.rabbitmq.distribution import find_distribution_port
from pytest_rmqha.formats.rabbitmq.listeners import amqp_ports, management_ports, plugin_ports
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.preemption import DelayedPreemption
from pytest_rmqha.model.topology import HAPROXY, Services, Topology

Files = Mapping[str, Sequence[ConfigFile]]


def read_layers(deployment: Deployment, folders: Sequence[Path]) -> Deployment:
    """Return the deployment with the files of these folders. Raise UserInputError if a file is unreadable."""
    own = deployment.own_folder
    members = load_members(deployment.topology, folders, own)
    brokers = {broker.service: members[broker.service] for broker in deployment.topology.brokers}
    if own is not None:
        brokers = defer_export(brokers, own)
    imported = read_topology_to_import(folders, own, list(brokers.values()))
    services = {name: Service(files=tuple(files)) for name, files in (members | brokers).items()}
    return replace(deployment, services=services, imported=imported, layers=tuple(folders))


NAMED_SECTIONS = {"vhosts": "vhost", "users": "user", "queues": "queue", "exchanges": "exchange", "policies": "policy"}


@dataclass(frozen=True)
class Configuration:
    """A deployment with the files of all its members, by service, brokers first.

    Each member keeps what the parsers have read from its files, so no question parses them again.
    """

    deployment: Deployment
    topology: Topology
    members: Files

    @staticmethod
    @derived_once
    def of_deployment(deployment: Deployment) -> Configuration:
        """Return the one configuration of this deployment."""
        members = {}
        for member in deployment.topology.members:
            members[member.service] = MemberFiles(
                deployment.services[member.service].files,
                host=member.hostname.partition(".")[0],
                address=member.address,
                environment={"HOSTNAME": member.hostname, **dict(member.environment)},
                is_broker=member in deployment.topology.brokers,
                unread_settings=deployment.unread_settings.get(member.service, ""),
            )
        return Configuration(deployment, deployment.topology, members)

    def with_folder(self, folder: Path) -> Configuration:
        """Return this configuration with a variant folder layered on top."""
        return Configuration.of_deployment(read_layers(self.deployment, [*self.deployment.layers, folder]))

    def with_full_paths(self) -> Configuration:
        """Return it as the second of two folders. Relative paths would seem to lead into the first."""
        services = {}
        for name, service in self.deployment.services.items():
            services[name] = replace(service, files=tuple(file.with_full_path() for file in service.files))
        imported = self.imported.with_full_path() if self.imported else None
        return Configuration.of_deployment(replace(self.deployment, services=services, imported=imported))

    @property
    def own(self) -> Path | None:
        return self.deployment.own_folder

    def is_own(self, file: ConfigFile) -> bool:
        """Return whether the file is the user's, and neither generated nor the reference's."""
        return self.own is not None and is_user_supplied(file, self.own)

    @property
    def imported(self) -> ConfigFile | None:
        return self.deployment.imported

    @property
    def brokers(self) -> Files:
        return {broker.service: self.members[broker.service] for broker in self.topology.brokers}

    @property
    def balancers(self) -> Files:
        """Return the files of the balancers that run HAProxy."""
        services = [balancer.service for balancer in self.topology.balancers if balancer.program == HAPROXY]
        return {service: self.members[service] for service in services}

    @cached_property
    def other_vips(self) -> tuple[str, ...]:
        """Return the addresses that keepalived manages besides the VIP."""
        hosts = {balancer.service: balancer.hostname for balancer in self.topology.balancers}
        return find_other_vips(self.topology.vip or "", self.balancers, hosts)

    @property
    def definitions(self) -> list[ConfigFile]:
        """Return each definitions file that reaches the cluster, in import order."""
        by_place = {}
        for broker in self.brokers.values():
            for file in find_imported_definitions(broker):
                by_place[file.where(0)] = file  # one file of resources can hold several
        files = list(by_place.values())
        if self.imported is not None:
            files.append(self.imported)
        return files

    @property
    def unread_definitions(self) -> str:
        """Return what may set policies or declare queues besides ``definitions``, or an empty string."""
        deployment = self.deployment
        if deployment.skipped_setup:
            return f"the effect of {format_list(deployment.skipped_setup)}"
        if self.definitions:
            return ""
        if deployment.software.is_package:
            return "an export of the servers' definitions"
        for line in deployment.setup_commands:
            if "import_definitions" in line.text:
                return f"what {line.file.name} imports"
        return next(filter(None, deployment.unread_settings.values()), "")

    @cached_property
    def queue_count(self) -> int:
        """Return the number of distinct queues in the definitions."""
        queues = set()
        for file in self.definitions:
            for queue in read_definitions(file).get("queues", ()):
                queues.add((str(queue.get("vhost")), str(queue.get("name"))))
        return len(queues)

    @property
    def names(self) -> set[tuple[str, str]]:
        """Return the kind and the name of each object in the definitions, such as ("vhost", "orders")."""
        names = set()
        for file in self.definitions:
            definitions = read_definitions(file)
            for section, kind in NAMED_SECTIONS.items():
                names |= {(kind, str(entry.get("name"))) for entry in definitions.get(section, ())}
        return names

    @cached_property
    def undeclared_member_login(self) -> CheckLogin | None:
        """Return the login of HAProxy's membership check, unless the definitions create its user."""
        login = find_login(self.balancers.values(), MEMBER_USER)
        if login is None or ("user", login.user) in self.names:
            return None
        return login

    @property
    def export(self) -> ConfigFile | None:
        """Return the user's definitions if none of the user's settings loads them."""
        for file in self.definitions:
            if isinstance(file, Export):
                return file
        return None

    def find_leftovers(self, file: ConfigFile, version: str) -> Leftovers:
        """Return what a copy leaves out of these definitions. A file that brokers load at boot stays as it is."""
        if file not in (self.imported, self.export):
            return NO_LEFTOVERS
        queues = [queue for source in self.definitions for queue in read_definitions(source).get("queues", ())]
        return Leftovers.refused_by(version, map(read_settings, self.brokers.values()), queues)

    @cached_property
    def services(self) -> Services:
        """Return the AMQP and management endpoints. Raise UserInputError if the test clients cannot use them."""
        return self.find_services(greets_ports=False)

    def find_services(self, *, greets_ports: bool) -> Services:
        """Return ``services``. With ``greets_ports``, its ``others`` omit the ports of the brokers' plugins."""
        routes = list_proxy_routes(self.topology, self.members) if greets_ports else ()
        return find_services(
            self.brokers,
            self.balancers,
            vip=self.topology.vip,
            environments=self._environments,
            other_vips=self._floating_other_vips,
            entry_port=self.topology.entry_port,
            greeted_binds={source.route.where for source in routes if source.kind},
        )

    @property
    def entry_ports(self) -> list[EntryPort]:
        """Return the ports on which HAProxy forwards AMQP for the test clients."""
        vip = self.topology.vip
        return list_entry_ports(self.brokers, self.balancers, vip, self._environments, self._floating_other_vips)

    @property
    def _environments(self) -> dict[str, dict[str, str]]:
        return {member.service: dict(member.environment) for member in self.topology.members}

    @property
    def _floating_other_vips(self) -> set[str]:
        return set(self.other_vips) - {balancer.address for balancer in self.topology.balancers}

    @cached_property
    def site(self) -> SiteSettings:
        return read_site_settings(self.topology, self.members, self.other_vips)

    @cached_property
    def rise_time(self) -> float:
        """The longest time, in seconds, that keepalived's timers keep a recovered balancer from taking a VIP."""
        return max(map(read_rise_time, self.balancers.values()), default=0.0)

    def election_times(self, vip: str) -> dict[str, float]:
        """Return by balancer the seconds for which it may still take this VIP, once it has become ready."""
        return compute_election_times(self._read_vrrp(), vip)

    def delayed_preemptions(self, vip: str) -> dict[str, DelayedPreemption]:
        """Return the balancers that take this VIP back after a ``preempt_delay``."""
        return find_delayed_preemptions(self._read_vrrp(), vip)

    def _read_vrrp(self) -> Mapping[str, Vrrp]:
        hosts = {balancer.service: balancer.hostname for balancer in self.topology.balancers}
        return read_balancers(self.balancers, hosts)

    def servers_elsewhere(self, balancer: str) -> frozenset[str]:
        """Return "backend/server" for a balancer's HAProxy servers whose state says nothing about a broker."""
        hosts: set[str] = set()
        for broker in self.topology.brokers:
            hosts.update((broker.service, broker.hostname, broker.address))
        broker_files = self.brokers.values()
        ports = {*amqp_ports(broker_files), *management_ports(broker_files)}
        environment = dict(self.topology.member(balancer).environment)
        files = self.members[balancer]
        unrelated = find_unrelated_servers(files, environment, hosts, ports, plugin_ports(broker_files))
        unrelated |= find_servers_on(files, environment, self.deployment.absent_names.get(balancer, ()))
        return unrelated | find_unchecked_management_servers(files, environment, management_ports(broker_files))

    @cached_property
    def node_names(self) -> Mapping[str, str]:
        return resolve_node_names(self.topology, self.members)

    @cached_property
    def distribution_ports(self) -> Mapping[str, int]:
        return {broker: find_distribution_port(files) for broker, files in self.brokers.items()}

    def origin(self, *, greets_ports: bool = False) -> list[str]:
        """Return the header lines: where each file comes from, non-default endpoints, and how the test differs."""
        if self.own is None:
            return []
        services = self.find_services(greets_ports=greets_ports)
        statistics = describe_statistics(self.brokers.values())
        if not self.deployment.uses_reference_files:
            entry = "the VIP" if self.topology.vip else "the proxy"
            endpoints = format_header_lines(services, entry) if self.topology.balancers else []
            return [*endpoints, *statistics]

        members = dict(self.members)
        if self.imported is not None and is_user_supplied(self.imported, self.own):
            members["cluster"] = [self.imported]
        lines = describe_origins(self.own, members)
        lines += describe_omitted_files(self.deployment.layers, self.own, self.brokers)
        if self.export is not None:
            lines.append(f"{self.export.name} is imported after the cluster has formed: none of your settings loads it")
        if self.topology.vip:
            lines += format_header_lines(services)
        lines += describe_local_proxies(self.topology, self.members)
        lines += describe_untested_files(self.own, self.topology)
        return [*lines, *statistics]
