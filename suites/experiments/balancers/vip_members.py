"""Reads from the balancers' files which VIPs are meant for AMQP, and which balancers are meant to hold each."""

from __future__ import annotations

from experiments.probes.amqp_ports import AmqpPort, has_access_rules, list_binds, list_listeners
from pytest_rmqha.config.haproxy.binds import DEFAULT_AMQP_PORTS, WILDCARD_HOSTS
from pytest_rmqha.config.keepalived.parser import parse_statements, read
from pytest_rmqha.config.keepalived.vrrp import VrrpInstance, read_vrrp
from pytest_rmqha.config.source.config_file import join_haproxy_configs
from pytest_rmqha.testing import NOT_TESTED, Balancer, Note, Stage, Vip


def find_instances(stage: Stage, vip: Vip) -> dict[Balancer, VrrpInstance]:
    """Return the VRRP instance with this VIP on each balancer that has one."""
    instances = {}
    for balancer in vip.balancers:
        short_name = balancer.hostname.partition(".")[0]
        vrrp = read_vrrp(stage.stack.config_files[balancer.service], short_name)
        for instance in vrrp.instances if vrrp else ():
            if vip.address in instance.vips:
                instances[balancer] = instance
    return instances


def list_members(stage: Stage, vip: Vip) -> tuple[Balancer, ...]:
    """Return the balancers that must be able to hold the VIP: those that declare it, or all if only one does."""
    declaring = tuple(find_instances(stage, vip))
    return declaring if len(declaring) > 1 else vip.balancers


def is_preempted(stage: Stage, vip: Vip, balancer: Balancer) -> bool:
    """Return whether a healthy peer takes the VIP away from this balancer."""
    instances = find_instances(stage, vip)
    own = instances.get(balancer)
    if own is None:
        return False
    return any(peer.priority > own.priority and not peer.never_preempts for peer in instances.values())


def find_amqp_port(stage: Stage, vip: Vip) -> AmqpPort | None:
    """Return the AMQP port of a further VIP, or None if the VIP is meant for another service.

    A bind to all addresses answers on every VIP. It counts unless the files show that this one has another purpose.
    """
    listeners = list_listeners(stage.stack)
    binds = []
    for balancer in vip.balancers:
        binds += list_binds(stage.stack, balancer.service)

    candidates = [bind for bind in binds if bind.host == vip.address]
    if not candidates and not _tracks_another_program(stage, vip):
        candidates = [bind for bind in binds if bind.host in WILDCARD_HOSTS]
    for bind in candidates:
        if endpoint := bind.find_route(listeners, DEFAULT_AMQP_PORTS):
            return AmqpPort(name=vip.address, host=vip.address, endpoint=endpoint, may_refuse=has_access_rules(bind))
    return None


def _tracks_another_program(stage: Stage, vip: Vip) -> bool:
    """Return whether the VIP has checks, none of which names HAProxy or is one of the main VIP's."""
    own_checks = _list_checks(stage, vip)
    names_haproxy = any("haproxy" in check.lower() for check in own_checks)
    return bool(own_checks) and not names_haproxy and own_checks.isdisjoint(_list_checks(stage, stage.vip))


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
