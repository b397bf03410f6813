"""Lists the servers to which the proxies forward connections. Each is a clue to a broker's name or address."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

from pytest_rmqha.formats.config_file import find_haproxy_config
from pytest_rmqha.formats.haproxy.binds import DEFAULT_MANAGEMENT_PORTS, FAMILY, NO_TCP_PORT
from pytest_rmqha.formats.haproxy.parser import DEFAULT_AMQP_PORTS, Section, find_amqp_sections, find_unused_backends
from pytest_rmqha.formats.rabbitmq.listeners import LOOPBACK, PLUGIN_PORTS
from pytest_rmqha.importers.common.discovery import HOST_NAME
from pytest_rmqha.importers.servers.members.members import DraftMember

_UNKNOWN_PORT = 0
"""The port of a server that states none. It equals no port that is searched for."""
_NGINX_SERVER = re.compile(r"#.*|\b(?:server|proxy_pass)\s+([\w.-]+):(\d+)")
"""Captures the host and the port in ``server mq1:5672``. A comment matches with empty groups, so that it is skipped."""


@dataclass(frozen=True)
class UpstreamServer:
    """A server in a proxy's configuration, such as ``server LABEL HOST:PORT``."""

    label: str
    host: str
    """A name or an IPv4 address, or else the whole address in quotes."""
    port: int
    backend: str
    """The name of HAProxy's section. It is empty for nginx."""
    where: str
    """The file that declares the server, and for HAProxy also the line."""
    is_disabled: bool = False

    @property
    def is_local(self) -> bool:
        return self.host.startswith(LOOPBACK)


class AddressParts(NamedTuple):
    """The parts of an address in haproxy.cfg."""

    host: str
    """A name or an IPv4 address. It is empty for anything else, such as a socket or an unset variable."""
    rest: str
    """The text after the first colon, which is normally the port."""


def split_address(address: str) -> AddressParts:
    """Split an address such as ``ipv4@mq1:5672``."""
    host, _, rest = FAMILY.sub("", address).partition(":")
    if NO_TCP_PORT.match(address) or not HOST_NAME.fullmatch(host):
        return AddressParts(host="", rest=rest)
    return AddressParts(host, rest)


def list_amqp_servers(proxy: DraftMember, listener_ports: Sequence[int]) -> list[UpstreamServer]:
    """Return the servers to which a proxy sends AMQP. One on the loopback interface gets the proxy's host name."""
    ports = {*listener_ports, *DEFAULT_AMQP_PORTS}
    if proxy.is_haproxy:
        servers = _list_haproxy_amqp_servers(proxy, ports, default_port=listener_ports[0])
    else:
        servers = _list_nginx_servers(proxy, ports)
    return [replace(server, host=proxy.hostname) if server.is_local else server for server in servers]


def list_servers_on_ports(proxies: Sequence[DraftMember], ports: Collection[int]) -> list[UpstreamServer]:
    """Return all remote servers of each HAProxy backend that leads to one of the ports."""
    servers = []
    for proxy in proxies:
        unused_backends = set(find_unused_backends(proxy.sections))
        for section in proxy.sections:
            if section in unused_backends or section.is_disabled:
                continue
            remote = [server for server in _read_servers(proxy, section, _UNKNOWN_PORT) if not server.is_local]
            if any(server.port in ports for server in remote):
                servers += remote
    return servers


def _list_nginx_servers(proxy: DraftMember, ports: Collection[int]) -> Iterator[UpstreamServer]:
    for file in proxy.files:
        for host, port in _NGINX_SERVER.findall(file.text):
            if host and int(port) in ports:
                yield UpstreamServer(label=host, host=host, port=int(port), backend="", where=str(file.origin))


def _list_haproxy_amqp_servers(
    proxy: DraftMember, ports: Collection[int], default_port: int
) -> Iterator[UpstreamServer]:
    """Yield the servers on the AMQP ports, and those beside them that have no other evident purpose."""
    other_protocol_ports = {*PLUGIN_PORTS, *DEFAULT_MANAGEMENT_PORTS}
    for section in find_amqp_sections(proxy.sections, ports):
        if section.is_disabled:
            continue
        servers = _read_servers(proxy, section, default_port)
        # A lone server on the loopback interface usually passes connections on to another section of this HAProxy.
        leads_to_own_section = len(servers) == 1 and servers[0].is_local
        for server in servers:
            has_other_purpose = section.is_http or leads_to_own_section or server.port in other_protocol_ports
            if server.port in ports or not has_other_purpose:
                yield server


def _read_servers(proxy: DraftMember, section: Section, default_port: int) -> list[UpstreamServer]:
    """Return the TCP servers of a section, without server templates."""
    config = find_haproxy_config(proxy.files)
    if config is None:
        return []
    servers = []
    for server in section.servers:
        keyword, label, *_ = server.words
        names_no_host = server.address.startswith((":", "[::1]"))
        if keyword != "server" or names_no_host or NO_TCP_PORT.match(server.address):
            continue
        host, port = _parse_server_address(server.address, default_port)
        servers.append(
            UpstreamServer(
                label=label,
                host=host,
                port=port,
                backend=section.name,
                where=config.where(server.line),
                is_disabled=server.is_disabled,
            )
        )
    return servers


def _parse_server_address(address: str, default_port: int) -> tuple[str, int]:
    host, rest = split_address(address)
    if not host or ":" in rest:  # an unset variable or IPv6, which is kept for the error message
        host = f"'{address}'"
    port_text = rest.rpartition(":")[2]
    port = int(port_text) if port_text.isdecimal() else default_port
    return host, port
