"""Diagnosis rules for HAProxy."""

from __future__ import annotations

import re
import statistics

from pytest_rmqha.config.diagnosis.context import Context
from pytest_rmqha.config.diagnosis.rule import PORTS, rule
from pytest_rmqha.config.haproxy.binds import NO_TCP_PORT, list_bind_addresses
from pytest_rmqha.config.haproxy.conditions import ClientTraits, is_met
from pytest_rmqha.config.haproxy.parser import PROXIES, BackendServer, Section, parse_duration, split_words
from pytest_rmqha.config.rabbitmq.listeners import LOOPBACK
from pytest_rmqha.config.source.config_file import get_member
from pytest_rmqha.expectations.problems import Symptom

DEFAULT_INTER, DEFAULT_FALL = 2.0, 3
MAX_RISE_TIME = 20.0
"""Seconds within which a recovered broker should be back in service."""
MAX_CONNECT_TIMEOUT = 10.0
"""Seconds. About 4 are enough to cover a lost packet (HAProxy manual, timeout connect)."""
_SERVER = r"\s*server(-template)?\s"
_TUNNEL = r"\s*timeout\s+tunnel\s"
_CHECK_TIMING = r".*\s(inter|fall|fastinter|downinter)\s"
_SHUTDOWN_SESSIONS = r".*\bon-marked-down\s+shutdown-sessions\b"
_WRITING_CHECK = r".*\b(PUT|POST)\b"
_DEEP_CHECK = r".*\b(check\b.*\bssl|ssl\b.*\bcheck|option\s+external-check|type\s+httpchk)\b"
"""Other checks that fail on a frozen broker, which completes no TLS handshake either."""


@rule(
    id="haproxy.short-idle-timeout",
    pattern=r"\s*timeout\s+(client|server)\s",
    unless=_TUNNEL,
    symptoms=[Symptom.IDLE_CLIENT],
    message="must be longer than two heartbeats",
    fix="Raise it to at least three heartbeats.",
)
@rule(
    id="haproxy.short-tunnel-timeout",
    pattern=_TUNNEL,
    symptoms=[Symptom.IDLE_CLIENT],
    message="must be longer than two heartbeats",
    fix="Raise it to at least three heartbeats.",
)
def disconnects_idle_clients(line: str, context: Context) -> bool:
    limit = parse_duration(_third_word(line))
    return limit is None or 0 < limit < 2 * context.stack.heartbeat


rule(
    id="haproxy.no-amqp-server",
    required=rf".*\b({PORTS})\b",
    setting=f"server on port {PORTS}",
    all_sections=True,
    symptoms=[Symptom.CONNECTIONS_SERVED],
    message="nothing is forwarded to the brokers' AMQP port",
    fix="Add a backend with a server line for each broker.",
)
rule(
    id="haproxy.http-mode",
    pattern=r"\s*mode\s+http\b",
    symptoms=[Symptom.CONNECTIONS_SERVED],
    message="AMQP needs mode tcp",
    fix="Set mode tcp in the sections that serve AMQP.",
)


@rule(
    id="haproxy.wrong-amqp-port",
    pattern=r"\s*server\s",
    symptoms=[Symptom.CONNECTIONS_SERVED],
    message="no broker listens for AMQP on this port",
    fix="Use the brokers' AMQP port.",
)
def misses_the_amqp_port(line: str, context: Context) -> bool:
    ports = {server.address.rpartition(":")[2] for server in context.amqp_servers}
    known = {str(port) for port in context.stack.amqp}
    return (
        _third_word(line).rpartition(":")[2].isdecimal() and all(map(str.isdecimal, ports)) and ports.isdisjoint(known)
    )


@rule(
    id="haproxy.closed-server-port",
    pattern=_SERVER,
    all_sections=True,
    symptoms=[Symptom.UP],
    message="no broker listens on this port",
    fix="Use a port on which the brokers listen.",
)
def uses_a_closed_port(line: str, context: Context) -> bool:
    ports = [server.value_of("port") or server.address.rpartition(":")[2] for server in _broker_servers(line, context)]
    return any(port.isdecimal() and not _is_open(int(port), context) for port in ports)


@rule(
    id="haproxy.closed-check-port",
    pattern=r"\s*tcp-check\s+connect\s+(.*\s)?port\s",
    symptoms=[Symptom.UP],
    message="no broker listens on this port",
    fix="Check the brokers' AMQP port.",
)
def checks_a_closed_port(line: str, context: Context) -> bool:
    return any(not _is_open(port, context) for port in _check_ports(line))


@rule(
    id="haproxy.sends-proxy-protocol",
    pattern=r"\s*(default-)?server\s.*\ssend-proxy",
    symptoms=[Symptom.CONNECTIONS_SERVED, Symptom.UP],
    message="sends the PROXY protocol, but not every broker expects it",
    fix="Set proxy_protocol = true on the brokers, or remove send-proxy.",
)
def sends_unexpected_header(line: str, context: Context) -> bool:
    return not context.stack.expects_proxy and _is_remote(line)


@rule(
    id="haproxy.bind-misses-vip",
    pattern=r"\s*bind\s+(?!0\.0\.0\.0|\*|:)\S*:\d",
    rank=1,
    symptoms=[Symptom.CONNECTIONS_SERVED],
    message="clients of the VIP cannot reach this address",
    fix="Bind to the VIP, or to all addresses.",
)
def misses_the_vip(line: str, context: Context) -> bool:
    ports = [address.rpartition(":")[2] for address in line.split()[1].split(",")]
    return any((int(port) if port.isdecimal() else None) not in context.vip_ports for port in ports)


@rule(
    id="haproxy.rejects-clients",
    pattern=r"\s*tcp-request\s+\w+\s+(reject|silent-drop)\b",
    rank=1,
    symptoms=[Symptom.CONNECTIONS_SERVED],
    message="rejects the test clients, which connect from the stack's own network",
    fix="Accept connections from the stack's network before this line.",
)
def rejects_clients(line: str, context: Context) -> bool:
    """Return whether the condition may match the test clients, and no earlier ``tcp-request`` has decided on them."""
    client, own = ClientTraits(get_member(context.own).address), split_words(line)
    for section in context.client_sections:
        requests = [words for _, words in section.find_all("tcp-request") if len(words) > 2]
        for words in requests if own in requests else ():
            met = is_met(words, section, client)
            if words == own or (met and words[2] in ("accept", "reject")):
                return words == own and met is not False
    return False


rule(
    id="haproxy.no-shutdown-sessions",
    required=_SHUTDOWN_SESSIONS,
    setting="on-marked-down shutdown-sessions",
    symptoms=[Symptom.SESSIONS, Symptom.STALL],
    message="clients stay connected to a broker that is DOWN",
    fix="Add on-marked-down shutdown-sessions to default-server.",
)


@rule(
    id="haproxy.server-keeps-sessions",
    pattern=_SERVER,
    only_if=_SHUTDOWN_SESSIONS,
    symptoms=[Symptom.SESSIONS, Symptom.STALL],
    message="clients stay connected to this server when it is DOWN",
    fix="Add on-marked-down shutdown-sessions to this server.",
)
def keeps_sessions(line: str, context: Context) -> bool:
    server = context.find_server(line)
    return server is not None and server.value_of("on-marked-down") != "shutdown-sessions" and _is_remote(line)


@rule(
    id="haproxy.long-connect-timeout",
    pattern=r"\s*timeout\s+connect\b",
    rank=2,
    symptoms=[Symptom.CONNECTIONS_SERVED, Symptom.SESSIONS, Symptom.STALL],
    message="a client waits this long for an unreachable broker",
    fix="Set timeout connect to between 3 and 10 seconds.",
)
def connects_slowly(line: str, _: Context) -> bool:
    limit = parse_duration(_third_word(line))
    return not limit or limit > MAX_CONNECT_TIMEOUT


rule(
    id="haproxy.low-maxconn",
    pattern=r"\s*((default-)?server\s.*\s)?maxconn\s+[1-9]\d?\b",
    rank=2,
    symptoms=[Symptom.CONNECTIONS_SERVED],
    message="connections beyond this number have to wait",
    fix="Raise maxconn above the number of clients.",
)
rule(
    id="haproxy.retries-off",
    pattern=r"\s*(retries\s+0|no\s+option\s+redispatch)\b",
    rank=2,
    symptoms=[Symptom.SESSIONS],
    message="a failed connection is not retried on another broker",
    fix="Set retries 3 and option redispatch.",
)
rule(
    id="haproxy.no-redispatch",
    required=r"\s*option\s+redispatch\b",
    setting="option redispatch",
    unless=r"\s*no\s+option\s+redispatch\b",
    rank=2,
    symptoms=[Symptom.SESSIONS],
    message="a failed connection is not retried on another broker",
    fix="Add option redispatch.",
)
rule(
    id="haproxy.uneven-algorithm",
    pattern=r"\s*balance\s+(?!roundrobin|static-rr|leastconn|random)\w",
    symptoms=[Symptom.CONNECTIONS_SPREAD],
    message="can send all clients to one broker",
    fix="Use balance roundrobin or leastconn.",
)


@rule(
    id="haproxy.uneven-weight",
    pattern=r"\s*server\s.*\sweight\s",
    symptoms=[Symptom.CONNECTIONS_SPREAD],
    message="this broker's share of the connections differs widely from the others'",
    fix="Give all brokers the same weight.",
)
def has_uneven_weight(line: str, context: Context) -> bool:
    """Return whether the weight is below half or above twice the median of the servers that are not backups."""
    own = context.find_server(line)
    if own is None or own.waits:
        return False
    weights = [_weight(server) for server in context.amqp_servers if not server.waits and _weight(server)] or [0]
    medians = (statistics.median_low(weights), statistics.median_high(weights))
    return any(_weight(own) > 2 * median or median > 2 * _weight(own) for median in medians)


rule(
    id="haproxy.server-disabled",
    pattern=r"\s*server\s.*\sdisabled\b",
    symptoms=[Symptom.CONNECTIONS_SPREAD],
    message="this broker gets no connections",
    fix="Remove disabled from the server.",
)
rule(
    id="haproxy.sticky-clients",
    pattern=r"\s*stick\s+(on|match)\s",
    symptoms=[Symptom.CONNECTIONS_SPREAD],
    message="clients stick to the broker that was chosen first",
    fix="Remove the stick rule.",
)


@rule(
    id="haproxy.unchecked-amqp-server",
    pattern=r"\s*(default-)?server(-template)?\s",
    symptoms=[Symptom.MARKED_DOWN],
    message="this server has no health check",
    fix="Add check to the server.",
)
def is_unchecked_amqp_server(line: str, context: Context) -> bool:
    server = context.find_server(line)
    return server is not None and not server.is_checked and _is_remote(line)


@rule(
    id="haproxy.unchecked-server",
    pattern=_SERVER,
    all_sections=True,
    symptoms=[Symptom.CHECKED],
    message="this server has no health check",
    fix="Add check to the server.",
)
def is_unchecked(line: str, context: Context) -> bool:
    return any(not server.is_checked for server in _broker_servers(line, context))


@rule(
    id="haproxy.connect-only-check",
    required=r"\s*(tcp-check\s+expect|http-check|option\s+httpchk)",
    setting="tcp-check expect, http-check or option httpchk",
    default="option tcp-check",
    unless=_DEEP_CHECK,
    symptoms=[Symptom.MARKED_DOWN],
    message="a check that only connects passes on a frozen broker",
    fix="Send the AMQP header with tcp-check send-binary, and expect a reply.",
)
def only_connects(_: str, context: Context) -> bool:
    """Return False only if every server tracks another one whose check expects a reply."""
    names = {server.value_of("track").partition("/")[0] for server in context.amqp_servers}
    tracked = [section for section in context.sections if section.name in names]
    keys = (("option", "httpchk"), ("http-check",), ("tcp-check", "expect"))
    return not tracked or "" in names or not all(any(section.find_last(*key) for key in keys) for section in tracked)


@rule(
    id="haproxy.checks-another-port",
    pattern=rf"(.*\bcheck\s+(.*\s)?|\s*tcp-check\s+connect\s+)port\s+(?!({PORTS})\b)",
    symptoms=[Symptom.MARKED_DOWN],
    message="checks a port other than the AMQP port",
    fix="Check the brokers' AMQP port.",
)
def checks_another_service(line: str, context: Context) -> bool:
    """Return False if the check expects a reply from another service of the broker, which also proves that it runs."""
    ports = _check_ports(line)
    return not (context.expects_a_reply and ports and ports <= context.stack.other_ports)


rule(
    id="haproxy.read-only-check",
    required=_WRITING_CHECK,
    setting="PUT or POST health check",
    symptoms=[Symptom.ISOLATED_BROKER],
    message="TCP, AMQP header and most HTTP checks pass on a broker that has lost its peers",
    fix="Add an HTTP check that writes through the management API.",
)


@rule(
    id="haproxy.slow-check",
    pattern=_CHECK_TIMING,
    rank=3,
    symptoms=[Symptom.MARKED_DOWN, Symptom.STALL],
    message="a broker is marked DOWN only after fall times inter, plus timeout check",
    fix="Use inter 2s fall 3, or less.",
)
@rule(
    id="haproxy.slow-writing-check",
    pattern=_CHECK_TIMING,
    only_if=_WRITING_CHECK,
    symptoms=[Symptom.ISOLATED_BROKER],
    message="a broker is marked DOWN only after fall times inter, plus timeout check",
    fix="Use inter 2s fall 3, or less.",
)
def falls_slowly(line: str, _: Context) -> bool:
    options = dict(re.findall(r"\s(inter|fastinter|fall)\s+(\S+)", line))
    inter = parse_duration(options.get("inter", "2s"))
    fast = parse_duration(options["fastinter"]) if "fastinter" in options else inter
    fall = options.get("fall", str(DEFAULT_FALL))
    if inter is None or fast is None or not fall.isdecimal():
        return True
    return inter + fast * (int(fall) - 1) > DEFAULT_INTER * DEFAULT_FALL


@rule(
    id="haproxy.long-check-timeout",
    pattern=r"\s*timeout\s+check\b",
    rank=3,
    symptoms=[Symptom.MARKED_DOWN],
    message="each check waits this long for a frozen broker",
    fix="Lower timeout check to 2s.",
)
def waits_long_for_a_check(line: str, _: Context) -> bool:
    limit = parse_duration(_third_word(line))
    return limit is None or limit > DEFAULT_INTER


@rule(
    id="haproxy.slow-rise",
    pattern=r".*\s(inter|downinter|rise)\s",
    all_sections=True,
    rank=1,
    symptoms=[Symptom.UP],
    message="a recovered broker is marked UP only after rise times inter",
    fix="Use inter 2s rise 2, or less.",
)
def rises_slowly(line: str, _: Context) -> bool:
    options = dict(re.findall(r"\s(inter|downinter|rise)\s+(\S+)", line))
    interval = parse_duration(options.get("downinter") or options.get("inter") or "2s")
    rise = options.get("rise", "2")
    return interval is not None and rise.isdecimal() and interval * int(rise) > MAX_RISE_TIME


@rule(
    id="haproxy.open-stats-page",
    pattern=r"\s*stats\s+(uri|auth)\b",
    all_sections=True,
    symptoms=[Symptom.OPEN_ENDPOINTS],
    message="the statistics page requires no login",
    fix="Require a login for the page, or bind it to 127.0.0.1.",
)
def is_open_page(line: str, context: Context) -> bool:
    words = split_words(line)
    uris = [(s, s.find_last("stats", "uri")) for s in context.sections if s.kind in PROXIES and s.is_http]
    return words[1] != "auth" and not all(_is_protected(section) for section, uri in uris if uri and uri[1] == words)


def _is_protected(section: Section) -> bool:
    """Return whether the section requires a login, or listens on loopback only."""
    keys = (("stats", "auth"), ("stats", "http-request"), ("http-request", "auth"), ("http-request", "deny"))
    is_loopback = {address.startswith(LOOPBACK) for _, _, address in list_bind_addresses(section)}
    return any(section.find_last(*key) for key in keys) or is_loopback == {True}


def _broker_servers(line: str, context: Context) -> list[BackendServer]:
    """Return the servers that the line declares, except those of services other than RabbitMQ."""
    words = split_words(line)
    return [
        server
        for section in context.sections
        for server in section.servers
        if server.words == words and not {f"{section.name}/{name}" for name in server.names} <= context.other_servers
    ]


def _is_remote(line: str) -> bool:
    """Return False for a server on the balancer itself, such as an error page or the next proxy in a chain."""
    address = _third_word(line)
    return line.split()[:1] != ["server"] or not (address.startswith(LOOPBACK) or NO_TCP_PORT.match(address))


def _is_open(port: int, context: Context) -> bool:
    return port in context.stack.amqp or port in context.stack.other_ports


def _check_ports(line: str) -> set[int]:
    return {int(port) for port in re.findall(r"\bport\s+(\d+)", line)}


def _weight(server: BackendServer) -> int:
    value = server.value_of("weight")
    return int(value) if value.isdecimal() else 1


def _third_word(line: str) -> str:
    return "".join(line.split()[2:3])
