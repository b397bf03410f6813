"""Diagnosis rules for how HAProxy accepts, spreads and closes AMQP connections.

A predicate usually reports a duration that cannot be parsed, such as a variable, because it cannot be ruled out.
"""

from __future__ import annotations

import statistics
from collections.abc import Collection, Iterator

from pytest_rmqha.base.derived import derived_once
from pytest_rmqha.formats.haproxy.access_rules import list_reached_tcp_rules
from pytest_rmqha.formats.haproxy.address_lists import find_address_lists
from pytest_rmqha.formats.haproxy.binds import FAMILY
from pytest_rmqha.formats.haproxy.conditions import ClientTraits
from pytest_rmqha.formats.haproxy.list_files import read_sections_with_lists
from pytest_rmqha.formats.haproxy.parser import BackendServer, split_words
from pytest_rmqha.formats.haproxy.timeouts import find_idle_timeouts
from pytest_rmqha.formats.rabbitmq.listeners import LOOPBACK
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.objectives import BROKER_KILL, HEARTBEAT
from pytest_rmqha.rules.engine import remedies
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.examples import (
    LB1_ADDRESS,
    SERVER_LINE,
    VIP,
    Example,
    haproxy_cfg,
    rabbitmq_conf,
    text_file,
)
from pytest_rmqha.rules.engine.rule import (
    PORTS,
    Certainty,
    Match,
    Place,
    Prediction,
    always,
    describe_unread,
    finder_rule,
    has_line,
    lacks_line,
    rule,
    suspect_unless,
)
from pytest_rmqha.rules.engine.values import count_servers_that_keep_sessions, measure_idle_timeout
from pytest_rmqha.rules.haproxy import certainty, edits, evidence
from pytest_rmqha.rules.haproxy.lines import SERVER, get_server_address, is_remote, parse_timeout

DEFAULT_WEIGHT = 1
"""HAProxy's default for a server."""
MAX_CONNECT_TIMEOUT = 10.0
"""Seconds. About 4 are enough to cover a lost packet (HAProxy manual, timeout connect)."""

_SHUTDOWN_SESSIONS = r".*\bon-marked-down\s+shutdown-sessions\b"  # default-server on-marked-down shutdown-sessions
_REMOVE_SEND_PROXY = "Remove send-proxy and check-send-proxy from the servers and from the check's connect lines."
_AFTER_EXPECTING_PROXY = (
    "They then refuse clients that connect directly, and a check of the AMQP port needs the header too: send-proxy on "
    "its connect line, or else check-send-proxy on the server."
)


def _ends_within(heartbeat: float, match: Match) -> bool:
    """Return whether even a punctual client is disconnected. It sends a heartbeat after half of this timeout."""
    context = match.context
    if context.haproxy is None:
        return False
    timeouts = find_idle_timeouts(context.haproxy, context.stack.amqp_ports, context.member.environment)
    return any(timeout.line == match.number and timeout.seconds <= heartbeat / 2 for timeout in timeouts)


def _ends_before_next_heartbeat(match: Match) -> bool:
    return _ends_within(match.context.stack.heartbeat, match)


def _disconnects_test_client(match: Match) -> bool:
    heartbeat = min(match.context.stack.heartbeat, HEARTBEAT)  # a client may ask for a shorter heartbeat
    return bool(certainty.list_client_backends(match.context)) and _ends_within(heartbeat, match)


@finder_rule(
    id="haproxy.short-idle-timeout",
    title="HAProxy can disconnect idle clients",
    pattern=r"\s*timeout\s+(client|server)\s",
    symptoms=[Symptom.IDLE_CLIENT],
    source="rabbitmq.com/docs/heartbeats",
    predicts=Prediction("G1", confirmed_on=("3.10",), when=_disconnects_test_client),
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: _ends_before_next_heartbeat, Certainty.RISK: always, Certainty.WARNING: always},
    depends_on="whether a heartbeat is late",
    message="leaves too little time for an idle client's next heartbeat",
    fix="Raise it to at least three times the heartbeat timeout.",
    edit=edits.raise_idle_timeout,
    values=measure_idle_timeout,
    example=Example(before=haproxy_cfg("timeout client 9s"), after=haproxy_cfg("timeout client 3m")),
)
def find_short_idle_timeouts(context: Context) -> Iterator[Place]:
    return _find_short_timeouts(("client", "server"), context)


@finder_rule(
    id="haproxy.short-tunnel-timeout",
    title="HAProxy's tunnel timeout can disconnect idle clients",
    pattern=r"\s*timeout\s+tunnel\s",
    symptoms=[Symptom.IDLE_CLIENT],
    source="rabbitmq.com/docs/heartbeats",
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: _ends_before_next_heartbeat, Certainty.RISK: always, Certainty.WARNING: always},
    depends_on="whether a heartbeat is late",
    message="leaves too little time for an idle client's next heartbeat",
    fix="Raise it to at least three times the heartbeat timeout.",
    edit=edits.raise_idle_timeout,
    values=measure_idle_timeout,
    example=Example(before=haproxy_cfg("timeout tunnel 9s"), after=haproxy_cfg("timeout tunnel 3m")),
)
def find_short_tunnel_timeouts(context: Context) -> Iterator[Place]:
    return _find_short_timeouts(("tunnel",), context)


def _find_short_timeouts(names: Collection[str], context: Context) -> Iterator[Place]:
    """Yield the named timeouts that close an idle AMQP connection within twice the heartbeat timeout."""
    if context.haproxy is None:
        return
    stack = context.stack
    if not context.all_amqp_sections and stack.vip_amqp_port is None:  # it offers only the management API
        return
    for timeout in find_idle_timeouts(context.haproxy, stack.amqp_ports, context.member.environment):
        if timeout.name not in names or timeout.seconds >= 2 * stack.heartbeat:
            continue
        detail = (
            f"timeout {timeout.name} of {timeout.seconds:g} s can disconnect an idle client, "
            f"which sends a heartbeat every {stack.heartbeat / 2:g} s (half the heartbeat timeout)"
        )
        yield Place(
            file=context.haproxy,
            number=timeout.line,
            text=f"timeout {timeout.name}",
            detail=detail,
            at_most=suspect_unless(bool(stack.heartbeats)),  # otherwise the heartbeat is only assumed
            depends_on=describe_unread(stack.unread_heartbeat_source),
        )


rule(
    id="haproxy.no-amqp-server",
    title="HAProxy forwards nothing to the brokers",
    required=rf".*\b({PORTS})\b",
    setting=f"server on port {PORTS}",
    all_sections=True,
    symptoms=[Symptom.CONNECTIONS_SERVED],
    harm=Severity.OUTAGE,
    message="nothing is forwarded to the brokers' AMQP port",
    fix="Add a backend with a server line for each broker.",
    example=Example(before=haproxy_cfg(bind=":15672", server="server rmq1 rmq1:15672 check"), after=haproxy_cfg()),
)
rule(
    id="haproxy.http-mode",
    title="HAProxy treats AMQP as HTTP",
    pattern=r"\s*mode\s+http\b",
    symptoms=[Symptom.CONNECTIONS_SERVED],
    predicts=Prediction("G6", confirmed_on=("3.10",), when=certainty.concerns_client_backend),
    harm=Severity.OUTAGE,
    message="AMQP needs mode tcp",
    fix="Set mode tcp in the sections that serve AMQP.",
    edit=edits.use_tcp_mode,
    example=Example(before=haproxy_cfg("mode http"), after=haproxy_cfg("mode tcp")),
)


@rule(
    id="haproxy.wrong-amqp-port",
    title="HAProxy forwards AMQP to the wrong port",
    pattern=r"\s*server\s",
    symptoms=[Symptom.CONNECTIONS_SERVED],
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: evidence.contradicts_broker_settings, Certainty.RISK: evidence.concerns_clients},
    depends_on="the brokers' settings, which are not among the files",
    message="no broker listens for AMQP on this port",
    fix="Use the brokers' AMQP port. If these servers are meant for another service, name the AMQP backend instead.",
    example=Example(before=haproxy_cfg(server="server rmq1 rmq1:5673 check"), after=haproxy_cfg()),
)
def misses_the_amqp_port(line: str, context: Context) -> bool:
    """Return whether every server states a port, and none of them is an AMQP port of the brokers."""
    if _parse_port(get_server_address(line)) is None:
        return False
    ports = {server.address.rpartition(":")[2] for server in context.amqp_servers}
    broker_ports = {str(port) for port in context.stack.amqp_ports}
    return all(port.isdecimal() for port in ports) and ports.isdisjoint(broker_ports)


@rule(
    id="haproxy.sends-proxy-protocol",
    title="HAProxy sends the PROXY protocol to a broker that rejects it",
    pattern=r"\s*(default-)?server\s(.*\s)?send-proxy",
    symptoms=[Symptom.CONNECTIONS_SERVED, Symptom.NOT_MARKED_UP],
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: evidence.contradicts_broker_settings, Certainty.RISK: evidence.concerns_clients},
    depends_on="the brokers' settings, which are not among the files",
    message="sends the PROXY protocol, but not every broker expects it",
    fix=(f"{_REMOVE_SEND_PROXY} Or set proxy_protocol = true on the brokers. {_AFTER_EXPECTING_PROXY}"),
    fix_variants={
        remedies.ERLANG_TERMS: (
            f"{_REMOVE_SEND_PROXY} Or set {{proxy_protocol, true}} in the list of rabbit on the brokers. "
            f"{_AFTER_EXPECTING_PROXY}"
        ),
    },
    edit=edits.stop_sending_proxy,
    example=Example(
        before=haproxy_cfg(server=f"{SERVER_LINE} send-proxy"),
        after=haproxy_cfg(server=f"{SERVER_LINE} send-proxy") | rabbitmq_conf("proxy_protocol = true"),
    ),
)
def sends_unexpected_header(line: str, context: Context) -> bool:
    return not context.stack.expects_proxy and is_remote(line)


@rule(
    id="haproxy.bind-misses-vip",
    title="HAProxy does not listen on the VIP",
    pattern=r"\s*bind\s+(?!0\.0\.0\.0|\*|:)\S*:\d",  # bind 192.0.2.1:5672, but no wildcard address
    rank=1,
    symptoms=[Symptom.CONNECTIONS_SERVED],
    predicts=Prediction("G6", confirmed_on=("3.10",), when=certainty.closes_client_port),
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: evidence.leaves_vip_without_service, Certainty.RISK: evidence.keeps_amqp_off_the_vip},
    depends_on="whether AMQP clients use the VIP",
    message="clients of the VIP cannot reach this address",
    fix="Bind to the VIP, or to all addresses.",
    edit=edits.bind_everywhere,
    example=Example(before=haproxy_cfg(bind=f"{LB1_ADDRESS}:5672"), after=haproxy_cfg(bind=f"{VIP}:5672")),
)
def misses_the_vip(line: str, context: Context) -> bool:
    addresses = line.split()[1].split(",")
    facts = context.stack.facts
    if facts and context.member.address in facts.standalone_proxies:
        addresses = [address for address in addresses if not FAMILY.sub("", address).startswith(LOOPBACK)]
    return any(_parse_port(address) not in context.vip_ports for address in addresses)


@rule(
    id="haproxy.rejects-clients",
    title="HAProxy rejects the test clients",
    pattern=r"\s*tcp-request\s+\w+\s+(reject|silent-drop)\b",
    rank=1,
    symptoms=[Symptom.CONNECTIONS_SERVED],
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: evidence.rejects_everyone},
    message="rejects the test clients, which connect from the stack's own network",
    fix="Accept connections from the stack's network before this line.",
    example=Example(
        before=haproxy_cfg("tcp-request connection reject"),
        after=haproxy_cfg("tcp-request connection accept", "tcp-request connection reject"),
    ),
)
def rejects_clients(line: str, context: Context) -> bool:
    """Return whether the condition may match the test clients, and no earlier ``tcp-request`` has decided on them.

    A list of the admitted addresses does not count, because a copy lets the test clients past it.
    """
    return tuple(split_words(line)) in _list_refusals(context)


@derived_once
def _list_refusals(context: Context) -> set[tuple[str, ...]]:
    """Return the words of each rule that may refuse the test clients."""
    member = context.member
    address_lists = find_address_lists(context.files, member.environment, member.address, context.stack.amqp_ports)
    with_lists = dict(zip(context.sections, read_sections_with_lists(context.files, member.environment), strict=True))
    refusals = set()
    for section in context.client_sections:
        written_words = dict(section.find_all("tcp-request"))
        for reached in list_reached_tcp_rules(with_lists[section], ClientTraits(member.address)):
            if not reached.refuses or reached.applies is False or reached.number in address_lists:
                continue
            refusals.add(tuple(written_words[reached.number]))
            if reached.applies:
                break
    return refusals


rule(
    id="haproxy.no-shutdown-sessions",
    title="Clients stay connected to a broker that is DOWN",
    required=_SHUTDOWN_SESSIONS,
    setting="on-marked-down shutdown-sessions",
    symptoms=[Symptom.SESSIONS, Symptom.STALL, Symptom.KEPT_SESSIONS],
    predicts=Prediction("V12", confirmed_on=("3.10", "4.3"), when=certainty.leaves_failed_broker_to_check),
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: evidence.concerns_checked_servers},
    message="clients stay connected to a broker that is DOWN",
    fix="Add 'default-server on-marked-down shutdown-sessions' above the server lines.",
    edit=edits.shut_down_sessions,
    example=Example(before=haproxy_cfg(), after=haproxy_cfg("default-server on-marked-down shutdown-sessions")),
)


@rule(
    id="haproxy.server-keeps-sessions",
    title="One of HAProxy's servers keeps its clients when it is DOWN",
    pattern=SERVER,
    only_if=has_line(_SHUTDOWN_SESSIONS),
    symptoms=[Symptom.SESSIONS, Symptom.STALL, Symptom.KEPT_SESSIONS],
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: evidence.concerns_checked_servers},
    message="clients stay connected to this server when it is DOWN",
    fix="Add on-marked-down shutdown-sessions to this server.",
    edit=edits.shut_down_sessions,
    values=count_servers_that_keep_sessions,
    example=Example(
        before=haproxy_cfg("server rmq2 rmq2:5672 check on-marked-down shutdown-sessions"),
        after=haproxy_cfg("default-server on-marked-down shutdown-sessions", "server rmq2 rmq2:5672 check"),
    ),
)
def keeps_sessions(line: str, context: Context) -> bool:
    server = context.find_server(line)
    if server is None:
        return False
    return server.value_of("on-marked-down") != "shutdown-sessions" and is_remote(line)


@rule(
    id="haproxy.long-connect-timeout",
    title="Clients wait long for an unreachable broker",
    pattern=r"\s*timeout\s+connect\b",
    rank=2,
    symptoms=[Symptom.CONNECTIONS_SERVED, Symptom.SESSIONS, Symptom.STALL, Symptom.NOT_RETRIED],
    harm=Severity.OUTAGE,
    claims={Certainty.RISK: certainty.concerns_client_backend},
    depends_on="whether the clients give up sooner, and connect again",
    message="a client waits this long for an unreachable broker",
    fix="Set timeout connect to between 3 and 10 seconds.",
    edit=edits.shorten_connect_timeout,
    example=Example(before=haproxy_cfg("timeout connect 1m"), after=haproxy_cfg("timeout connect 3s")),
)
def connects_slowly(line: str, _: Context) -> bool:
    limit = parse_timeout(line)
    if limit is None:
        return True
    is_unlimited = limit == 0
    return is_unlimited or limit > MAX_CONNECT_TIMEOUT


rule(
    id="haproxy.low-maxconn",
    title="HAProxy admits too few connections",
    prefers_fix_of_check=True,
    pattern=r"\s*((default-)?server\s(.*\s)?)?maxconn\s+[1-9]\d?\b",  # maxconn 1 to 99
    rank=2,
    symptoms=[Symptom.CONNECTIONS_SERVED],
    harm=Severity.OUTAGE,
    claims={Certainty.RISK: evidence.concerns_clients},
    depends_on="the number of clients",
    message="connections beyond this number have to wait",
    fix="Raise maxconn above the number of clients.",
    edit=edits.raise_maxconn,
    example=Example(before=haproxy_cfg("maxconn 5"), after=haproxy_cfg("maxconn 5000")),
)
rule(
    id="haproxy.hard-stop",
    title="A reload of HAProxy disconnects clients",
    pattern=r"\s*(hard-stop-after|mworker-max-reloads)\s",
    all_sections=True,
    symptoms=[Symptom.RELOAD],
    claims={Certainty.RISK: evidence.serves_amqp},
    depends_on="how often HAProxy is reloaded",
    message="the sessions that were open at a reload are cut, so their clients must reconnect",
    fix="Remove the line, so that each old worker runs until its last client has left.",
    example=Example(
        before=text_file("haproxy.cfg", "global", "    hard-stop-after 5s", "listen amqp", f"    {SERVER_LINE}"),
        after=text_file("haproxy.cfg", "global", "listen amqp", f"    {SERVER_LINE}"),
    ),
)
rule(
    id="haproxy.retries-off",
    title="HAProxy never retries a failed connection",
    pattern=r"\s*(retries\s+0|no\s+option\s+redispatch|option\s+redispatch\s+0)\b",
    rank=2,
    symptoms=[Symptom.SESSIONS, Symptom.NOT_RETRIED],
    harm=Severity.OUTAGE,
    claims={Certainty.RISK: certainty.concerns_client_backend},
    depends_on="whether the clients retry by themselves",
    message="a failed connection is not retried on another broker",
    fix="Set retries 3 and option redispatch.",
    edit=edits.retry_connections,
    example=Example(before=haproxy_cfg("retries 0"), after=haproxy_cfg("retries 3")),
)
rule(
    id="haproxy.no-redispatch",
    title="New connections fail until HAProxy notices a dead broker",
    required=r"\s*option\s+redispatch\b",
    setting="option redispatch",
    only_if=lacks_line(r"\s*no\s+option\s+redispatch\b"),
    rank=2,
    symptoms=[Symptom.SESSIONS, Symptom.NOT_RETRIED],
    predicts=Prediction(
        "N5", confirmed_on=("4.3",), when=certainty.refuses_clients_for_long, limit=BROKER_KILL, is_race=True
    ),
    harm=Severity.OUTAGE,
    claims={Certainty.RISK: certainty.concerns_client_backend},
    depends_on="whether the clients retry by themselves",
    message="a failed connection is not retried on another broker",
    fix="Add option redispatch.",
    edit=edits.retry_connections,
    example=Example(before=haproxy_cfg(), after=haproxy_cfg("option redispatch")),
)
rule(
    id="haproxy.uneven-algorithm",
    title="HAProxy can send all clients to one broker",
    pattern=r"\s*balance\s+(?!roundrobin|static-rr|leastconn|random)\w",
    symptoms=[Symptom.CONNECTIONS_SPREAD],
    claims={Certainty.RISK: certainty.concerns_client_backend},
    depends_on="whether one broker can carry all clients",
    message="can send all clients to one broker",
    fix="Use balance roundrobin or leastconn.",
    example=Example(before=haproxy_cfg("balance source"), after=haproxy_cfg("balance leastconn")),
)


@rule(
    id="haproxy.uneven-weight",
    title="HAProxy's weights load the brokers unevenly",
    pattern=r"\s*server\s.*\sweight\s",
    symptoms=[Symptom.CONNECTIONS_SPREAD],
    claims={Certainty.RISK: certainty.concerns_client_backend},
    depends_on="whether the brokers' capacities differ as much",
    message="this broker's share of the connections differs widely from the others'",
    fix="Give all brokers the same weight.",
    example=Example(
        before=haproxy_cfg("server rmq2 rmq2:5672 weight 100"),
        after=haproxy_cfg("server rmq2 rmq2:5672 weight 2"),
    ),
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
    title="HAProxy leaves a broker unused",
    pattern=r"\s*server\s.*\s(disabled|weight\s+0)\b",
    symptoms=[Symptom.CONNECTIONS_SPREAD, Symptom.UNUSED_BROKER],
    claims={Certainty.RISK: certainty.concerns_client_backend},
    depends_on="whether it is enabled at run time",
    message="this broker gets no connections",
    fix="Remove disabled or weight 0 from the server.",
    example=Example(before=haproxy_cfg(server=f"{SERVER_LINE} disabled"), after=haproxy_cfg()),
)
rule(
    id="haproxy.sticky-clients",
    title="Clients stick to one broker",
    pattern=r"\s*stick\s+(on|match)\s",
    symptoms=[Symptom.CONNECTIONS_SPREAD],
    claims={Certainty.RISK: certainty.concerns_client_backend},
    depends_on="whether one broker can carry all clients",
    message="clients stick to the broker that was chosen first",
    fix="Remove the stick rule.",
    example=Example(before=haproxy_cfg("stick on src"), after=haproxy_cfg()),
)


def _read_weight(server: BackendServer) -> int:
    value = server.value_of("weight")
    return int(value) if value.isdecimal() else DEFAULT_WEIGHT


def _parse_port(address: str) -> int | None:
    port = address.rpartition(":")[2]
    return int(port) if port.isdecimal() else None
