"""Lists the routes of nginx: those of its ``stream`` servers, and of each ``location`` of its HTTP servers."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace

from pytest_rmqha.formats.config_file import ConfigFile, SourceLine
from pytest_rmqha.formats.haproxy.binds import MAX_PORTS_PER_RANGE
from pytest_rmqha.formats.rabbitmq.listeners import LOOPBACK
from pytest_rmqha.formats.route import PortRoute, RouteServer

_TOKEN = re.compile(r"""#.*|"[^"]*"|'[^']*'|[{};]|(?:\$\{\w+\}|[^\s{};])+""")
"""Matches a comment, a quoted or plain word, or one of ``{``, ``}`` and ``;``."""
_LISTEN = re.compile(r"(?:(?P<host>.+):)?(?P<first>\d+)(?:-(?P<last>\d+))?")
"""Matches ``1883``, ``192.0.2.1:1883`` and ``5561-5563``."""
_TARGET = re.compile(r"(?:(?P<scheme>https?)://)?(?P<address>[^/]*).*")
"""Matches ``brokers`` and ``http://mq1:15675/ws``."""
_HOST_NAME = re.compile(r"[a-z0-9][\w-]{0,62}(?:\.[\w-]{1,63})*", re.ASCII)
"""Matches ``mq.example.com``, but not ``_`` or ``*.example.com``."""
_ACCESS_RULES = ("deny", "auth_basic", "auth_request", "return", "if", "internal", "include")
"""The directives that may turn a client away. An included file may have any of them."""


@dataclass
class Directive:
    file: ConfigFile
    line: int
    context: str = ""
    """The name of the enclosing block, such as ``stream``. It is empty at the top of a file."""
    words: list[str] = field(default_factory=list)
    children: list[Directive] = field(default_factory=list)

    def find_all(self, name: str) -> list[Directive]:
        """Return the directives of this block that have the name and an argument."""
        return [child for child in self.children if child.words[0] == name and len(child.words) > 1]

    def is_on(self, name: str) -> bool:
        return any(child.words[1] == "on" for child in self.find_all(name))

    def walk(self) -> Iterator[Directive]:
        for child in self.children:
            yield child
            yield from child.walk()


def read_nginx_routes(files: Sequence[ConfigFile], *, with_loopback: bool = False) -> Iterator[PortRoute]:
    """Yield the routes of every TCP port that other hosts can reach, or of all ``with_loopback``.

    The files of another program have none.
    """
    directives = list_directives(files)
    upstreams = [block for block in directives if block.words[0] == "upstream"]
    stream_sends_proxy = any(block.is_on("proxy_protocol") for block in directives if block.words == ["stream"])

    for server in directives:
        if server.words != ["server"]:
            continue
        if stream_sends_proxy and not server.find_all("proxy_protocol"):  # the server inherits the setting
            server.children.append(Directive(server.file, server.line, words=["proxy_protocol", "on"]))
        for route in _list_ports(server):
            if route.host.startswith(LOOPBACK) and not with_loopback:
                continue
            for block in (server, *server.find_all("location")):
                yield from _follow_block(route, block, upstreams)


def list_directives(files: Sequence[ConfigFile]) -> list[Directive]:
    """Return every directive of the files, at any depth."""
    directives: list[Directive] = []
    for file in files:
        directives += _parse(file).walk()
    return directives


def _parse(file: ConfigFile) -> Directive:
    """Return the file as one block."""
    open_blocks = [Directive(file, 0)]
    current = None
    for number, text in enumerate(file.lines, 1):
        for token in _TOKEN.findall(text):
            if token.startswith("#"):
                continue
            if token not in ("{", "}", ";"):
                if current is None:
                    parent = open_blocks[-1]
                    current = Directive(file, number, context=parent.words[0] if parent.words else "")
                    parent.children.append(current)
                current.words.append(token.strip("\"'"))
                continue
            if token == "{":  # noqa: S105 - no password
                open_blocks.append(current or Directive(file, number))
            elif token == "}" and len(open_blocks) > 1:  # noqa: S105
                open_blocks.pop()
            current = None
    return open_blocks[0]


def _list_ports(server: Directive) -> Iterator[PortRoute]:
    names = [directive.words[1] for directive in server.find_all("server_name")]
    server_name = next(filter(_HOST_NAME.fullmatch, names), "")
    for listen in server.find_all("listen"):
        _, address, *options = listen.words
        match = _LISTEN.fullmatch(address)
        if match is None or "udp" in options or "quic" in options:
            continue
        ports = range(int(match["first"]), int(match["last"] or match["first"]) + 1)
        for port in ports[:MAX_PORTS_PER_RANGE]:
            yield PortRoute(
                file=listen.file,
                line=listen.line,
                host=match["host"] or "",
                port=port,
                tls=True if "ssl" in options else None,
                expects_proxy="proxy_protocol" in options,
                # The run does not add its CA to those that nginx trusts.
                is_selective=_has_access_rule(server) or server.is_on("ssl_verify_client"),
                is_in_range=len(ports) > 1,
                server_name=server_name,
            )


def _has_access_rule(block: Directive) -> bool:
    return any(child.words[0] in _ACCESS_RULES for child in block.children)


def _follow_block(route: PortRoute, block: Directive, upstreams: Sequence[Directive]) -> Iterator[PortRoute]:
    """Yield the route of a server or a location, if it passes its clients on."""
    if block.words[0] == "location":
        path = block.words[-1]
        is_literal = path.startswith("/") and not block.words[1].startswith("~")
        is_selective = route.is_selective or _has_access_rule(block) or not is_literal
        route = replace(route, paths=(path,) if is_literal else (), is_selective=is_selective)

    for proxy_pass in block.find_all("proxy_pass"):
        target = _TARGET.match(proxy_pass.words[1])
        assert target is not None  # every part is optional
        if route.tls is None and (target["scheme"] or block.is_on("proxy_ssl")):
            route = replace(route, tls=False)

        match _find_upstreams(target["address"], block, upstreams):
            case []:
                addresses = [(target["address"], proxy_pass)]
            case [upstream]:
                addresses = [(server.words[1], server) for server in upstream.find_all("server")]
            case _:
                addresses = []  # the files do not show which one is meant
        servers = [_describe_server(address, directive, block) for address, directive in addresses]
        blocked_by = _find_blocking_line([directive for _address, directive in addresses])
        yield replace(route, servers=tuple(servers), blocked_by=blocked_by)


def _find_blocking_line(servers: Sequence[Directive]) -> SourceLine | None:
    """Return the line of the last server, if all are marked ``down``."""
    if not servers or not all("down" in server.words[2:] for server in servers):
        return None
    last = servers[-1]
    return SourceLine(last.file, last.line, " ".join(last.words))


def _find_upstreams(name: str, block: Directive, upstreams: Sequence[Directive]) -> list[Directive]:
    """Return the upstreams that a block may mean. ``stream`` and ``http`` each have their own names.

    An included file does not show the context of its upstreams, but shares it with its own servers.
    """
    context = "http" if block.words[0] == "location" else "stream"
    named = [upstream for upstream in upstreams if upstream.words[-1] == name]
    in_context = [upstream for upstream in named if upstream.context == context]
    included = [upstream for upstream in named if not upstream.context]
    in_same_file = [upstream for upstream in included if upstream.file is block.file]
    return in_context or in_same_file or included


def _describe_server(address: str, directive: Directive, block: Directive) -> RouteServer:
    host, _, port = address.partition(":")
    return RouteServer(
        host=host,
        port=int(port) if port.isdecimal() else None,
        file=directive.file,
        line=directive.line,
        sends_proxy=block.is_on("proxy_protocol"),
    )
