"""Checks that every broker that the files of a Compose project name is one of its members.

Brokers are named as the peers of another broker, and as the servers of a proxy. The members are the services that a run
starts: the brokers and the proxies.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

from pytest_rmqha.deployment.deployment import Service
from pytest_rmqha.formats.compose.interpolation import InterpolationError, interpolate
from pytest_rmqha.formats.config_file import MemberFiles
from pytest_rmqha.formats.haproxy.binds import DEFAULT_MANAGEMENT_PORTS, FAMILY, NO_TCP_PORT
from pytest_rmqha.formats.haproxy.parser import Section, find_amqp_sections, find_unused_backends, read_sections
from pytest_rmqha.formats.keepalived.vrrp import is_ipv4
from pytest_rmqha.formats.rabbitmq.listeners import LOOPBACK
from pytest_rmqha.importers.common.discovery import (
    HOST_NAME,
    HostReference,
    find_external_discovery,
    locate_peers,
    strip_domain,
)
from pytest_rmqha.importers.compose.candidate import Candidate, join_text, mentions
from pytest_rmqha.importers.compose.members.brokers import name_broker_files
from pytest_rmqha.importers.notes import Notes

_JOIN_COMMAND = re.compile(r"join_cluster[^;&|\n@]*@([^\s;&|)]+)")
"""Captures ``$SEED`` in ``rabbitmqctl join_cluster --ram rabbit@$SEED``."""
_SHELL_VARIABLE = re.compile(r"\$\{?(\w+)\b(?!:?-)")
"""Captures the name in ``$SEED`` or ``${SEED}``, but not in ``${SEED:-mq1}``, which has a value in any case."""
_NODES_VARIABLE = re.compile(
    r"(?!.*(?:PASS|COOKIE|SECRET|TOKEN|CRED|AUTH|MAIL|CLUSTER_NAME))"  # in these, an '@' does not precede a peer
    r".*(?:CLUSTER|JOIN|PEER|SEED)"
)
"""Matches ``CLUSTER_NODES`` or ``SEED_NODE``. Third-party images take node names from such variables."""
_HOST_VARIABLES = ("CLUSTER_WITH", "JOIN_CLUSTER_HOST")
"""Variables of third-party images that hold a bare host name."""
_NODE_HOST = re.compile(rf"\w@({HOST_NAME.pattern})")
"""Captures ``mq1`` in ``rabbit@mq1``, however the nodes of a list are separated."""
_NGINX_SERVER = re.compile(r"\b(?:server|proxy_pass)\s+([\w.-]+):(\d+)")
"""Captures the host and the port in ``server mq1:5672``. The files of an opaque proxy are not parsed further."""


def list_peers(broker: Candidate) -> list[HostReference]:
    """Return the hosts that a broker's settings, join commands and variables name as its peers."""
    peers = list_configured_peers(broker)
    for host in _list_joined_hosts(broker):
        peers.append(HostReference(host, f"join_cluster of {broker.name}"))
    for variable, value in broker.environment.items():
        for host in _list_hosts_in_variable(variable, value):
            peers.append(HostReference(host, f"{variable} of {broker.name}"))
    return peers


def list_all_peers(brokers: Iterable[Candidate]) -> list[HostReference]:
    peers = []
    for broker in brokers:
        peers += list_peers(broker)
    return peers


def list_configured_peers(broker: Candidate) -> list[HostReference]:
    """Return the hosts that a broker's effective settings list for peer discovery."""
    return locate_peers(_get_files(broker))


def asks_service_for_peers(broker: Candidate) -> bool:
    """Return whether a broker's peer discovery asks a service such as Consul."""
    return find_external_discovery(_get_files(broker)) is not None


def _get_files(broker: Candidate) -> MemberFiles:
    files = name_broker_files(broker, Service(files=broker.files), Notes()).files
    return MemberFiles(files, environment=broker.environment)


def _list_joined_hosts(broker: Candidate) -> Iterator[str]:
    script = broker.start_commands
    # A variable that the script computes becomes "?", so that the result is not taken for a host name.
    variables = dict.fromkeys(_SHELL_VARIABLE.findall(script), "?") | broker.environment
    for word in _JOIN_COMMAND.findall(script):
        try:
            host = interpolate(word, variables).replace('"', "").replace("'", "")
        except InterpolationError:
            continue
        if HOST_NAME.fullmatch(host):
            yield host


def _list_hosts_in_variable(variable: str, value: str) -> list[str]:
    if variable in _HOST_VARIABLES and HOST_NAME.fullmatch(value):
        return [value]
    if _NODES_VARIABLE.match(variable) and "://" not in value:  # in a URL, '@' belongs to the credentials
        return _NODE_HOST.findall(value)
    return []


def list_servers(
    proxy: Candidate, amqp_ports: Collection[int], other_ports: Collection[int] = DEFAULT_MANAGEMENT_PORTS
) -> list[HostReference]:
    """Return the hosts to which a proxy forwards the brokers' AMQP ports or the other ports."""
    broker_ports = {str(port) for port in (*amqp_ports, *other_ports)}
    servers = []
    for file in proxy.files:
        if file.target.endswith(".cfg") and proxy.is_haproxy:
            hosts = _list_haproxy_hosts(read_sections(file, proxy.environment), amqp_ports, broker_ports)
        elif file.target.endswith(".conf") and not proxy.is_haproxy:
            hosts = [host for host, port in _NGINX_SERVER.findall(join_text([file])) if port in broker_ports]
        else:
            continue
        for host in hosts:
            if HOST_NAME.fullmatch(host) and not host.startswith(LOOPBACK):
                servers.append(HostReference(host, file.origin.name))
    return servers


def _list_haproxy_hosts(
    sections: Sequence[Section], amqp_ports: Collection[int], broker_ports: Collection[str]
) -> list[str]:
    amqp_sections = find_amqp_sections(sections, amqp_ports)
    unused_backends = find_unused_backends(sections)
    hosts = []
    for section in sections:
        if section.is_disabled or section in unused_backends:
            continue
        for server in section.servers:
            if server.is_disabled or NO_TCP_PORT.match(server.address):
                continue
            host, _, port = FAMILY.sub("", server.address).partition(":")
            if section in amqp_sections or port in broker_ports:
                hosts.append(host)
    return hosts


def reaches_only_model(proxies: Sequence[Candidate], model: Candidate, hostnames: Sequence[str]) -> bool:
    """Return whether a proxy names a service, but not each container that the service stands for."""
    for proxy in proxies:
        names_service = mentions(proxy.configuration, model.names)
        if names_service and not all(mentions(proxy.configuration, [strip_domain(name)]) for name in hostnames):
            return True
    return False


def is_called(host: str, names: Iterable[str]) -> bool:
    """Return whether the host is one of the addresses, or one of the names with any domain."""
    if is_ipv4(host):
        return host in names
    short_names = {strip_domain(name.lower()) for name in names}
    return strip_domain(host.lower()) in short_names


def is_any_called(hosts: Iterable[str], names: Collection[str]) -> bool:
    return any(is_called(host, names) for host in hosts)


def find_unknown_hosts(
    references: Iterable[HostReference], members: Sequence[Candidate], known_addresses: Iterable[str] = ()
) -> dict[str, str]:
    """Return each host that is not a member, with the first place that names it."""
    known_names = _list_known_names(members, known_addresses)
    unknown_hosts: dict[str, str] = {}
    for host, place in references:
        if not host.startswith(LOOPBACK) and not is_called(host, known_names):
            unknown_hosts.setdefault(host, place)
    return unknown_hosts


def _list_known_names(members: Sequence[Candidate], known_addresses: Iterable[str]) -> list[str]:
    """Return the members' names and addresses, and the further names that ``extra_hosts`` gives to those."""
    own_names = list(known_addresses)
    for member in members:
        own_names += member.names
    extra_names = []
    for member in members:
        extra_names += [name for name, address in member.extra_hosts if address in own_names]
    return own_names + extra_names


def find_unserved_brokers(
    brokers: Sequence[Candidate],
    proxies: Sequence[Candidate],
    amqp_ports: Collection[int],
    addresses: Mapping[str, str],
) -> list[str]:
    """Return the brokers that are among no proxy's AMQP servers, unless a proxy's servers cannot be read."""
    hosts = []
    for proxy in proxies:
        servers = list_servers(proxy, amqp_ports, other_ports=())
        if not servers:
            return []
        address_by_name = dict(proxy.extra_hosts)
        hosts += [address_by_name.get(server.host, server.host) for server in servers]
    if not hosts:
        return []

    unserved = []
    for broker in brokers:
        names = [*broker.names, addresses[broker.name]]
        if not is_any_called(hosts, names):
            unserved.append(broker.name)
    return unserved
