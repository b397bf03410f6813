"""Diagnosis rules for HAProxy.

A rule that decorates a function reports a matching line only if the function returns True. A duration that
cannot be parsed, such as a variable, is usually reported, because it cannot be ruled out.
"""

from __future__ import annotations

import re
import statistics

from pytest_rmqha.config.diagnosis.context import Context
from pytest_rmqha.config.diagnosis.rule import PORTS, rule
from pytest_rmqha.config.haproxy.binds import NO_TCP_PORT, list_bind_addresses
from pytest_rmqha.config.haproxy.conditions import ClientTraits, is_met, may_be_met
from pytest_rmqha.config.haproxy.parser import PROXIES, BackendServer, Section, get_word, parse_duration, split_words
from pytest_rmqha.config.rabbitmq.listeners import LOOPBACK
from pytest_rmqha.model.expectations.problems import Symptom

# HAProxy's defaults for a server. The interval is in seconds.
DEFAULT_INTER = 2.0
DEFAULT_FALL = 3
DEFAULT_RISE = 2
DEFAULT_WEIGHT = 1

MAX_RISE_TIME = 20.0
"""Seconds within which a recovered broker should be back in service."""
MAX_CONNECT_TIMEOUT = 10.0
"""Seconds. About 4 are enough to cover a lost packet (HAProxy manual, timeout connect)."""

_SERVER = r"\s*server(-template)?\s"  # server mq1 mq1:5672
_TUNNEL = r"\s*timeout\s+tunnel\s"  # timeout tunnel 1h
_CHECK_TIMING = r".*\s(inter|fall|fastinter|downinter)\s"  # default-server inter 5s
_SHUTDOWN_SESSIONS = r".*\bon-marked-down\s+shutdown-sessions\b"  # default-server on-marked-down shutdown-sessions
_WRITING_CHECK = r".*\b(PUT|POST)\b"  # http-check send meth PUT
_DEEP_CHECK = (
    r".*\b("
    r"check\b.*\bssl|ssl\b.*\bcheck"  # check and ssl, in either order
    r"|option\s+external-check"  # a script
    r"|type\s+httpchk"  # in a healthcheck section
    r")\b"
)
"""Matches other checks that fail on a frozen broker, such as ``check ssl``: it completes no TLS handshake either."""
_CHECK_ON_OTHER_PORT = (
    r"(.*\bcheck\s+(.*\s)?"  # a server's check option
    r"|\s*tcp-check\s+connect\s+)"  # or a step of a TCP check
    rf"port\s+(?!({PORTS})\b)"  # with any port but an AMQP port
)
"""Matches ``server mq1 mq1:5672 check port 15672`` and ``tcp-check connect port 15672``."""
_FALL_OPTION = re.compile(r"\s(inter|fastinter|fall)\s+(\S+)")  # fall 3
_RISE_OPTION = re.compile(r"\s(inter|downinter|rise)\s+(\S+)")  # rise 2
_CHECK_PORT = re.compile(r"\bport\s+(\d+)")  # port 15672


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
    limit = _parse_timeout(line)
    if limit is None:
        return True
    return 0 < limit < 2 * context.stack.heartbeat  # 0 means no limit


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
    """Return whether every server states a port, and none of them is an AMQP port of the brokers."""
    if _parse_port(_get_server_address(line)) is None:
        return False
    ports = {server.address.rpartition(":")[2] for server in context.amqp_servers}
    broker_ports = {str(port) for port in context.stack.amqp_ports}
    return all(port.isdecimal() for port in ports) and ports.isdisjoint(broker_ports)


@rule(
    id="haproxy.closed-server-port",
    pattern=_SERVER,
    all_sections=True,
    symptoms=[Symptom.UP],
    message="no broker listens on this port",
    fix="Use a port on which the brokers listen.",
)
def uses_a_closed_port(line: str, context: Context) -> bool:
    for server in _find_broker_servers(line, context):
        checked_port = server.value_of("port") or server.address.rpartition(":")[2]
        if checked_port.isdecimal() and not _is_broker_port(int(checked_port), context):
            return True
    return False


@rule(
    id="haproxy.closed-check-port",
    pattern=r"\s*tcp-check\s+connect\s+(.*\s)?port\s",
    symptoms=[Symptom.UP],
    message="no broker listens on this port",
    fix="Check the brokers' AMQP port.",
)
def checks_a_closed_port(line: str, context: Context) -> bool:
    return any(not _is_broker_port(port, context) for port in _parse_check_ports(line))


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
    pattern=r"\s*bind\s+(?!0\.0\.0\.0|\*|:)\S*:\d",  # bind 192.0.2.1:5672, but no wildcard address
    rank=1,
    symptoms=[Symptom.CONNECTIONS_SERVED],
    message="clients of the VIP cannot reach this address",
    fix="Bind to the VIP, or to all addresses.",
)
def misses_the_vip(line: str, context: Context) -> bool:
    addresses = line.split()[1].split(",")
    return any(_parse_port(address) not in context.vip_ports for address in addresses)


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
    client = ClientTraits(context.member.address)
    rejection = split_words(line)
    for section in context.client_sections:
        requests = _list_tcp_requests(section)
        if rejection not in requests:
            continue
        earlier_requests = requests[: requests.index(rejection)]
        if any(_decides_on(client, request, section) for request in earlier_requests):
            return False
        return may_be_met(rejection, section, client)
    return False


def _list_tcp_requests(section: Section) -> list[list[str]]:
    """Return the words of each complete ``tcp-request STAGE ACTION [CONDITION]``, in order."""
    return [request.words for request in section.find_all("tcp-request") if len(request.words) > 2]


def _decides_on(client: ClientTraits, request: list[str], section: Section) -> bool:
    """Return whether a ``tcp-request`` certainly accepts or rejects the client, so that later ones do not run."""
    action = request[2]
    return action in ("accept", "reject") and bool(is_met(request, section, client))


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
    if server is None:
        return False
    return server.value_of("on-marked-down") != "shutdown-sessions" and _is_remote(line)


@rule(
    id="haproxy.long-connect-timeout",
    pattern=r"\s*timeout\s+connect\b",
    rank=2,
    symptoms=[Symptom.CONNECTIONS_SERVED, Symptom.SESSIONS, Symptom.STALL],
    message="a client waits this long for an unreachable broker",
    fix="Set timeout connect to between 3 and 10 seconds.",
)
def connects_slowly(line: str, _: Context) -> bool:
    limit = _parse_timeout(line)
    if limit is None:
        return True
    is_unlimited = limit == 0
    return is_unlimited or limit > MAX_CONNECT_TIMEOUT


rule(
    id="haproxy.low-maxconn",
    pattern=r"\s*((default-)?server\s.*\s)?maxconn\s+[1-9]\d?\b",  # maxconn 1 to 99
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
    if own is None or own.is_backup:
        return False
    own_weight = _read_weight(own)
    all_weights = [_read_weight(server) for server in context.amqp_servers if not server.is_backup]
    weights = [weight for weight in all_weights if weight > 0]
    if not weights:
        return False

    is_too_high = own_weight > 2 * statistics.median_low(weights)
    is_too_low = 2 * own_weight < statistics.median_high(weights)
    return is_too_high or is_too_low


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
    return any(not server.is_checked for server in _find_broker_servers(line, context))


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
    """Return whether the servers depend on their own shallow check, instead of tracking a thorough one."""
    return not _tracks_thorough_checks(context)


def _tracks_thorough_checks(context: Context) -> bool:
    """Return whether every AMQP server has ``track BACKEND/SERVER``, and those backends' checks expect a reply."""
    backend_names = set()
    for server in context.amqp_servers:
        backend_name = server.value_of("track").partition("/")[0]
        if not backend_name:
            return False
        backend_names.add(backend_name)

    tracked_backends = [section for section in context.sections if section.name in backend_names]
    return bool(tracked_backends) and all(_expects_a_reply(backend) for backend in tracked_backends)


def _expects_a_reply(section: Section) -> bool:
    keys = (("option", "httpchk"), ("http-check",), ("tcp-check", "expect"))
    return any(section.find_last(*key) for key in keys)


@rule(
    id="haproxy.checks-another-port",
    pattern=_CHECK_ON_OTHER_PORT,
    symptoms=[Symptom.MARKED_DOWN],
    message="checks a port other than the AMQP port",
    fix="Check the brokers' AMQP port.",
)
def checks_another_service(line: str, context: Context) -> bool:
    """Return whether the check says nothing about the broker. A reply from any of its ports proves that it runs."""
    ports = _parse_check_ports(line)
    if context.expects_a_reply and ports:
        return any(port not in context.stack.non_amqp_ports for port in ports)
    return True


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
    """Return whether marking a server DOWN takes longer than with HAProxy's defaults."""
    options = dict(_FALL_OPTION.findall(line))
    inter = parse_duration(options["inter"]) if "inter" in options else DEFAULT_INTER
    fastinter = parse_duration(options["fastinter"]) if "fastinter" in options else inter
    fall = options.get("fall", str(DEFAULT_FALL))
    if inter is None or fastinter is None or not fall.isdecimal():
        return True
    fall_time = inter + fastinter * (int(fall) - 1)  # fastinter applies after the first failure
    return fall_time > DEFAULT_INTER * DEFAULT_FALL


@rule(
    id="haproxy.long-check-timeout",
    pattern=r"\s*timeout\s+check\b",
    rank=3,
    symptoms=[Symptom.MARKED_DOWN],
    message="each check waits this long for a frozen broker",
    fix="Lower timeout check to 2s.",
)
def waits_long_for_a_check(line: str, _: Context) -> bool:
    limit = _parse_timeout(line)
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
    options = dict(_RISE_OPTION.findall(line))
    stated_interval = options.get("downinter") or options.get("inter")
    interval = parse_duration(stated_interval) if stated_interval else DEFAULT_INTER
    rise = options.get("rise", str(DEFAULT_RISE))
    if interval is None or not rise.isdecimal():
        return False
    return interval * int(rise) > MAX_RISE_TIME


@rule(
    id="haproxy.open-stats-page",
    pattern=r"\s*stats\s+(uri|auth)\b",
    all_sections=True,
    symptoms=[Symptom.OPEN_ENDPOINTS],
    message="the statistics page requires no login",
    fix="Require a login for the page, or bind it to 127.0.0.1.",
)
def is_open_page(line: str, context: Context) -> bool:
    """Return whether the line is the effective ``stats uri`` of an unprotected proxy."""
    words = split_words(line)
    for section in context.sections:
        if section.kind not in PROXIES or not section.is_http:
            continue
        uri = section.find_last("stats", "uri")
        if uri and uri.words == words and not _is_protected(section):
            return True
    return False


def _is_protected(section: Section) -> bool:
    """Return whether the section requires a login, or listens on loopback only."""
    keys = (("stats", "auth"), ("stats", "http-request"), ("http-request", "auth"), ("http-request", "deny"))
    if any(section.find_last(*key) for key in keys):
        return True
    addresses = [bind.address for bind in list_bind_addresses(section)]
    return bool(addresses) and all(address.startswith(LOOPBACK) for address in addresses)


def _find_broker_servers(line: str, context: Context) -> list[BackendServer]:
    """Return the servers that the line declares, except those of services other than RabbitMQ."""
    words = split_words(line)
    servers = []
    for section in context.sections:
        for server in section.servers:
            if server.words != words:
                continue
            is_other_service = context.unrelated_servers.issuperset(section.qualify_names(server))
            if not is_other_service:
                servers.append(server)
    return servers


def _is_remote(line: str) -> bool:
    """Return whether the line concerns a server on another host, unlike an error page or the next proxy in a chain."""
    if get_word(line.split(), 0) != "server":
        return True  # default-server and server-template count as remote
    address = _get_server_address(line)
    is_on_balancer = address.startswith(LOOPBACK) or NO_TCP_PORT.match(address)
    return not is_on_balancer


def _is_broker_port(port: int, context: Context) -> bool:
    return port in context.stack.amqp_ports or port in context.stack.non_amqp_ports


def _parse_check_ports(line: str) -> set[int]:
    return {int(port) for port in _CHECK_PORT.findall(line)}


def _read_weight(server: BackendServer) -> int:
    value = server.value_of("weight")
    return int(value) if value.isdecimal() else DEFAULT_WEIGHT


def _parse_port(address: str) -> int | None:
    port = address.rpartition(":")[2]
    return int(port) if port.isdecimal() else None


def _get_server_address(line: str) -> str:
    """Return the address in ``server NAME ADDRESS``."""
    return get_word(line.split(), 2)


def _parse_timeout(line: str) -> float | None:
    """Return the seconds in ``timeout NAME DURATION``, or None if the duration is invalid."""
    return parse_duration(get_word(line.split(), 2))
