"""Finds the addresses and ports that HAProxy binds, and the servers behind each of them."""

from __future__ import annotations

import itertools
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from pytest_rmqha.config.haproxy.conditions import ClientTraits, is_met
from pytest_rmqha.config.haproxy.parser import Section, list_backends, read_sections
from pytest_rmqha.config.rabbitmq.listeners import LOOPBACK
from pytest_rmqha.config.source.config_file import ConfigFile, find_haproxy_config, join_haproxy_configs
from pytest_rmqha.topology import AMQP, MANAGEMENT, ServiceEndpoint

WILDCARD_HOSTS = ("", "*", "0.0.0.0", "::", "[::]")  # noqa: S104 - only compared, never bound
DEFAULT_AMQP_PORTS, DEFAULT_MANAGEMENT_PORTS = (AMQP.port, 5671), (MANAGEMENT.port, 15671)
_TO_TLS = re.compile(r"\bredirect\s+(?:scheme\s+https\b|(?:prefix|location)\s+https://)")
_SOCKET = re.compile(r"(?:stream\+)?(?:(abnsz?@)|unix@|uxst@|(?=/))(.+)")
PORT = re.compile(r".*:(\d+)(?:-(\d+))?")
NO_TCP_PORT = re.compile(
    r"/|(?:stream\+|dgram\+|quic\+)?(?:unix|uxst|uxdg|abnsz?|fd|sockpair|rhttp)@|(?:dgram|quic)\+|(?:udp|quic)[46]?@"
)
"""Socket, reverse connection and UDP addresses (HAProxy manual, "Address formats")."""
FAMILY = re.compile(r"^(?:stream\+)?(?:ipv|tcp)[46]?@")
MAX_PORTS_PER_RANGE = 100
MANAGEMENT_PORT = 15672


@dataclass(frozen=True)
class Bind:
    """An address that HAProxy binds. ``servers`` holds (port, uses TLS); a port is None if it is unknown.

    ``by_request`` is set if more servers are selected by a host name or path that the test clients do not use.
    ``redirects`` is set if the test clients are redirected to HTTPS.
    """

    file: ConfigFile
    line: int
    host: str
    port: int | None
    options: tuple[str, ...]
    servers: tuple[tuple[int | None, bool], ...]
    by_request: bool = False
    redirects: bool = False

    def shown(self, with_host: bool) -> str:
        host = f" of {self.host}" if with_host else ""
        return f"port {self.port}{host} ({self.file.where(self.line)})"

    @property
    def is_open(self) -> bool:
        """Return whether other hosts can reach a server here, on a known port."""
        is_used = bool(self.servers) or self.by_request
        return is_used and self.port is not None and not self.host.startswith(LOOPBACK)

    @property
    def requires_certificate(self) -> bool:
        return ("verify", "required") in itertools.pairwise(self.options)

    @property
    def expects_proxy(self) -> bool:
        """Return whether the PROXY protocol is required. Upstream proxies send it, but clients do not."""
        return "accept-proxy" in self.options

    def find_route(self, ways: Sequence[ServiceEndpoint], default_ports: Sequence[int]) -> ServiceEndpoint | None:
        """Return how a client reaches a broker service through this address, or None if it leads elsewhere.

        A default port counts for its service even if no broker listens on it, so that the scenarios find the mistake.
        """
        if self.port is None or (self.redirects and "ssl" not in self.options):
            return None
        ends = {way.port: way for way in ways}
        for port, uses_tls in self.servers:
            if (end := ends.get(port if port is not None else self.port)) is not None:
                return ServiceEndpoint(self.port, "ssl" in self.options or (end.tls and not uses_tls), end.prefix)
        others = {*DEFAULT_AMQP_PORTS, *DEFAULT_MANAGEMENT_PORTS} - {*default_ports}
        known = {self.port, *(port for port, _ in self.servers)}
        if not known.isdisjoint(default_ports) and not any(port in others for port, _ in self.servers):
            return ServiceEndpoint(self.port, "ssl" in self.options, ways[0].prefix)
        return None


@dataclass(frozen=True)
class _BindLine:
    section: Section
    line: int
    address: str
    options: tuple[str, ...]


@dataclass
class _Chain:
    """What lies behind a frontend, as in ``Bind``. Each server has the options of any inner bind that ends TLS."""

    servers: list[tuple[int | None, bool, tuple[str, ...]]]
    by_request: bool
    redirects: bool


def read_binds(files: Sequence[ConfigFile], environment: Mapping[str, str]) -> Iterator[Bind]:
    """Yield every TCP address that one balancer's HAProxy binds."""
    haproxy = find_haproxy_config(files)
    if haproxy is None:
        return
    sections = read_sections(haproxy, environment)
    for bind in (bind for bind in _list_bind_lines(sections) if not NO_TCP_PORT.match(bind.address)):
        host, port = bind.address.rpartition(":")[0], _parse_port(bind.address)
        chain = _follow_chain(bind.section, port, sections)
        servers = tuple((at, uses_tls) for at, uses_tls, _ in chain.servers)
        inner = min((options for _, _, options in chain.servers), key=len, default=())  # prefer one without TLS
        yield Bind(haproxy, bind.line, host, port, bind.options + inner, servers, chain.by_request, chain.redirects)


def _find_reachable_backends(section: Section, port: int | None) -> frozenset[str]:
    """Return the backends that may serve test clients on this port, up to the first rule that is certain to match."""
    found = set()
    for _, words in section.find_all("use_backend"):
        is_used = is_met(words, section, ClientTraits(port=port)) if len(words) > 1 else False
        found |= {words[1]} if is_used is not False else set()
        if is_used:
            return frozenset(found)
    default = section.find_last("default_backend")
    return frozenset(found | {*default[1][1:2]} if default else found)


def _redirects(section: Section, port: int | None) -> bool:
    """Return whether the section may redirect the test clients from HTTP to HTTPS."""
    rules = [*section.find_all("redirect"), *section.find_all("http-request", "redirect")]
    to_tls = [words for _, words in rules if _TO_TLS.search(" ".join(words))]
    return any(is_met(words, section, ClientTraits(tls=False, port=port)) is not False for words in to_tls)


def _follow_chain(front: Section, port: int | None, sections: Sequence[Section]) -> _Chain:
    """Collect the servers behind a frontend, following those that point to another bind of the same HAProxy."""
    reachable = _find_reachable_backends(front, port)
    ends = [front, *(s for s in sections if s.kind in ("backend", "listen") and s.name in reachable)]
    found = _Chain([], reachable != {*list_backends(front)}, any(end.is_http and _redirects(end, port) for end in ends))
    rest = [section for section in sections if section is not front]  # prevents endless loops
    for server in (server for end in ends for server in end.servers):
        uses_tls = server.find_last("ssl", "no-ssl") == "ssl"
        link = _find_link(server.address, rest)
        if link is None:
            found.servers.append((_parse_port(server.address), uses_tls, ()))
            continue
        inner = _follow_chain(link.section, _parse_port(link.address) or port, rest)
        ends_tls = "ssl" in link.options
        own = tuple(word for word in link.options if ends_tls and word != "accept-proxy")
        for at, tls, options in inner.servers:
            found.servers.append((at, tls or (uses_tls and not ends_tls), () if uses_tls else own or options))
        found.by_request |= inner.by_request
        found.redirects |= inner.redirects and not ends_tls
    return found


def list_destinations(front: Section, sections: Sequence[Section]) -> list[Section]:
    """Return the sections with servers to which a frontend may send any client, also through other binds of HAProxy."""
    names = list_backends(front)
    is_dynamic = any("%[" in name for name in names)
    backends = [section for section in sections if section.kind in ("backend", "listen") and section is not front]
    rest = [section for section in sections if section is not front]  # prevents endless loops
    destinations = []
    for end in (front, *(backend for backend in backends if is_dynamic or backend.name in names)):
        links = [_find_link(server.address, rest) for server in end.servers]
        if None in links:
            destinations.append(end)
        for link in filter(None, links):
            destinations += list_destinations(link.section, rest)
    return destinations


def find_unchecked_links(sections: Sequence[Section]) -> Iterator[str]:
    """Yield "backend/server" for unchecked servers that point to the same HAProxy process, and so need no check."""
    for section in sections:
        for server in section.servers:
            if server.find_last("check", "no-check") != "check" and _find_link(server.address, sections):
                yield from (f"{section.name}/{name}" for name in server.names)


def _find_link(server: str, sections: Sequence[Section]) -> _BindLine | None:
    if not (_SOCKET.match(server) or FAMILY.sub("", server).startswith(LOOPBACK)):
        return None
    return next((bind for bind in _list_bind_lines(sections) if _leads_to(server, bind.address)), None)


def _list_bind_lines(sections: Sequence[Section]) -> Iterator[_BindLine]:
    for section in (s for s in sections if s.kind in ("frontend", "listen") and not s.is_disabled):
        rules = section.find_all("tcp-request", "connection", "expect-proxy", "layer4")
        implied = ("accept-proxy",) if any(len(rule) == 4 for _, rule in rules) else ()  # a rule without a condition
        words = {number: (*line_words[1:], *implied) for number, _, line_words in section.lines}
        yield from (
            _BindLine(section, number, address, words[number]) for number, _, address in list_bind_addresses(section)
        )


def _leads_to(server: str, bound: str) -> bool:
    """Return whether a socket or loopback server reaches a bind. ``abns@`` pads its name, so never matches ``abnsz@``."""
    if socket := _SOCKET.fullmatch(server):
        return (other := _SOCKET.fullmatch(bound)) is not None and socket.groups() == other.groups()
    host, _, port = FAMILY.sub("", server).rpartition(":")
    return bound in (f"{at}:{port}" for at in (host, *WILDCARD_HOSTS))


def _parse_port(address: str) -> int | None:
    """Return the port, or None. A server without a port uses the port that the client connected to."""
    match = PORT.fullmatch(address)
    return int(match[1]) if match else None


@dataclass(frozen=True)
class ListeningPorts:
    """The ports that HAProxy listens on.

    ``ports`` holds only the first 100 ports of each of the ``ranges``, to limit probing. ``unparsed`` holds ``FILE:LINE:
    TEXT`` for lines whose port is unknown, for example because of a variable.
    """

    ports: frozenset[int]
    unparsed: tuple[str, ...]
    ranges: tuple[tuple[int, int], ...] = ()

    def lacks(self, port: int) -> bool:
        """Return whether the port is certainly unused. Any unparsed line might bind it."""
        is_bound = port in self.ports or any(first <= port <= last for first, last in self.ranges)
        return not is_bound and not self.unparsed


def listens(files: Iterable[ConfigFile], environment: Mapping[str, str] | None = None) -> ListeningPorts:
    """Return the TCP ports that the enabled proxies in each haproxy.cfg bind.

    Address lists, port ranges and the legacy ``listen NAME ADDRESS:PORT`` are supported. ``environment`` holds the
    balancers' variables.
    """
    ranges: list[tuple[int, int]] = []
    unread: list[str] = []
    for file in join_haproxy_configs(list(files)):
        for section in (section for section in read_sections(file, environment) if not section.is_disabled):
            for number, text, address in list_bind_addresses(section):
                if NO_TCP_PORT.match(address):
                    continue
                if port := PORT.fullmatch(address):
                    ranges.append((int(port[1]), int(port[2] or port[1])))
                else:
                    source, line = file.place(number)
                    unread.append(f"{'/'.join(source.origin.parts[-2:])}:{line}: {text.strip()}")
    ports = {port for first, last in ranges for port in range(first, min(last, first + MAX_PORTS_PER_RANGE - 1) + 1)}
    return ListeningPorts(frozenset(ports), tuple(dict.fromkeys(unread)), tuple(dict.fromkeys(ranges)))


def is_open(section: Section) -> bool:
    """Return whether other hosts can reach the section, unlike an inner proxy of a chain."""
    addresses = (address for _, _, address in list_bind_addresses(section))
    return any(not (address.startswith(LOOPBACK) or NO_TCP_PORT.match(address)) for address in addresses)


def binds(section: Section, port: int | None) -> bool:
    """Return whether the section certainly listens on this TCP port."""
    found = [
        PORT.fullmatch(address) for _, _, address in list_bind_addresses(section) if not NO_TCP_PORT.match(address)
    ]
    return port is not None and any(one and int(one[1]) <= port <= int(one[2] or one[1]) for one in found)


def list_bind_addresses(section: Section) -> Iterator[tuple[int, str, str]]:
    """Yield (line, text, address) for each address that the section binds, without a TCP family prefix."""
    for number, text, words in section.lines:
        # Before HAProxy 1.6, the heading of a listen or frontend section could have an address after its name.
        is_legacy = words[:1] in (["listen"], ["frontend"]) and words[2:3] != ["from"]
        at = 1 if words[:1] == ["bind"] else 2 if is_legacy else 0
        for address in words[at].split(",") if at and len(words) > at else ():
            yield number, text, FAMILY.sub("", address)
