"""Checks that the members' files are consistent with each other, which no single program does.

``check_stack`` is the entry point. It also runs the other checks of this package.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping, Sequence

from pytest_rmqha.config.haproxy.parser import find_idle_timeouts, has_unexpanded_variable, read_sections
from pytest_rmqha.config.keepalived.parser import ReadLine
from pytest_rmqha.config.keepalived.vrrp import (
    PASSWORD_LENGTH,
    Vrrp,
    VrrpInstance,
    VrrpSetting,
    is_ipv4,
    read_balancers,
)
from pytest_rmqha.config.lint.characters import check_characters, check_quotes
from pytest_rmqha.config.lint.definitions import check_definitions, check_policies, check_replicas, check_transient
from pytest_rmqha.config.lint.health_checks import check_httpchk_credentials, check_httpchk_port
from pytest_rmqha.config.lint.peers import check_peers, check_preferred_nodes
from pytest_rmqha.config.loading.origin import Files
from pytest_rmqha.config.rabbitmq.broker_environment import find_unevaluated
from pytest_rmqha.config.rabbitmq.broker_settings import read_settings
from pytest_rmqha.config.rabbitmq.env_conf import read_env_conf
from pytest_rmqha.config.rabbitmq.listeners import amqp_ports, management_ports
from pytest_rmqha.config.source.config_file import ConfigFile, MemberFiles, find_file, find_haproxy_config, get_member
from pytest_rmqha.config.source.findings import UNCHECKED, Finding, make_finding
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.expectations.series import KHEPRI, Series
from pytest_rmqha.topology import BY_SCRIPT, HAPROXY, Topology

_PORT_IN_ENVIRONMENT = re.compile(r"(?:\binet_dist_listen_(?:min|max)\W+|DIST_PORT\s*=\s*[\"']?)(\d+)")
"""Matches ``inet_dist_listen_min 25673`` and ``DIST_PORT=25673``."""
_SETTINGS_ELSEWHERE = re.compile(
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
_NUMBER = re.compile(r"\d+(\.\d*)?", re.ASCII)
"""Matches ``051`` and ``1.0``."""
_PORT_KEYS = ("distribution.listener.port_range.min", "distribution.listener.port_range.max")

DEFAULT_HEARTBEAT = "60"
_HEARTBEATS_MANUAL = "rabbitmq.com/docs/heartbeats"
_KEEPALIVED_MANUAL = "keepalived.conf(5)"
SHARED_DEFAULTS: Mapping[str, str] = {"virtual_router_id": "", "advert_int": "1", "auth_type": "none", "auth_pass": ""}
"""The settings on which all instances of a VIP must agree, with their defaults."""
VRRP_2_ONLY = ("advert_int", "auth_type", "auth_pass")
"""VRRP 3 adopts the master's interval and has no authentication (vrrp_check_packet in keepalived's vrrp.c)."""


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
            for path in _SETTINGS_ELSEWHERE.findall(line):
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


def check_vrrp(
    balancers: Mapping[str, Files], addresses: Mapping[str, str], hosts: Mapping[str, str], vip: str = ""
) -> list[Finding]:
    """Check each balancer's VRRP settings, and that balancers with the same VIP agree (keepalived.conf(5)).

    ``addresses`` and ``hosts`` are keyed by service, which is also the default host name. ``vip`` is the tested VIP.
    """
    findings: list[Finding] = []
    configs = read_balancers(balancers, hosts)
    for name, vrrp in configs.items():
        peers = {peer_name: config for peer_name, config in configs.items() if peer_name != name}
        findings += _check_balancer(vrrp, vip, peers.values())
        findings += _check_vip_is_listed(name, vrrp, vip)
        findings += _check_source_addresses(name, vrrp, addresses)
        findings += _compare_with_peers(name, vrrp, peers, addresses)
    return findings


def _compare_with_peers(
    name: str, vrrp: Vrrp, peers: Mapping[str, Vrrp], addresses: Mapping[str, str]
) -> Iterator[Finding]:
    for peer_name, peer_vrrp in peers.items():
        # Both balancers would find the same differences, so only the first in name order reports them.
        reports_differences = name < peer_name
        for local, peer in _pair_instances(vrrp, peer_vrrp):
            if reports_differences:
                yield from _compare_settings(local, peer, peer_name)
                yield from _compare_addresses(local, peer, peer_name)
            yield from _check_unicast_peer(local, peer, peer_name, addresses)


def _pair_instances(vrrp: Vrrp, peer_vrrp: Vrrp) -> Iterator[tuple[VrrpInstance, VrrpInstance]]:
    """Yield the instances of two balancers that share a VIP."""
    for local in vrrp.instances:
        for peer in peer_vrrp.instances:
            if local.vips & peer.vips:
                yield local, peer


def _check_vip_is_listed(name: str, vrrp: Vrrp, vip: str) -> Iterator[Finding]:
    if vrrp.unparsed:  # such a line may list the VIP
        return
    if not vip or not vrrp.instances:
        return
    if not any(vip in instance.vips for instance in vrrp.instances):
        yield _warn_at(vrrp.instances[0].line, f"no instance lists the VIP {vip}, so {name} never takes it over")


def _check_source_addresses(name: str, vrrp: Vrrp, addresses: Mapping[str, str]) -> Iterator[Finding]:
    peers_by_address = {address: peer_name for peer_name, address in addresses.items() if peer_name != name}
    for instance in vrrp.instances:
        if instance.source in peers_by_address:
            owner = peers_by_address[instance.source]
            text = f"unicast_src_ip of {instance.name} is the address of {owner}, so peers ignore {name}"
            yield _warn_at(instance.values["unicast_src_ip"].line, text)


def _check_unicast_peer(
    local: VrrpInstance, peer: VrrpInstance, peer_name: str, addresses: Mapping[str, str]
) -> Iterator[Finding]:
    uses_unicast = bool(local.peers or peer.peers)
    source = peer.expected_source(addresses.get(peer_name, ""), addresses.values())
    if uses_unicast and source not in local.peers:
        text = f"unicast_peer of {local.name} does not list {source} ({peer_name})"
        yield _warn_at(local.line, f"{text}, so both balancers will hold the VIP")


def _check_balancer(vrrp: Vrrp, vip: str, peers: Collection[Vrrp]) -> Iterator[Finding]:
    """Report the problems within one balancer's keepalived files."""
    if vrrp.security and not vrrp.script_user:
        text = "enable_script_security is set without script_user, so scripts run as keepalived_script or not at all"
        yield _warn_at(vrrp.security, text)
    for line in vrrp.unparsed:
        yield _report_unchecked(line.file, line.number, f"could not be parsed: {line.text}")
    for line, reason in vrrp.skipped:
        yield _warn_at(line, reason)

    for instance in vrrp.instances:
        partners = []
        for peer in peers:
            partners += [partner for partner in peer.instances if partner.vips & instance.vips]
        yield from _check_tracking(instance, partners)
        yield from _check_vips(instance, vip)


def _check_tracking(instance: VrrpInstance, partners: Sequence[VrrpInstance]) -> Iterator[Finding]:
    """Report the tracked checks that cannot move the VIP."""
    if instance.keeps_the_vip(partners):
        for check, (line, weight) in instance.tracked.weights.items():
            if weight:
                text = f"weight {weight} of {check} cannot move the VIP because {instance.name} uses nopreempt"
                yield _warn_at(line, f"{text}; remove the weight so that a failed check releases the VIP")
    for check, (line, reason) in instance.tracked.ignored.items():
        yield _report_ignored_check(line, check, reason)
    for check, line in instance.tracked.unknown.items():
        yield _report_ignored_check(line, check, "it is not defined earlier")


def _report_ignored_check(line: ReadLine, check: str, reason: str) -> Finding:
    return _warn_at(line, f"keepalived ignores the check {check} because {reason}; a frozen HAProxy keeps the VIP")


def _check_vips(instance: VrrpInstance, tested_vip: str) -> Iterator[Finding]:
    """Report VIPs that accept no clients, and VIPs that a run cannot observe."""
    if line := instance.no_accept_line:
        keyword = line.text.split()[0]
        yield _warn_at(line, f"{keyword} makes {instance.name} drop packets that clients send to its VIPs")
    unmonitored = sorted(address for address in instance.vips if not is_ipv4(address))
    if tested_vip and unmonitored:
        text = f"{', '.join(unmonitored)} of {instance.name} is not monitored, because only IPv4 is supported"
        yield _report_unchecked(instance.line.file, instance.line.number, text)


def _compare_settings(local: VrrpInstance, peer: VrrpInstance, peer_name: str) -> Iterator[Finding]:
    """Report each setting that two instances of one VIP must share, but do not."""
    local_settings = _get_shared_settings(local)
    peer_settings = _get_shared_settings(peer)
    both_use_vrrp_3 = local.version == peer.version == "3"
    has_same_auth_type = local_settings["auth_type"].value == peer_settings["auth_type"].value
    instances = f"instances {local.name}, {peer.name}"
    effect = "so both balancers will hold the VIP"

    for key, (line, value) in local_settings.items():
        if both_use_vrrp_3 and key in VRRP_2_ONLY:
            continue
        peer_value = peer_settings[key].value
        if key == "auth_pass":
            if has_same_auth_type and value[:PASSWORD_LENGTH] != peer_value[:PASSWORD_LENGTH]:
                # Worded so that masking does not take the word after auth_pass for a password.
                yield _warn_at(line, f"the passwords differ (auth_pass; {instances}), {effect}")
        elif _normalise_number(value) != _normalise_number(peer_value):
            yield _warn_at(line, f"{key} {value} here, {peer_value} on {peer_name} ({instances}), {effect}")


def _compare_addresses(local: VrrpInstance, peer: VrrpInstance, peer_name: str) -> Iterator[Finding]:
    """Report differing VIP lists. keepalived 2.2 drops such advertisements (vrrp_in_chk); later versions only warn."""
    differing = sorted(filter(is_ipv4, local.advertised ^ peer.advertised))
    if differing:
        text = f"virtual_ipaddress of {local.name} and of {peer_name} differ in {', '.join(differing)}"
        yield _warn_at(local.line, f"{text}: keepalived 2.2 ignores such a peer, so both balancers will hold the VIP")


def _get_shared_settings(instance: VrrpInstance) -> Mapping[str, VrrpSetting]:
    """Return the effective values of the settings that peers must share.

    Authentication needs both a type and a password (vrrp_complete_instance in vrrp.c), but the password may be in an
    included file that is not available.
    """
    stated = dict(instance.values)
    needed_for_auth = ("auth_type", "auth_pass") if instance.is_complete else ("auth_type",)
    if not all(instance.get_value(key) for key in needed_for_auth):
        stated.pop("auth_type", None)
        stated.pop("auth_pass", None)

    defaults = {"version": instance.version, **SHARED_DEFAULTS}
    return {key: stated.get(key, VrrpSetting(instance.line, default)) for key, default in defaults.items()}


def _normalise_number(text: str) -> float | str:
    """Normalise numbers, so that ``051`` equals 51 and ``1.0`` equals 1."""
    return float(text) if _NUMBER.fullmatch(text) else text


def _report_unchecked(file: ConfigFile, line: int, text: str) -> Finding:
    """Return the finding for a line that could not be checked. It cites no manual."""
    return make_finding(file, line, text, "", UNCHECKED)


def _warn_at(line: ReadLine, text: str) -> Finding:
    return make_finding(line.file, line.number, text, _KEEPALIVED_MANUAL)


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

    ``imported`` holds the definitions imported after clustering; ``by_hand`` is set if the run joins the brokers
    itself.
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
    for key in _PORT_KEYS:
        if setting := values.get(key):
            yield setting.file.where(setting.line), setting.value
    for env_conf in read_env_conf(files, get_member(files).environment).files.values():
        for number, line in env_conf.bare_lines:
            for value in _PORT_IN_ENVIRONMENT.findall(line):
                yield env_conf.where(number), value
