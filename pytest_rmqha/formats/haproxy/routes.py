"""Lists the routes of an HAProxy: for every port, each backend that a client can select, and how it does so.

``binds`` describes a port as the AMQP clients see it, which send no path or host name. A WebSocket client does.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace

from pytest_rmqha.formats.config_file import ConfigFile, SourceLine, find_haproxy_config
from pytest_rmqha.formats.haproxy.access_rules import NoResponse, Refusal, list_reached_rules, list_replacements
from pytest_rmqha.formats.haproxy.address_lists import find_address_lists
from pytest_rmqha.formats.haproxy.binds import (
    FAMILY,
    MAX_PORTS_PER_RANGE,
    NO_TCP_PORT,
    BindLine,
    Visited,
    find_link,
    iter_paths,
    list_bind_lines,
    name_serving_backends,
    parse_port_range,
)
from pytest_rmqha.formats.haproxy.conditions import ClientTraits, is_met, list_tests
from pytest_rmqha.formats.haproxy.list_files import read_sections_with_lists
from pytest_rmqha.formats.haproxy.parser import (
    BackendServer,
    Section,
    Sections,
    find_option_value,
    get_word,
    index_sections,
    list_backend_rules,
    list_backends,
    merge_global_sections,
    read_sections,
    select_backends,
)
from pytest_rmqha.formats.rabbitmq.listeners import LOOPBACK
from pytest_rmqha.formats.route import PortRoute, RouteServer

_PATH_FETCH = re.compile(r"(?:path|url)(?:_beg|_dir|_end)?")
"""Matches ``path_beg``."""
_NAME_FETCH = re.compile(r"(?:req\.)?hdr\w*\(host\).*|req[._]ssl_sni.*|ssl_fc_sni.*", re.IGNORECASE)
"""Matches ``hdr(host)`` and ``req.ssl_sni``."""
_UPGRADE_FETCH = re.compile(r"(?:req\.)?hdr\w*\((?:upgrade|connection)\).*", re.IGNORECASE)
"""Matches ``hdr(Upgrade)``, which every WebSocket client sends."""
_HOST_NAME = re.compile(r"\w[\w-]{0,62}(?:\.[\w-]{1,63})*", re.ASCII)
"""Matches ``mq.example.com``."""


def read_routes(files: Sequence[ConfigFile], environment: Mapping[str, str]) -> Iterator[PortRoute]:
    """Yield the routes of every TCP port that other hosts can reach."""
    haproxy = find_haproxy_config(files)
    if haproxy is None:
        return
    sections = index_sections(read_sections(haproxy, environment))
    for bind in list_bind_lines(sections):
        ports = parse_port_range(bind.address)
        if ports is None or NO_TCP_PORT.match(bind.address) or bind.address.startswith(LOOPBACK):
            continue
        for port in range(ports.first, ports.last + 1)[:MAX_PORTS_PER_RANGE]:
            route = PortRoute(
                file=haproxy,
                line=bind.line,
                host=bind.address.rpartition(":")[0],
                port=port,
                expects_proxy="accept-proxy" in bind.options,
                is_in_range=ports.first != ports.last,
            )
            yield from _follow_bind(route, bind, sections)


def _follow_bind(route: PortRoute, bind: BindLine, sections: Sections, visited: Visited = ()) -> Iterator[PortRoute]:
    """Continue a route through a bind, which may be an inner one of a chain."""
    frontend = bind.section
    if route.tls is None and bind.terminates_tls:
        requires_certificate = find_option_value(bind.options, "verify") == "required"
        tls13_line = _find_tls13_line(bind, sections)
        route = replace(route, tls=True, requires_certificate=requires_certificate, tls13_line=tls13_line)
    if "strict-sni" in bind.options or _may_refuse(frontend, route.port, tls=bind.terminates_tls):
        route = replace(route, is_selective=True)

    visited = (*visited, frontend)
    named_backends = sections.select_named_backends(list_backends(frontend))
    backends = {backend.name: backend for backend in named_backends if backend not in visited}
    for rule in list_backend_rules(frontend):
        is_selected = _is_selected_by_port(rule.words, frontend, ClientTraits(tls=bind.terminates_tls, port=route.port))
        if is_selected is False:
            continue
        backend = backends.get(rule.words[1])
        if backend is None:
            yield route  # a name that is computed for each request, so the servers are unknown
        elif is_selected:
            yield from _follow_backend(route, backend, sections, visited)
            return
        else:
            yield from _follow_backend(_add_condition(route, rule.words, frontend), backend, sections, visited)
        if backend is None or _may_catch_any_client(rule.words, frontend):
            route = replace(route, is_selective=True)
    yield from _follow_backend(route, frontend, sections, visited)


def _find_tls13_line(bind: BindLine, sections: Sections) -> int:
    """Return the line that refuses TLS 1.2 on a bind, or 0. The bind's own options override the global ones."""
    defaults = merge_global_sections(sections).find_all("ssl-default-bind-options")
    for line, options in [(bind.line, bind.options), *reversed(defaults)]:
        if lowest := find_option_value(options, "ssl-min-ver"):
            return line if lowest == "TLSv1.3" else 0
        if "force-tlsv13" in options or "no-tlsv12" in options:
            return line
    return 0


def _may_refuse(section: Section, port: int, tls: bool | None = None) -> bool:
    """Return whether the section has an access rule that may apply to the test client."""
    return bool(_collect_refusals(ClientTraits(tls=tls, port=port, may_send_names=True), section))


def find_refusals(
    files: Sequence[ConfigFile], environment: Mapping[str, str], client: ClientTraits, broker_ports: Collection[int]
) -> set[Refusal]:
    """Return how a balancer's access rules may refuse this client, on its way behind its port.

    A client with an address is that of a copy, which lets it past the lists of AMQP clients.
    """
    sections = read_sections_with_lists(files, environment)
    lifted_lines = find_address_lists(files, environment, client.address, broker_ports) if client.address else ()
    refusals: set[Refusal] = set()
    for bind in list_bind_lines(sections):
        ports = parse_port_range(bind.address)
        if ports is None or client.port is None or not ports.includes(client.port):
            continue
        if "strict-sni" in bind.options:
            refusals.add(NoResponse.CLOSED)
        passed_sections = _collect_passed_sections(client, bind.section, sections)
        of_rules: set[Refusal] = set()
        for section in passed_sections:
            of_rules |= _collect_refusals(client, section, lifted_lines)
        refusals |= of_rules
        for section in passed_sections:
            refusals.update(list_replacements(of_rules, section, files))
    return refusals


def _collect_passed_sections(client: ClientTraits, frontend: Section, sections: Sequence[Section]) -> set[Section]:
    """Return the frontend, and the sections behind it to which its rules may send this client."""
    serving = [frontend, *select_backends(name_serving_backends(frontend, client), sections)]
    paths = [path for path in iter_paths(frontend, sections) if path[1] in serving]
    return {frontend}.union(*paths)


def _collect_refusals(client: ClientTraits, section: Section, ignored_lines: Collection[int] = ()) -> set[Refusal]:
    refusals: set[Refusal] = set()
    for rule in list_reached_rules(section, client):
        if rule.refuses and rule.applies is not False and rule.number not in ignored_lines:
            refusals |= rule.refusals
    return refusals


def _is_selected_by_port(rule: Sequence[str], section: Section, client: ClientTraits) -> bool | None:
    """Return whether a rule applies to all clients of a port, or None if that depends on the client."""
    if any(test[0] not in ("dst_port", "ssl_fc") for test, _ in list_tests(rule, section)):
        return None
    return is_met(rule, section, client)


def _may_catch_any_client(rule: Sequence[str], section: Section) -> bool:
    """Return whether a rule may take a client that has not asked for its backend, and so hide the later ones."""
    for (fetch, *_), is_negated in list_tests(rule, section):
        is_asked_for = any(pattern.fullmatch(fetch) for pattern in (_PATH_FETCH, _NAME_FETCH, _UPGRADE_FETCH))
        if is_negated or not is_asked_for:
            return True
    return False


def _add_condition(route: PortRoute, rule: Sequence[str], section: Section) -> PortRoute:
    """Add what a client must send for the rule to apply to it."""
    for (fetch, *patterns), is_negated in list_tests(rule, section):
        if _UPGRADE_FETCH.fullmatch(fetch):
            continue
        paths = [pattern for pattern in patterns if pattern.startswith("/")]
        if _PATH_FETCH.fullmatch(fetch) and paths and not is_negated and "reg" not in patterns:
            route = replace(route, paths=(*route.paths, *paths))
            continue

        route = replace(route, is_selective=True)
        if _NAME_FETCH.fullmatch(fetch) and patterns and _HOST_NAME.fullmatch(patterns[-1]) and not is_negated:
            route = replace(route, server_name=patterns[-1])
    return route


def _follow_backend(route: PortRoute, backend: Section, sections: Sections, visited: Visited) -> Iterator[PortRoute]:
    if _may_refuse(backend, route.port):
        route = replace(route, is_selective=True)

    servers = _select_servers(backend, route.port)
    if number := _find_blocking_line(backend):
        route = replace(route, blocked_by=SourceLine(route.file, number, route.file.lines[number - 1]))
        if not servers:
            yield route

    final_servers = []
    for server in servers:
        if link := find_link(server.address, sections, visited):
            yield from _follow_bind(_pass_server(route, server), link, sections, visited)
        else:
            final_servers.append(server)
    if final_servers:
        described = tuple(_describe_server(server, route) for server in final_servers)
        yield replace(_pass_server(route, final_servers[0]), servers=described)


def _find_blocking_line(backend: Section) -> int:
    """Return the last line that takes a server out of service, if none is left to take a client, and otherwise 0."""
    if not backend.servers:
        return 0
    if backend.is_disabled:
        return backend.find_all("disabled")[-1].number

    named_by_rules = {get_word(rule.words, 1) for rule in backend.find_all("use-server")}
    for server in backend.servers:
        is_named = not named_by_rules.isdisjoint(server.names)
        if server.is_balanced or (is_named and not server.is_disabled):
            return 0
    return max(line.number for line in backend.find_all() if _withdraws_server(line.words))


def _withdraws_server(words: Sequence[str]) -> bool:
    describes_server = get_word(words, 0) in ("server", "server-template", "default-server")
    return describes_server and ("disabled" in words or find_option_value(words, "weight") == "0")


def _select_servers(backend: Section, port: int) -> list[BackendServer]:
    for rule in backend.find_all("use-server"):
        if _is_selected_by_port(rule.words, backend, ClientTraits(port=port)):
            return [server for server in backend.servers if get_word(rule.words, 1) in server.names]
    return [server for server in backend.servers if not server.is_disabled]


def _pass_server(route: PortRoute, server: BackendServer) -> PortRoute:
    """If HAProxy starts TLS itself, the listener behind it does not concern the client."""
    if route.tls is None and server.find_last("ssl", "no-ssl") == "ssl":
        return replace(route, tls=False)
    return route


def _describe_server(server: BackendServer, route: PortRoute) -> RouteServer:
    host, _, port_text = FAMILY.sub("", server.address).partition(":")
    port = None
    if port_text.isdecimal():
        port = int(port_text)
    elif not port_text:
        port = route.port
    elif port_text[0] in "+-" and port_text[1:].isdecimal():  # an offset from the client's port
        port = route.port + int(port_text)

    return RouteServer(
        host=host,
        port=port,
        file=route.file,
        line=server.line,
        is_checked=server.is_checked,
        sends_proxy=server.sends_proxy,
    )
