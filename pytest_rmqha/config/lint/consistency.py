"""What no program checks: whether the members' files fit together. Each a warning, before anything starts. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping

from pytest_rmqha.config.haproxy.parser import has_unfilled, idle_limits, sections_in
from pytest_rmqha.config.keepalived.parser import ReadLine
from pytest_rmqha.config.keepalived.vrrp import Vrrp, VrrpInstance, is_watched, vrrp_of
from pytest_rmqha.config.lint.characters import characters_said, quotes_said
from pytest_rmqha.config.lint.definitions import definitions_said, fleeting_said, policies_said, replicas_said
from pytest_rmqha.config.lint.health_checks import logins_said, protocols_said
from pytest_rmqha.config.lint.peers import peers_said, preferred_said
from pytest_rmqha.config.loading.origin import Files
from pytest_rmqha.config.rabbitmq.broker_environment import left_to_a_shell
from pytest_rmqha.config.rabbitmq.broker_settings import settings_of
from pytest_rmqha.config.rabbitmq.env_conf import env_conf_of
from pytest_rmqha.config.rabbitmq.listeners import amqp_ports, management_ports
from pytest_rmqha.config.source.config_file import ConfigFile, haproxy_text, member_of, named
from pytest_rmqha.config.source.findings import UNCHECKED, Finding, about
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.expectations.line import KHEPRI, Line

_PORT_IN_ENVIRONMENT = re.compile(r"(?:\binet_dist_listen_(?:min|max)\W+|DIST_PORT\s*=\s*[\"']?)(\d+)")
_SETTINGS_ELSEWHERE = re.compile(
    r"""(?:^|[\s;])(?:RABBITMQ_)?(?:CONFIG_FILES?|ADVANCED_CONFIG_FILE)=["']?"""
    r"""(?!/etc/rabbitmq/(?:rabbitmq(?:\.conf(?:ig)?)?|advanced(?:\.config)?|conf\.d(?:/(?:\*\.conf)?)?)(?:["'\s;]|$))([^"'\s;]+)"""
)
_PORT_KEYS = ("distribution.listener.port_range.min", "distribution.listener.port_range.max")

HEARTBEATS = "rabbitmq.com/docs/heartbeats"
KEEPALIVED = "keepalived.conf(5)"
AGREED: Mapping[str, str] = {"virtual_router_id": "", "advert_int": "1", "auth_type": "none", "auth_pass": ""}
"""What keepalived instances of one VIP have to have alike, and what it is when it isn't said."""
OF_VERSION_2 = ("advert_int", "auth_type", "auth_pass")
"""VRRP 3 takes the master's interval and knows no passwords (vrrp_check_packet in keepalived's vrrp.c)."""


def heartbeats_said(broker: Files, balancer: Files, line: str) -> list[Finding]:
    """The heartbeat against haproxy's time-outs of an idle connection, and RAM nodes on lines that lost them."""
    found = []
    settings, haproxy = settings_of(broker), haproxy_text(balancer)
    stated = settings.values.get("heartbeat")
    text = stated.value if stated else "60"
    heartbeat = int(text) if text.isdecimal() else None
    if stated and heartbeat == 0:
        found.append(about(stated.file, stated.line, "heartbeat 0: a dead connection is never noticed", HEARTBEATS))
    if haproxy and heartbeat:
        for number, which, limit in idle_limits(haproxy, amqp_ports([broker]), member_of(balancer).environment):
            if limit < 2 * heartbeat:
                text = f"timeout {which} of {limit:g} s against a heartbeat of {heartbeat} s: under two of them"
                found.append(about(haproxy, number, f"{text}, idle clients are cut when one is late", HEARTBEATS))
    kind = settings.values.get("cluster_formation.node_type")
    if kind and kind.value == "ram" and KHEPRI in Line(line).stores:
        text = "RAM nodes are deprecated, and Khepri has none"
        found.append(about(kind.file, kind.line, text, "rabbitmq.com/docs/clustering"))
    return found


def settings_said(broker: Files) -> Iterator[Finding]:
    """What is not read here, and files that RabbitMQ leaves aside."""
    settings = settings_of(broker)
    for file, number, why in (*settings.unread, *left_to_a_shell(broker)):
        yield about(file, number, why, "", UNCHECKED)
    for file, number, why in settings.passed_over:
        yield about(file, number, why, "cuttlefish_conf.erl")
    if address := settings.values.get("definitions.https.url"):
        text = "definitions from elsewhere are not looked at here, and a run may not reach them: name a file by load_definitions"
        yield about(address.file, address.line, text, "", UNCHECKED)
    for environment in env_conf_of(broker, member_of(broker).environment).files.values():
        for number, line in environment.bare_lines:
            for place in _SETTINGS_ELSEWHERE.findall(line):
                text = f"the settings in {place} are not looked at here: give them the usual name, in /etc/rabbitmq"
                yield about(environment, number, text, "", UNCHECKED)
    if classic := named(broker, "rabbitmq.config"):
        for other in filter(None, (named(broker, name) for name in ("rabbitmq.conf", "advanced.config"))):
            yield about(other, 0, f"is not read, for there is a {classic.name}", "rabbit_prelaunch_conf.erl")


def vrrp_said(
    balancers: Mapping[str, Files], addresses: Mapping[str, str], hosts: Mapping[str, str], vip: str = ""
) -> list[Finding]:
    """What two balancers have to agree on for the same VIP (keepalived.conf(5)), and what nobody looks at here.

    ``addresses``: balancer -> its own address; ``hosts``: balancer -> host name, its service where none is told; ``vip``:
    the address that is watched.
    """
    found: list[Finding] = []
    names = {name: hosts.get(name, name).partition(".")[0] for name in balancers}
    read = {name: vrrp for name, files in balancers.items() if (vrrp := vrrp_of(files, names[name])) is not None}
    for name, vrrp in read.items():
        found += _said_of_one(vrrp, vip, [one for other in read if other != name for one in read[other].instances])
        is_read = vrrp.instances and not vrrp.unread
        if vip and is_read and not any(vip in one.vips for one in vrrp.instances):
            found.append(_at(vrrp.instances[0].line, f"no instance here has the VIP {vip}: {name} never takes it"))
        others = {address: other for other, address in addresses.items() if other != name}
        for instance in (instance for instance in vrrp.instances if instance.source in others):
            text = f"unicast_src_ip of {instance.name} is the address of {others[instance.source]}: nobody hears {name}"
            found.append(_at(instance.values["unicast_src_ip"][0], text))
        for other, theirs in read.items():
            for mine, its in ((m, i) for m in vrrp.instances for i in theirs.instances if m.vips & i.vips):
                found += [*_disagreements(mine, its, other), *_addresses(mine, its, other)] if name < other else []
                speaks_from = its.speaks_from(addresses.get(other, ""), addresses.values())
                if name != other and (mine.peers or its.peers) and speaks_from not in mine.peers:
                    text = f"unicast_peer of {mine.name} lacks {speaks_from} ({other}): not heard there, the VIP is held twice"
                    found.append(_at(mine.line, text))
    return found


def _said_of_one(vrrp: Vrrp, vip: str, elsewhere: list[VrrpInstance]) -> Iterator[Finding]:
    if vrrp.security and not vrrp.script_user:
        text = "enable_script_security without script_user: scripts run as keepalived_script, or not at all"
        yield _at(vrrp.security, text)
    for line in vrrp.unread:
        yield about(line.file, line.number, f"not understood here: {line.text}", "", UNCHECKED)
    for line, why in vrrp.passed_over:
        yield _at(line, why)
    for instance in vrrp.instances:
        partners = [one for one in elsewhere if one.vips & instance.vips]
        for check, (line, weight) in instance.weights.items() if instance.keeps_the_vip(partners) else ():
            if weight:
                text = f"weight {weight} of {check} beside nopreempt in {instance.name}: no weight ever moves the VIP"
                yield _at(line, f"{text}; without one a failed check does")
        for check, (line, why) in instance.tracked.left_out.items():
            yield _at(line, f"keepalived leaves the check {check} out: {why}. A frozen haproxy keeps the VIP")
        for check, line in instance.tracked.unknown.items():
            yield _at(
                line,
                f"keepalived leaves the check {check} out: it is not defined before that line. A frozen haproxy keeps the VIP",
            )
        if instance.deaf:
            text = f"{instance.deaf.text.split()[0]}: the holder of {instance.name}'s addresses drops what clients send there"
            yield _at(instance.deaf, text)
        if vip and (others := sorted(address for address in instance.vips if not is_watched(address))):
            text = f"{', '.join(others)} of {instance.name} is not watched: it is no IPv4 address"
            yield about(instance.line.file, instance.line.number, text, "", UNCHECKED)


def _disagreements(mine: VrrpInstance, its: VrrpInstance, other: str) -> Iterator[Finding]:
    ours, theirs = _agreed(mine), _agreed(its)
    keys = [key for key in ours if mine.version != "3" or its.version != "3" or key not in OF_VERSION_2]
    for key in keys:
        (at, a), (_, b) = ours[key], theirs[key]
        if key == "auth_pass" and ours["auth_type"][1] != theirs["auth_type"][1]:
            continue  # said of its type
        if a[:8] != b[:8] if key == "auth_pass" else _number(a) != _number(b):
            # What follows the word auth_pass is masked as a password when it is told.
            differ = "the passwords differ (auth_pass; " if key == "auth_pass" else f"{key} {a} here, {b} on {other} ("
            yield _at(at, f"{differ}instances {mine.name}, {its.name}): both will hold the VIP")


def _addresses(mine: VrrpInstance, its: VrrpInstance, other: str) -> Iterator[Finding]:
    """keepalived 2.2 wants the same list in each advert of its peer (vrrp_in_chk in vrrp.c), later ones only say so."""
    if differing := sorted(filter(is_watched, mine.advertised ^ its.advertised)):
        text = f"virtual_ipaddress of {mine.name} and of {other} differ in {', '.join(differing)}"
        yield _at(mine.line, f"{text}: keepalived 2.2 hears no such peer, and both will hold the VIP")


def _agreed(instance: VrrpInstance) -> Mapping[str, tuple[ReadLine, str]]:
    """A type without a password, or a password without a type, is no authentication (vrrp_complete_instance in vrrp.c). An included
    file that is not here may have the password.
    """
    usual = {"version": instance.version, **AGREED}
    needed = ("auth_type", "auth_pass") if instance.is_whole else ("auth_type",)
    has_auth = all(instance.values.get(key, (None, ""))[1] for key in needed)
    stated = {key: one for key, one in instance.values.items() if has_auth or not key.startswith("auth_")}
    return {key: stated.get(key, (instance.line, value)) for key, value in usual.items()}


def _number(text: str) -> float | str:
    """``051`` is 51, and ``1.0`` is 1."""
    return float(text) if re.fullmatch(r"\d+(\.\d*)?", text, re.ASCII) else text


def _at(line: ReadLine, text: str) -> Finding:
    return about(line.file, line.number, text, KEEPALIVED)


def passed_over_said(haproxy: ConfigFile) -> Iterator[Finding]:
    """What haproxy leaves aside in silence, and lines that it reads under a condition only: its tests ask for versions and variables."""
    for section in sections_in(haproxy):
        for number, text, words in section.lines:
            if words[:1] == [".if"]:
                why = "every line up to its .endif is taken as stated"
                yield about(haproxy, number, f"not understood here: {text.strip()}: {why}", "", UNCHECKED)
            if has_unfilled(text):
                why = "a variable outside of double quotes stays as it is written: put them around the word"
                yield about(haproxy, number, why, "haproxy's manual, 2.3")
            if words[:2] == ["stats", "uri"] and len(words) > 3:
                text = f"the page is at {words[2]}: haproxy leaves {' '.join(words[3:])} aside; a blank in the address?"
                yield about(haproxy, number, text, "cfgparse-listen.c")


def across(
    brokers: Mapping[str, Files],
    balancers: Mapping[str, Files],
    addresses: Mapping[str, str],
    line: str,
    hosts: Mapping[str, str] | None = None,
    vip: str = "",
    imported: ConfigFile | None = None,
    by_hand: bool = False,
) -> list[Finding]:
    """All checks that no program makes, each finding once. ``addresses``, ``hosts`` and ``vip`` as ``vrrp_said`` has them,
    ``imported`` as ``policies_said``; ``by_hand``: the brokers are joined by the run.
    """
    found = [f for files in (*brokers.values(), *balancers.values()) for f in characters_said(files)]
    for files in brokers.values():
        found += quotes_said(files, line)
        found += [*definitions_said(files, line), *policies_said(files, line, imported)]
        found += [*replicas_said(files, len(brokers)), *fleeting_said(files)]
    for files in brokers.values():
        for balancer in balancers.values() or [()]:
            found += heartbeats_said(files, balancer, line)
    found += [f for files in brokers.values() for f in settings_said(files)]
    found += [] if by_hand else peers_said(brokers, line)
    found += preferred_said(brokers, line)
    ports = management_ports(brokers.values())
    for cfg in filter(None, map(haproxy_text, balancers.values())):
        found += [*logins_said(cfg, ports), *protocols_said(cfg, amqp_ports(brokers.values())), *passed_over_said(cfg)]
    return list(dict.fromkeys(found + vrrp_said(balancers, addresses, hosts or {}, vip)))


def refuse_another_port(files: Files, port: int) -> None:
    """UserInputError where a file of a broker states another distribution port than ``port``: nobody would forward it."""
    values = settings_of(files).values
    stated = [(values[key].file, values[key].line, values[key].value) for key in _PORT_KEYS if key in values]
    for environment in env_conf_of(files, member_of(files).environment).files.values():
        ports = ((number, _PORT_IN_ENVIRONMENT.findall(line)) for number, line in environment.bare_lines)
        stated += [(environment, number, found) for number, of_line in ports for found in of_line]
    for file, number, found in stated:
        if not found.isdecimal() or int(found) != port:
            raise UserInputError(
                f"distribution port in {file.where(number)}",
                found,
                f"{port}, RabbitMQ's own: the link proxies between brokers listen there and at epmd's port only",
                "leave the port out for this run: it decides nothing that is judged here",
            )
