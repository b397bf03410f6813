"""Checks keepalived's VRRP settings, on each balancer and between the balancers that share a VIP.

A balancer ignores advertisements that disagree with its own settings. It then takes the VIP although its peer holds it.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping, Sequence

from pytest_rmqha.config.keepalived.parser import ReadLine
from pytest_rmqha.config.keepalived.vrrp import (
    PASSWORD_LENGTH,
    Vrrp,
    VrrpInstance,
    VrrpSetting,
    is_ipv4,
    read_balancers,
)
from pytest_rmqha.config.loading.origin import Files
from pytest_rmqha.config.source.findings import UNCHECKED, Finding, make_finding

_NUMBER = re.compile(r"\d+(\.\d*)?", re.ASCII)
"""Matches ``051`` and ``1.0``."""
_KEEPALIVED_MANUAL = "keepalived.conf(5)"
SHARED_DEFAULTS: Mapping[str, str] = {"virtual_router_id": "", "advert_int": "1", "auth_type": "none", "auth_pass": ""}
"""The settings on which all instances of a VIP must agree, with their defaults."""
VRRP_2_ONLY = ("advert_int", "auth_type", "auth_pass")
"""VRRP 3 adopts the master's interval and has no authentication (vrrp_check_packet in keepalived's vrrp.c)."""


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
    if vrrp.script_security_line and not vrrp.has_script_user:
        text = "enable_script_security is set without script_user, so scripts run as keepalived_script or not at all"
        yield _warn_at(vrrp.script_security_line, text)
    for line in vrrp.unparsed:
        yield _report_unchecked(line, f"could not be parsed: {line.text}")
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
        yield _report_unchecked(instance.line, text)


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


def _report_unchecked(line: ReadLine, text: str) -> Finding:
    return make_finding(line.file, line.number, text, source="", severity=UNCHECKED)


def _warn_at(line: ReadLine, text: str) -> Finding:
    return make_finding(line.file, line.number, text, _KEEPALIVED_MANUAL)
