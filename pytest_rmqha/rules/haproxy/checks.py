"""Diagnosis rules for the health checks with which HAProxy marks a broker UP or DOWN.

A predicate usually reports a duration that cannot be parsed, such as a variable, because it cannot be ruled out.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from pytest_rmqha.base.derived import derived_once
from pytest_rmqha.formats.haproxy.inheritance import select_effective_lines
from pytest_rmqha.formats.haproxy.parser import (
    DEFAULT_FALL,
    DEFAULT_INTER,
    DEFAULT_RISE,
    BackendServer,
    Lines,
    Section,
    index_sections,
    join_words,
    parse_duration,
    split_words,
)
from pytest_rmqha.model.findings.finding import START
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.objectives import BROKER_FREEZE, ISOLATED_BROKER
from pytest_rmqha.rules.engine import remedies
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.examples import (
    SERVER_LINE,
    Example,
    haproxy_cfg,
    rabbitmq_conf,
    text_file,
)
from pytest_rmqha.rules.engine.rule import (
    PORTS,
    Certainty,
    Place,
    Prediction,
    any_line_matches,
    finder_rule,
    has_line,
    rule,
)
from pytest_rmqha.rules.engine.values import measure_haproxy_checks
from pytest_rmqha.rules.haproxy import certainty, edits, evidence
from pytest_rmqha.rules.haproxy.lines import SERVER, is_remote, parse_timeout
from pytest_rmqha.rules.rabbitmq import elections
from pytest_rmqha.rules.rabbitmq.edits import shorten_elections

MAX_RISE_TIME = 20.0
"""Seconds within which a recovered broker should be back in service."""

_CHECK_TIMING = r".*\s(inter|fall|fastinter|downinter)\s"  # default-server inter 5s
_DEEP_CHECK = (
    r".*\b("
    r"check\b.*\bssl|ssl\b.*\bcheck"  # check and ssl, in either order
    r"|option\s+external-check"  # a script
    r"|option\s+ssl-hello-chk"  # the start of a TLS handshake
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
_INTERVAL = f"inter {edits.CHECK_TIMING['inter']}"
_TIMEOUT = f"timeout check {edits.CHECK_TIMEOUT}"
_CHECK_AMQP_WITH_HEADER = (
    "Check the brokers' AMQP port, with send-proxy on the check's connect line, or else check-send-proxy on the server."
)


@rule(
    id="haproxy.closed-server-port",
    title="HAProxy forwards to a closed port",
    pattern=SERVER,
    all_sections=True,
    symptoms=[Symptom.NOT_MARKED_UP],
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: evidence.forwards_to_closed_port, Certainty.RISK: evidence.may_use_closed_port},
    depends_on="whether another program answers there",
    message="no broker listens on this port",
    fix="Use a port on which the brokers listen.",
    example=Example(
        before=haproxy_cfg(server=f"{SERVER_LINE} port 5673"),
        after=haproxy_cfg(server=f"{SERVER_LINE} port 5672"),
    ),
)
def uses_a_closed_port(line: str, context: Context) -> bool:
    for server in _find_broker_servers(context, line):
        checked_port = server.value_of("port") or server.address.rpartition(":")[2]
        if checked_port.isdecimal() and not _is_broker_port(int(checked_port), context):
            return True
    return False


@rule(
    id="haproxy.closed-check-port",
    title="HAProxy checks a closed port",
    pattern=r"\s*tcp-check\s+connect\s+(.*\s)?port\s",
    symptoms=[Symptom.NOT_MARKED_UP],
    harm=Severity.OUTAGE,
    claims={Certainty.RISK: evidence.may_use_closed_port},
    depends_on="whether another program answers there",
    message="no broker listens on this port",
    fix="Check the brokers' AMQP port.",
    fix_variants={remedies.PROXY_PROTOCOL: _CHECK_AMQP_WITH_HEADER},
    example=Example(
        before=haproxy_cfg("tcp-check connect port 5673"),
        after=haproxy_cfg("tcp-check connect port 5672"),
    ),
)
def checks_a_closed_port(line: str, context: Context) -> bool:
    return any(not _is_broker_port(port, context) for port in _parse_check_ports(line))


@rule(
    id="haproxy.unchecked-amqp-server",
    part_of="haproxy.unchecked-server",
    pattern=r"\s*(default-)?server(-template)?\s",
    symptoms=[Symptom.MARKED_DOWN, Symptom.DEAD_BROKER, Symptom.FROZEN_BROKER],
    harm=Severity.OUTAGE,
    message="this server has no health check",
    edit=edits.check_server,
    example=Example(before=haproxy_cfg("server rmq2 rmq2:5672"), after=haproxy_cfg("server rmq2 rmq2:5672 check")),
)
def is_unchecked_amqp_server(line: str, context: Context) -> bool:
    server = context.find_server(line)
    return server is not None and not server.is_checked and is_remote(line)


@rule(
    id="haproxy.unchecked-server",
    title="HAProxy does not check a broker",
    pattern=SERVER,
    all_sections=True,
    symptoms=[Symptom.CHECKED],
    predicts=Prediction(START, confirmed_on=("3.10",), when=certainty.concerns_client_backend),
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: evidence.leaves_amqp_server_unchecked},
    message="this server has no health check",
    fix="Add check to the server.",
    edit=edits.check_server,
    example=Example(before=haproxy_cfg("server rmq2 rmq2:5672"), after=haproxy_cfg("server rmq2 rmq2:5672 check")),
)
def is_unchecked(line: str, context: Context) -> bool:
    return any(not server.is_checked for server in _find_broker_servers(context, line))


def _has_no_thorough_check(lines: Lines, context: Context) -> bool:
    """Return whether the servers have no other check that a frozen broker fails, and do not track one."""
    return not any_line_matches(_DEEP_CHECK, lines) and not _tracks_thorough_checks(context)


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


rule(
    id="haproxy.connect-only-check",
    title="HAProxy does not notice a broker that hangs",
    required=r"\s*(tcp-check\s+expect|http-check|option\s+httpchk)",
    setting="tcp-check expect, http-check or option httpchk",
    only_if=_has_no_thorough_check,
    symptoms=[Symptom.MARKED_DOWN, Symptom.FROZEN_BROKER],
    predicts=Prediction("V12", confirmed_on=("3.10", "4.3"), when=certainty.leaves_failed_broker_to_check),
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: evidence.is_only_sign_of_health},
    message="a check that only connects passes on a frozen broker",
    fix=(
        "Make the check speak AMQP: add 'option tcp-check', 'tcp-check send-binary 414d515000000901' and 'tcp-check "
        "expect binary 01' to the backend."
    ),
    fix_variants={
        remedies.OWN_CONNECTION: (
            "Make the check speak AMQP: add 'option tcp-check', 'tcp-check connect port PORT' with the AMQP port, "
            "'tcp-check send-binary 414d515000000901' and 'tcp-check expect binary 01' to the backend. Add send-proxy "
            "to the connect line if the brokers expect the PROXY protocol. If the port has TLS, add ssl to it, and "
            "ca-file or 'verify none' to the servers."
        ),
    },
    edit=edits.check_amqp_reply,
    example=Example(
        before=haproxy_cfg(),
        after=haproxy_cfg("option tcp-check", "tcp-check send-binary 414d515000000901", "tcp-check expect binary 01"),
    ),
)


@rule(
    id="haproxy.checks-another-port",
    title="HAProxy does not check the AMQP port",
    pattern=_CHECK_ON_OTHER_PORT,
    symptoms=[Symptom.MARKED_DOWN, Symptom.DEAD_BROKER, Symptom.FROZEN_BROKER],
    harm=Severity.OUTAGE,
    message="checks a port other than the AMQP port",
    fix="Check the brokers' AMQP port.",
    fix_variants={remedies.PROXY_PROTOCOL: _CHECK_AMQP_WITH_HEADER},
    edit=edits.check_amqp_reply,
    example=Example(
        before=haproxy_cfg(server=f"{SERVER_LINE} port 4369"),
        after=haproxy_cfg(server=f"{SERVER_LINE} port 5672"),
    ),
)
def checks_another_service(line: str, context: Context) -> bool:
    """Return whether the check says nothing about the broker. A reply from any of its ports proves that it runs."""
    ports = _parse_check_ports(line)
    if context.expects_a_reply and ports:
        return any(port not in context.stack.non_amqp_ports for port in ports)
    return True


rule(
    id="haproxy.read-only-check",
    title="HAProxy sends clients to an isolated broker",
    required=edits.WRITING_CHECK,
    setting="writing health check",
    absence="with Khepri an isolated broker keeps running, and no health check tries a write (PUT or POST) on it",
    symptoms=[Symptom.ISOLATED_BROKER],
    predicts=Prediction("P16", confirmed_on=("4.3",), when=certainty.misses_isolated_broker, limit=ISOLATED_BROKER),
    harm=Severity.OUTAGE,
    message="TCP, AMQP header and most HTTP checks pass on a broker that has lost its peers",
    fix=(
        "Use a check that writes through the management API. First create its user, set BROKER_CHECK and shorten the "
        "brokers' elections, as 'Health checks' in the manual shows, and then restart HAProxy: "
        "otherwise that check takes every broker out of service."
    ),
    edit=edits.check_by_writing,
    example=Example(
        before=haproxy_cfg("option httpchk GET /api/overview"),
        after=haproxy_cfg("option httpchk PUT /api/vhosts/check"),
    ),
)


@rule(
    id="haproxy.check-fails-during-election",
    title="An election can make HAProxy mark every broker DOWN",
    pattern=edits.WRITING_CHECK,
    needs="metadata_needs_majority",
    rank=4,
    symptoms=[Symptom.ISOLATED_BROKER, Symptom.MARKED_DOWN, Symptom.WRONGLY_DOWN],
    harm=Severity.OUTAGE,
    claims={Certainty.RISK: certainty.concerns_client_backend},
    depends_on="how long an election takes",
    message="this check fails on every broker during an election in the metadata store, which can outlast fall checks",
    fix=f"Set {elections.POLL_INTERVAL} = {elections.SHORT_POLL_MILLISECONDS} on every broker.",
    fix_variants={
        remedies.ERLANG_TERMS: "Add {aten, [{poll_interval, 1000}]} beside the list of rabbit on every broker.",
    },
    edit=shorten_elections,
    example=Example(
        before=haproxy_cfg("option httpchk PUT /api/vhosts/check"),
        after=haproxy_cfg("option httpchk PUT /api/vhosts/check")
        | rabbitmq_conf(f"{elections.POLL_INTERVAL} = {elections.SHORT_POLL_MILLISECONDS}"),
        series="4.3",
    ),
)
def is_outlasted_by_an_election(_: str, context: Context) -> bool:
    """Compare with the longest hang that marks no server DOWN. A check that begins during it times out in any case."""
    servers = certainty.list_check_timers(context)
    tolerated = min(((timers.fall - 1) * (timers.timeout + timers.interval) for timers in servers), default=0)
    slow_brokers = [broker for broker in context.stack.brokers if elections.polls_slowly(broker)]
    return any(elections.estimate_longest_election(broker) > tolerated for broker in slow_brokers)


@rule(
    id="haproxy.slow-check",
    title="HAProxy is slow to notice a failed broker",
    pattern=_CHECK_TIMING,
    rank=3,
    symptoms=[Symptom.MARKED_DOWN, Symptom.STALL, Symptom.DEAD_BROKER, Symptom.FROZEN_BROKER],
    predicts=Prediction(
        "V12", confirmed_on=("4.3",), when=certainty.notices_frozen_broker_late, limit=BROKER_FREEZE, metric="noticed"
    ),
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: evidence.notices_some_broker_late},
    message="a broker is marked DOWN only after fall checks, each of which can take inter plus timeout check",
    fix=f"Use {_INTERVAL} fall {edits.CHECK_COUNTS['fall']}, with {_TIMEOUT}.",
    edit=edits.check_more_often,
    values=measure_haproxy_checks,
    example=Example(
        before=haproxy_cfg("default-server inter 30s"),
        after=haproxy_cfg("timeout check 2s", "default-server inter 1s fall 2"),
    ),
)
@rule(
    id="haproxy.slow-writing-check",
    part_of="haproxy.slow-check",
    pattern=_CHECK_TIMING,
    only_if=has_line(edits.WRITING_CHECK),
    symptoms=[Symptom.ISOLATED_BROKER],
    harm=Severity.OUTAGE,
    message="a broker is marked DOWN only after fall checks, each of which can take inter plus timeout check",
    edit=edits.check_more_often,
    example=Example(
        before=haproxy_cfg("option httpchk PUT /api/vhosts/check", "default-server inter 30s"),
        after=haproxy_cfg("option httpchk PUT /api/vhosts/check", "default-server inter 1s"),
    ),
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


@finder_rule(
    id="haproxy.slow-plugin-check",
    part_of="haproxy.slow-check",
    pattern=_CHECK_TIMING,
    all_sections=True,
    symptoms=[Symptom.DEAD_PLUGIN_PORT],
    harm=Severity.OUTAGE,
    message="MQTT, STOMP or stream clients are sent to a dead broker until fall checks have failed",
    edit=edits.check_more_often,
    example=Example(
        before=text_file("haproxy.cfg", "listen mqtt", "  bind :1883", "  server rmq1 rmq1:1883 check inter 30s"),
        after=text_file("haproxy.cfg", "listen mqtt", "  bind :1883", "  server rmq1 rmq1:1883 check inter 1s"),
    ),
)
def find_slow_plugin_checks(context: Context) -> Iterator[Place]:
    sections = [section for section in context.sections if _serves_messaging_plugin(section, context)]
    if context.haproxy is None or not sections:
        return
    for number, words in select_effective_lines(sections, context.sections):
        line = join_words(words)
        if re.match(_CHECK_TIMING, line) and falls_slowly(line, context):
            yield Place(file=context.haproxy, number=number, text=line)


def _serves_messaging_plugin(section: Section, context: Context) -> bool:
    port_suffixes = tuple(f":{port}" for port in context.stack.messaging_ports)
    servers = [server for server in section.servers if server.address.endswith(port_suffixes)]
    return any(not context.unrelated_servers.issuperset(section.qualify_names(server)) for server in servers)


@rule(
    id="haproxy.long-check-timeout",
    title="HAProxy's check waits long for a broker that hangs",
    pattern=r"\s*timeout\s+check\b",
    rank=3,
    symptoms=[Symptom.MARKED_DOWN, Symptom.FROZEN_BROKER],
    predicts=Prediction(
        "V12",
        confirmed_on=("3.10", "4.3"),
        when=certainty.notices_frozen_broker_late,
        limit=BROKER_FREEZE,
        metric="noticed",
    ),
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: evidence.notices_some_broker_late},
    message="each check waits this long for a frozen broker",
    fix="Lower timeout check to 2s.",
    edit=edits.shorten_check_timeout,
    values=measure_haproxy_checks,
    example=Example(before=haproxy_cfg("timeout check 30s"), after=haproxy_cfg("timeout check 2s")),
)
def waits_long_for_a_check(line: str, _: Context) -> bool:
    limit = parse_timeout(line)
    return limit is None or limit > DEFAULT_INTER


@rule(
    id="haproxy.slow-rise",
    title="HAProxy is slow to use a recovered broker",
    pattern=r".*\s(inter|downinter|rise)\s",
    all_sections=True,
    rank=1,
    symptoms=[Symptom.NOT_MARKED_UP],
    harm=Severity.OUTAGE,
    claims={Certainty.RISK: certainty.concerns_client_backend},
    depends_on="whether another broker fails or restarts in that time",
    message="a recovered broker is marked UP only after rise times inter",
    fix=f"Use {_INTERVAL} rise {edits.CHECK_COUNTS['rise']}, with {_TIMEOUT}.",
    edit=edits.check_more_often,
    example=Example(before=haproxy_cfg("default-server rise 60"), after=haproxy_cfg("default-server rise 2")),
)
def rises_slowly(line: str, _: Context) -> bool:
    options = dict(_RISE_OPTION.findall(line))
    stated_interval = options.get("downinter") or options.get("inter")
    interval = parse_duration(stated_interval) if stated_interval else DEFAULT_INTER
    rise = options.get("rise", str(DEFAULT_RISE))
    if interval is None or not rise.isdecimal():
        return False
    return interval * int(rise) > MAX_RISE_TIME


@derived_once
def _find_broker_servers(context: Context, line: str) -> list[BackendServer]:
    """Return the servers that the line declares, except those of services other than RabbitMQ.

    Many sections can have the same line, so servers with equal options count once.
    """
    servers = {}
    for section, server in index_sections(context.sections).find_servers(split_words(line)):
        is_other_service = context.unrelated_servers.issuperset(section.qualify_names(server))
        if not is_other_service:
            servers[tuple(server.options)] = server
    return list(servers.values())


def _is_broker_port(port: int, context: Context) -> bool:
    return port in context.stack.amqp_ports or port in context.stack.non_amqp_ports


def _parse_check_ports(line: str) -> set[int]:
    return {int(port) for port in _CHECK_PORT.findall(line)}
