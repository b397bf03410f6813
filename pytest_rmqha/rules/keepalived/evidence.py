"""The conditions under which the plan states a suspect line of keepalived's files as a defect or as a risk."""

from __future__ import annotations

from ipaddress import IPv4Address, IPv4Network

from pytest_rmqha.deployment.deployment import ImageFile
from pytest_rmqha.formats.haproxy.binds import WILDCARD_HOSTS, Bind, read_binds
from pytest_rmqha.formats.keepalived.announcements import read_garp_refresh
from pytest_rmqha.formats.keepalived.election import read_advertisement_interval
from pytest_rmqha.formats.keepalived.vrrp import VrrpInstance, is_ipv4
from pytest_rmqha.model.objectives import BALANCER_FAILOVER, Objectives
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.rule import Match
from pytest_rmqha.rules.haproxy import certainty
from pytest_rmqha.rules.keepalived.instance_inventory import TrackedCheck, take_inventory
from pytest_rmqha.rules.keepalived.scripts.script_commands import may_stop_keepalived, stops_keepalived
from pytest_rmqha.rules.keepalived.tracked_checks import (
    SENDS_A_REQUEST,
    find_block,
    list_serving_instances,
)

_ENABLED = ("", "true", "on", "yes")


def _find_block_name(match: Match) -> str:
    """Return the name of the instance or the check that has the line."""
    statement = find_block(match.file, match.number, match.context)
    return statement.outer_name if statement else ""


def _find_instance(match: Match) -> VrrpInstance | None:
    name = _find_block_name(match)
    return next((instance for instance in match.context.instances if instance.name == name), None)


def _find_check(match: Match) -> TrackedCheck | None:
    """Return the check of the tested VIP in whose definition or script the line is."""
    name = _find_block_name(match)
    for check in certainty.list_tracked_checks(match.context):
        if check.name == name or match.text in map(str.strip, check.code):
            return check
    return None


def _parse_number(text: str, default: float) -> float:
    try:
        return float(text)
    except ValueError:
        return default


def concerns_tested_check(match: Match) -> bool:
    return _find_check(match) is not None


def drops_client_traffic(match: Match) -> bool:
    """Return whether RabbitMQ's VIP is concerned. ``vrrp_iptables`` without a chain may turn the firewall rules off."""
    if any(statement.words == ("vrrp_iptables",) for statement in match.context.keepalived.statements):
        return False
    lines = [instance.no_accept_line for instance in list_serving_instances(match.context)]
    return any(line is not None and match.is_at(line) for line in lines)


def keeps_its_file_mode(match: Match) -> bool:
    """Return whether the script is deployed as a file. A Dockerfile usually makes the one that it copies executable."""
    is_in_image = any(isinstance(file, ImageFile) and file.target in match.text for file in match.context.files)
    return concerns_tested_check(match) and not is_in_image


def misses_known_peer(match: Match) -> bool:
    """Return whether the listed peers cannot be the partners' addresses in a second network."""
    instance = _find_instance(match)
    if instance is None:
        return False
    for partner in match.context.find_partners(instance):
        if partner.instance.source or not is_ipv4(partner.address):
            continue
        network = IPv4Network(f"{partner.address}/24", strict=False)
        if any(not is_ipv4(peer) or IPv4Address(peer) not in network for peer in instance.peers):
            return False
    return True


def leaves_no_effective_check(match: Match) -> bool:
    """Return whether keepalived ignores every check of RabbitMQ's VIP and of its sync group."""
    instances = list_serving_instances(match.context)
    for instance in instances:
        tracked = instance.tracked
        if tracked.names - tracked.ignored.keys() - tracked.unknown.keys():
            return False
    return any(instance.tracked.names for instance in instances)


def _list_instances_with_only_weights(match: Match) -> list[VrrpInstance]:
    """Return the tested instances that have the weight in this line, and nothing that is known to release the VIP."""
    instances = []
    for instance in certainty.list_tested_instances(match.context):
        inventory = take_inventory(instance, match.context)
        has_line = any(match.is_at(weight.line) for weight in instance.tracked.weights.values())
        can_release = any(not check.weight or stops_keepalived(check.code) for check in inventory.checks)
        if has_line and not can_release and not inventory.other_weights:
            instances.append(instance)
    return instances


def relies_on_weights(match: Match) -> bool:
    """Return whether only a change of priority could move the tested VIP."""
    if any(may_stop_keepalived(check.code) for check in certainty.list_tracked_checks(match.context)):
        return False
    return bool(_list_instances_with_only_weights(match)) and not certainty.has_ipvs_reaction(match.context)


def outranks_partners_after_failure(match: Match) -> bool:
    """Return whether no healthy partner has a higher priority, even if every check of this balancer fails."""
    for instance in _list_instances_with_only_weights(match):
        lowest = instance.priority + sum(min(weight.value, 0) for weight in instance.tracked.weights.values())
        partners = match.context.find_partners(instance)
        if all(lowest >= _compute_highest_priority(partner.instance) for partner in partners):
            return all(check.has_only_known_settings for check in take_inventory(instance, match.context).checks)
    return False


def _compute_highest_priority(instance: VrrpInstance) -> int:
    return instance.priority + sum(max(weight.value, 0) for weight in instance.tracked.weights.values())


def never_yields_by_weight(match: Match) -> bool:
    return outranks_partners_after_failure(match) and relies_on_weights(match)


def _list_forwarding_binds(instance: VrrpInstance, context: Context) -> list[Bind]:
    binds = read_binds(context.files, context.member.environment)
    return [bind for bind in binds if bind.servers and bind.host in (*WILDCARD_HOSTS, *instance.vips)]


def accepts_amqp_unchecked(match: Match) -> bool:
    """Return whether HAProxy accepts AMQP on a VIP of the instance, which a partner could take over."""
    context = match.context
    instance = _find_instance(match)
    if instance is None or not context.find_partners(instance) or take_inventory(instance, context).other_weights:
        return False
    return any(bind.forwards_to(context.stack.amqp_ports) for bind in _list_forwarding_binds(instance, context))


def serves_only_rabbitmq_unchecked(match: Match) -> bool:
    """Return whether the instance has the tested VIP, or the files show no other use for its VIP."""
    context = match.context
    instance = _find_instance(match)
    if instance is None or not accepts_amqp_unchecked(match):
        return False
    if any(statement.outer_kind == "virtual_server" for statement in context.keepalived.statements):
        return False
    ports = {*context.stack.amqp_ports, *context.stack.non_amqp_ports}
    has_no_other_use = all(bind.forwards_to(ports) for bind in _list_forwarding_binds(instance, context))
    return has_no_other_use or certainty.concerns_tested_vip(match)


def awaits_no_reply(match: Match) -> bool:
    return concerns_tested_check(match) and certainty.keeps_vip_with_frozen_haproxy(match)


def sends_no_known_request(match: Match) -> bool:
    code = [line for check in certainty.list_tracked_checks(match.context) for line in check.code]
    return concerns_tested_check(match) and not any(SENDS_A_REQUEST.search(line) for line in code)


def notices_dead_haproxy_late(match: Match) -> bool:
    """Return whether the limit can pass even if each run of the only check fails at once."""
    check = _find_check(match)
    if check is None or len(list(certainty.list_tracked_checks(match.context))) > 1:
        return False
    values = {words[0]: words[-1] for words in check.statements}
    interval = _parse_number(values.get("interval", ""), default=1)
    fall = _parse_number(values.get("fall", ""), default=1)
    is_late = interval * fall > Objectives()(BALANCER_FAILOVER, "failover")
    return is_late and not may_stop_keepalived(check.code) and not match.text.startswith("timeout")


def _outlasts_failover_limit(match: Match, *, skew: int) -> bool:
    """Return whether a tested instance with this line waits too long, with a skew of this many intervals."""
    for instance in certainty.list_tested_instances(match.context):
        has_line = any(match.is_at(setting.line) for setting in instance.values.values())
        seconds = (instance.missed_advertisements + skew) * read_advertisement_interval(instance)
        if has_line and seconds >= Objectives()(BALANCER_FAILOVER, "failover"):
            return True
    return False


def takes_over_late(match: Match) -> bool:
    return _outlasts_failover_limit(match, skew=0)


def may_take_over_late(match: Match) -> bool:
    return _outlasts_failover_limit(match, skew=1)


def has_tested_vip(match: Match) -> bool:
    return bool(certainty.list_tested_instances(match.context))


def leaves_arp_caches_stale(match: Match) -> bool:
    """Return whether a split brain of the tested VIP can end without a new announcement of its holder."""
    return certainty.concerns_tested_vip(match) and _can_end_split_in_silence(match)


def repairs_arp_caches_late(match: Match) -> bool:
    """Return whether the refresh alone exceeds the limit for the recovery from a split brain."""
    limit = Objectives()(BALANCER_FAILOVER, "recovery")
    return any(read_garp_refresh(instance) > limit for instance in _list_instances_that_need_refresh(match))


def may_repair_arp_caches_late(match: Match) -> bool:
    """Return whether it can reach that limit. Before 2.3.2, keepalived refreshes only with the next advertisement."""
    limit = Objectives()(BALANCER_FAILOVER, "recovery")
    for instance in _list_instances_that_need_refresh(match):
        if read_garp_refresh(instance) + read_advertisement_interval(instance) >= limit:
            return True
    return False


def _list_instances_that_need_refresh(match: Match) -> list[VrrpInstance]:
    """Return the tested instances that take their refresh from this line, if nothing else repairs an ARP cache."""
    if not _can_end_split_in_silence(match):
        return []
    instances = []
    for instance in certainty.list_tested_instances(match.context):
        has_line = instance.garp_refresh is not None and match.is_at(instance.garp_refresh.line)
        shares_mac_address = "use_vmac" in instance.values
        if has_line and not shares_mac_address:
            instances.append(instance)
    return instances


def _can_end_split_in_silence(match: Match) -> bool:
    stack = match.context.stack
    for balancer in stack.balancers:  # the holder announces only if the one that yields sends an advertisement
        context = Context(stack, balancer.files)
        if not all(_announces_after_split(instance, context) for instance in certainty.list_tested_instances(context)):
            return True
    return False


def _announces_after_split(instance: VrrpInstance, context: Context) -> bool:
    """Return whether it sends a last advertisement when it yields, and answers one with gratuitous ARP."""
    settings = {}
    for statement in context.keepalived.statements:
        if statement.outer_kind == "global_defs":
            settings[statement.keyword.removeprefix("vrrp_")] = " ".join(statement.words[1:])
    settings.update({keyword: setting.value for keyword, setting in instance.values.items()})

    is_strict = settings.get("strict_mode", settings.get("strict")) in _ENABLED
    sends_last_advert = settings.get("higher_prio_send_advert") in _ENABLED and not is_strict
    return sends_last_advert and settings.get("garp_lower_prio_repeat") != "0"


def keeps_standby_in_fault(match: Match) -> bool:
    """Return whether a standby stops the HAProxy without which its own check keeps it from the VIP."""
    stops_for_good = match.text.startswith("notify_backup") and "start" not in match.text
    instance = _find_instance(match)
    if not stops_for_good or instance is None or "notify" in instance.values:
        return False
    if "start" in instance.get_value("notify_fault"):
        return False
    return any(check.is_understood and not check.weight for check in take_inventory(instance, match.context).checks)
