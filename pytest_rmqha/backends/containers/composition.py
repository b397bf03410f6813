"""Composes a run's hosts and its Compose project from a topology file or a deployment."""

from __future__ import annotations

import copy
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from pytest_rmqha.adapters.haproxy import STATS_FILE
from pytest_rmqha.backends.containers import project, restart_loop
from pytest_rmqha.backends.containers.adapters.disks import LoopDisks
from pytest_rmqha.backends.containers.adapters.engine import Engine
from pytest_rmqha.backends.containers.adapters.hosts import ContainerHosts, Host
from pytest_rmqha.backends.containers.addresses import DISTRIBUTION_PORTS, allocate, list_names, render_hosts_file
from pytest_rmqha.backends.containers.disks import mount_disks
from pytest_rmqha.config.compose.container_settings import PLACEHOLDER_ADDRESS
from pytest_rmqha.config.loading.configuration import Configuration
from pytest_rmqha.topology import HAPROXY, HostSpec, Topology

KEEPALIVED_NEEDS = ("NET_ADMIN", "NET_RAW", "NET_BROADCAST")


@dataclass
class Composition:
    """The plan of a run's containers. ``source`` is the user's project, and ``images`` are keyed by role.

    ``service_images`` replace the image of single services: those that were built, and upgraded brokers. ``disks``
    is set once they exist.
    """

    engine: Engine
    configuration: Configuration
    source: Mapping[str, Any]
    images: Mapping[str, str]
    variables: Mapping[str, str]
    service_images: dict[str, str] = field(default_factory=dict)
    open_files: Mapping[str, int] = field(default_factory=dict)
    replaces_brokers: bool = False
    disks: LoopDisks | None = None
    hides_image_settings: bool = False

    def __post_init__(self) -> None:
        topology = self.topology
        stated = project.list_other_services(self.source, topology)
        taken = [*self.configuration.other_vips, *stated.values()]
        self.addresses = allocate(topology, taken, (name for name, address in stated.items() if not address))
        self.on_uplink = {**stated, **self.addresses.others}
        self.names = list_names(topology, self.configuration.node_names)
        hosts = [self._plan_host(spec) for spec in topology.hosts]
        client = HostSpec(project.CLIENT, self.addresses.client)
        hosts.append(
            Host(client, (project.CLIENT,), render_hosts_file("", (*self.names, (client.name, client.address))))
        )
        switch = [self.addresses.switch, topology.gateway, *(link.address for link in self.addresses.links)]
        self.hosts = ContainerHosts(self.engine, self.images["client"], topology, hosts, switch)
        self.placed = [*(name for host in hosts for name in host.services), *[project.TOXIPROXY] * bool(topology.links)]
        self.all_addresses = [*switch, *taken, *topology.entry_addresses, *(host.spec.address for host in hosts)]

    @property
    def topology(self) -> Topology:
        return self.configuration.topology

    def image_of(self, service: str) -> str:
        is_broker = any(broker.service == service for broker in self.topology.brokers)
        return self.service_images.get(service) or self.images["broker" if is_broker else "balancer"]

    def has_start_script(self, broker: str) -> bool:
        """Return whether a deployment starts this broker through a script of its own."""
        if self.configuration.deployment is None:
            return False
        image = self.engine.image_config(self.image_of(broker))
        return restart_loop.is_start_script(self.source["services"][broker], image)

    def render(self) -> project.Document:
        topology, document = self.topology, copy.deepcopy(dict(self.source))
        for role, members in (("broker", topology.brokers), ("balancer", topology.balancers)):
            for member in members:
                body = document["services"][member.service]
                body["image"] = self.image_of(member.service)
                body.pop("platform", None)  # the image was pulled or built for the engine's
                if self.open_files:
                    limit = dict.fromkeys(("soft", "hard"), self.open_files[role])
                    body["ulimits"] = {"nofile": limit, **(body.get("ulimits") or {})}
        for broker in topology.brokers:
            self._complete_broker(document, broker.service)
        if self.disks is not None:
            mount_disks(document, self.disks)
        for balancer in topology.balancers if self.configuration.deployment is not None else ():
            self._complete_proxy(document["services"][balancer.service], balancer.program)
        project.limit_processes(document)
        project.add_harness(document, self.images, with_links=bool(topology.links))
        project.place_on_hosts(document, self.placed, self.hosts.network_mode)
        (document.get("networks") or {}).pop(topology.network, None)
        if self.on_uplink:
            project.attach_to_uplink(document, topology.network, self.hosts.uplink, self.on_uplink, self.names)
        project.label(document, self.engine.helper_labels)
        return document

    def _complete_broker(self, document: project.Document, service: str) -> None:
        body, deployment = document["services"][service], self.configuration.deployment
        body["environment"] = {**(body.get("environment") or {}), **self.variables}
        if deployment is None or not project.reads_log_file(deployment.services[service]):
            body["environment"] |= project.LOG_TO_CONSOLE
        if self.replaces_brokers:
            project.add_data_volume(document, service)
        image = self.engine.image_config(body["image"])
        if restart_loop.OWN_ENTRYPOINT not in (image.get("Entrypoint") or ()):
            restarts = deployment is None or deployment.services[service].restart != "no"
            script = restart_loop.render_script(restarts=restarts, has_start_script=self.has_start_script(service))
            body["entrypoint"] = restart_loop.wrap_entrypoint(body, image, script)
            if self.hides_image_settings and service not in self._list_built_services():
                project.hide_image_settings(document, service)
        else:
            body.pop("user", None)  # our entrypoint needs root, and drops its privileges itself

    def _list_built_services(self) -> list[str]:
        """Return the services with a Dockerfile, which may copy the user's own settings into the image."""
        deployment = self.configuration.deployment
        services = deployment.services if deployment is not None else {}
        return [name for name, service in services.items() if service.build is not None]

    def _complete_proxy(self, body: dict[str, Any], program: str) -> None:
        if self.topology.vip:
            body["cap_add"] = list(KEEPALIVED_NEEDS)
        command = body.get("command") or project.escape(self.engine.image_config(body["image"]).get("Cmd"))
        if program == HAPROXY and command:  # the shipped image has none, and takes the option from /etc/default/haproxy
            body["command"] = [*command, "-f", STATS_FILE]

    def _plan_host(self, spec: HostSpec) -> Host:
        """Return the host, whose connections to the distribution ports of other brokers lead through the link proxies."""
        members = [member for member in self.topology.members if member.address == spec.address]
        services = tuple(member.service for member in members)
        stated = [pair for member in members for pair in member.hosts if pair[1] != PLACEHOLDER_ADDRESS]
        site = self.configuration.site
        names = tuple(dict.fromkeys((*self.names, *self._list_uplink_names(), *stated, *site.names.items())))
        asked = (one for service in services for one in site.nameservers.get(service, ()))
        absent = tuple(dict.fromkeys(one for one in asked if one[0] not in self.on_uplink.values()))
        links = [link for link in self.addresses.links if link.source in services]
        redirects = {(link.upstream, port): link.address for link in links for port in DISTRIBUTION_PORTS.values()}
        return Host(spec, services, render_hosts_file(spec.hosts_file, names), redirects, replaced_nameservers=absent)

    def _list_uplink_names(self) -> list[tuple[str, str]]:
        found = []
        for service, address in self.on_uplink.items():
            body = self.source["services"][service]
            aliases = (body["networks"][self.topology.network] or {}).get("aliases") or ()
            found += [(name, address) for name in (service, body.get("container_name"), *aliases) if name]
        return found
