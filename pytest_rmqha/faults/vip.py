"""Faults of a balancer: its host, HAProxy, keepalived, its VRRP traffic, or its way to the brokers."""

from __future__ import annotations

import itertools
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace

from pytest_rmqha.base.dialling import PortState
from pytest_rmqha.base.waiting import Budget, seconds, to_budget
from pytest_rmqha.errors import FaultNotInjected, HarnessError, ToolFailed
from pytest_rmqha.faults.fault import Fault, FaultKind
from pytest_rmqha.faults.network import packets_dropped
from pytest_rmqha.faults.node import start_if_stopped
from pytest_rmqha.model.allowed_logs import BOOT_RACE
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.objectives import BALANCER_CUT_OFF, BALANCER_FAILOVER, BALANCER_HANDOVER
from pytest_rmqha.model.protocols import ServiceState
from pytest_rmqha.stack.advertisements import VRRP_PROTOCOL, match_advertisements
from pytest_rmqha.stack.balancers import Balancer, BalancerProcess, list_processes
from pytest_rmqha.stack.cluster import Cluster
from pytest_rmqha.stack.vip import Vip

HAPROXY_START = 10.0  # seconds until a started HAProxy has checked its servers

Action = Callable[[], object]
PROXY_CHECKS = (Symptom.DEAD_PROXY, Symptom.FROZEN_PROXY)
"""keepalived's checks of HAProxy play no part when keepalived itself has ended."""


def _is_healthy(balancer: Balancer, vip: Vip) -> bool:
    """Return whether each enabled server was checked and is UP, keepalived is ready, and the VIP has one holder."""
    try:
        states = balancer.in_service()
        unchecked = balancer.unchecked()
        is_up = set(states.values()) == {"UP"} and not unchecked
        is_up = is_up or balancer.is_idle()
        if not is_up or not balancer.runs("keepalived"):
            return False
        return not vip.readiness.is_recovering(balancer) and len(vip.holders()) == 1
    except HarnessError:
        return False


def _allow_for_rise(budget: Budget, vip: Vip) -> Budget:
    """Return the time for a recovery. It is longer only if keepalived's own timers would use it up."""
    return max(budget, seconds(vip.readiness.longest_recovery + HAPROXY_START))


def _is_unresponsive(balancer: Balancer) -> bool:
    try:
        balancer.backends()
    except HarnessError:
        return True
    return balancer.is_idle()


def _only_program_is_down(balancer: Balancer, program: str) -> bool:
    """Return whether the program is down while its host runs. The host is checked last, in case it has just died."""
    return not balancer.runs(program) and balancer.state() == ServiceState.RUNNING


def _is_silent(balancer: Balancer) -> bool:
    """Return whether a peer's connection attempts time out. Without a peer, query the balancer directly."""
    port_state = balancer.dialled()
    if port_state == PortState.UNKNOWN:
        return _is_unresponsive(balancer)
    return port_state == PortState.SILENT


def _make_fault(
    balancer: Balancer,
    vip: Vip,
    title: str,
    kind: FaultKind,
    inject: Action,
    heal: Action,
    in_effect: Callable[[], bool],
) -> Fault:
    """Return a fault of one program on the balancer, which is gone when the balancer is healthy again."""
    return Fault(
        title=title,
        inject=inject,
        heal=heal,
        in_effect=in_effect,
        is_gone=lambda: _is_healthy(balancer, vip),
        gone_within=_allow_for_rise(seconds(30), vip),
        targets=(balancer.service,),
        undone=lambda: balancer.state() == ServiceState.RUNNING,
        kinds=(kind,),
        situation=BALANCER_FAILOVER,
    )


def proxy_killed(balancer: Balancer, served: Callable[[], bool]) -> Fault:
    """Kill a proxy's host, so that it stops answering. The fault is gone when the proxy runs and ``served`` holds."""

    def is_gone() -> bool:
        try:
            return balancer.state() == ServiceState.RUNNING and served()
        except HarnessError:
            return False

    return Fault(
        title=f"{balancer} killed (whole host)",
        inject=balancer.kill,
        heal=lambda: start_if_stopped(balancer),
        in_effect=lambda: balancer.state() == ServiceState.STOPPED and _is_silent(balancer),
        is_gone=is_gone,
        gone_within=seconds(90 if balancer.shares_host else 30),  # a broker on the host must boot too
        targets=(balancer.service,),
        allowed_logs=(BOOT_RACE,) if balancer.shares_host else (),
        undone=lambda: balancer.state() == ServiceState.RUNNING,
        situation=BALANCER_FAILOVER,
        rules_out=PROXY_CHECKS,
    )


def host_killed(balancer: Balancer, vip: Vip) -> Fault:
    """Kill the balancer's host, so that it stops answering. The heal boots it again."""
    fault = proxy_killed(balancer, lambda: _is_healthy(balancer, vip))
    return replace(fault, gone_within=_allow_for_rise(to_budget(fault.gone_within), vip))


def haproxy_killed(balancer: Balancer, vip: Vip) -> Fault:
    """Kill HAProxy while the host and keepalived keep running. Only a tracking script can detect this."""
    fault = _make_fault(
        balancer,
        vip,
        f"haproxy killed on {balancer}",
        FaultKind.HAPROXY,
        inject=lambda: balancer.signal("haproxy", "KILL"),
        heal=lambda: balancer.ensure_running("haproxy"),
        in_effect=lambda: _is_unresponsive(balancer) and _only_program_is_down(balancer, "haproxy"),
    )
    return replace(fault, rules_out=(Symptom.FROZEN_PROXY, Symptom.SILENT_HOLDER))


def haproxy_frozen(balancer: Balancer, vip: Vip) -> Fault:
    """Freeze HAProxy with SIGSTOP. The process exists and its port accepts connections, but nothing is answered."""
    return _make_fault(
        balancer,
        vip,
        f"haproxy frozen on {balancer}",
        FaultKind.HAPROXY,
        inject=lambda: balancer.signal("haproxy", "STOP"),
        heal=lambda: _thaw_haproxy(balancer),
        in_effect=lambda: _has_frozen(balancer),
    )


def _has_frozen(balancer: Balancer) -> bool:
    """Return whether HAProxy is stopped, and does not answer unless a check restarts it while the request waits."""
    if not balancer.has_stopped("haproxy"):
        return False
    return _is_unresponsive(balancer) or not balancer.has_stopped("haproxy")


def _thaw_haproxy(balancer: Balancer) -> None:
    """Let a frozen HAProxy continue, or start it if one of keepalived's scripts has ended it meanwhile."""
    try:
        balancer.signal("haproxy", "CONT")
    except ToolFailed:
        if balancer.has_stopped("haproxy"):
            raise
        balancer.ensure_running("haproxy")


def haproxy_reloaded(balancer: Balancer) -> Fault:
    """Send SIGUSR2 to HAProxy's master process, as ``systemctl reload`` does. There is nothing to heal.

    The fault is in effect once a new worker runs, which needs master-worker mode (``-W``).
    """
    old_processes = list_processes(balancer, "haproxy")

    def in_effect() -> bool:
        has_new_worker = any(pid not in old_processes for pid in list_processes(balancer, "haproxy"))
        return has_new_worker and not _is_unresponsive(balancer)

    return Fault(
        title=f"haproxy reloaded on {balancer}",
        inject=lambda: _signal_parent(balancer, old_processes, "USR2"),
        heal=lambda: None,
        in_effect=in_effect,
        is_gone=lambda: not balancer.unchecked(),
        gone_within=seconds(30),
        targets=(balancer.service,),
        undone=lambda: True,
    )


def list_haproxy_workers(balancer: Balancer) -> list[str]:
    """Return the process ids of HAProxy's workers. There are none unless it runs in master-worker mode."""
    processes = list_processes(balancer, "haproxy")
    return [pid for pid, process in processes.items() if process.parent in processes]


def keepalived_reloaded(balancer: Balancer) -> Fault:
    """Send SIGHUP to keepalived's parent process, as ``systemctl reload`` does. Its log confirms the reload."""

    def list_reloads() -> set[str]:
        return {line for line in balancer.service_control.logs(balancer.service).splitlines() if "Reloading" in line}

    earlier_reloads = list_reloads()
    return Fault(
        title=f"keepalived reloaded on {balancer}",
        inject=lambda: _signal_parent(balancer, list_processes(balancer, "keepalived"), "HUP"),
        heal=lambda: None,
        in_effect=lambda: bool(list_reloads() - earlier_reloads),
        is_gone=lambda: True,
        targets=(balancer.service,),
        undone=lambda: True,
    )


def _signal_parent(balancer: Balancer, processes: Mapping[str, BalancerProcess], signal: str) -> None:
    """Signal those of a program's processes that are not the child of another."""
    parents = [pid for pid, process in processes.items() if process.parent not in processes]
    balancer.signal_processes(parents, signal)


def _signal_keepalived(balancer: Balancer, vip: Vip, signal: str, title: str) -> Fault:
    fault = _make_fault(
        balancer,
        vip,
        title,
        FaultKind.KEEPALIVED,
        inject=lambda: balancer.signal("keepalived", signal),
        heal=lambda: balancer.ensure_running("keepalived"),
        in_effect=lambda: _only_program_is_down(balancer, "keepalived"),
    )
    return replace(fault, rules_out=PROXY_CHECKS)


def keepalived_stopped(balancer: Balancer, vip: Vip) -> Fault:
    """Stop keepalived with SIGTERM. Its last advertisement has priority 0, so the backup takes over at once."""
    fault = _signal_keepalived(balancer, vip, "TERM", f"keepalived stopped on {balancer}")
    return replace(fault, situation=BALANCER_HANDOVER)


def keepalived_killed(balancer: Balancer, vip: Vip) -> Fault:
    """Kill keepalived with SIGKILL. The VIP stays on the interface, so it has two holders until keepalived restarts."""
    return _signal_keepalived(balancer, vip, "KILL", f"keepalived killed on {balancer}")


def _drop_vrrp(balancer: Balancer, vip: Vip, title: str, *chains: str) -> Fault:
    """Return a fault that drops VRRP packets in these chains of the balancer's packet filter."""
    matches: Sequence[str]
    if vip.router_id is None:
        # Dropping the whole protocol affects every virtual router of this keepalived.
        matches = [f"meta l4proto {VRRP_PROTOCOL}"]
        kind = FaultKind.KEEPALIVED
    else:
        matches = match_advertisements(vip.router_id)
        kind = FaultKind.VRRP

    fault = packets_dropped(
        balancer.service,
        balancer.filter,
        tuple(itertools.product(chains, matches)),
        title=title,
        gone=lambda: _is_healthy(balancer, vip),
        alive=lambda: balancer.runs("keepalived"),
    )
    return replace(fault, kinds=(kind,))


def vrrp_dropped(balancer: Balancer, vip: Vip) -> Fault:
    """Drop VRRP (protocol 112) in both directions at one balancer, so that each balancer considers itself alone.

    On servers, only the advertisements of the VIP's own virtual router are dropped.
    """
    return _drop_vrrp(balancer, vip, f"VRRP dropped both ways at {balancer}", "input", "output")


def vrrp_deaf(balancer: Balancer, vip: Vip) -> Fault:
    """Drop incoming VRRP at one balancer, so that it receives no advertisements from its peer."""
    return _drop_vrrp(balancer, vip, f"incoming VRRP dropped at {balancer}", "input")


def brokers_unreachable(balancer: Balancer, vip: Vip, cluster: Cluster) -> Fault:
    """Drop all packets between a balancer and the brokers, as a firewall rule or a lost route does.

    HAProxy and keepalived keep running, and the clients and the other balancers can still reach the host.
    """
    addresses = [node.address for node in cluster.nodes]
    if not {member.address for member in vip.balancers}.isdisjoint(addresses):
        raise FaultNotInjected(
            f"{balancer} cannot be cut off from the brokers alone, because a balancer shares its host with a broker; "
            "mark the test with rmq_requires('separate_balancers')"
        )
    rules = [("output", f"ip daddr {address}") for address in addresses]
    rules += [("input", f"ip saddr {address}") for address in addresses]
    fault = packets_dropped(
        balancer.service,
        balancer.filter,
        rules,
        title=f"{balancer} cut off from all brokers",
        gone=lambda: _is_healthy(balancer, vip),
    )
    return replace(fault, gone_within=_allow_for_rise(to_budget(fault.gone_within), vip), situation=BALANCER_CUT_OFF)
