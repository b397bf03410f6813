"""Tells which of a balancer's HAProxy frontends and VRRP instances belong to the stack, and which to other services."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.formats.config_file import ConfigFile, find_haproxy_config
from pytest_rmqha.formats.haproxy.binds import FAMILY, list_bind_addresses, list_destinations
from pytest_rmqha.formats.haproxy.parser import Section, read_sections
from pytest_rmqha.formats.keepalived.parser import Statement, read
from pytest_rmqha.formats.keepalived.vrrp import VrrpInstance, list_sync_partners, normalise_address, read_vrrp

TRACKING_BLOCKS = ("track_script", "track_process", "track_file")
STATUS_PAGES = (("stats", "enable"), ("stats", "uri"), ("monitor-uri",), ("http-request", "use-service"))
"""A frontend with one of these lines and no server only reports on HAProxy itself."""


@dataclass(frozen=True)
class BrokerEndpoints:
    """The addresses and names of the brokers, and the ports on which they listen."""

    hosts: Collection[str]
    ports: Collection[int]

    def include(self, address: str) -> bool:
        """Return whether an address in HAProxy's notation, such as ``ipv4@mq1:5672``, leads to a broker."""
        host, _, port = FAMILY.sub("", address).partition(":")
        is_broker_host = host in self.hosts or host.partition(".")[0] in self.hosts
        return is_broker_host and port.isdecimal() and int(port) in self.ports


class FrontendAddress(NamedTuple):
    """An address on which a frontend listens, as the configuration writes it: ``*`` and ``5672`` for ``*:5672``."""

    host: str
    port: str


@dataclass(frozen=True)
class Frontend:
    """A frontend of HAProxy. It has no ``binds`` if it runs, but the files do not define it."""

    name: str
    binds: tuple[FrontendAddress, ...]


def find_foreign_frontends(
    running: Collection[str], files: Sequence[ConfigFile], resolved: Mapping[str, str], brokers: BrokerEndpoints
) -> list[Frontend]:
    """Return the ``running`` frontends that are not known to serve only RabbitMQ.

    ``resolved`` maps each "backend/server" to the address that the running HAProxy uses.
    """
    haproxy = find_haproxy_config(files)
    sections = read_sections(haproxy, getattr(files, "environment", None)) if haproxy else []
    configured = {section.name: section for section in sections if section.kind in ("frontend", "listen")}

    # HAProxy's statistics do not show the listeners that forward logs.
    foreign = [_to_frontend(section) for section in sections if section.kind == "log-forward"]
    for name in running:
        if name not in configured:
            foreign.append(Frontend(name, binds=()))
            continue
        frontend = _to_frontend(configured[name])
        destinations = list_destinations(configured[name], sections)
        if destinations:
            belongs_to_stack = all(_has_broker(backend, frontend, resolved, brokers) for backend in destinations)
        else:
            belongs_to_stack = _has_status_page(configured[name], sections)
        if not belongs_to_stack:
            foreign.append(frontend)
    return foreign


def _to_frontend(section: Section) -> Frontend:
    binds = []
    for _, _, address in list_bind_addresses(section):
        host, _, port = address.rpartition(":")
        binds.append(FrontendAddress(host, port))
    return Frontend(section.name, tuple(binds))


def _has_status_page(frontend: Section, sections: Sequence[Section]) -> bool:
    """Return whether the frontend or its default backend reports on HAProxy itself."""
    candidates = [frontend]
    if default_backend := frontend.find_last("default_backend"):
        _, words = default_backend
        if len(words) > 1:
            candidates += [section for section in sections if section.name == words[1]]
    return any(_is_status_page(section) for section in candidates)


def _is_status_page(section: Section) -> bool:
    return any(section.find_last(*keywords) for keywords in STATUS_PAGES)


def _has_broker(backend: Section, frontend: Frontend, resolved: Mapping[str, str], brokers: BrokerEndpoints) -> bool:
    """Return whether one of the backend's servers leads the frontend's clients to a broker."""
    for address in _list_addresses(backend, resolved):
        host, _, port = FAMILY.sub("", address).partition(":")
        # A server without a port, or with port 0, gets the one that the client connected to.
        has_port = port.strip("0") != ""
        ports = [port] if has_port else [bind.port for bind in frontend.binds]
        if ports and all(brokers.include(f"{host}:{candidate}") for candidate in ports):
            return True
    return False


def _list_addresses(backend: Section, resolved: Mapping[str, str]) -> list[str]:
    """Return the address of each server: the one that HAProxy has resolved, or else the configured one."""
    addresses = []
    for server in backend.servers:
        for name in server.names:
            addresses.append(resolved.get(f"{backend.name}/{name}") or server.address)
    return addresses


@dataclass(frozen=True, kw_only=True)
class VirtualRouters:
    """What keepalived manages on one host."""

    own: VrrpInstance  # the instance with the stack's VIP
    router_id: int  # its virtual_router_id
    others: tuple[VrrpInstance, ...]
    coupled: frozenset[str]  # the names of the other instances that change state with it, or share its router id
    tracking: frozenset[str]  # the names of the other instances that a check can move, also through a sync group
    virtual_servers: tuple[str, ...]
    static_addresses: tuple[str, ...]

    @property
    def addresses(self) -> frozenset[str]:
        return self.own.vips.union(self.static_addresses, *(other.vips for other in self.others))


def read_virtual_routers(files: Sequence[ConfigFile], host: str, vip: str) -> VirtualRouters:
    """Return what keepalived manages on the host.

    Raise ToolFailed unless the whole configuration can be read, and has exactly one instance with the VIP.
    """
    vrrp = read_vrrp(files, host)
    if vrrp is None or not all(instance.is_complete for instance in vrrp.instances):
        raise ToolFailed(f"{host}: not every line of keepalived's configuration can be read, so its VIPs are unknown")
    holding = [instance for instance in vrrp.instances if vip in instance.vips]
    if len(holding) != 1 or not _get_router_id(holding[0]).isdecimal():
        raise ToolFailed(f"{host}: {vip} does not belong to exactly one vrrp_instance with a virtual_router_id")

    own = holding[0]
    others = tuple(instance for instance in vrrp.instances if instance is not own)
    statements = read(files, host).statements
    same_id = {other.name for other in others if _get_router_id(other) == _get_router_id(own)}
    static = [statement.words[0] for statement in statements if statement.block == ("static_ipaddress",)]
    return VirtualRouters(
        own=own,
        router_id=int(_get_router_id(own)),
        others=others,
        coupled=frozenset(same_id | list_sync_partners(own.name, statements)),
        tracking=frozenset(other.name for other in others if _is_tracking(other, statements)),
        virtual_servers=_list_virtual_servers(statements),
        static_addresses=tuple(map(normalise_address, static)),
    )


def _list_virtual_servers(statements: Sequence[Statement]) -> tuple[str, ...]:
    """Return each ``virtual_server`` block once, named like ``192.0.2.1:80``."""
    names = []
    for statement in statements:
        heading = statement.block[0].split() if statement.block else []
        if heading and heading[0] == "virtual_server":
            names.append(":".join(heading[1:]))
    return tuple(dict.fromkeys(names))


def _is_tracking(instance: VrrpInstance, statements: Sequence[Statement]) -> bool:
    """Return whether a check can move the instance, directly or through a sync group."""
    for statement in statements:
        is_in_inner_block = statement.heading == instance.line and len(statement.block) > 1
        if is_in_inner_block and statement.block[1] in TRACKING_BLOCKS:
            return True
    return bool(list_sync_partners(instance.name, statements))


def _get_router_id(instance: VrrpInstance) -> str:
    if "virtual_router_id" not in instance.values:
        return ""
    _, router_id = instance.values["virtual_router_id"]
    return router_id
