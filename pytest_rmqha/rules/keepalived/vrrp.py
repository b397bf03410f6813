"""Diagnosis rules for how the balancers agree on one holder of the VIP.

A balancer ignores advertisements that disagree with its own settings. It then takes the VIP although its peer holds it.
The *partners* of a VRRP instance are its counterparts on the other balancers.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping

from pytest_rmqha.formats.haproxy.parser import Lines
from pytest_rmqha.formats.keepalived.announcements import RECOMMENDED_GARP_REFRESH, read_garp_refresh
from pytest_rmqha.formats.keepalived.vrrp import PASSWORD_LENGTH, VrrpInstance, VrrpSetting, is_ipv4
from pytest_rmqha.model.findings.finding import START
from pytest_rmqha.model.findings.known_failures import WAITS, Race
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.objectives import BALANCER_FAILOVER
from pytest_rmqha.rules.engine import remedies
from pytest_rmqha.rules.engine.context import Context, Partner
from pytest_rmqha.rules.engine.examples import (
    LB1_ADDRESS,
    LB2_ADDRESS,
    VIP,
    Example,
    FileTexts,
    block,
    keepalived_conf,
    on_both_balancers,
)
from pytest_rmqha.rules.engine.rule import (
    Certainty,
    Place,
    Prediction,
    always,
    any_line_matches,
    finder_rule,
    rule,
    suspect_unless,
)
from pytest_rmqha.rules.engine.searched_lines import find_address_block
from pytest_rmqha.rules.engine.values import measure_too_high
from pytest_rmqha.rules.haproxy import certainty
from pytest_rmqha.rules.keepalived import edits, evidence
from pytest_rmqha.rules.keepalived.takeover import SLOW_ADVERTS
from pytest_rmqha.rules.keepalived.tracked_checks import list_serving_instances
from pytest_rmqha.rules.preflight.vrrp import KEEPALIVED_MANUAL

SHARED_DEFAULTS: Mapping[str, str] = {"virtual_router_id": "", "advert_int": "1", "auth_type": "none", "auth_pass": ""}
"""The settings on which all instances of a VIP must agree besides the version, with their defaults."""
VRRP_2_ONLY = ("advert_int", "auth_type", "auth_pass")
"""VRRP 3 adopts the master's interval and has no authentication (vrrp_check_packet in keepalived's vrrp.c)."""

_NUMBER = re.compile(r"\d+(\.\d*)?", re.ASCII)
"""Matches ``051`` and ``1.0``."""
_DISAGREEMENT_SYMPTOMS = (Symptom.ONE_HOLDER, Symptom.HELD_ONCE, Symptom.RETURN)
_INCONSISTENT = "is inconsistent with the other balancer"
_USE_BACKUP = (
    "state BACKUP on every balancer, and remove any weight from the checks, provided that they pass everywhere, "
    "because with nopreempt a weighted check never moves the VIP."
)
_ENDS_DIVISION = (
    "Your balancers then no longer divide the VIPs: after a failover, one can keep them all, and must be able to serve "
    "every client. If you need that division, keep preemption and list this cause under known_failures."
)
_EFFECT = "so both balancers will hold the VIP"
_ARP_RACES = (Race("V6", ("clients_know_the_holder", "clients_are_served_again", WAITS)),)
"""The client's kernel replaces a stale ARP entry at a random time."""


@finder_rule(
    id="keepalived.peer-mismatch",
    title="The balancers differ in their router id or VRRP version",
    pattern=r"\s*(virtual_router_id|version|vrrp_version)\b",
    symptoms=_DISAGREEMENT_SYMPTOMS,
    claims={Certainty.WARNING: always},
    source=KEEPALIVED_MANUAL,
    predicts=Prediction(START, confirmed_on=("3.10",)),
    harm=Severity.OUTAGE,
    message=_INCONSISTENT,
    fix="Use the same router id and VRRP version on every balancer.",
    edit=edits.align_router_id,
    example=Example(
        before=keepalived_conf("virtual_router_id 7") | keepalived_conf("virtual_router_id 8", on="lb2"),
        after=on_both_balancers("virtual_router_id 7"),
    ),
)
def find_differing_routers(context: Context) -> Iterator[Place]:
    yield from _find_differences("virtual_router_id", context)
    yield from _find_differences("version", context)


@finder_rule(
    id="keepalived.auth-mismatch",
    title="The balancers differ in their VRRP authentication",
    pattern=r"\s*(auth_type|auth_pass)\b",
    symptoms=_DISAGREEMENT_SYMPTOMS,
    claims={Certainty.WARNING: always},
    source=KEEPALIVED_MANUAL,
    predicts=Prediction(START, confirmed_on=("3.10",)),
    harm=Severity.OUTAGE,
    message=_INCONSISTENT,
    fix="Use the same authentication on every balancer.",
    edit=edits.align_password,
    example=Example(
        before=keepalived_conf(block("authentication", "auth_type PASS", "auth_pass first"))
        | keepalived_conf(block("authentication", "auth_type PASS", "auth_pass second"), on="lb2"),
        after=on_both_balancers(block("authentication", "auth_type PASS", "auth_pass first")),
    ),
)
def find_differing_authentication(context: Context) -> Iterator[Place]:
    yield from _find_differences("auth_type", context)
    yield from _find_differences("auth_pass", context)


@finder_rule(
    id="keepalived.wrong-unicast-source",
    title="A balancer advertises from the wrong address",
    pattern=r"\s*unicast_src_ip\b",
    symptoms=_DISAGREEMENT_SYMPTOMS,
    source=KEEPALIVED_MANUAL,
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: always, Certainty.WARNING: always},
    message=_INCONSISTENT,
    fix="Set unicast_src_ip to this balancer's own address.",
    edit=edits.correct_source,
    example=Example(
        before=keepalived_conf(f"unicast_src_ip {LB2_ADDRESS}"),
        after=keepalived_conf(f"unicast_src_ip {LB1_ADDRESS}"),
    ),
)
def find_wrong_sources(context: Context) -> Iterator[Place]:
    """Yield each ``unicast_src_ip`` that belongs to another balancer, as in a file that was copied from it."""
    name = context.stack.get_balancer_name(context.files)
    for instance in context.instances:
        owner = context.stack.balancer_names.get(instance.source)
        if instance.source and owner is not None and owner != name:
            detail = f"unicast_src_ip of {instance.name} is the address of {owner}, so peers ignore {name}"
            yield Place.at_line(instance.values["unicast_src_ip"].line, detail)


@finder_rule(
    id="keepalived.wrong-unicast-peer",
    title="A balancer advertises to the wrong address",
    pattern=r"\s*unicast_peer\b",
    symptoms=_DISAGREEMENT_SYMPTOMS,
    source=KEEPALIVED_MANUAL,
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: evidence.misses_known_peer, Certainty.WARNING: always},
    message=_INCONSISTENT,
    fix="List the address of every other balancer in unicast_peer.",
    edit=edits.correct_peer,
    example=Example(
        before=on_both_balancers(block("unicast_peer", LB2_ADDRESS)),
        after=keepalived_conf(block("unicast_peer", LB2_ADDRESS))
        | keepalived_conf(block("unicast_peer", LB1_ADDRESS), on="lb2"),
    ),
)
def find_missing_peers(context: Context) -> Iterator[Place]:
    """Yield each ``unicast_peer`` block that lacks a partner. If the partner's address is unknown, it may lack it."""
    for instance, partner in _pair_with_partners(context):
        uses_unicast = bool(instance.peers or partner.instance.peers)
        source = partner.instance.expected_source(partner.address, context.stack.balancer_names.keys())
        if not uses_unicast or source in instance.peers:
            continue
        peers = find_address_block(instance, "unicast_peer", context)
        if source and instance.vips:
            yield Place.at_line(
                peers, f"unicast_peer of {instance.name} does not list {source} ({partner.name}), {_EFFECT}"
            )
        else:
            yield Place.at_line(peers, at_most=Certainty.SUSPECT)


@finder_rule(
    id="keepalived.address-mismatch",
    title="The balancers list different VIPs",
    pattern=r"\s*virtual_ipaddress\b",
    symptoms=_DISAGREEMENT_SYMPTOMS,
    source=KEEPALIVED_MANUAL,
    harm=Severity.OUTAGE,
    claims={Certainty.RISK: always, Certainty.WARNING: always},
    depends_on="your version of keepalived",
    message=_INCONSISTENT,
    fix="List the same addresses in virtual_ipaddress on every balancer.",
    example=Example(before=keepalived_conf(vips=f"{VIP}\n198.18.0.8"), after=keepalived_conf(vips=VIP)),
)
def find_differing_addresses(context: Context) -> Iterator[Place]:
    """Yield differing VIP lists. Since 2.3.3, keepalived only logs the difference (vrrp_check_packet in vrrp.c)."""
    for instance, partner in _pair_with_partners(context):
        differing = sorted(filter(is_ipv4, instance.advertised ^ partner.instance.advertised))
        if not differing:
            continue
        difference = f"virtual_ipaddress of {instance.name} and of {partner.name} differ in {', '.join(differing)}"
        yield Place.at_line(
            find_address_block(instance, "virtual_ipaddress", context),
            f"{difference}: keepalived before 2.3.3 ignores such a peer, {_EFFECT}",
            at_most=suspect_unless(bool(instance.vips)),
            is_duplicate=_comes_first(partner, context),
        )


@finder_rule(
    id="keepalived.advert-mismatch",
    title="The balancers advertise at different intervals",
    pattern=r"\s*advert_int\b",
    symptoms=[Symptom.HELD_ONCE],
    claims={Certainty.WARNING: always},
    source=KEEPALIVED_MANUAL,
    predicts=Prediction(START, confirmed_on=("3.10",)),
    harm=Severity.OUTAGE,
    message="VRRP version 2 ignores a peer with a different interval",
    fix="Set advert_int 1 on every balancer.",
    edit=edits.advertise_every_second,
    example=Example(before=keepalived_conf("advert_int 3"), after=keepalived_conf("advert_int 1")),
)
def find_differing_intervals(context: Context) -> Iterator[Place]:
    return _find_differences("advert_int", context)


def _pair_with_partners(context: Context) -> Iterator[tuple[VrrpInstance, Partner]]:
    for instance in context.instances:
        for partner in context.find_partners(instance):
            yield instance, partner


def _comes_first(partner: Partner, context: Context) -> bool:
    """Return whether the partner is first in name order. Both sides find a difference, but one warning is enough."""
    return partner.name < context.stack.get_balancer_name(context.files)


def _find_differences(key: str, context: Context) -> Iterator[Place]:
    """Yield this balancer's side of each difference in a setting that partners must share."""
    for instance, partner in _pair_with_partners(context):
        if not _differ_in(key, instance, partner.instance) or not _may_be_wrong(key, instance, partner.instance):
            continue
        partner_reports_it = _may_be_wrong(key, partner.instance, instance) and _comes_first(partner, context)
        yield Place.at_line(
            _get_shared_setting(key, instance).line,
            _describe_difference(key, instance, partner),
            at_most=suspect_unless(bool(instance.vips)),  # otherwise the two have only their name in common
            is_duplicate=partner_reports_it,
        )


def _differ_in(key: str, instance: VrrpInstance, other: VrrpInstance) -> bool:
    """Return whether keepalived takes the two values for different."""
    both_use_vrrp_3 = instance.version == other.version == "3"
    if both_use_vrrp_3 and key in VRRP_2_ONLY:
        return False

    value = _get_shared_setting(key, instance).value
    other_value = _get_shared_setting(key, other).value
    if key != "auth_pass":
        return _normalise_number(value) != _normalise_number(other_value)
    if _differ_in("auth_type", instance, other):  # that is reported instead
        return False
    return value[:PASSWORD_LENGTH] != other_value[:PASSWORD_LENGTH]


def _may_be_wrong(key: str, instance: VrrpInstance, other: VrrpInstance) -> bool:
    """Return whether ``instance`` is a suspect for a difference. A side that keeps the default is not."""
    setting = _get_shared_setting(key, instance)
    if key == "advert_int":
        return _normalise_number(setting.value) != _normalise_number(SHARED_DEFAULTS[key])
    return key in instance.values or key not in other.values


def _describe_difference(key: str, instance: VrrpInstance, partner: Partner) -> str:
    instances = f"instances {instance.name}, {partner.instance.name}"
    if key == "auth_pass":
        # Worded so that masking does not take the word after auth_pass for a password.
        return f"the passwords differ (auth_pass; {instances}), {_EFFECT}"
    value = _get_shared_setting(key, instance).value
    partner_value = _get_shared_setting(key, partner.instance).value
    return f"{key} {value} here, {partner_value} on {partner.name} ({instances}), {_EFFECT}"


def _get_shared_setting(key: str, instance: VrrpInstance) -> VrrpSetting:
    """Return a setting's effective value. A default has the instance's heading as its line."""
    is_ignored = key in ("auth_type", "auth_pass") and not _has_authentication(instance)
    if key in instance.values and not is_ignored:
        return instance.values[key]
    default = instance.version if key == "version" else SHARED_DEFAULTS[key]
    return VrrpSetting(instance.line, default)


def _has_authentication(instance: VrrpInstance) -> bool:
    """Return whether it has both a type and a password (vrrp_complete_instance in vrrp.c).

    The password may be in an included file that is not available.
    """
    may_have_password = bool(instance.get_value("auth_pass")) or not instance.is_complete
    return bool(instance.get_value("auth_type")) and may_have_password


def _normalise_number(text: str) -> float | str:
    """Normalise numbers, so that ``051`` equals 51 and ``1.0`` equals 1."""
    return float(text) if _NUMBER.fullmatch(text) else text


rule(
    id="keepalived.no-garp-refresh",
    title="Clients lose the VIP after both balancers have held it",
    required=r".*garp_master_refresh\b",
    setting="garp_master_refresh",
    symptoms=[Symptom.ONE_HOLDER],
    predicts=Prediction(
        "V6", confirmed_on=("4.3",), when=evidence.leaves_arp_caches_stale, limit=BALANCER_FAILOVER, is_race=True
    ),
    races=_ARP_RACES,
    harm=Severity.OUTAGE,
    message="after a split brain, clients may keep the wrong balancer in their ARP cache",
    fix="Set garp_master_refresh 5 in the instance.",
    edit=edits.refresh_announcements,
    example=Example(before=on_both_balancers(), after=on_both_balancers("garp_master_refresh 5")),
)
rule(
    id="keepalived.garp-refresh-off",
    part_of="keepalived.no-garp-refresh",
    pattern=r".*garp_master_refresh\s+0+(?!\d)",
    symptoms=[Symptom.ONE_HOLDER],
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: evidence.leaves_arp_caches_stale},
    message="0 means never, so after a split brain clients may keep the wrong balancer in their ARP cache",
    edit=edits.refresh_announcements,
    example=Example(before=keepalived_conf("garp_master_refresh 0"), after=keepalived_conf("garp_master_refresh 5")),
)


@finder_rule(
    id="keepalived.slow-garp-refresh",
    part_of="keepalived.no-garp-refresh",
    pattern=r"\s*(vrrp_)?garp_master_refresh\s",
    symptoms=[Symptom.ONE_HOLDER],
    harm=Severity.OUTAGE,
    claims={Certainty.DEFECT: evidence.repairs_arp_caches_late, Certainty.RISK: evidence.may_repair_arp_caches_late},
    depends_on="how quickly the clients reconnect",
    races=_ARP_RACES,
    message="after a split brain, clients may keep the wrong balancer in their ARP cache for this many seconds",
    edit=edits.refresh_more_often,
    values=measure_too_high,
    example=Example(
        before=on_both_balancers("garp_master_refresh 30"), after=on_both_balancers("garp_master_refresh 5")
    ),
)
def find_slow_garp_refreshes(context: Context) -> Iterator[Place]:
    """Yield each line that gives RabbitMQ's VIP a long refresh. Several instances may share the global one."""
    lines = []
    for instance in list_serving_instances(context):
        setting = instance.garp_refresh
        if setting and read_garp_refresh(instance) > RECOMMENDED_GARP_REFRESH and setting.line not in lines:
            lines.append(setting.line)
    return map(Place.at_line, lines)


rule(
    id="keepalived.slow-release",
    title="Both balancers keep the VIP long after a split brain",
    pattern=SLOW_ADVERTS,
    symptoms=[Symptom.ONE_HOLDER],
    harm=Severity.OUTAGE,
    message="after a split brain, both balancers can keep the VIP for this long",
    fix=f"Set advert_int 1 on every balancer. {remedies.CHANGE_BALANCERS_AT_ONCE}",
    edit=edits.advertise_every_second,
    example=Example(before=on_both_balancers("advert_int 10"), after=on_both_balancers("advert_int 1")),
)


@rule(
    id="keepalived.master-cancels-nopreempt",
    title="A balancer takes the VIP back despite nopreempt",
    pattern=r"\s*state\s+MASTER",
    symptoms=[Symptom.RETURN, Symptom.PREEMPTION],
    predicts=Prediction("G8", confirmed_on=("3.10",), when=certainty.takes_vip_back),
    harm=Severity.OUTAGE,
    message="cancels nopreempt",
    fix=f"Use {_USE_BACKUP}",
    fix_variants={
        remedies.DIVIDED_VIPS: f"Use {_USE_BACKUP} {_ENDS_DIVISION}",
    },
    edit=edits.stop_preempting,
    example=Example(
        before=keepalived_conf("state MASTER", "nopreempt"),
        after=keepalived_conf("state BACKUP", "nopreempt"),
    ),
)
def cancels_nopreempt(_: str, context: Context) -> bool:
    return any(instance.ignores_nopreempt for instance in context.instances)


def _lacks_effective_nopreempt(lines: Lines, context: Context) -> bool:
    ignored = [instance.values["nopreempt"].line for instance in context.instances if instance.ignores_nopreempt]
    in_force = set(lines) - {(line.number, line.text) for line in ignored}
    return not any_line_matches(r"\s*nopreempt\b", list(in_force))


rule(
    id="keepalived.delayed-preemption",
    title="A returning balancer disconnects all clients after a delay",
    pattern=r"\s*preempt_delay\b",
    only_if=_lacks_effective_nopreempt,
    symptoms=[Symptom.RETURN, Symptom.PREEMPTION],
    predicts=Prediction("G8", confirmed_on=("3.10",), when=certainty.takes_vip_back),
    harm=Severity.OUTAGE,
    message="taking the VIP back later still disconnects clients",
    fix=f"Replace it with nopreempt and use {_USE_BACKUP}",
    fix_variants={
        remedies.DIVIDED_VIPS: f"Replace it with nopreempt and use {_USE_BACKUP} {_ENDS_DIVISION}",
    },
    edit=edits.stop_preempting,
    example=Example(before=on_both_balancers("preempt_delay 10"), after=on_both_balancers("nopreempt")),
)
rule(
    id="keepalived.preemption",
    title="A returning balancer disconnects all clients",
    required=r".*\b(nopreempt|preempt_delay)\b",
    setting="nopreempt or preempt_delay",
    symptoms=[Symptom.RETURN, Symptom.PREEMPTION],
    predicts=Prediction("G8", confirmed_on=("3.10", "4.3"), when=certainty.takes_vip_back),
    harm=Severity.OUTAGE,
    message="a returning balancer takes the VIP back, which disconnects clients",
    fix=f"Add nopreempt and use {_USE_BACKUP}",
    fix_variants={
        remedies.DIVIDED_VIPS: f"Add nopreempt and use {_USE_BACKUP} {_ENDS_DIVISION}",
    },
    edit=edits.stop_preempting,
    example=Example(before=on_both_balancers(), after=on_both_balancers("nopreempt")),
)


def _build_balancers(*priorities: int) -> FileTexts:
    files: dict[str, str] = {}
    for number, priority in enumerate(priorities, 1):
        files |= keepalived_conf(f"priority {priority}", on=f"lb{number}")
    return files


@finder_rule(
    id="keepalived.equal-standbys",
    title="Two standbys take the VIP at once",
    pattern=r"\s*priority\b",
    symptoms=[Symptom.RIVAL_STANDBYS],
    harm=Severity.OUTAGE,
    claims={Certainty.RISK: evidence.has_tested_vip},
    depends_on="whether both are standbys when the holder fails",
    message="standbys of equal priority take over at the same moment, and clients may follow the one that then yields",
    fix=(
        "Give each balancer its own priority, such as 150, 100 and 50, and keep the first from taking the VIP back: "
        f"add nopreempt and use {_USE_BACKUP}"
    ),
    example=Example(before=_build_balancers(100, 100, 100), after=_build_balancers(150, 100, 50)),
)
def find_equal_standbys(context: Context) -> Iterator[Place]:
    """Yield each priority that another balancer has too, if a third one can hold the VIP meanwhile."""
    for instance in context.instances:
        priorities = [partner.instance.healthy_priority for partner in context.find_partners(instance)]
        if len(priorities) > 1 and instance.healthy_priority in priorities:
            setting = instance.values.get("priority")
            yield Place.at_line(setting.line if setting else instance.line)
