"""Composes a run's hosts and its Compose project from a deployment.

``network/hosts`` explains hosts, the switch and the uplink. A ``body`` is one service's mapping in the project.
"""

from __future__ import annotations

import copy
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from pytest_rmqha.backends.clients.haproxy import STATS_FILE
from pytest_rmqha.backends.containers.docker.engine import Engine
from pytest_rmqha.backends.containers.members import project, restart_loop
from pytest_rmqha.backends.containers.members.disks import mount_disks
from pytest_rmqha.backends.containers.members.loop_disks import LoopDisks
from pytest_rmqha.backends.containers.network.addresses import LinkAddress, allocate, list_names, render_hosts_file
from pytest_rmqha.backends.containers.network.hosts import ROUTE_TO_LOOPBACK, ContainerHosts, Host, Neighbour
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.formats.rabbitmq.distribution import read_port_variable
from pytest_rmqha.importers.compose.container_settings import PLACEHOLDER_ADDRESS
from pytest_rmqha.model.topology import HAPROXY, BalancerSpec, BrokerSpec, HostSpec, Topology
from pytest_rmqha.stack.node import EPMD

KEEPALIVED_NEEDS = ("NET_ADMIN", "NET_RAW", "NET_BROADCAST")


@dataclass
class Composition:
    """The plan of a run's containers: their addresses, their hosts and the Compose project."""

    engine: Engine
    configuration: Configuration
    source: Mapping[str, Any]  # the user's Compose project
    images: Mapping[str, str]  # by role
    variables: Mapping[str, str]  # added to every broker's environment
    service_images: dict[str, str] = field(default_factory=dict)  # of services that were built or upgraded
    open_files: Mapping[str, int] = field(default_factory=dict)  # the limit of each role
    refused_ulimits: Mapping[str, Collection[str]] = field(default_factory=dict)  # by service, those not granted
    replaces_brokers: bool = False  # if so, their data must outlive their containers
    disks: LoopDisks | None = None  # set once they exist
    hides_image_settings: bool = False  # whether an empty conf.d covers that of the broker's image

    def __post_init__(self) -> None:
        topology = self.topology
        other_services = project.list_other_services(self.source, topology)
        without_address = [name for name, address in other_services.items() if not address]
        taken = [*self.configuration.other_vips, *other_services.values()]
        self.addresses = allocate(topology, taken, without_address)
        # The address of each service that is not a member. These stay on a Docker network, the uplink.
        self.on_uplink = {**other_services, **self.addresses.others}
        self.names = list_names(topology, self.configuration.node_names)

        hosts = [self._plan_host(spec) for spec in topology.hosts]
        hosts.append(self._plan_client_host())
        switch_addresses = [self.addresses.switch, topology.gateway]
        switch_addresses += [link.address for link in self.addresses.links]
        self.hosts = ContainerHosts(self.engine, self.images["client"], topology, hosts, switch_addresses)

        self.placed: list[str] = []  # the services that run on a host or on the switch
        self.all_addresses = [*switch_addresses, *taken, *topology.entry_addresses]
        for host in hosts:
            self.placed.extend(host.services)
            self.all_addresses.append(host.spec.address)
        if topology.links:
            self.placed.append(project.TOXIPROXY)

    @property
    def topology(self) -> Topology:
        return self.configuration.topology

    def image_of(self, service: str) -> str:
        is_broker = any(broker.service == service for broker in self.topology.brokers)
        return self.service_images.get(service) or self.images["broker" if is_broker else "balancer"]

    def get_ports(self, link: LinkAddress) -> dict[str, int]:
        """Return the ports that a link forwards, by the names of their proxies."""
        return {"epmd": EPMD, "dist": self.configuration.distribution_ports[link.target]}

    def has_start_script(self, broker: str) -> bool:
        """Return whether a deployment starts this broker through a script of its own."""
        if not self.configuration.deployment.allows_start_scripts:
            return False
        image = self.engine.image_config(self.image_of(broker))
        return restart_loop.is_start_script(self.source["services"][broker], image)

    def render(self) -> project.Document:
        """Return the Compose project of the run."""
        document = copy.deepcopy(dict(self.source))
        for broker in self.topology.brokers:
            self._set_image_and_limit(document, broker.service, "broker")
            self._complete_broker(document, broker.service)
        if self.disks is not None:
            mount_disks(document, self.disks)
        for balancer in self.topology.balancers:
            self._set_image_and_limit(document, balancer.service, "balancer")
            if self.configuration.deployment.compose_file is None:
                self._complete_proxy(document["services"][balancer.service], balancer.program)

        project.limit_processes(document)
        project.add_harness(document, self.images, with_links=bool(self.topology.links))
        self._replace_network(document)
        project.label(document, self.engine.helper_labels)
        return document

    def _set_image_and_limit(self, document: project.Document, service: str, role: str) -> None:
        body = document["services"][service]
        body["image"] = self.image_of(service)
        body.pop("platform", None)  # the image was pulled or built for the engine's
        if self.open_files:
            limit = self.open_files[role]
            refused = self.refused_ulimits.get(service, ())
            stated_limits = {name: value for name, value in (body.get("ulimits") or {}).items() if name not in refused}
            body["ulimits"] = {"nofile": {"soft": limit, "hard": limit}, **stated_limits}

    def get_open_files(self, balancer: BalancerSpec) -> int | None:
        """Return the hard limit of open files in a balancer's container, or None if the engine is yet to be asked."""
        if balancer.nofile is not None and "nofile" not in self.refused_ulimits.get(balancer.service, ()):
            return balancer.nofile[1]
        return self.open_files.get("balancer")

    def _replace_network(self, document: project.Document) -> None:
        """Move the members from the user's network to their hosts, and the other services to the uplink."""
        project.place_on_hosts(document, self.placed, self.hosts.network_mode)
        if document.get("networks"):
            document["networks"].pop(self.topology.network, None)
        if self.on_uplink:
            project.attach_to_uplink(document, self.topology.network, self.hosts.uplink, self.on_uplink, self.names)

    def _complete_broker(self, document: project.Document, service: str) -> None:
        body = document["services"][service]
        deployment = self.configuration.deployment
        body["environment"] = {**(body.get("environment") or {}), **self.variables}
        body["environment"] |= project.UNBOUND_SCHEDULERS
        # The default is NODE_PORT + 20000 (rabbit_env.erl), and a script may set NODE_PORT without our knowledge.
        body["environment"]["RABBITMQ_DIST_PORT"] = str(read_port_variable(self.configuration.members[service]))
        needs_log_file = deployment.allows_start_scripts and project.reads_log_file(deployment.services[service])
        if not needs_log_file:
            body["environment"] |= project.LOG_TO_CONSOLE
        if self.replaces_brokers:
            project.add_data_volume(document, service)
        self._adapt_to_image(document, service)

    def _adapt_to_image(self, document: project.Document, service: str) -> None:
        """Wrap a foreign broker image in the restart loop that ours has built in, and hide its settings if asked to."""
        body = document["services"][service]
        definition = self.configuration.deployment.services[service]
        image = self.engine.image_config(body["image"])
        if restart_loop.OWN_ENTRYPOINT in (image.get("Entrypoint") or ()):
            body.pop("user", None)  # our entrypoint needs root, and drops its privileges itself
            return

        restarts = definition.restart != "no"
        script = restart_loop.render_script(restarts=restarts, has_start_script=self.has_start_script(service))
        body["entrypoint"] = restart_loop.wrap_entrypoint(body, image, script)
        if self.hides_image_settings and definition.build is None:  # a Dockerfile may add the user's own settings
            project.hide_image_settings(document, service)

    def _complete_proxy(self, body: dict[str, Any], program: str) -> None:
        """Let a proxy hold the VIP, and make HAProxy also load the run's statistics page."""
        if self.topology.vip:
            body["cap_add"] = list(KEEPALIVED_NEEDS)
        command = body.get("command") or project.escape(self.engine.image_config(body["image"]).get("Cmd"))
        # The shipped image has no command. It takes the same option from /etc/default/haproxy.
        if program == HAPROXY and command:
            body["command"] = [*command, "-f", STATS_FILE]

    def _plan_host(self, spec: HostSpec) -> Host:
        """Return the host with the members that share its address."""
        members = [member for member in self.topology.members if member.address == spec.address]
        services = tuple(member.service for member in members)

        names = [*self.names, *self._list_uplink_names()]
        for member in members:
            names += [(name, address) for name, address in member.hosts if address != PLACEHOLDER_ADDRESS]
        names += self.configuration.site.names.items()
        distinct_names = tuple(dict.fromkeys(names))

        loopback_ports: dict[int, str] = {}
        for service in services:
            loopback_ports |= self.configuration.site.loopback_ports.get(service, {})
        if loopback_ports:
            spec = replace(spec, sysctls=(*spec.sysctls, ROUTE_TO_LOOPBACK))

        return Host(
            spec=spec,
            services=services,
            hosts_file=render_hosts_file(spec.hosts_file, distinct_names),
            redirects=self._plan_redirects(services),
            replaced_nameservers=self._list_absent_nameservers(services),
            loopback_ports=loopback_ports,
            neighbour=self._plan_neighbour(members),
        )

    def _plan_neighbour(self, members: Sequence[BrokerSpec | BalancerSpec]) -> Neighbour | None:
        """Let the switch answer the pings of a server's checks, in place of everything outside the stack."""
        if not any(isinstance(member, BalancerSpec) and member.server is not None for member in members):
            return None
        own_addresses = [host.address for host in self.topology.hosts]
        own_addresses += [*self.topology.entry_addresses, *self.configuration.other_vips]
        return Neighbour(self.addresses.switch, excluded=tuple(dict.fromkeys(own_addresses)))

    def _plan_client_host(self) -> Host:
        spec = HostSpec(project.CLIENT, self.addresses.client)
        names = (*self.names, (spec.name, spec.address))
        return Host(spec, (project.CLIENT,), render_hosts_file("", names))

    def _plan_redirects(self, services: tuple[str, ...]) -> dict[tuple[str, int], str]:
        """Map the distribution ports of other brokers to the link proxies through which these services reach them."""
        redirects = {}
        for link in self.addresses.links:
            if link.source in services:
                for port in self.get_ports(link).values():
                    redirects[link.upstream, port] = link.address
        return redirects

    def _list_absent_nameservers(self, services: tuple[str, ...]) -> tuple[tuple[str, int], ...]:
        """Return the name servers that these services ask, but that are no part of the stack."""
        absent = []
        for service in services:
            for address, port in self.configuration.site.nameservers.get(service, ()):
                if address not in self.on_uplink.values():
                    absent.append((address, port))
        return tuple(dict.fromkeys(absent))

    def _list_uplink_names(self) -> list[tuple[str, str]]:
        """Return (name, address) for each name under which Docker would resolve a service on the uplink."""
        names = []
        for service, address in self.on_uplink.items():
            body = self.source["services"][service]
            attachment = body["networks"][self.topology.network] or {}
            aliases = attachment.get("aliases") or ()
            names += [(name, address) for name in (service, body.get("container_name"), *aliases) if name]
        return names
