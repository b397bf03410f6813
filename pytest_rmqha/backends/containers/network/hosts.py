"""Creates the hosts of a run, and the network that joins them.

    services -> host --veth pair--> bridge in the switch --uplink (optional)--> this machine

- A *host* is a network namespace that an idle container, its *holder*, keeps alive. The services join it, so the
  host's address outlives them.
- The *switch* is a container with a bridge, which has a *port* for each host. The holders share the switch's process
  namespace, which is how they hand it their end of the veth pair.
- The *uplink* is an internal Docker network, to which only the switch is attached. Without it, no packet has a path to
  the machine.
"""

from __future__ import annotations

import ipaddress
import shlex
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import Any

import docker.errors
from docker.types import IPAMConfig, IPAMPool

from pytest_rmqha.backends.clients.frames import FramedSocket
from pytest_rmqha.backends.clients.run_owner import RUN_LABEL
from pytest_rmqha.backends.containers.docker.engine import HOST_ROLE, ROLE_LABEL, SERVICE, Engine, as_tool_failure
from pytest_rmqha.backends.containers.network.seal import REPORT, Namespace, require_sealed
from pytest_rmqha.base import dialling
from pytest_rmqha.client.helpers.resolver import ADDRESS as RESOLVER
from pytest_rmqha.model.protocols import HostPower, ServiceState
from pytest_rmqha.model.topology import HostSpec, Topology, find_network

SWITCH = "rmqha-switch"
BRIDGE = "br0"
UPLINK = "eth0"
BRIDGE_MAC = "02:00:00:00:00:01"
"""A bridge without a fixed MAC address changes it as ports come and go, which cuts the links between the brokers."""
SUBNET_IN_USE = ("overlap", "is already used")  # in the errors of Docker and of Podman
ADDED_LABEL = "rmqha.added-port"  # marks a host that was added later, and names its port on the switch
ROUTE_TO_LOOPBACK = ("net.ipv4.conf.all.route_localnet", "1")
"""The sysctl that a host with ``loopback_ports`` needs. Without it, the kernel drops the redirected packets."""
KEEP_OTHER_VIPS = ("net.ipv4.conf.all.promote_secondaries", "1")
"""Without this sysctl, removing a VIP also removes the later ones of a network in which the host has no address."""
FIRST_ADDED_PORT = 500
FIRST_PORT_INDEX = 100
"""The interface index of port 0, chosen to differ from any on a host.

If both ends of a veth pair have the same index, the kernel takes up to a second to report the carrier.
"""


@dataclass(frozen=True)
class Neighbour:
    """Answers a host's pings to any address but the ``excluded`` ones. They cross its link, so a cut stops them."""

    address: str
    excluded: tuple[str, ...]


@dataclass(frozen=True)
class Host:
    """The plan of one host."""

    spec: HostSpec
    services: tuple[str, ...]
    hosts_file: str  # the complete text of /etc/hosts
    redirects: Mapping[tuple[str, int], str] = field(default_factory=dict)  # the new address for an (address, port)
    counted_ports: tuple[int, ...] = ()  # attempts to connect to these are counted in the table rmqha_attempts
    replaced_nameservers: tuple[tuple[str, int], ...] = ()  # the host's own resolver answers in their place
    loopback_ports: Mapping[int, str] = field(default_factory=dict)  # the loopback address for clients of each port
    neighbour: Neighbour | None = None

    @property
    def holder(self) -> str:
        """The service name of the container that holds this host's network namespace."""
        return f"rmqha-host-{self.spec.address}"


class ContainerHosts(HostPower):
    """The hosts of one run. ``switch_addresses`` are the gateway's and the link proxies'."""

    def __init__(
        self, engine: Engine, image: str, topology: Topology, hosts: Sequence[Host], switch_addresses: Sequence[str]
    ) -> None:
        self._engine = engine
        self._image = image
        self._topology = topology
        self._hosts = tuple(hosts)
        self._switch_addresses = tuple(switch_addresses)
        self._added: tuple[Host, ...] = ()
        self._subnets = [ipaddress.IPv4Network(subnet) for subnet in (topology.subnet, *topology.other_subnets)]
        self._killed: dict[str, list[str]] = {}  # for each host that is off, the other services that died with it
        self.uplink = f"rmqha-{engine.run}"

    def find(self, service: str) -> Host:
        return next(host for host in self._hosts if service in host.services)

    def network_mode(self, service: str) -> str:
        """Return the Compose ``network_mode`` that puts a service on its host. Any other runs on the switch."""
        for host in (*self._hosts, *self._added):
            if service in host.services:
                return f"container:{self._container_name(host.holder)}"
        return f"container:{self._container_name(SWITCH)}"

    def create_uplink(self, machine_address: str) -> bool:
        """Create the network through which the machine reaches the hosts. Return False if its subnet is in use."""
        pool = IPAMPool(subnet=self._topology.subnet, gateway=machine_address)
        with as_tool_failure("could not create the run's network"):
            try:
                self._engine.client.networks.create(
                    self.uplink,
                    driver="bridge",
                    internal=True,
                    ipam=IPAMConfig(pool_configs=[pool]),
                    labels=dict(self._engine.helper_labels),
                )
            except docker.errors.APIError as error:
                # A network that another run is creating at this moment has its subnet, but is not listed yet.
                is_in_use = any(sign in str(error) for sign in SUBNET_IN_USE)
                if not is_in_use and not self._engine.clashing_networks(self._topology.subnet):
                    raise
                return False
        return True

    def has_uplink(self) -> bool:
        return bool(self._engine.container(SWITCH).attrs["HostConfig"]["NetworkMode"] != "none")

    def start(self, *, with_uplink: bool) -> None:
        """Start and connect the hosts. Raise ToolFailed if a packet could leave their network."""
        self._killed.clear()
        self._start_holder(SWITCH, HostSpec(SWITCH, self._switch_addresses[0]), with_uplink=with_uplink)
        host_namespaces = self._start_hosts(self._hosts, first_port=0)
        switch_namespace = self._create_bridge(with_uplink=with_uplink)
        require_sealed([switch_namespace, *host_namespaces])

    def _create_bridge(self, *, with_uplink: bool) -> Namespace:
        """Join the hosts' ports, and the uplink if there is one, in a bridge on the switch."""
        ports = [f"port{number}" for number in range(len(self._hosts))]
        script = [f"ip link add {BRIDGE} address {BRIDGE_MAC} type bridge mcast_snooping 0", f"ip link set {BRIDGE} up"]
        if with_uplink:
            ports.append(UPLINK)
            script.append(f"ip addr flush dev {UPLINK}")
        script += [f"ip link set {port} master {BRIDGE} up" for port in ports]
        script += _render_addresses(BRIDGE, self._switch_addresses, self._subnets)
        report = self._run(SWITCH, [*script, REPORT])
        return Namespace("the switch", report, {BRIDGE, *ports})

    def add(self, hosts: Sequence[Host]) -> None:
        """Connect further hosts to the running network, until ``remove_added``."""
        self._added = tuple(hosts)
        require_sealed(self._start_hosts(hosts, FIRST_ADDED_PORT))
        port_numbers = range(FIRST_ADDED_PORT, FIRST_ADDED_PORT + len(hosts))
        self._run(SWITCH, [f"ip link set port{number} master {BRIDGE} up" for number in port_numbers])

    def remove_added(self) -> None:
        filters: dict[str, Any] = {"label": [f"{RUN_LABEL}={self._engine.run}", ADDED_LABEL]}
        with as_tool_failure("could not remove the application's hosts"), ThreadPoolExecutor() as pool:
            holders = self._engine.client.containers.list(all=True, filters=filters)
            if holders:
                # The kernel removes a namespace's interfaces only later, and the next host needs the port's name.
                self._run(SWITCH, [f"ip link del {holder.labels[ADDED_LABEL]} || true" for holder in holders])
                list(pool.map(lambda holder: holder.remove(force=True), holders))
        self._added = ()
        self._engine.forget()

    def _start_hosts(self, hosts: Sequence[Host], first_port: int) -> list[Namespace]:
        """Start the hosts on consecutive ports. Return what ``require_sealed`` must know about each."""
        with ThreadPoolExecutor(max_workers=len(hosts)) as pool:
            reports = pool.map(self._start_host, range(first_port, first_port + len(hosts)), hosts)
        return [
            Namespace(
                name=f"host {host.spec.name}",
                report=report,
                interfaces={host.spec.interface},
                gateway=self._topology.gateway,
            )
            for host, report in zip(hosts, reports, strict=True)
        ]

    def list_misplaced(self, services: Sequence[str]) -> list[str]:
        """Return the services whose container was not created in the namespace of its host."""
        with as_tool_failure("could not inspect the hosts"):
            return [service for service in services if not self._is_on_its_host(service)]

    def _is_on_its_host(self, service: str) -> bool:
        expected_mode = self.network_mode(service)
        holder = self._engine.client.containers.get(expected_mode.removeprefix("container:"))
        actual_mode = self._engine.container(service).attrs["HostConfig"]["NetworkMode"]
        return actual_mode in (expected_mode, f"container:{holder.id}")

    def power_off(self, service: str) -> None:
        """Kill every service on the host of ``service``, and take its addresses away."""
        host = self.find(service)
        alive_states = (ServiceState.RUNNING, ServiceState.FROZEN)
        neighbours = [name for name in host.services if name != service and self._engine.state(name) in alive_states]
        self._killed.setdefault(host.holder, []).extend(neighbours)
        for name in (service, *neighbours):
            self._engine.kill(name)

        interface = shlex.quote(host.spec.interface)
        self._run(host.holder, [f"ip link set {interface} down", "ip -4 addr flush scope global"])
        # Toxiproxy cannot close a proxy while it dials this host. Without a neighbour entry, a dial fails within 3 s.
        self._run(SWITCH, [f"ip neigh flush to {host.spec.address}"])

    def power_on(self, service: str) -> None:
        """Bring the host back if it is off, and restart its other services. The caller starts ``service`` itself."""
        host = self.find(service)
        if host.holder not in self._killed:
            return
        self._run(host.holder, self._up_script(host))
        for neighbour in self._killed.pop(host.holder):
            self._engine.start(neighbour)

    def open_streams(self, service: str, command: Sequence[str]) -> FramedSocket:
        """Start a command in the holder of the service's host, and return the socket of its standard streams."""
        return self._engine.open_streams(self.find(service).holder, *command)

    def is_shared(self, service: str) -> bool:
        return len(self.find(service).services) > 1

    def answer(self, address: str, port: int) -> str:
        return dialling.probe(address, port)

    def _container_name(self, holder: str) -> str:
        return f"rmqha-{self._engine.run}-{holder.removeprefix('rmqha-')}"

    def _start_holder(
        self, holder: str, spec: HostSpec, *, with_uplink: bool = False, added_port: str | None = None
    ) -> None:
        """Start the container of a host or of the switch. ``added_port`` labels a host for ``remove_added``."""
        client = self._engine.client
        labels = {**self._engine.helper_labels, ROLE_LABEL: HOST_ROLE, SERVICE: holder}
        if added_port:
            labels[ADDED_LABEL] = added_port

        network = "none"
        networking_config = None
        if with_uplink:
            network = self.uplink
            networking_config = {network: client.api.create_endpoint_config(ipv4_address=spec.address)}
        process_namespace = None if holder == SWITCH else f"container:{self._container_name(SWITCH)}"

        sysctls = dict(spec.sysctls)
        if any(ipaddress.IPv4Address(spec.address) not in stated for stated in self._topology.stated_networks):
            sysctls.setdefault(*KEEP_OTHER_VIPS)

        with as_tool_failure(f"could not start the host {spec.name}"):
            client.containers.create(
                self._image,
                entrypoint=["python3", "-m", "rmqha_client.helpers.resolver"],
                name=self._container_name(holder),
                hostname=spec.name,
                network=network,
                networking_config=networking_config,
                pid_mode=process_namespace,
                cap_add=["NET_ADMIN"],
                sysctls={**sysctls, "net.ipv4.ip_forward": "0"},
                labels=labels,
                use_config_proxy=False,
            ).start()

    def _start_host(self, number: int, host: Host) -> str:
        """Start a host, connect it to the switch's port of this number, and return the output of ``REPORT``."""
        port = f"port{number}"
        self._start_holder(host.holder, host.spec, added_port=port if host in self._added else None)

        interface = shlex.quote(host.spec.interface)
        nameservers = host.spec.nameservers or (RESOLVER,)
        resolver_file = "".join(f"nameserver {address}\n" for address in nameservers)
        script = [
            # The texts of both files are the script's arguments, so they need no quoting.
            'printf %s "$1" >/etc/hosts; printf %s "$2" >/etc/resolv.conf',
            # Process 1 belongs to the switch, so "netns 1" puts the other end of the pair there.
            f"ip link add name {interface} type veth peer name {port} index {FIRST_PORT_INDEX + number} netns 1",
            f"ip link set {interface} addrgenmode none 2>/dev/null || true",  # no IPv6 link-local address
            *self._up_script(host),
            *_render_nft_commands(host),
            REPORT,
        ]
        return self._run(host.holder, script, host.hosts_file, resolver_file)

    def _up_script(self, host: Host) -> list[str]:
        interface = shlex.quote(host.spec.interface)
        address = host.spec.address
        return [
            f"ip link set {interface} up",
            *_render_addresses(interface, [address], self._subnets, self._topology.stated_networks),
            f"ip route replace default via {self._topology.gateway} dev {interface} src {address}",
        ]

    def _run(self, holder: str, script: Sequence[str], *arguments: str) -> str:
        return self._engine.run_on_host(holder, "\n".join(script), *arguments).require(f"set-up of {holder}")


def _render_addresses(
    interface: str,
    addresses: Sequence[str],
    subnets: Sequence[ipaddress.IPv4Network],
    stated_networks: Sequence[ipaddress.IPv4Network] = (),
) -> list[str]:
    """Return the commands that assign the addresses and make every network reachable on the same link.

    A VIP with another prefix than its host's brings a route of its own, which makes it the source of connections.
    An address therefore gets the user's prefix. Each other network gets a route now, which precedes that of a VIP.
    """
    script = []
    own_networks = []
    for address in addresses:
        subnet = next(subnet for subnet in subnets if ipaddress.IPv4Address(address) in subnet)
        network = find_network(address, stated_networks) or subnet
        own_networks.append(network)
        script.append(f"ip addr replace {address}/{network.prefixlen} dev {interface}")
    for network in dict.fromkeys((*subnets, *stated_networks)):
        if network not in own_networks:
            script.append(f"ip route replace {network} dev {interface} src {addresses[0]}")
    return script


def _render_nft_commands(host: Host) -> list[str]:
    """Return the commands that redirect and count the host's traffic. Their rules outlast ``power_off``."""
    redirections = []
    for (address, port), proxy in host.redirects.items():
        redirections.append(f"ip daddr {address} tcp dport {port} dnat to {proxy};")
    for address, port in host.replaced_nameservers:
        redirections.append(f"ip daddr {address} udp dport {port} dnat to {RESOLVER}:53;")
    if host.neighbour is not None:
        excluded = ", ".join(("127.0.0.0/8", *host.neighbour.excluded))
        redirections.append(f"icmp type echo-request ip daddr != {{ {excluded} }} dnat to {host.neighbour.address};")
    counters = [f"tcp dport {port} tcp flags syn counter;" for port in host.counted_ports]
    admissions = []
    for port, address in host.loopback_ports.items():
        # The source stays the client's. Replies to a loopback source would pass a fault's rule for oifname != "lo".
        admissions.append(f"ip daddr {host.spec.address} tcp dport {port} dnat to {address};")

    commands = []
    if admissions:
        commands.append(_render_table("rmqha_loopback", admissions, hook="prerouting", chain_type="nat", priority=-100))
    if redirections:
        commands.append(_render_table("rmqha_links", redirections, hook="output", chain_type="nat", priority=-100))
    if counters:
        commands.append(_render_table("rmqha_attempts", counters, hook="output", chain_type="filter", priority=0))
    return commands


def _render_table(table: str, rules: Sequence[str], *, hook: str, chain_type: str, priority: int) -> str:
    chain = f"chain {hook} {{ type {chain_type} hook {hook} priority {priority}; {' '.join(rules)} }}"
    return f"nft 'table ip {table} {{ {chain}; }}'"
