"""Checks that the members' files are consistent with each other, which no single program does."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping

from pytest_rmqha.config.haproxy.parser import find_idle_timeouts, has_unexpanded_variable, read_sections
from pytest_rmqha.config.keepalived.parser import ReadLine
from pytest_rmqha.config.keepalived.vrrp import Vrrp, VrrpInstance, is_ipv4, read_vrrp
from pytest_rmqha.config.lint.characters import check_characters, check_quotes
from pytest_rmqha.config.lint.definitions import check_definitions, check_policies, check_replicas, check_transient
from pytest_rmqha.config.lint.health_checks import check_httpchk_credentials, check_httpchk_port
from pytest_rmqha.config.lint.peers import check_peers, check_preferred_nodes
from pytest_rmqha.config.loading.origin import Files
from pytest_rmqha.config.rabbitmq.broker_environment import find_unevaluated
from pytest_rmqha.config.rabbitmq.broker_settings import read_settings
from pytest_rmqha.config.rabbitmq.env_conf import read_env_conf
from pytest_rmqha.config.rabbitmq.listeners import amqp_ports, management_ports
from pytest_rmqha.config.source.config_file import ConfigFile, find_file, find_haproxy_config, get_member
from pytest_rmqha.config.source.findings import UNCHECKED, Finding, make_finding
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.expectations.line import KHEPRI, Line
from pytest_rmqha.topology import BY_SCRIPT, HAPROXY, Topology

_PORT_IN_ENVIRONMENT = re.compile(r"(?:\binet_dist_listen_(?:min|max)\W+|DIST_PORT\s*=\s*[\"']?)(\d+)")
_SETTINGS_ELSEWHERE = re.compile(
    r"""(?:^|[\s;])(?:RABBITMQ_)?(?:CONFIG_FILES?|ADVANCED_CONFIG_FILE)=["']?"""
    r"""(?!/etc/rabbitmq/(?:rabbitmq(?:\.conf(?:ig)?)?|advanced(?:\.config)?|conf\.d(?:/(?:\*\.conf)?)?)(?:["'\s;]|$))([^"'\s;]+)"""
)
_PORT_KEYS = ("distribution.listener.port_range.min", "distribution.listener.port_range.max")

HEARTBEATS = "rabbitmq.com/docs/heartbeats"
KEEPALIVED = "keepalived.conf(5)"
SHARED_DEFAULTS: Mapping[str, str] = {"virtual_router_id": "", "advert_int": "1", "auth_type": "none", "auth_pass": ""}
"""The settings on which all instances of a VIP must agree, with their defaults."""
VRRP_2_ONLY = ("advert_int", "auth_type", "auth_pass")
"""VRRP 3 adopts the master's interval and has no authentication (vrrp_check_packet in keepalived's vrrp.c)."""


def check_heartbeats(broker: Files, balancer: Files, series: str) -> list[Finding]:
    """Compare the heartbeat with HAProxy's idle timeouts, and report RAM nodes on release series with Khepri."""
    found = []
    settings, haproxy = read_settings(broker), find_haproxy_config(balancer)
    setting = settings.values.get("heartbeat")
    text = setting.value if setting else "60"
    heartbeat = int(text) if text.isdecimal() else None
    if setting and heartbeat == 0:
        text = "heartbeat is 0, so dead connections are not detected"
        found.append(make_finding(setting.file, setting.line, text, HEARTBEATS))
    if haproxy and heartbeat:
        for number, which, limit in find_idle_timeouts(haproxy, amqp_ports([broker]), get_member(balancer).environment):
            if limit < 2 * heartbeat:
                text = f"timeout {which} of {limit:g} s is shorter than two heartbeats of {heartbeat} s"
                text += ", so a late heartbeat disconnects an idle client"
                found.append(make_finding(haproxy, number, text, HEARTBEATS))
    kind = settings.values.get("cluster_formation.node_type")
    if kind and kind.value == "ram" and KHEPRI in Line(series).stores:
        text = "RAM nodes are deprecated, and Khepri does not support them"
        found.append(make_finding(kind.file, kind.line, text, "rabbitmq.com/docs/clustering"))
    return found


def check_settings(broker: Files) -> Iterator[Finding]:
    """Report settings that could not be checked, and files that RabbitMQ ignores."""
    settings = read_settings(broker)
    for file, number, reason in (*settings.unparsed, *find_unevaluated(broker)):
        yield make_finding(file, number, reason, "", UNCHECKED)
    for file, number, reason in settings.skipped:
        yield make_finding(file, number, reason, "cuttlefish_conf.erl")
    if address := settings.values.get("definitions.https.url"):
        text = "remote definitions are not checked and may be unreachable in a run; use load_definitions with a file"
        yield make_finding(address.file, address.line, text, "", UNCHECKED)
    for environment in read_env_conf(broker, get_member(broker).environment).files.values():
        for number, line in environment.bare_lines:
            for place in _SETTINGS_ELSEWHERE.findall(line):
                text = f"the settings in {place} are not checked; use the standard file name in /etc/rabbitmq"
                yield make_finding(environment, number, text, "", UNCHECKED)
    if classic := find_file(broker, "rabbitmq.config"):
        for other in filter(None, (find_file(broker, name) for name in ("rabbitmq.conf", "advanced.config"))):
            text = f"RabbitMQ ignores this file because {classic.name} exists"
            yield make_finding(other, 0, text, "rabbit_prelaunch_conf.erl")


def check_vrrp(
    balancers: Mapping[str, Files], addresses: Mapping[str, str], hosts: Mapping[str, str], vip: str = ""
) -> list[Finding]:
    """Check each balancer's VRRP settings, and that balancers with the same VIP agree (keepalived.conf(5)).

    ``addresses`` and ``hosts`` are keyed by service, which is also the default host name. ``vip`` is the tested VIP.
    """
    found: list[Finding] = []
    names = {name: hosts.get(name, name).partition(".")[0] for name in balancers}
    read = {name: vrrp for name, files in balancers.items() if (vrrp := read_vrrp(files, names[name])) is not None}
    for name, vrrp in read.items():
        found += _check_balancer(vrrp, vip, [one for other in read if other != name for one in read[other].instances])
        is_read = vrrp.instances and not vrrp.unparsed
        if vip and is_read and not any(vip in one.vips for one in vrrp.instances):
            text = f"no instance lists the VIP {vip}, so {name} never takes it over"
            found.append(_warn_at(vrrp.instances[0].line, text))
        others = {address: other for other, address in addresses.items() if other != name}
        for instance in (instance for instance in vrrp.instances if instance.source in others):
            owner = others[instance.source]
            text = f"unicast_src_ip of {instance.name} is the address of {owner}, so peers ignore {name}"
            found.append(_warn_at(instance.values["unicast_src_ip"][0], text))
        for other, peer_vrrp in read.items():
            for local, peer in ((m, i) for m in vrrp.instances for i in peer_vrrp.instances if m.vips & i.vips):
                if name < other:
                    found += [*_compare_settings(local, peer, other), *_compare_addresses(local, peer, other)]
                source = peer.expected_source(addresses.get(other, ""), addresses.values())
                if name != other and (local.peers or peer.peers) and source not in local.peers:
                    text = f"unicast_peer of {local.name} does not list {source} ({other})"
                    found.append(_warn_at(local.line, f"{text}, so both balancers will hold the VIP"))
    return found


def _check_balancer(vrrp: Vrrp, vip: str, peer_instances: list[VrrpInstance]) -> Iterator[Finding]:
    if vrrp.security and not vrrp.script_user:
        text = "enable_script_security is set without script_user, so scripts run as keepalived_script or not at all"
        yield _warn_at(vrrp.security, text)
    for line in vrrp.unparsed:
        yield make_finding(line.file, line.number, f"could not be parsed: {line.text}", "", UNCHECKED)
    for line, reason in vrrp.skipped:
        yield _warn_at(line, reason)
    for instance in vrrp.instances:
        partners = [one for one in peer_instances if one.vips & instance.vips]
        for check, (line, weight) in instance.tracked.weights.items() if instance.keeps_the_vip(partners) else ():
            if weight:
                text = f"weight {weight} of {check} cannot move the VIP because {instance.name} uses nopreempt"
                yield _warn_at(line, f"{text}; remove the weight so that a failed check releases the VIP")
        ignored = [(check, line, reason) for check, (line, reason) in instance.tracked.left_out.items()]
        ignored += [(check, line, "it is not defined earlier") for check, line in instance.tracked.unknown.items()]
        for check, line, reason in ignored:
            text = f"keepalived ignores the check {check} because {reason}; a frozen HAProxy keeps the VIP"
            yield _warn_at(line, text)
        if instance.no_accept_line:
            text = f"{instance.no_accept_line.text.split()[0]} makes {instance.name} drop packets that clients send to its VIPs"
            yield _warn_at(instance.no_accept_line, text)
        if vip and (others := sorted(address for address in instance.vips if not is_ipv4(address))):
            text = f"{', '.join(others)} of {instance.name} is not monitored, because only IPv4 is supported"
            yield make_finding(instance.line.file, instance.line.number, text, "", UNCHECKED)


def _compare_settings(local: VrrpInstance, peer: VrrpInstance, other: str) -> Iterator[Finding]:
    local_values, peer_values = _get_shared_settings(local), _get_shared_settings(peer)
    keys = [key for key in local_values if local.version != "3" or peer.version != "3" or key not in VRRP_2_ONLY]
    for key in keys:
        (at, a), (_, b) = local_values[key], peer_values[key]
        if key == "auth_pass" and local_values["auth_type"][1] != peer_values["auth_type"][1]:
            continue  # already reported for auth_type
        if a[:8] != b[:8] if key == "auth_pass" else _normalise_number(a) != _normalise_number(b):
            # Worded so that masking does not take the word after auth_pass for a password.
            differ = "the passwords differ (auth_pass; " if key == "auth_pass" else f"{key} {a} here, {b} on {other} ("
            yield _warn_at(at, f"{differ}instances {local.name}, {peer.name}), so both balancers will hold the VIP")


def _compare_addresses(local: VrrpInstance, peer: VrrpInstance, other: str) -> Iterator[Finding]:
    """Report differing VIP lists. keepalived 2.2 drops such advertisements (vrrp_in_chk); later versions only warn."""
    if differing := sorted(filter(is_ipv4, local.advertised ^ peer.advertised)):
        text = f"virtual_ipaddress of {local.name} and of {other} differ in {', '.join(differing)}"
        yield _warn_at(local.line, f"{text}: keepalived 2.2 ignores such a peer, so both balancers will hold the VIP")


def _get_shared_settings(instance: VrrpInstance) -> Mapping[str, tuple[ReadLine, str]]:
    """Return the effective values of the settings that peers must share.

    Authentication needs both a type and a password (vrrp_complete_instance in vrrp.c), but the password may be in an
    included file that is not available.
    """
    defaults = {"version": instance.version, **SHARED_DEFAULTS}
    needed = ("auth_type", "auth_pass") if instance.is_complete else ("auth_type",)
    has_auth = all(instance.values.get(key, (None, ""))[1] for key in needed)
    configured = {key: one for key, one in instance.values.items() if has_auth or not key.startswith("auth_")}
    return {key: configured.get(key, (instance.line, value)) for key, value in defaults.items()}


def _normalise_number(text: str) -> float | str:
    """Normalise numbers, so that ``051`` equals 51 and ``1.0`` equals 1."""
    return float(text) if re.fullmatch(r"\d+(\.\d*)?", text, re.ASCII) else text


def _warn_at(line: ReadLine, text: str) -> Finding:
    return make_finding(line.file, line.number, text, KEEPALIVED)


def check_ignored_text(haproxy: ConfigFile) -> Iterator[Finding]:
    """Report text that HAProxy silently ignores, and conditional blocks, which are not evaluated here."""
    for section in read_sections(haproxy):
        for number, text, words in section.lines:
            if words[:1] == [".if"]:
                reason = "is not evaluated; all lines up to its .endif are assumed to apply"
                yield make_finding(haproxy, number, f"{text.strip()} {reason}", "", UNCHECKED)
            if has_unexpanded_variable(text):
                reason = "a variable outside double quotes is not expanded; put the word in double quotes"
                yield make_finding(haproxy, number, reason, "HAProxy manual, 2.3")
            if words[:2] == ["stats", "uri"] and len(words) > 3:
                text = f"the stats URI is {words[2]}, and HAProxy ignores {' '.join(words[3:])}; remove the space"
                yield make_finding(haproxy, number, text, "cfgparse-listen.c")


def check_stack(
    topology: Topology, files: Mapping[str, Files], line: str, imported: ConfigFile | None
) -> list[Finding]:
    """Run the static checks on a whole stack. They need no container, so the plan can show their findings."""
    brokers = {m.service: files[m.service] for m in topology.brokers}
    balancers = {m.service: files[m.service] for m in topology.balancers if m.program == HAPROXY}
    addresses = {m.service: m.address for m in topology.balancers}
    named = {m.service: m.hostname for m in topology.balancers}
    by_hand = topology.is_joined_by_hand or topology.joined_by == BY_SCRIPT
    return check_members(brokers, balancers, addresses, line, named, topology.vip or "", imported, by_hand)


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
    found = [f for files in (*brokers.values(), *balancers.values()) for f in check_characters(files)]
    for files in brokers.values():
        found += check_quotes(files, series)
        found += [*check_definitions(files, series), *check_policies(files, series, imported)]
        found += [*check_replicas(files, len(brokers)), *check_transient(files)]
    for files in brokers.values():
        for balancer in balancers.values() or [()]:
            found += check_heartbeats(files, balancer, series)
    found += [f for files in brokers.values() for f in check_settings(files)]
    found += [] if by_hand else check_peers(brokers, series)
    found += check_preferred_nodes(brokers, series)
    ports = management_ports(brokers.values())
    for cfg in filter(None, map(find_haproxy_config, balancers.values())):
        found += [*check_httpchk_credentials(cfg, ports), *check_httpchk_port(cfg, amqp_ports(brokers.values()))]
        found += check_ignored_text(cfg)
    return list(dict.fromkeys(found + check_vrrp(balancers, addresses, hosts or {}, vip)))


def require_distribution_port(files: Files, port: int) -> None:
    """Raise UserInputError if a broker sets a distribution port other than ``port``, which no proxy would forward."""
    values = read_settings(files).values
    configured = [(values[key].file, values[key].line, values[key].value) for key in _PORT_KEYS if key in values]
    for environment in read_env_conf(files, get_member(files).environment).files.values():
        ports = ((number, _PORT_IN_ENVIRONMENT.findall(line)) for number, line in environment.bare_lines)
        configured += [(environment, number, found) for number, line_ports in ports for found in line_ports]
    if other := {
        file.where(at): found for file, at, found in configured if not found.isdecimal() or int(found) != port
    }:
        expected = f"the default {port}, because the proxies between brokers forward only that port and epmd's"
        got, remedy = " and ".join(dict.fromkeys(other.values())), "remove the setting for this run"
        what = f"distribution port in {' and '.join(other)}"
        raise UserInputError(what, got, expected, f"{remedy}; it does not affect the results")
