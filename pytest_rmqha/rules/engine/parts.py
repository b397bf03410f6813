"""Names the parts of a stack by what clients know of them: a port, a VIP, a queue, or else a role.

Unlike the subject of a finding, such a name stays the same when a host, a service, a section or a file is renamed.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from pytest_rmqha.deployment.configuration import NAMED_SECTIONS, Configuration
from pytest_rmqha.formats.definitions.definitions import read_definitions
from pytest_rmqha.formats.haproxy.binds import list_bind_lines, list_destinations, parse_port_range
from pytest_rmqha.formats.haproxy.inheritance import select_effective_lines
from pytest_rmqha.formats.haproxy.parser import Section, find_amqp_sections
from pytest_rmqha.formats.keepalived.vrrp import VrrpInstance
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.rule import Match
from pytest_rmqha.rules.engine.subjects import DEFINITIONS, name_entry
from pytest_rmqha.rules.engine.whole_deployment import BROKERS
from pytest_rmqha.rules.keepalived.tracked_checks import find_block

BALANCERS = "balancers"
ENTRY_POINT = "entry point"


class RoutedPort(NamedTuple):
    """A port on which HAProxy accepts AMQP, with its frontend and backends."""

    name: str
    sections: list[Section]


def name_parts(match: Match, files: Configuration) -> list[str]:
    """Return the parts that have the defect. A line of HAProxy can apply to several ports."""
    if match.subject in files.members:
        return [BROKERS if match.subject in files.brokers else BALANCERS]
    if match.rule.concerns_balancer:
        return [port.name for port in find_ports(match)] or _name_vips(match) or [BALANCERS]
    if match.subject:
        return [match.subject]
    if match.rule.program == "definitions":
        return [DEFINITIONS]
    return [BROKERS if match.context.member.is_broker else BALANCERS]


def list_parts(files: Configuration, balancers: list[Context]) -> set[str]:
    """Return every part that the files have, whether it is sound or not."""
    parts = {BROKERS, ENTRY_POINT}
    for context in balancers:
        parts.add(BALANCERS)
        parts.update(port.name for port in _list_ports(context))
        parts.update(_name_vip(instance, context) for instance in context.instances if instance.vips)
    for file in files.definitions:
        parts.add(DEFINITIONS)
        for section, kind in NAMED_SECTIONS.items():
            parts.update(name_entry(kind, entry) for entry in read_definitions(file).get(section, ()))
    return parts


def list_tested_sections(context: Context) -> list[Section]:
    """Return the sections of HAProxy through which the load's clients pass."""
    ports = list(_list_ports(context))
    tested = [port for port in ports if _is_tested(port, context)] or ports
    return [section for port in tested for section in port.sections]


def list_untested_parts(balancers: list[Context]) -> set[str]:
    """Return the ports and VIPs through which the load's clients do not connect."""
    parts: set[str] = set()
    for context in balancers:
        ports = list(_list_ports(context))
        if any(_is_tested(port, context) for port in ports):
            parts.update(port.name for port in ports if not _is_tested(port, context))
        tested_vip = context.stack.facts.vip if context.stack.facts else ""
        other_instances = [instance for instance in context.instances if tested_vip not in instance.vips]
        parts.update(_name_vip(instance, context) for instance in other_instances if instance.vips)
    return parts


def _is_tested(port: RoutedPort, context: Context) -> bool:
    return port.name == f"port {context.stack.vip_amqp_port}"


def find_ports(match: Match) -> list[RoutedPort]:
    """Return the AMQP ports to which a line of HAProxy applies. A match without a line concerns them all."""
    context = match.context
    if match.file != context.haproxy:
        return []
    number = match.number or match.related_line
    ports = []
    for port in _list_ports(context):
        lines = select_effective_lines(port.sections, context.sections)
        if not number or any(line.number == number for line in lines):
            ports.append(port)
    return ports


def _list_ports(context: Context) -> Iterator[RoutedPort]:
    files = context.stack.configuration
    other_vips = files.other_vips if files else ()
    amqp_sections = find_amqp_sections(context.sections, context.stack.amqp_ports)
    for bind in list_bind_lines(amqp_sections):
        ports = parse_port_range(bind.address)
        if ports is None:
            continue
        address = bind.address.rpartition(":")[0]
        name = f"port {ports.first} of VIP {address}" if address in other_vips else f"port {ports.first}"
        yield RoutedPort(name, [bind.section, *list_destinations(bind.section, context.sections)])


def _name_vips(match: Match) -> list[str]:
    context = match.context
    block = find_block(match.file, match.related_line or match.number, context)
    if block is None or block.outer_kind != "vrrp_instance":
        return []
    instances = [instance for instance in context.instances if instance.name == block.outer_name]
    return [_name_vip(instance, context) for instance in instances if instance.vips]


def _name_vip(instance: VrrpInstance, context: Context) -> str:
    tested_vip = context.stack.facts.vip if context.stack.facts else ""
    vip = tested_vip if tested_vip in instance.vips else min(instance.vips)
    return f"VIP {vip}"
