"""Finds what else an edit reaches, by comparing the balancers' files before and after it.

The edits are not asked, so this also finds a side effect that their author has not foreseen.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import NamedTuple

from pytest_rmqha.base.derived import derived_once
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.effective.comparison import compare_settings
from pytest_rmqha.deployment.effective.haproxy import get_scope, read_haproxy
from pytest_rmqha.formats.editing.changes import NotEditable
from pytest_rmqha.formats.haproxy.binds import WILDCARD_HOSTS, list_destinations, read_binds
from pytest_rmqha.formats.haproxy.parser import Section, find_amqp_sections
from pytest_rmqha.formats.keepalived.vrrp import VrrpInstance, list_sync_partners
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.rules.catalogue import ALL_RULES, WARNING_RULES
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.remedies import divides_vips
from pytest_rmqha.rules.engine.rule import Certainty
from pytest_rmqha.rules.engine.stack_context import StackContext, TopologyFacts
from pytest_rmqha.rules.engine.suspects import find_matches
from pytest_rmqha.rules.keepalived.instance_inventory import InstanceInventory, Words, take_inventory
from pytest_rmqha.rules.keepalived.tracked_checks import lacks_more_than_passwords

_STRICT_MODE = ("vrrp_strict", "strict_mode")
_TRAFFIC_SETTINGS = ("garp_", "vrrp_garp_", "accept", "no_accept", *_STRICT_MODE)
"""The beginnings of the settings that lead clients to the VIP's holder, whichever that is."""
_PARTNER_SETTINGS = ("authentication", "virtual_router_id", "unicast_")
"""Those by which partners hear each other. Until they do, both hold the VIP, and it does not move at all."""


@dataclass(frozen=True)
class EditReach:
    """What an edit changes apart from RabbitMQ's traffic."""

    moved_ports: tuple[int, ...] = ()
    """The ports of other services on a VIP that now moves at other times."""
    moved_addresses: tuple[str, ...] = ()
    """The further addresses of that VIP's instance."""
    adds_check: bool = False
    """Whether that VIP now depends on a further check."""
    doubts: tuple[str, ...] = ()
    """The reasons why only the user can decide on the edit, each a clause about "it"."""


class _InstanceChange(NamedTuple):
    """One instance on one balancer. ``context`` has the edited files."""

    context: Context
    old_instance: VrrpInstance
    instance: VrrpInstance
    old: InstanceInventory
    new: InstanceInventory

    @property
    def moves_vip(self) -> bool:
        """Whether the VIP now moves at other times."""
        return self.old.checks != self.new.checks or _select_decisive(self.old) != _select_decisive(self.new)


def measure_reach(before: Configuration, after: Configuration) -> EditReach:
    """Compare the files. Raise NotEditable if the difference is known to do harm."""
    vip = after.topology.vip
    ports: set[int] = set()
    addresses: set[str] = set()
    adds_check = False
    doubts: list[str] = []
    old_contexts = read_balancer_contexts(before)
    for balancer, new in read_balancer_contexts(after).items():
        old = old_contexts[balancer]
        doubts += _compare_haproxy(old, new)
        for change in _list_changed_instances(old, new):
            if vip not in change.instance.vips:
                doubts.append(f"it also changes the VRRP instance {change.instance.name}")
                continue
            _refuse_rival_announcements(change)
            doubts += _check_strict_mode(change)
            doubts += _check_notify_commands(change)
            doubts += _check_divided_vips(change)
            if change.moves_vip:
                _refuse_permanent_fault(change)
                doubts += _check_moved_vip(change)
                ports.update(_list_other_ports(change))
                addresses.update(change.instance.vips - {vip})
                adds_check = adds_check or len(change.new.checks) > len(change.old.checks)
    return EditReach(
        moved_ports=tuple(sorted(ports)),
        moved_addresses=tuple(sorted(addresses)),
        adds_check=adds_check,
        doubts=tuple(dict.fromkeys(doubts)),
    )


@derived_once
def read_balancer_contexts(files: Configuration) -> dict[str, Context]:
    members = [*files.brokers.values(), *files.balancers.values()]
    stack = StackContext(members, facts=TopologyFacts.of_topology(files.topology))
    return {name: Context(stack, balancer) for name, balancer in files.balancers.items()}


def _compare_haproxy(old: Context, new: Context) -> Iterator[str]:
    """Yield a doubt for each changed section that does not serve the brokers alone. A new one has no clients yet."""
    differences = compare_settings(read_haproxy(old.member, ""), read_haproxy(new.member, ""))
    changed = {difference.setting.scope.outermost for difference in differences}
    remaining = set(map(get_scope, new.sections))
    for section in old.sections:
        if get_scope(section) not in changed:
            continue
        if get_scope(section) not in remaining:
            yield f"it removes HAProxy's section {section.name}"
            continue
        if section.kind == "global":
            yield "it changes a global setting of HAProxy"
        for destination in _list_other_destinations(section, old):
            yield f"it also changes the traffic to HAProxy's {destination.kind} {destination.name}"


def _list_other_destinations(section: Section, context: Context) -> list[Section]:
    """Return the backends of other services. For a section that serves AMQP, the management API is one too."""
    destinations = list_destinations(section, context.sections)
    amqp_sections = find_amqp_sections(context.sections, context.stack.amqp_ports)
    serves_amqp = any(destination in amqp_sections for destination in destinations)
    others = []
    for destination in destinations:
        names = [name for server in destination.servers for name in destination.qualify_names(server)]
        if context.unrelated_servers.issuperset(names) or (serves_amqp and destination not in amqp_sections):
            others.append(destination)
    return others


def _list_changed_instances(old: Context, new: Context) -> Iterator[_InstanceChange]:
    old_instances = {instance.name: instance for instance in old.instances}
    for instance in new.instances:
        old_instance = old_instances[instance.name]  # no edit adds or renames one
        change = _InstanceChange(
            context=new,
            old_instance=old_instance,
            instance=instance,
            old=take_inventory(old_instance, old),
            new=take_inventory(instance, new),
        )
        if change.old != change.new:
            yield change


def _select_decisive(inventory: InstanceInventory) -> list[Words]:
    settings = (*inventory.settings, *inventory.global_settings)
    return [words for words in settings if not words[0].startswith((*_TRAFFIC_SETTINGS, *_PARTNER_SETTINGS))]


def _check_strict_mode(change: _InstanceChange) -> Iterator[str]:
    """Strict mode ignores authentication, so a reloaded balancer and its partner would ignore each other."""
    old_line = change.old_instance.no_accept_line
    was_strict = old_line is not None and old_line.text.startswith(_STRICT_MODE)
    has_left_strict_mode = was_strict and change.instance.no_accept_line is None and change.instance.version == "2"
    if has_left_strict_mode and change.instance.get_value("auth_type"):
        yield "it activates the VRRP password, so both balancers hold the VIP until both are reloaded"


def _check_notify_commands(change: _InstanceChange) -> Iterator[str]:
    for command in change.old.notify_commands:
        if command not in change.new.notify_commands:
            yield f"it changes what {command.name} does when the VIP moves"


def _check_divided_vips(change: _InstanceChange) -> Iterator[str]:
    adds_nopreempt = "nopreempt" in change.instance.values and "nopreempt" not in change.old_instance.values
    enables_nopreempt = change.old_instance.ignores_nopreempt and not change.instance.ignores_nopreempt
    if (adds_nopreempt or enables_nopreempt) and divides_vips(change.context.stack):
        yield "it lets one balancer keep all the VIPs after a failover, which the balancers now divide"


def _refuse_rival_announcements(change: _InstanceChange) -> None:
    added = set(change.new.settings) - set(change.old.settings)
    if not any(words[0].startswith("garp_") for words in added):
        return
    stack = change.context.stack
    disagreement_rules = [rule for rule in WARNING_RULES if Symptom.HELD_ONCE in rule.symptoms]
    disagreements = find_matches(disagreement_rules, stack.members, facts=stack.facts)
    if any(match.supports(Certainty.WARNING) for match in disagreements):
        raise NotEditable("the balancers ignore each other, so both would keep announcing the VIP")


def _refuse_permanent_fault(change: _InstanceChange) -> None:
    old_releasing = {check.name for check in change.old.checks if not check.weight}
    new_releasing = {check.name for check in change.new.checks if not check.weight}
    stop_rules = [rule for rule in ALL_RULES if Symptom.HAPROXY in rule.symptoms]
    if new_releasing - old_releasing and find_matches(stop_rules, [change.context.files]):
        raise NotEditable("keepalived stops HAProxy on the standby, which would fail its check and never take over")


def _check_moved_vip(change: _InstanceChange) -> Iterator[str]:
    context = change.context
    if lacks_more_than_passwords(context):
        yield "it rests on a part of keepalived.conf that could not be read"
    for partner in sorted(list_sync_partners(change.instance.name, context.keepalived.statements)):
        yield f"it also changes the VRRP instance {partner}"
    for command in change.new.notify_commands:
        if command.may_control_haproxy:
            yield f"it changes when {command.name} runs, which may act on HAProxy"
    yield from _check_script_user(change)
    yield from _check_tracked(change)


def _check_script_user(change: _InstanceChange) -> Iterator[str]:
    added = set(change.new.global_settings) - set(change.old.global_settings)
    if any(words[0] == "script_user" for words in added):
        names = [check.name for check in change.new.checks if not check.is_understood]
        for name in (*names, *(command.name for command in change.new.notify_commands)):
            yield f"it also changes the user of {name}"


def _check_tracked(change: _InstanceChange) -> Iterator[str]:
    """Yield a doubt for each check that acts, or whose effect changes although it is not fully understood."""
    changes_preemption = change.old_instance.never_preempts != change.instance.never_preempts
    for check in change.old.checks:
        has_other_effect = check not in change.new.checks or (changes_preemption and check.weight)
        if not check.only_observes:
            yield f"it rests on the check {check.name}, which may do more than observe"
        elif has_other_effect and not check.is_understood:
            yield f"it changes the effect of the check {check.name}, which depends on more than HAProxy"

    old_names = {check.name for check in change.old.checks}
    for check in change.new.checks:
        if check.name not in old_names and not check.is_understood:
            yield f"it rests on the check {check.name}, which depends on more than HAProxy"
    if changes_preemption:
        yield from (f"it disables the weight of {name}" for name in change.new.other_weights)


def _list_other_ports(change: _InstanceChange) -> Iterator[int]:
    """Yield the ports of the instance's addresses that HAProxy or keepalived forwards to another service."""
    context = change.context
    broker_ports = {*context.stack.amqp_ports, *context.stack.non_amqp_ports}
    for bind in read_binds(context.files, context.member.environment):
        is_on_vip = bind.is_open and bind.host in (*WILDCARD_HOSTS, *change.instance.vips)
        server_ports = {server.port or bind.port for server in bind.servers}
        if is_on_vip and bind.port is not None and (bind.by_request or not server_ports <= broker_ports):
            yield bind.port
    for statement in context.keepalived.statements:
        match statement.block[0].split() if statement.block else []:
            case ["virtual_server", address, port] if address in change.instance.vips and port.isdecimal():
                if int(port) not in broker_ports:
                    yield int(port)
