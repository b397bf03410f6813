"""Checks that the firewall of a server lets its peers, its clients and keepalived's advertisements through."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from pytest_rmqha.base import clock, dialling
from pytest_rmqha.base.dialling import PortState
from pytest_rmqha.base.waiting import matches_in_time, seconds, watch_for
from pytest_rmqha.checkers.availability.vip import TRANSITION as VIP_TRANSITION
from pytest_rmqha.checkers.availability.vip import one_holder_outside_transitions
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.model.findings.verdict import Verdict
from pytest_rmqha.scenarios.checks import check
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.servers.probes.recovery import add_fix
from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.stack.cluster import Node

VRRP_WATCH = seconds(8)
"""A balancer that hears no advertisements claims the VIP after three of their intervals plus its check's rise time."""


def restart_and_await_advertisement(stage: Stage, balancer: Balancer, stop: Fault) -> bool:
    """Start keepalived again by healing ``stop``. Return whether a VRRP advertisement then reached its host."""
    with stage.manager.count_vrrp(balancer.service, stage.vip.router_id) as count_advertisements:
        stop.heal()
        return matches_in_time(count_advertisements, bool, what=f"an advertisement on {balancer}", within=VRRP_WATCH)


def check_firewall(stage: Stage, services: tuple[str, ...]) -> Iterator[Verdict]:
    """Check that a rebooted host lets its peers through.

    A healthy stack does not prove it: a broker behind a closed port still joins by dialling out, and a balancer that
    hears no advertisements needs some seconds to claim the VIP.
    """
    for node in stage.cluster.nodes:
        if node.service in services:
            yield check_peers_can_connect(stage, node)
    if stage.stack.vip and any(balancer.service in services for balancer in stage.balancers):
        yield check_no_second_holder(stage, services[0])


def check_peers_can_connect(stage: Stage, node: Node) -> Verdict:
    ports = (node.epmd_port, node.distribution_port)
    closed = []
    for peer in stage.cluster.others(node):
        for port in ports:
            if stage.manager.dial(peer.service, node.address, port) != PortState.OPEN:
                closed.append(f"{peer} to port {port}")

    outcome = f"no connection from {', '.join(closed)}" if closed else "its peers can connect"
    verdict = check("peers_can_connect", not closed, f"after the reboot of {node}, {outcome}")
    fix = f"Open ports {node.epmd_port} and {node.distribution_port} in the firewall that {node} loads at boot."
    return add_fix(verdict, fix)


def check_no_second_holder(stage: Stage, host: str) -> Verdict:
    began = clock.now()
    watch_for(VRRP_WATCH.seconds, "a second holder of the VIP")
    verdict = one_holder_outside_transitions(stage.timeline.events, VIP_TRANSITION, window=(began, clock.now()))
    verdict = replace(verdict, reason=f"after the reboot of {host}, {verdict.reason}")
    return add_fix(verdict, advise_on_vrrp(host))


def check_vrrp_passes(sender: str, receiver: Balancer, *, is_heard: bool) -> Verdict:
    how_many = "an" if is_heard else "no"
    reason = f"{how_many} advertisement of {sender} got through the firewall of {receiver}"
    return add_fix(check("vrrp_passes", is_heard, reason), advise_on_vrrp(receiver.service))


def check_entry_point(stage: Stage, services: tuple[str, ...]) -> Iterator[Verdict]:
    """Check the host's client port. Clients with several addresses silently leave one that a firewall has closed."""
    addresses = stage.stack.front.split(",")
    port = stage.stack.services.front.port
    members: tuple[Balancer | Node, ...] = (*stage.balancers, *stage.cluster.nodes)
    for member in members:
        if member.service in services and member.address in addresses:
            answer = dialling.probe(member.address, port, 5)
            reason = f"after the reboot of {member}, its port {port} is {answer}"
            verdict = check("clients_can_connect", answer == PortState.OPEN, reason)
            yield add_fix(verdict, f"Open port {port} in the firewall that {member} loads at boot.")


def advise_on_vrrp(host: str) -> str:
    return f"Allow IP protocol 112 in the firewall that {host} loads at boot."
