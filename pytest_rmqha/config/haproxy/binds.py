"""The addresses that one haproxy binds, each with the servers that its clients come to. Pure.

The ports that haproxy listens on, as its files say. Pure.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from pytest_rmqha.config.haproxy.conditions import Client, is_met
from pytest_rmqha.config.haproxy.parser import Section, backends_of, sections_in
from pytest_rmqha.config.rabbitmq.listeners import LOOPBACK
from pytest_rmqha.config.source.config_file import ConfigFile, haproxy_text, haproxy_texts
from pytest_rmqha.topology import AMQP, MANAGEMENT, Way

EVERYWHERE = ("", "*", "0.0.0.0", "::", "[::]")  # noqa: S104 - what somebody else binds to
USUAL_AMQP, USUAL_MANAGEMENT = (AMQP.port, 5671), (MANAGEMENT.port, 15671)
_TO_TLS = re.compile(r"\bredirect\s+(?:scheme\s+https\b|(?:prefix|location)\s+https://)")
_SOCKET = re.compile(r"(?:stream\+)?(?:(abnsz?@)|unix@|uxst@|(?=/))(.+)")


@dataclass(frozen=True)
class Bound:
    """An address that a haproxy binds, with what it says besides (``options``), and its servers: port and whether haproxy
    speaks TLS to them. A port is None where it can't be told.

    ``by_request``: it has more servers for requests of a certain host or path, which those of the run are not; ``redirects``:
    it answers them with an address of ``https``.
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
        """Others than the balancer itself find a server here, on a port that can be told."""
        is_used = bool(self.servers) or self.by_request
        return is_used and self.port is not None and not self.host.startswith(LOOPBACK)

    @property
    def asks_certificate(self) -> bool:
        """Of each client."""
        return ("verify", "required") in itertools.pairwise(self.options)

    @property
    def expects_proxy(self) -> bool:
        """The PROXY protocol, which speaks who stands before the balancers, and no client."""
        return "accept-proxy" in self.options

    def way_to(self, ways: Sequence[Way], usual: Sequence[int]) -> Way | None:
        """How a client comes to a service of the brokers here; None where this leads elsewhere.

        A usual port, here or of a server, counts for its service even where no broker has it: the mistake is to be judged.
        """
        if self.port is None or (self.redirects and "ssl" not in self.options):
            return None
        ends = {way.port: way for way in ways}
        for port, by_tls in self.servers:
            if (end := ends.get(port if port is not None else self.port)) is not None:
                return Way(self.port, "ssl" in self.options or (end.tls and not by_tls), end.prefix)
        others = {*USUAL_AMQP, *USUAL_MANAGEMENT} - {*usual}
        known = {self.port, *(port for port, _ in self.servers)}
        if not known.isdisjoint(usual) and not any(port in others for port, _ in self.servers):
            return Way(self.port, "ssl" in self.options, ways[0].prefix)
        return None


@dataclass(frozen=True)
class _Bind:
    section: Section
    line: int
    address: str
    options: tuple[str, ...]


@dataclass
class _Chain:
    """What is behind a front end, as ``Bound`` has it; each server with the options of an inner bind that ends the client's TLS."""

    servers: list[tuple[int | None, bool, tuple[str, ...]]]
    by_request: bool
    redirects: bool


def bound_by(files: Sequence[ConfigFile], environment: Mapping[str, str]) -> Iterator[Bound]:
    """Every address that the haproxy of one balancer binds."""
    haproxy = haproxy_text(files)
    if haproxy is None:
        return
    sections = sections_in(haproxy, environment)
    for bind in (bind for bind in _binds(sections) if not NO_TCP_PORT.match(bind.address)):
        host, port = bind.address.rpartition(":")[0], _port(bind.address)
        chain = _chain(bind.section, port, sections)
        servers = tuple((at, by_tls) for at, by_tls, _ in chain.servers)
        inner = min((options for _, _, options in chain.servers), key=len, default=())  # in the clear, if any is
        yield Bound(haproxy, bind.line, host, port, bind.options + inner, servers, chain.by_request, chain.redirects)


def _reached(section: Section, port: int | None) -> frozenset[str]:
    """The backends that it may use for clients who come by address to that port: in its order, up to one that is used for sure."""
    found = set()
    for _, words in section.all_stated("use_backend"):
        is_used = is_met(words, section, Client(port=port)) if len(words) > 1 else False
        found |= {words[1]} if is_used is not False else set()
        if is_used:
            return frozenset(found)
    default = section.stated("default_backend")
    return frozenset(found | {*default[1][1:2]} if default else found)


def _redirects(section: Section, port: int | None) -> bool:
    """Whether it sends the run's clients from the clear to ``https``."""
    stated = [*section.all_stated("redirect"), *section.all_stated("http-request", "redirect")]
    to_tls = [words for _, words in stated if _TO_TLS.search(" ".join(words))]
    return any(is_met(words, section, Client(tls=False, port=port)) is not False for words in to_tls)


def _chain(front: Section, port: int | None, sections: Sequence[Section]) -> _Chain:
    """A server at an address that the same haproxy binds stands for the servers behind that address."""
    usual = _reached(front, port)
    ends = [front, *(s for s in sections if s.kind in ("backend", "listen") and s.name in usual)]
    found = _Chain([], usual != {*backends_of(front)}, any(end.is_http and _redirects(end, port) for end in ends))
    rest = [section for section in sections if section is not front]  # so that a ring ends
    for server in (server for end in ends for server in end.servers):
        by_tls = server.last_of("ssl", "no-ssl") == "ssl"
        link = _link(server.address, rest)
        if link is None:
            found.servers.append((_port(server.address), by_tls, ()))
            continue
        inner = _chain(link.section, _port(link.address) or port, rest)
        ends_tls = "ssl" in link.options
        own = tuple(word for word in link.options if ends_tls and word != "accept-proxy")
        for at, tls, options in inner.servers:
            found.servers.append((at, tls or (by_tls and not ends_tls), () if by_tls else own or options))
        found.by_request |= inner.by_request
        found.redirects |= inner.redirects and not ends_tls
    return found


def unchecked_links(sections: Sequence[Section]) -> Iterator[str]:
    """ "backend/server" of those without a check that are the next proxy of a chain. They need none: it is the same process."""
    for section in sections:
        for server in section.servers:
            if server.last_of("check", "no-check") != "check" and _link(server.address, sections):
                yield from (f"{section.name}/{name}" for name in server.names)


def _link(server: str, sections: Sequence[Section]) -> _Bind | None:
    if not (_SOCKET.match(server) or FAMILY.sub("", server).startswith(LOOPBACK)):
        return None
    return next((bind for bind in _binds(sections) if _leads_to(server, bind.address)), None)


def _binds(sections: Sequence[Section]) -> Iterator[_Bind]:
    for section in (s for s in sections if s.kind in ("frontend", "listen") and not s.is_disabled):
        words = {number: tuple(of_line[1:]) for number, _, of_line in section.lines}
        yield from (_Bind(section, number, address, words[number]) for number, _, address in addresses_of(section))


def _leads_to(server: str, bound: str) -> bool:
    """By a socket or the loopback. ``abns@`` pads its name and ``abnsz@`` does not, so they never meet (the manual, "bind")."""
    if socket := _SOCKET.fullmatch(server):
        return (other := _SOCKET.fullmatch(bound)) is not None and socket.groups() == other.groups()
    host, _, port = FAMILY.sub("", server).rpartition(":")
    return bound in (f"{at}:{port}" for at in (host, *EVERYWHERE))


def _port(address: str) -> int | None:
    """A server without one gets its client's."""
    stated = PORT.fullmatch(address)
    return int(stated[1]) if stated else None


PORT = re.compile(r".*:(\d+)(?:-(\d+))?")
NO_TCP_PORT = re.compile(
    r"/|(?:stream\+|dgram\+|quic\+)?(?:unix|uxst|uxdg|abnsz?|fd|sockpair|rhttp)@|(?:dgram|quic)\+|(?:udp|quic)[46]?@"
)
"""Addresses that are a socket's, a reversed connection's, or UDP's (haproxy's manual, "Address formats")."""
FAMILY = re.compile(r"^(?:stream\+)?(?:ipv|tcp)[46]?@")
MOST_OF_A_RANGE = 100
MANAGEMENT_PORT = 15672


@dataclass(frozen=True)
class Listens:
    """``unread``: ``FILE:LINE: TEXT`` of lines whose port can't be told (a variable). ``ranges``: first and last of each.

    ``ports`` has the first hundred of a range only: whoever knocks at each port has to come to an end.
    """

    ports: frozenset[int]
    unread: tuple[str, ...]
    ranges: tuple[tuple[int, int], ...] = ()

    def lacks(self, port: int) -> bool:
        """Whether nothing listens there for sure: a line that can't be read may be the one."""
        is_there = port in self.ports or any(first <= port <= last for first, last in self.ranges)
        return not is_there and not self.unread


def listens(files: Iterable[ConfigFile], environment: Mapping[str, str] | None = None) -> Listens:
    """Every TCP port of the ``bind`` lines (and of the old ``listen NAME ADDRESS:PORT``) of each ``haproxy.cfg``.

    One line may name several addresses, separated by commas, and ranges of ports. A proxy that is ``disabled`` listens
    nowhere. ``environment``: the balancers' variables.
    """
    ranges: list[tuple[int, int]] = []
    unread: list[str] = []
    for file in haproxy_texts(list(files)):
        for section in (section for section in sections_in(file, environment) if not section.is_disabled):
            for number, text, address in addresses_of(section):
                if NO_TCP_PORT.match(address):
                    continue
                if port := PORT.fullmatch(address):
                    ranges.append((int(port[1]), int(port[2] or port[1])))
                else:
                    its, line = file.place(number)
                    unread.append(f"{'/'.join(its.origin.parts[-2:])}:{line}: {text.strip()}")
    ports = {port for first, last in ranges for port in range(first, min(last, first + MOST_OF_A_RANGE - 1) + 1)}
    return Listens(frozenset(ports), tuple(dict.fromkeys(unread)), tuple(dict.fromkeys(ranges)))


def is_open(section: Section) -> bool:
    """Whether others than the balancer itself find it: not the next proxy of a chain."""
    return any(
        not (address.startswith(LOOPBACK) or NO_TCP_PORT.match(address)) for _, _, address in addresses_of(section)
    )


def binds(section: Section, port: int | None) -> bool:
    """Whether it listens on that TCP port for sure."""
    found = [PORT.fullmatch(address) for _, _, address in addresses_of(section) if not NO_TCP_PORT.match(address)]
    return port is not None and any(one and int(one[1]) <= port <= int(one[2] or one[1]) for one in found)


def _is_a_way_in(words: Sequence[str]) -> bool:
    """``listen NAME ADDRESS:PORT``, as haproxy before 1.6 takes it, and so a ``frontend``."""
    return words[:1] in (["listen"], ["frontend"]) and words[2:3] != ["from"]


def addresses_of(section: Section) -> Iterator[tuple[int, str, str]]:
    """(line, text, address) of everything that the section binds to, without the family before an address of TCP."""
    for number, text, words in section.lines:
        at = 1 if words[:1] == ["bind"] else 2 if _is_a_way_in(words) else 0
        yield from (
            (number, text, FAMILY.sub("", address))
            for address in (words[at].split(",") if at and len(words) > at else ())
        )
