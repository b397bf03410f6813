"""Reads from the balancers' files which VIPs are meant for AMQP, and which balancers are meant to hold each."""

from __future__ import annotations

import re
from collections.abc import Sequence

from pytest_rmqha.formats.config_file import join_haproxy_configs
from pytest_rmqha.formats.haproxy.binds import WILDCARD_HOSTS, Bind
from pytest_rmqha.formats.haproxy.parser import DEFAULT_AMQP_PORTS
from pytest_rmqha.formats.keepalived.parser import parse_statements, read
from pytest_rmqha.formats.keepalived.vrrp import VrrpInstance, is_ipv4, read_vrrp
from pytest_rmqha.model.findings.notes import NOT_TESTED, Note
from pytest_rmqha.probes.ports.amqp_ports import AmqpPort, has_access_rules, list_binds, list_listeners
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.stack.vip import Vip

NUMBER = re.compile(r"(?<![\w.])\d+(?![\w.])")  # only "5672" in "nc -z 127.0.0.1 5672"
ROUTER_ID = "virtual_router_id"


def _read_instances(stage: Stage, balancer: Balancer) -> Sequence[VrrpInstance]:
    short_name = balancer.hostname.partition(".")[0]
    vrrp = read_vrrp(stage.stack.config_files[balancer.service], short_name)
    return vrrp.instances if vrrp else ()


def find_instances(stage: Stage, vip: Vip) -> dict[Balancer, VrrpInstance]:
    """Return the VRRP instance with this VIP on each balancer that has one."""
    instances = {}
    for balancer in vip.balancers:
        for instance in _read_instances(stage, balancer):
            if vip.address in instance.vips:
                instances[balancer] = instance
    return instances


def list_members(stage: Stage, vip: Vip) -> tuple[Balancer, ...]:
    """Return the balancers that must be able to hold the VIP, which is all of them if only one declares it.

    A balancer in the same virtual router counts even without the VIP, because it may have mistyped the address.
    """
    declaring = find_instances(stage, vip)
    if len(declaring) < 2:
        return vip.balancers

    router_ids = {instance.get_value(ROUTER_ID) for instance in declaring.values()}
    members = []
    for balancer in vip.balancers:
        own_ids = {instance.get_value(ROUTER_ID) for instance in _read_instances(stage, balancer)}
        if own_ids & router_ids:
            members.append(balancer)
    return tuple(members)


def list_unwatched_vips(stage: Stage) -> list[Note]:
    """Return a note for the VIPs whose holders a run cannot observe."""
    addresses: set[str] = set()
    for balancer in stage.vip.balancers:
        for instance in _read_instances(stage, balancer):
            addresses.update(address for address in instance.vips if not is_ipv4(address))
    text = "the failover of a VIP that is not an IPv4 address"
    return [Note(NOT_TESTED, text, tuple(sorted(addresses)))] if addresses else []


def is_preempted(stage: Stage, vip: Vip, balancer: Balancer) -> bool:
    """Return whether a healthy peer takes the VIP away from this balancer."""
    instances = find_instances(stage, vip)
    own = instances.get(balancer)
    if own is None:
        return False
    return any(peer.preempts(own) for peer in instances.values())


def find_amqp_port(stage: Stage, vip: Vip) -> AmqpPort | None:
    """Return the AMQP port of a further VIP, or None if the VIP is meant for another service.

    A bind to all addresses answers on every VIP. It counts unless the files show that this one has another purpose.
    """
    listeners = list_listeners(stage.stack)
    binds = []
    for balancer in vip.balancers:
        binds += list_binds(stage.stack, balancer.service)

    candidates = [bind for bind in binds if bind.host == vip.address and bind.is_open]
    if not candidates and not _tracks_another_program(stage, vip, binds):
        candidates = [bind for bind in binds if bind.host in WILDCARD_HOSTS]
    for bind in candidates:
        if endpoint := bind.find_route(listeners, DEFAULT_AMQP_PORTS):
            return AmqpPort(name=vip.address, host=vip.address, endpoint=endpoint, may_refuse=has_access_rules(bind))
    return None


def _tracks_another_program(stage: Stage, vip: Vip, binds: Sequence[Bind]) -> bool:
    """Return whether the VIP has checks, none of which names HAProxy or one of its ports, or is the main VIP's."""
    own_checks = _list_checks(stage, vip)
    ports = {str(bind.port) for bind in binds}
    for check in own_checks:
        if "haproxy" in check.lower() or ports.intersection(NUMBER.findall(check)):
            return False
    return bool(own_checks) and own_checks.isdisjoint(_list_checks(stage, stage.vip))


def _list_checks(stage: Stage, vip: Vip) -> set[str]:
    """Return the names and the commands of the checks that the VIP tracks."""
    checks: set[str] = set()
    for balancer, instance in find_instances(stage, vip).items():
        checks |= instance.tracked.names
        for statement in parse_statements(read(stage.stack.config_files[balancer.service]).lines):
            if statement.keyword in ("script", "process") and statement.outer_name in instance.tracked.names:
                checks.add(" ".join(statement.words[1:]))
    return checks


def list_untried_standbys(stage: Stage, what: str) -> list[Note]:
    """Return a note for the standbys on which ``what`` may differ, because their haproxy.cfg is not the holder's."""

    def read_lines(balancer: Balancer) -> list[str]:
        lines: list[str] = []
        for file in join_haproxy_configs(stage.stack.config_files[balancer.service]):
            lines += file.lines
        return lines

    tried = [read_lines(balancer) for balancer in stage.find_serving_balancers()]
    names = tuple(str(balancer) for balancer in stage.balancers if read_lines(balancer) not in tried)
    text = f"{what} on a standby whose haproxy.cfg differs from that of the VIP's holder"
    return [Note(NOT_TESTED, text, names)] if names else []
