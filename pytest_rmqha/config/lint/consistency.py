"""Checks that the members' files are consistent with each other, which no single program does.

``check_stack`` is the entry point. It also runs the other checks of this package.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping

from pytest_rmqha.config.haproxy.parser import has_unexpanded_variable, read_sections
from pytest_rmqha.config.haproxy.timeouts import find_idle_timeouts
from pytest_rmqha.config.lint.characters import check_characters, check_quotes
from pytest_rmqha.config.lint.definitions import check_definitions, check_policies, check_replicas, check_transient
from pytest_rmqha.config.lint.health_checks import check_httpchk_credentials, check_httpchk_port
from pytest_rmqha.config.lint.peers import check_peers, check_preferred_nodes
from pytest_rmqha.config.lint.vrrp import check_vrrp
from pytest_rmqha.config.loading.origin import Files
from pytest_rmqha.config.rabbitmq.broker_environment import find_unevaluated
from pytest_rmqha.config.rabbitmq.broker_settings import read_settings
from pytest_rmqha.config.rabbitmq.env_conf import read_env_conf
from pytest_rmqha.config.rabbitmq.listeners import amqp_ports, management_ports
from pytest_rmqha.config.source.config_file import ConfigFile, MemberFiles, find_file, find_haproxy_config, get_member
from pytest_rmqha.config.source.findings import UNCHECKED, Finding, make_finding
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.model.expectations.series import KHEPRI, Series
from pytest_rmqha.model.topology import BY_SCRIPT, HAPROXY, Topology

_PORT_IN_ENVIRONMENT = re.compile(r"(?:\binet_dist_listen_(?:min|max)\W+|DIST_PORT\s*=\s*[\"']?)(\d+)")
"""Matches ``inet_dist_listen_min 25673`` and ``DIST_PORT=25673``."""
_NONSTANDARD_SETTINGS_PATH = re.compile(
    r"""
    (?:^|[\s;]) (?:RABBITMQ_)? (?:CONFIG_FILES?|ADVANCED_CONFIG_FILE) = ["']?
    (?! /etc/rabbitmq/                       # not one of the standard paths:
        (?: rabbitmq(?:\.conf(?:ig)?)?       #   rabbitmq, rabbitmq.conf, rabbitmq.config
          | advanced(?:\.config)?            #   advanced, advanced.config
          | conf\.d(?:/(?:\*\.conf)?)?       #   conf.d, conf.d/, conf.d/*.conf
        )
        (?:["'\s;]|$)
    )
    ([^"'\s;]+)                              # the path
    """,
    re.VERBOSE,
)
"""Matches ``CONFIG_FILE=/opt/mq/main.conf``, but not ``CONFIG_FILE=/etc/rabbitmq/rabbitmq.conf``."""
_DISTRIBUTION_PORT_KEYS = ("distribution.listener.port_range.min", "distribution.listener.port_range.max")

DEFAULT_HEARTBEAT = "60"
_HEARTBEATS_MANUAL = "rabbitmq.com/docs/heartbeats"


def check_stack(
    topology: Topology, files: Mapping[str, Files], series: str, imported: ConfigFile | None
) -> list[Finding]:
    """Run the static checks on a whole stack. They need no container, so the plan can show their findings.

    ``files`` is keyed by service, and ``series`` is the RabbitMQ release series, such as "4.3".
    """
    haproxies = [balancer for balancer in topology.balancers if balancer.program == HAPROXY]
    return check_members(
        brokers={broker.service: files[broker.service] for broker in topology.brokers},
        balancers={balancer.service: files[balancer.service] for balancer in haproxies},
        addresses={balancer.service: balancer.address for balancer in topology.balancers},
        series=series,
        hosts={balancer.service: balancer.hostname for balancer in topology.balancers},
        vip=topology.vip or "",
        imported=imported,
        by_hand=topology.is_joined_by_hand or topology.joined_by == BY_SCRIPT,
    )


def check_members(
    brokers: Mapping[str, Files],
    balancers: Mapping[str, Files],
    addresses: Mapping[str, str],
    series: str,
    hosts: Mapping[str, str] | None = None,
    vip: str = "",
    imported: ConfigFile | None = None,
    by_hand: bool = False,
) -> list[Finding]:
    """Run all static checks and return the distinct findings.

    The mappings are keyed by service. ``addresses`` and ``hosts`` are those of the balancers. ``imported`` holds the
    definitions imported after clustering. ``by_hand`` means that commands join the brokers, instead of peer discovery.
    """
    findings: list[Finding] = []
    for files in (*brokers.values(), *balancers.values()):
        findings += check_characters(files)
    findings += _check_brokers(brokers.values(), balancers.values(), series, imported)
    if not by_hand:
        findings += check_peers(brokers, series)
    findings += check_preferred_nodes(brokers, series)

    for files in balancers.values():
        if haproxy := find_haproxy_config(files):
            findings += check_httpchk_credentials(haproxy, management_ports(brokers.values()))
            findings += check_httpchk_port(haproxy, amqp_ports(brokers.values()))
            findings += check_ignored_text(haproxy)
    findings += check_vrrp(balancers, addresses, hosts or {}, vip)
    return list(dict.fromkeys(findings))


def _check_brokers(
    brokers: Collection[Files], balancers: Collection[Files], series: str, imported: ConfigFile | None
) -> Iterator[Finding]:
    for broker in brokers:
        yield from check_quotes(broker, series)
        yield from check_definitions(broker, series)
        yield from check_policies(broker, series, imported)
        yield from check_replicas(broker, len(brokers))
        yield from check_transient(broker)

    if not balancers:
        balancers = [MemberFiles()]  # the brokers' side is checked all the same
    for broker in brokers:
        for balancer in balancers:
            yield from check_heartbeats(broker, balancer)
            yield from check_node_type(broker, series)

    for broker in brokers:
        yield from check_settings(broker)


def check_heartbeats(broker: Files, balancer: Files) -> Iterator[Finding]:
    """Report disabled heartbeats, and idle timeouts of HAProxy that are too short for the heartbeat."""
    setting = read_settings(broker).values.get("heartbeat")
    value = setting.value if setting else DEFAULT_HEARTBEAT
    if not value.isdecimal():
        return
    heartbeat = int(value)
    if setting and heartbeat == 0:
        text = "heartbeat is 0, so dead connections are not detected"
        yield make_finding(setting.file, setting.line, text, _HEARTBEATS_MANUAL)
        return

    haproxy = find_haproxy_config(balancer)
    if haproxy is None:
        return
    for timeout in find_idle_timeouts(haproxy, amqp_ports([broker]), get_member(balancer).environment):
        if timeout.seconds < 2 * heartbeat:
            text = (
                f"timeout {timeout.name} of {timeout.seconds:g} s is shorter than two heartbeats of {heartbeat} s, "
                "so a late heartbeat disconnects an idle client"
            )
            yield make_finding(haproxy, timeout.line, text, _HEARTBEATS_MANUAL)


def check_node_type(broker: Files, series: str) -> Iterator[Finding]:
    """Report a RAM node on a release series with Khepri."""
    node_type = read_settings(broker).values.get("cluster_formation.node_type")
    if node_type and node_type.value == "ram" and KHEPRI in Series(series).stores:
        text = "RAM nodes are deprecated, and Khepri does not support them"
        yield make_finding(node_type.file, node_type.line, text, "rabbitmq.com/docs/clustering")


def check_settings(broker: Files) -> Iterator[Finding]:
    """Report settings that could not be checked, and files that RabbitMQ ignores."""
    settings = read_settings(broker)
    for file, number, reason in (*settings.unparsed, *find_unevaluated(broker)):
        yield _report_unchecked(file, number, reason)
    for file, number, reason in settings.skipped:
        yield make_finding(file, number, reason, "cuttlefish_conf.erl")
    if address := settings.values.get("definitions.https.url"):
        text = "remote definitions are not checked and may be unreachable in a run; use load_definitions with a file"
        yield _report_unchecked(address.file, address.line, text)
    yield from _check_settings_paths(broker)
    yield from _check_replaced_files(broker)


def _check_settings_paths(broker: Files) -> Iterator[Finding]:
    for env_conf in read_env_conf(broker, get_member(broker).environment).files.values():
        for number, line in env_conf.bare_lines:
            for path in _NONSTANDARD_SETTINGS_PATH.findall(line):
                text = f"the settings in {path} are not checked; use the standard file name in /etc/rabbitmq"
                yield _report_unchecked(env_conf, number, text)


def _check_replaced_files(broker: Files) -> Iterator[Finding]:
    classic = find_file(broker, "rabbitmq.config")
    if classic is None:
        return
    for name in ("rabbitmq.conf", "advanced.config"):
        if ignored := find_file(broker, name):
            text = f"RabbitMQ ignores this file because {classic.name} exists"
            yield make_finding(ignored, 0, text, "rabbit_prelaunch_conf.erl")


def _report_unchecked(file: ConfigFile, line: int, text: str) -> Finding:
    """Return the finding for a line that could not be checked. It cites no manual."""
    return make_finding(file, line, text, source="", severity=UNCHECKED)


def check_ignored_text(haproxy: ConfigFile) -> Iterator[Finding]:
    """Report text that HAProxy silently ignores, and conditional blocks, which are not evaluated here."""
    for section in read_sections(haproxy):
        for line in section.lines:
            if line.starts_with(".if"):
                text = f"{line.text.strip()} is not evaluated; all lines up to its .endif are assumed to apply"
                yield _report_unchecked(haproxy, line.number, text)
            if has_unexpanded_variable(line.text):
                text = "a variable outside double quotes is not expanded; put the word in double quotes"
                yield make_finding(haproxy, line.number, text, "HAProxy manual, 2.3")
            match line.words:
                case ["stats", "uri", uri, *ignored] if ignored:
                    text = f"the stats URI is {uri}, and HAProxy ignores {' '.join(ignored)}; remove the space"
                    yield make_finding(haproxy, line.number, text, "cfgparse-listen.c")


def require_distribution_port(files: Files, port: int) -> None:
    """Raise UserInputError if a broker sets a distribution port other than ``port``, which no proxy would forward."""
    other_ports = {}
    for position, value in _find_distribution_ports(files):
        if not value.isdecimal() or int(value) != port:
            other_ports[position] = value
    if not other_ports:
        return

    positions = " and ".join(other_ports)
    got = " and ".join(dict.fromkeys(other_ports.values()))
    expected = f"the default {port}, because the proxies between brokers forward only that port and epmd's"
    remedy = "remove the setting for this run; it does not affect the results"
    raise UserInputError(f"distribution port in {positions}", got, expected, remedy)


def _find_distribution_ports(files: Files) -> Iterator[tuple[str, str]]:
    """Yield ``FILE:LINE`` and the value wherever a broker's files set a distribution port."""
    values = read_settings(files).values
    for key in _DISTRIBUTION_PORT_KEYS:
        if setting := values.get(key):
            yield setting.file.where(setting.line), setting.value
    for env_conf in read_env_conf(files, get_member(files).environment).files.values():
        for number, line in env_conf.bare_lines:
            for value in _PORT_IN_ENVIRONMENT.findall(line):
                yield env_conf.where(number), value
