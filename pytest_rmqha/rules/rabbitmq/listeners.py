"""Diagnosis rules for the addresses and ports on which the brokers accept clients."""

from __future__ import annotations

from pytest_rmqha.formats.rabbitmq.listeners import LOOPBACK, amqp_ports, management_ports
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.examples import (
    SERVER_LINE,
    Example,
    changed_setting,
    haproxy_cfg,
    rabbitmq_conf,
    text_file,
)
from pytest_rmqha.rules.engine.rule import (
    Certainty,
    Match,
    rule,
)
from pytest_rmqha.rules.rabbitmq import edits
from pytest_rmqha.rules.rabbitmq.certainty import (
    gets_no_proxy_header,
)
from pytest_rmqha.rules.rabbitmq.lines import (
    parse_key,
    parse_value,
    to_integer,
)

_ALL_ADDRESSES = ("", "0.0.0.0", "::")  # noqa: S104 - only compared, never bound


def _has_no_tls_listener(match: Match) -> bool:
    return not match.context.settings.with_prefix("listeners.ssl.")


rule(
    id="rabbitmq.no-tcp-listener",
    title="A broker has no listener for plain AMQP",
    pattern=r"\s*listeners\.tcp\s*=\s*none\b",
    symptoms=[Symptom.LISTENING],
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: _has_no_tls_listener},
    message="disables AMQP without TLS",
    fix="Use the same listeners on every broker.",
    example=Example(before=rabbitmq_conf("listeners.tcp = none"), after=rabbitmq_conf("listeners.tcp.default = 5672")),
)


def _serves_only_own_host(match: Match) -> bool:
    """Return whether the line is an AMQP listener, all of them are on loopback, and no balancer shares the host."""
    context = match.context
    facts = context.stack.facts
    if facts is None or context.member.address in facts.balancer_addresses.values():
        return False
    is_amqp = any(listener.line == match.number for listener in context.settings.with_prefix("listeners."))
    return is_amqp and not _has_public_listener(context, include_tls=True)


@rule(
    id="rabbitmq.listener-address",
    title="A broker does not listen on its own address",
    pattern=r"\s*(listeners\.(tcp|ssl)\.|management\.(tcp|ssl|listener)\.ip\b)",
    symptoms=[Symptom.LISTENING],
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: _serves_only_own_host},
    message="the broker does not listen on its own address",
    fix="Listen on all addresses, or on the broker's own.",
    edit=edits.listen_everywhere,
    example=changed_setting("listeners.tcp.default", before="127.0.0.1:5672", after="0.0.0.0:5672"),
)
def listens_elsewhere(line: str, context: Context) -> bool:
    if _is_extra_loopback_listener(line, context):
        return False
    host = parse_value(line)
    if not line.startswith("management"):  # an AMQP listener is [HOST:]PORT
        host = host.rpartition(":")[0]
    reachable_hosts = (*_ALL_ADDRESSES, context.member.address)
    return host.strip("[]") not in reachable_hosts


@rule(
    id="rabbitmq.listener-port",
    title="The brokers listen on different ports",
    pattern=r"\s*(listeners\.(tcp|ssl)\.|management\.(tcp|ssl|listener)\.port\b)",
    symptoms=[Symptom.LISTENING],
    harm=Severity.OUTAGE,
    message="the other brokers listen on a different port",
    fix="Use the same port on every broker.",
    example=Example(
        before=text_file("rmq1/rabbitmq.conf", "listeners.tcp.default = 5673"),
        after=text_file("rmq1/rabbitmq.conf", "listeners.tcp.default = 5672"),
    ),
)
def uses_another_port(line: str, context: Context) -> bool:
    if _is_extra_loopback_listener(line, context):
        return False
    others = [files for files in context.stack.members if files is not context.files]
    if not others:
        return True
    port = to_integer(parse_value(line).rpartition(":")[2])
    find_ports = management_ports if line.lstrip().startswith("management.") else amqp_ports
    return any(port not in find_ports([files]) for files in others)


def _is_extra_loopback_listener(line: str, context: Context) -> bool:
    """Return whether the line adds a loopback listener beside one that other hosts can reach."""
    kind = parse_key(line).rpartition(".")[0]
    is_amqp_listener = kind in ("listeners.tcp", "listeners.ssl")
    is_on_loopback = parse_value(line).startswith(LOOPBACK)
    return is_amqp_listener and is_on_loopback and _has_public_listener(context, include_tls=kind == "listeners.ssl")


def _has_public_listener(context: Context, include_tls: bool) -> bool:
    """Return whether other hosts can reach one of the broker's AMQP listeners."""
    listeners = []
    if context.settings.get_value("listeners.tcp") != "none":
        listeners = context.settings.with_prefix("listeners.tcp.")
        if not listeners:
            return True  # the default listener is on all addresses
    if include_tls:
        listeners += context.settings.with_prefix("listeners.ssl.")
    return any(not listener.value.startswith(LOOPBACK) for listener in listeners)


@rule(
    id="rabbitmq.expects-proxy-protocol",
    title="HAProxy does not send the PROXY header that a broker expects",
    pattern=r"\s*proxy_protocol\s*=\s*true",
    rank=1,
    symptoms=[Symptom.CONNECTIONS_SERVED, Symptom.NOT_MARKED_UP],
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: gets_no_proxy_header},
    message="the broker expects the PROXY protocol, but not every balancer sends it",
    fix=(
        "Add send-proxy to HAProxy's AMQP servers, and also to each 'tcp-check connect' for the AMQP port. A server "
        "that checks that port by its own port or addr needs check-send-proxy too. Or remove this line, and every "
        "send-proxy for that port."
    ),
    edit=edits.stop_expecting_proxy,
    example=Example(
        before=rabbitmq_conf("proxy_protocol = true"),
        after=rabbitmq_conf("proxy_protocol = true") | haproxy_cfg(server=f"{SERVER_LINE} send-proxy"),
    ),
)
def lacks_proxy_header(_: str, context: Context) -> bool:
    return not context.stack.sends_proxy
