"""Finds the addresses and ports that HAProxy binds, and the servers behind each of them.

A server may point to another bind of the same HAProxy. That bind is called a *link*, and the whole path a *chain*::

    listen outer
        bind :5671
        server next abns@inner
    listen inner
        bind abns@inner ssl crt mq.pem    # the link
        server mq1 mq1:5672               # the final server

``read_binds`` flattens this to what a client sees: port 5671 terminates TLS and leads to port 5672.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from pytest_rmqha.base.derived import derived_once
from pytest_rmqha.formats.config_file import ConfigFile, find_haproxy_config, join_haproxy_configs
from pytest_rmqha.formats.haproxy.conditions import ClientTraits, is_met, may_be_met
from pytest_rmqha.formats.haproxy.parser import (
    COMPUTED_PART,
    DEFAULT_AMQP_PORTS,
    Section,
    Sections,
    index_sections,
    list_backend_rules,
    list_backends,
    read_sections,
    select_backends,
)
from pytest_rmqha.formats.rabbitmq.listeners import LOOPBACK
from pytest_rmqha.model.topology import ServiceEndpoint

WILDCARD_HOSTS = ("", "*", "0.0.0.0", "::", "[::]")  # noqa: S104 - only compared, never bound
MANAGEMENT_PORT = 15672
DEFAULT_MANAGEMENT_PORTS = (MANAGEMENT_PORT, 15671)
_HTTPS_REDIRECT = re.compile(r"\bredirect\s+(?:scheme\s+https\b|(?:prefix|location)\s+https://)")
"""Matches ``redirect scheme https`` and ``redirect location https://``."""
_SOCKET = re.compile(
    r"""
    (?:stream\+)?
    (?: (abnsz?@)                # an abstract namespace
      | unix@ | uxst@ | (?=/)    # or the file system
    )
    (.+)                         # the name or path
    """,
    re.VERBOSE,
)
"""Matches ``/run/amqp.sock``, ``unix@amqp.sock`` and ``abns@amqp``. The groups are the namespace and the name."""
_PORT_RANGE = re.compile(r".*:(?P<first>\d+)(?:-(?P<last>\d+))?")
"""Matches ``*:5672`` and ``192.0.2.1:5670-5679``."""
NO_TCP_PORT = re.compile(
    r"/"  # the path of a socket
    r"|(?:stream\+|dgram\+|quic\+)?(?:unix|uxst|uxdg|abnsz?|fd|sockpair|rhttp)@"  # a family without ports
    r"|(?:dgram|quic)\+|(?:udp|quic)[46]?@"  # UDP
)
"""Matches socket, reverse and UDP addresses, such as ``fd@3`` and ``udp@:514`` (HAProxy manual, "Address formats")."""
FAMILY = re.compile(r"^(?:stream\+)?(?:ipv|tcp)[46]?@")
"""Matches ``ipv4@`` in ``ipv4@192.0.2.1:5672``."""
MAX_PORTS_PER_RANGE = 100
Visited = tuple[Section, ...]
"""The frontends that a chain has passed. It does not return to them, which prevents endless loops."""


class FinalServer(NamedTuple):
    """How HAProxy connects to a server outside itself. ``port`` is None if its address states none."""

    port: int | None
    uses_tls: bool
    tls_options: tuple[str, ...] = ()
    """The options of any link that terminates the client's TLS."""


class PortRange(NamedTuple):
    """An inclusive range of ports. For a single port, both ends are equal."""

    first: int
    last: int

    def includes(self, port: int) -> bool:
        return self.first <= port <= self.last


@dataclass(frozen=True)
class Bind:
    """An address that HAProxy binds."""

    file: ConfigFile
    line: int
    host: str
    port: int | None
    options: tuple[str, ...]
    """The words after ``bind``, and those of a link that terminates the client's TLS."""
    servers: tuple[FinalServer, ...]
    """The final servers behind it."""
    by_request: bool = False
    """Whether more servers are selected by a host name or path that the test clients do not use."""
    redirects: bool = False
    """Whether the test clients are redirected to HTTPS."""

    def describe(self, with_host: bool) -> str:
        host = f" of {self.host}" if with_host else ""
        return f"port {self.port}{host} ({self.file.position(self.line)})"

    @property
    def is_open(self) -> bool:
        """Return whether other hosts can reach a server here, on a known port."""
        is_used = bool(self.servers) or self.by_request
        return is_used and self.port is not None and not self.host.startswith(LOOPBACK)

    @property
    def terminates_tls(self) -> bool:
        return "ssl" in self.options

    @property
    def requires_certificate(self) -> bool:
        return ("verify", "required") in itertools.pairwise(self.options)

    @property
    def expects_proxy(self) -> bool:
        """Return whether the PROXY protocol is required. Upstream proxies send it, but clients do not."""
        return "accept-proxy" in self.options

    def find_route(self, listeners: Sequence[ServiceEndpoint], default_ports: Sequence[int]) -> ServiceEndpoint | None:
        """Return how a client reaches the brokers' ``listeners`` through this address, or None if it leads elsewhere.

        A default port counts for its service even if no broker listens on it, so that the scenarios find the mistake.
        """
        only_redirects = self.redirects and not self.terminates_tls
        if self.port is None or only_redirects:
            return None

        listeners_by_port = {listener.port: listener for listener in listeners}
        for server in self.servers:
            target_port = self.port if server.port is None else server.port  # HAProxy reuses the client's port
            listener = listeners_by_port.get(target_port)
            if listener is not None:
                passes_tls_through = listener.tls and not server.uses_tls
                return ServiceEndpoint(self.port, self.terminates_tls or passes_tls_through, listener.prefix)

        if self._is_meant_for_service(default_ports):
            return ServiceEndpoint(self.port, self.terminates_tls, listeners[0].prefix)
        return None

    def forwards_to(self, ports: Collection[int]) -> bool:
        """Return whether a final server has one of these ports."""
        return any(server.port in ports for server in self.servers)

    def _is_meant_for_service(self, default_ports: Sequence[int]) -> bool:
        """Guess from port numbers alone whether this leads to the service with these default ports."""
        other_service_ports = {*DEFAULT_AMQP_PORTS, *DEFAULT_MANAGEMENT_PORTS} - set(default_ports)
        if self.forwards_to(other_service_ports):
            return False
        return self.port in default_ports or self.forwards_to(default_ports)


class BindAddress(NamedTuple):
    """A bound address without its TCP family prefix, and the number and text of its line."""

    line: int
    text: str
    address: str


@dataclass(frozen=True)
class BindLine:
    """One address of a ``bind`` line. It is called a link if a server of the same HAProxy points to it."""

    section: Section
    line: int
    address: str
    options: tuple[str, ...]

    @property
    def terminates_tls(self) -> bool:
        return "ssl" in self.options


@dataclass
class _Chain:
    """What lies behind a frontend. The flags are those of ``Bind``."""

    servers: list[FinalServer]
    by_request: bool
    redirects: bool

    @property
    def tls_options(self) -> tuple[str, ...]:
        """The options with which a link terminates the client's TLS. Empty if any route has no such link."""
        options_per_route = [server.tls_options for server in self.servers]
        return min(options_per_route, key=len, default=())

    def extend(self, inner: _Chain, link: BindLine, connects_with_tls: bool) -> None:
        """Add what lies behind ``link``, a bind of the same HAProxy to which one of the servers connects."""
        self.servers += [_view_through_link(server, link, connects_with_tls) for server in inner.servers]
        if inner.by_request:
            self.by_request = True
        if inner.redirects and not link.terminates_tls:
            self.redirects = True


def _view_through_link(server: FinalServer, link: BindLine, connects_with_tls: bool) -> FinalServer:
    """Return a server behind ``link`` as it appears to the proxy in front of the link."""
    if connects_with_tls:
        # HAProxy starts this TLS session itself, so the link's options do not concern clients.
        session_reaches_server = not link.terminates_tls
        return FinalServer(server.port, uses_tls=server.uses_tls or session_reaches_server)
    if link.terminates_tls:
        # The client's TLS session ends at the link. A PROXY header comes from HAProxy, not from the client.
        client_options = tuple(word for word in link.options if word != "accept-proxy")
        return FinalServer(server.port, server.uses_tls, client_options)
    return server


def read_binds(files: Sequence[ConfigFile], environment: Mapping[str, str]) -> Iterator[Bind]:
    """Yield every TCP address that one balancer's HAProxy binds."""
    haproxy = find_haproxy_config(files)
    if haproxy is not None:
        yield from _list_binds(index_sections(read_sections(haproxy, environment)), haproxy)


@derived_once
def _list_binds(sections: Sections, haproxy: ConfigFile) -> Sequence[Bind]:
    return list(_iter_binds(sections, haproxy))


def _iter_binds(sections: Sections, haproxy: ConfigFile) -> Iterator[Bind]:
    for bind in list_bind_lines(sections):
        if NO_TCP_PORT.match(bind.address):
            continue
        port = _parse_port(bind.address)
        chain = _follow_chain(bind.section, port, sections)
        yield Bind(
            file=haproxy,
            line=bind.line,
            host=bind.address.rpartition(":")[0],
            port=port,
            options=bind.options + chain.tls_options,
            servers=tuple(chain.servers),
            by_request=chain.by_request,
            redirects=chain.redirects,
        )


def name_serving_backends(frontend: Section, client: ClientTraits) -> set[str]:
    """Return the names in the rules that may apply to these clients, and the frontend's own if none is certain to."""
    names = set()
    for rule in list_backend_rules(frontend):
        applies = is_met(rule.words, frontend, client)
        if applies is not False:
            names.add(rule.words[1])
        if applies and not COMPUTED_PART.search(rule.words[1]):  # a computed name may select no backend
            return names
    if frontend.side == "listen":
        names.add(frontend.name)
    return names


def _may_redirect(section: Section, port: int | None) -> bool:
    """Return whether the section may redirect the test clients from HTTP to HTTPS."""
    rules = [*section.find_all("redirect"), *section.find_all("http-request", "redirect")]
    https_redirects = [rule for rule in rules if _HTTPS_REDIRECT.search(" ".join(rule.words))]
    http_client = ClientTraits(tls=False, port=port)
    return any(may_be_met(rule.words, section, http_client) for rule in https_redirects)


def _follow_chain(frontend: Section, port: int | None, sections: Sections, visited: Visited = ()) -> _Chain:
    """Collect the servers behind a frontend, following those that point to another bind of the same HAProxy."""
    reachable = name_serving_backends(frontend, ClientTraits(port=port))
    # Only a stated name counts, because a computed one does not show that this port is meant for the brokers.
    backends = [backend for backend in sections.select_named_backends(reachable) if backend not in visited]
    proxies = dict.fromkeys([frontend, *backends])
    has_backends_for_other_clients = not reachable.issuperset(list_backends(frontend))
    chain = _Chain(
        servers=[],
        by_request=has_backends_for_other_clients,
        redirects=any(proxy.is_http and _may_redirect(proxy, port) for proxy in proxies),
    )

    visited = (*visited, frontend)
    for proxy in proxies:
        for server in proxy.servers:
            uses_tls = server.find_last("ssl", "no-ssl") == "ssl"
            link = find_link(server.address, sections, visited)
            if link is None:
                chain.servers.append(FinalServer(_parse_port(server.address), uses_tls))
            else:
                inner = _follow_chain(link.section, _parse_port(link.address) or port, sections, visited)
                chain.extend(inner, link, connects_with_tls=uses_tls)
    return chain


def iter_paths(frontend: Section, sections: Sequence[Section], visited: Visited = ()) -> Iterator[tuple[Section, ...]]:
    """Yield each way from a frontend to servers outside HAProxy: a frontend and a backend for each bind on it."""
    visited = (*visited, frontend)
    backends = [backend for backend in select_backends(list_backends(frontend), sections) if backend not in visited]
    for backend in (frontend, *backends):
        links = [find_link(server.address, sections, visited) for server in backend.servers]
        if None in links:
            yield frontend, backend
        for inner_frontend in dict.fromkeys(link.section for link in links if link):
            for inner_path in iter_paths(inner_frontend, sections, visited):
                yield frontend, backend, *inner_path


def list_destinations(frontend: Section, sections: Sequence[Section]) -> list[Section]:
    """Return the sections with servers to which a frontend may send any client, also through other binds of HAProxy."""
    return [path[-1] for path in iter_paths(frontend, sections)]


class Listener(NamedTuple):
    """One address of a ``bind`` line. ``port`` is None for a socket."""

    section: Section
    line: int
    port: int | None


def find_listener(host: str, port: int, sections: Sequence[Section]) -> Listener | None:
    """Return the listener that accepts the clients of an address. One that names the host precedes a wildcard."""
    listeners_by_host: dict[str, Listener] = {}
    binds_by_port = _index_ports(index_sections(sections))
    candidates = [*binds_by_port.get(port, ()), *binds_by_port.get(None, ())]
    for bind in sorted(candidates, key=lambda bind: bind.line):
        ports = parse_port_range(bind.address)
        bound_host = bind.address.rpartition(":")[0]
        is_reachable = host.startswith(LOOPBACK) or not bound_host.startswith(LOOPBACK)
        if ports and ports.includes(port) and is_reachable:
            listeners_by_host.setdefault(bound_host, Listener(bind.section, bind.line, port))
    for candidate in (host, *WILDCARD_HOSTS, *listeners_by_host):  # any other may be a name of the host
        if candidate in listeners_by_host:
            return listeners_by_host[candidate]
    return None


@derived_once
def _index_ports(sections: Sections) -> Mapping[int | None, Sequence[BindLine]]:
    """Return the binds by their port. Those of a range of ports are under None."""
    by_port: dict[int | None, list[BindLine]] = {}
    for bind in list_bind_lines(sections):
        if ports := parse_port_range(bind.address):
            by_port.setdefault(ports.first if ports.first == ports.last else None, []).append(bind)
    return by_port


def find_inner_listener(server: str, sections: Sequence[Section], visited: Visited = ()) -> Listener | None:
    """Return the listener of the same HAProxy to which a server's address points, if any."""
    link = find_link(server, sections, visited)
    return Listener(link.section, link.line, _parse_port(link.address)) if link else None


def find_unchecked_links(sections: Sequence[Section]) -> Iterator[str]:
    """Yield "backend/server" for unchecked servers that point to the same HAProxy process, and so need no check."""
    for section in sections:
        for server in section.servers:
            if server.find_last("check", "no-check") != "check" and find_link(server.address, sections):
                yield from section.qualify_names(server)


def find_link(server: str, sections: Sequence[Section], visited: Visited = ()) -> BindLine | None:
    """Return the bind of the same HAProxy to which a server's address points, if any."""
    is_local = _SOCKET.match(server) or FAMILY.sub("", server).startswith(LOOPBACK)
    if not is_local:
        return None
    binds_by_address = _index_bind_lines(index_sections(sections))
    binds: list[BindLine] = []
    for address in _list_reached_addresses(server):
        binds += [bind for bind in binds_by_address.get(address, ()) if bind.section not in visited]
    return min(binds, key=lambda bind: bind.line, default=None)


@derived_once
def _index_bind_lines(sections: Sections) -> Mapping[str, Sequence[BindLine]]:
    by_address: dict[str, list[BindLine]] = {}
    for bind in list_bind_lines(sections):
        by_address.setdefault(_normalise_socket(bind.address) or bind.address, []).append(bind)
    return by_address


def list_bind_lines(sections: Sequence[Section]) -> Iterator[BindLine]:
    for section in sections:
        yield from _list_own_bind_lines(section)


@derived_once
def _list_own_bind_lines(section: Section) -> Sequence[BindLine]:
    if not section.is_frontend or section.is_disabled:
        return []
    implied_options = ["accept-proxy"] if _always_expects_proxy(section) else []
    arguments_by_line = {line.number: line.words[1:] for line in section.lines}
    binds = []
    for bind in list_bind_addresses(section):
        options = (*arguments_by_line[bind.line], *implied_options)
        binds.append(BindLine(section=section, line=bind.line, address=bind.address, options=options))
    return binds


def _always_expects_proxy(section: Section) -> bool:
    unconditional_rule = ["tcp-request", "connection", "expect-proxy", "layer4"]
    return any(rule.words == unconditional_rule for rule in section.find_all("tcp-request"))


def _list_reached_addresses(server: str) -> list[str]:
    """Return the bound addresses that the address of a socket or loopback server reaches."""
    if socket := _normalise_socket(server):
        return [socket]
    server_host, _, port = FAMILY.sub("", server).rpartition(":")
    return [f"{host}:{port}" for host in (server_host, *WILDCARD_HOSTS)]


def _normalise_socket(address: str) -> str:
    """Return a socket's namespace and name, or "" for another address. abns@ pads its name, so it is not abnsz@."""
    socket = _SOCKET.fullmatch(address)
    return f"{socket[1] or 'unix@'}{socket[2]}" if socket else ""


def _parse_port(address: str) -> int | None:
    """Return the port, or None. A server without a port uses the port that the client connected to."""
    match = _PORT_RANGE.fullmatch(address)
    return int(match["first"]) if match else None


def parse_port_range(address: str) -> PortRange | None:
    match = _PORT_RANGE.fullmatch(address)
    if match is None:
        return None
    return PortRange(int(match["first"]), int(match["last"] or match["first"]))


@dataclass(frozen=True)
class ListeningPorts:
    """The ports that HAProxy listens on."""

    ports: frozenset[int]
    """The ports to probe: at most ``MAX_PORTS_PER_RANGE`` of each range."""
    unparsed: tuple[str, ...]
    """``FILE:LINE: TEXT`` for each line whose port is unknown, for example because of a variable."""
    ranges: tuple[PortRange, ...] = ()

    def lacks(self, port: int) -> bool:
        """Return whether the port is certainly unused. Any unparsed line might bind it."""
        is_bound = port in self.ports or any(port_range.includes(port) for port_range in self.ranges)
        return not is_bound and not self.unparsed


def listens(files: Iterable[ConfigFile], environment: Mapping[str, str] | None = None) -> ListeningPorts:
    """Return the TCP ports that the enabled proxies in each haproxy.cfg bind.

    Address lists, port ranges and the legacy ``listen NAME ADDRESS:PORT`` are supported. ``environment`` holds the
    balancers' variables.
    """
    ranges: list[PortRange] = []
    unparsed: list[str] = []
    for file in join_haproxy_configs(list(files)):
        for section in read_sections(file, environment):
            if section.is_disabled:
                continue
            for bind in _list_tcp_addresses(section):
                if port_range := parse_port_range(bind.address):
                    ranges.append(port_range)
                else:
                    source, line = file.place(bind.line)
                    unparsed.append(f"{source.shown_path}:{line}: {bind.text.strip()}")

    ports: set[int] = set()
    for first, last in ranges:
        ports.update(range(first, last + 1)[:MAX_PORTS_PER_RANGE])
    return ListeningPorts(frozenset(ports), tuple(dict.fromkeys(unparsed)), tuple(dict.fromkeys(ranges)))


def is_open(section: Section) -> bool:
    """Return whether other hosts can reach the section, unlike an inner proxy of a chain."""
    return any(not bind.address.startswith(LOOPBACK) for bind in _list_tcp_addresses(section))


def binds_port(section: Section, port: int | None) -> bool:
    """Return whether the section certainly listens on this TCP port."""
    if port is None:
        return False
    for bind in _list_tcp_addresses(section):
        port_range = parse_port_range(bind.address)
        if port_range and port_range.includes(port):
            return True
    return False


def _list_tcp_addresses(section: Section) -> list[BindAddress]:
    return [bind for bind in list_bind_addresses(section) if not NO_TCP_PORT.match(bind.address)]


def list_bind_addresses(section: Section) -> Iterator[BindAddress]:
    """Yield each address that the section binds."""
    for line in section.lines:
        for address in _parse_bound_addresses(line.words):
            yield BindAddress(line.number, line.text, FAMILY.sub("", address))


def _parse_bound_addresses(words: Sequence[str]) -> list[str]:
    match words:
        case ["bind", addresses, *_]:
            return addresses.split(",")
        # Before HAProxy 1.6, the heading of a listen or frontend section could have addresses after its name.
        case ["listen" | "frontend", _, addresses, *_] if addresses != "from":
            return addresses.split(",")
    return []
