"""Diagnosis rules for a health check that does not connect as the broker's port requires, and so always fails."""

from __future__ import annotations

from collections.abc import Iterator

from pytest_rmqha.formats.haproxy.checks.connections import CheckConnection
from pytest_rmqha.formats.haproxy.parser import join_words
from pytest_rmqha.formats.rabbitmq.listeners import LOOPBACK
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.examples import SERVER_LINE, Example, haproxy_cfg, rabbitmq_conf
from pytest_rmqha.rules.engine.rule import Certainty, Place, finder_rule
from pytest_rmqha.rules.haproxy import edits, evidence

_CONNECTION = r"\s*((tcp|http)-check\s+connect|(default-)?server(-template)?)\b"  # tcp-check connect port 5672
_WITH_PROXY = f"{SERVER_LINE} send-proxy"
_EXPECTS_PROXY = rabbitmq_conf("proxy_protocol = true")
_HTTP_CHECK = "option httpchk GET /api/index.html"


def _list_check_lines(connect: str) -> list[str]:
    return ["option tcp-check", f"tcp-check connect {connect}", *edits.AMQP_HANDSHAKE]


@finder_rule(
    id="haproxy.check-lacks-proxy-header",
    title="HAProxy's health check lacks the PROXY header, and marks every broker DOWN",
    pattern=_CONNECTION,
    symptoms=[Symptom.NOT_MARKED_UP, Symptom.CONNECTIONS_SERVED],
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: evidence.serves_amqp},
    message="the broker expects the PROXY protocol, and this check does not use the server's send-proxy",
    fix=(
        "Add send-proxy to the check's connect line for the AMQP port. If the check has no connect line, add "
        "check-send-proxy to the server."
    ),
    edit=edits.send_proxy_in_check,
    example=Example(
        before=haproxy_cfg(*_list_check_lines("port 5672"), server=_WITH_PROXY) | _EXPECTS_PROXY,
        after=haproxy_cfg(*_list_check_lines("port 5672 send-proxy"), server=_WITH_PROXY) | _EXPECTS_PROXY,
    ),
)
def find_checks_without_proxy_header(context: Context) -> Iterator[Place]:
    """A server that sends no header either is left to ``rabbitmq.expects-proxy-protocol``, which has two remedies."""
    stack = context.stack
    failing = []
    for connection in context.broker_checks:
        is_expected = stack.expects_proxy and connection.port in stack.amqp_ports
        if is_expected and connection.server.sends_proxy and not connection.sends_proxy:
            failing.append(connection)
    return _locate(failing, context)


@finder_rule(
    id="haproxy.check-sends-proxy-header",
    title="HAProxy's health check sends the PROXY header to a port that rejects it",
    pattern=_CONNECTION,
    symptoms=[Symptom.NOT_MARKED_UP, Symptom.CONNECTIONS_SERVED],
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: evidence.serves_amqp},
    message="this check sends the PROXY protocol to the management port, which does not expect it",
    fix=(
        "Remove send-proxy and default from this connect line. If the check has no connect line, remove "
        "check-send-proxy from the server."
    ),
    example=Example(
        before=haproxy_cfg(_HTTP_CHECK, "http-check connect port 15672 send-proxy"),
        after=haproxy_cfg(_HTTP_CHECK, "http-check connect port 15672"),
    ),
)
def find_checks_with_unexpected_header(context: Context) -> Iterator[Place]:
    """An AMQP port rejects the header too, but with a reply that has the byte which the usual check expects."""
    management_ports = context.stack.management_ports
    connections = [connection for connection in context.broker_checks if connection.port in management_ports]
    return _locate([connection for connection in connections if connection.sends_proxy], context)


@finder_rule(
    id="haproxy.check-mismatches-tls",
    title="HAProxy's health check and the broker's port disagree about TLS",
    pattern=_CONNECTION,
    symptoms=[Symptom.NOT_MARKED_UP, Symptom.CONNECTIONS_SERVED],
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: evidence.has_broker_settings, Certainty.RISK: evidence.serves_amqp},
    depends_on="the brokers' settings, which are not among the files",
    message="this check speaks TLS to a plain port, or HTTP to a port with TLS",
    fix=(
        "Give the check's connect line ssl exactly if its port has TLS. If the check has no connect line, give the "
        "server check-ssl or no-check-ssl. For TLS, the server also needs ca-file, or 'verify none'."
    ),
    example=Example(
        before=haproxy_cfg(*_list_check_lines("port 5672 ssl"), server=f"{SERVER_LINE} verify none"),
        after=haproxy_cfg(*_list_check_lines("port 5672"), server=f"{SERVER_LINE} verify none"),
    ),
)
def find_checks_that_mismatch_tls(context: Context) -> Iterator[Place]:
    stack = context.stack
    failing = []
    for connection in context.broker_checks:
        if connection.port in stack.tls_ports:
            is_mismatched = not connection.uses_tls and _speaks_http(connection)
        else:
            is_mismatched = connection.uses_tls and connection.port in (*stack.amqp_ports, *stack.management_ports)
        if is_mismatched:
            failing.append(connection)
    return _locate(failing, context)


def _speaks_http(connection: CheckConnection) -> bool:
    """Return whether it needs an HTTP reply. A check for AMQP can pass on the alert with which TLS rejects it."""
    return connection.is_http or any(" HTTP/1." in join_words(step.words) for step in connection.steps)


@finder_rule(
    id="haproxy.check-of-local-port",
    title="HAProxy's health check asks a port that only the broker's own host can reach",
    pattern=_CONNECTION,
    symptoms=[Symptom.NOT_MARKED_UP, Symptom.CONNECTIONS_SERVED],
    harm=Severity.OUTAGE,
    claims={Certainty.RISK: evidence.serves_amqp},
    depends_on="whether another program forwards that port",
    message="the management API listens only on a loopback address, so this check marks its broker DOWN",
    fix="Let the management API listen on an address that the balancers can reach, or check only the AMQP port.",
    example=Example(
        before=haproxy_cfg(_HTTP_CHECK, server=f"{SERVER_LINE} port 15672")
        | rabbitmq_conf("management.tcp.ip = 127.0.0.1"),
        after=haproxy_cfg(_HTTP_CHECK, server=f"{SERVER_LINE} port 15672")
        | rabbitmq_conf("management.tcp.ip = 0.0.0.0"),
    ),
)
def find_checks_of_local_ports(context: Context) -> Iterator[Place]:
    local_ports = context.stack.local_management_ports
    remote_checks = [check for check in context.broker_checks if not check.host.startswith(LOOPBACK)]
    return _locate([check for check in remote_checks if check.port in local_ports], context)


def _locate(connections: list[CheckConnection], context: Context) -> Iterator[Place]:
    """Yield each line once, because the servers share the steps. A check that only connects passes in any case."""
    words_by_line = {}
    for connection in connections:
        if connection.awaits_reply:
            words_by_line[connection.line] = (connection.connect or connection.server).words
    for number, words in words_by_line.items():
        yield Place(file=context.haproxy, number=number, text=join_words(words))
