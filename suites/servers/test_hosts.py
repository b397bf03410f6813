"""Promises that only the delivered servers can keep (``rmqha accept``): their units, boot and firewalls.

H2 reboots the hosts before H1 and H3 run, so that those test the units and firewalls of a boot. H1's timer fires only
after its limit, so it cannot rescue a unit. While a host does not answer, the run tries SSH every 8 s, which ``ufw
limit ssh`` allows. A server through which SSH reaches the others is never rebooted.
"""

import math
from collections.abc import Iterator
from dataclasses import dataclass, replace

import pytest

from pytest_rmqha.probes.server_recovery import allow_for_reconnection, judge_recovery
from pytest_rmqha.testing import (
    ALLOW_FAILED_BOOT,
    BALANCER_FAILOVER,
    BALANCER_HANDOVER,
    HOST_REBOOT,
    NOT_TESTED,
    SERVICE_RESTART,
    VIP_TRANSITION,
    Balancer,
    Budget,
    Fault,
    FaultWithheld,
    HarnessError,
    InvariantNotUpheld,
    Node,
    Note,
    Outcome,
    PortState,
    Severity,
    Stage,
    Verdict,
    Workload,
    check,
    check_time,
    clock,
    crashed,
    dialling,
    keepalived_stopped,
    matches_in_time,
    one_holder_outside_transitions,
    poll_until,
    rebooted,
    scenario,
    seconds,
    watch_for,
)

pytestmark = [
    pytest.mark.rmq_requires("servers"),
    pytest.mark.rmq_on_servers,
    ALLOW_FAILED_BOOT,
]

GIVEN_UP = ("dead", "failed")  # the states in which systemd will not start a unit by itself
PROBLEMS_SHOWN = 3
AFTER_CRASH = "add Restart=on-failure"
AFTER_REBOOT = (
    "enable it if it is not started. If it has failed, see journalctl -b: a program that binds an address "
    "needs After=network-online.target, and net.ipv4.ip_nonlocal_bind = 1 in /etc/sysctl.d for the VIP"
)
VRRP_WATCH = seconds(8)
"""A balancer that hears no advertisements claims the VIP after three of their intervals plus its check's rise time."""


@scenario(
    "H2",
    title="each host serves again by itself after a reboot",
    situation="each host rebooted in turn",
    requires=["two_nodes", "reboots"],
    seconds=170,
    faults=[rebooted],
)
def test_each_host_serves_again_after_a_reboot(rmq_stage):
    """Each host is rebooted in turn, under load. Its units must start, and its firewall must let its peers through."""
    manager = rmq_stage.manager
    limit = rmq_stage.budget.of(SERVICE_RESTART, "recovery")
    boot_limit = rmq_stage.budget.of(HOST_REBOOT, "boot")
    boot_noticed_within = allow_for_reconnection(boot_limit)
    members = (*rmq_stage.balancers, *rmq_stage.cluster.nodes)
    # A host is identified by its services, so that one with several members is rebooted only once.
    hosts = dict.fromkeys(manager.list_beside(member.service) for member in members)
    permits = Permits(rmq_stage)

    for services in hosts:
        # One service of each other host shows whether the run itself is still connected.
        witnesses = [other[0] for other in hosts if other != services]
        reboot = rebooted(manager, services, boot_noticed_within, witnesses)
        if not permits.allow(reboot):
            continue
        workload = load_through_the_entry_point(rmq_stage)
        with workload.running():
            with rmq_stage.chaos.inject(reboot):
                pass  # leaving the block waits for the host to boot
            verdicts = [
                check_serves_again(rmq_stage, services, limit, "its reboot", AFTER_REBOOT),
                *check_firewall(rmq_stage, services),
                *check_entry_point(rmq_stage, services),
            ]
            judge_recovery(rmq_stage, verdicts)
        rmq_stage.verify_safety(workload.history)

    permits.require_all()


@scenario(
    "H1",
    title="the service manager restarts a killed broker, HAProxy and keepalived",
    situation="each program killed in turn",
    traits=["kills_broker", "drops_vip"],
    requires=["two_nodes"],
    seconds=100,
    faults=[crashed],
)
def test_service_manager_restarts_each_killed_program(rmq_stage):
    """Each broker, HAProxy and keepalived gets SIGKILL in turn, under load. Its unit must start it again.
    It follows H2, so that systemd has loaded the units that are on the disk."""
    manager = rmq_stage.manager
    limit = rmq_stage.budget.of(SERVICE_RESTART, "recovery")
    permits = Permits(rmq_stage)

    for member in (*rmq_stage.balancers, *rmq_stage.cluster.nodes):
        programs = []
        for program in manager.list_programs(member.service):
            if permits.allow(crashed(manager, member.service, program, limit)):
                programs.append(program)
        if not programs:
            continue
        workload = load_through_the_entry_point(rmq_stage)
        with workload.running():
            for program in programs:
                crash_and_judge(rmq_stage, member.service, program, limit)
        rmq_stage.verify_safety(workload.history)

    permits.require_all()


def crash_and_judge(stage: Stage, service: str, program: str, limit: Budget) -> None:
    """Kill one program, and judge whether its unit brings it back within the limit."""
    fault = crashed(stage.manager, service, program, limit)
    if program == "keepalived":  # when killed, it leaves the VIP on its interface
        fault = stage.expect_two_holders(fault)
    with stage.chaos.inject(fault):
        verdict = check_serves_again(stage, (service,), limit, "its crash", AFTER_CRASH)
    judge_recovery(stage, [verdict])


@scenario(
    "H3",
    title="the VIP moves to each balancer through its firewall",
    situation="keepalived stopped on each balancer",
    runs_with="end",
    traits=["drops_vip"],
    requires=["vip", "two_balancers"],
    seconds=35,
    faults=[keepalived_stopped],
)
def test_vip_moves_to_each_balancer_through_its_firewall(rmq_stage, rmq_note):
    """keepalived is stopped on each balancer in turn, the holder first. Another must take the VIP and serve clients.
    When keepalived starts again, that holder's advertisements must get through the firewall.
    It follows H2, which loads the firewalls of a boot, but cannot notice that the preferred holder is deaf."""
    workload = load_through_the_entry_point(rmq_stage)
    limit = rmq_stage.budget.of(BALANCER_HANDOVER, "failover")
    first_holder = rmq_stage.vip.holder()
    holders = {first_holder}
    standbys = [balancer for balancer in rmq_stage.balancers if balancer != first_holder]

    with workload.running():
        for balancer in (first_holder, *standbys):
            stop = keepalived_stopped(balancer, rmq_stage.vip)
            with rmq_stage.chaos.inject(stop):
                successor, took = await_successor(rmq_stage, balancer, limit)
                verdicts = [check_time("the_vip_moves", took, limit, "the VIP", f"leave {balancer}")]
                if successor:
                    verdicts.append(check_clients_are_served(workload, str(successor)))
                judge_recovery(rmq_stage, verdicts)
                holders.add(successor)

                is_heard = restart_and_await_advertisement(rmq_stage, balancer, stop)
                judge_recovery(rmq_stage, [check_vrrp_passes(str(successor), balancer, is_heard=is_heard)])

    never_holders = tuple(str(balancer) for balancer in rmq_stage.balancers if balancer not in holders)
    if never_holders:
        rmq_note(Note(NOT_TESTED, "never held the VIP", never_holders))
    rmq_stage.verify_service(workload.history, situation=BALANCER_FAILOVER)


def restart_and_await_advertisement(stage: Stage, balancer: Balancer, stop: Fault) -> bool:
    """Start keepalived again by healing ``stop``. Return whether a VRRP advertisement then reached its host."""
    with stage.manager.count_vrrp(balancer.service, stage.vip.router_id) as count_advertisements:
        stop.heal()
        return matches_in_time(count_advertisements, bool, what=f"an advertisement on {balancer}", within=VRRP_WATCH)


class Permits:
    """Records which faults the servers allow, so that a scenario can inject those and then report the others."""

    def __init__(self, stage: Stage) -> None:
        self._guard = stage.guard
        self._allowed: list[str] = []
        self._withheld: dict[str, list[str]] = {}

    def allow(self, fault: Fault) -> bool:
        """Return whether the fault may be injected, and remember the answer."""
        refusal = self._guard.explain_refusal(fault)
        if refusal:
            self._withheld.setdefault(refusal, []).append(f"“{fault}”")
            return False
        self._allowed.append(f"“{fault}”")
        return True

    def require_all(self) -> None:
        """Raise FaultWithheld if any fault was refused."""
        if not self._withheld:
            return
        reasons = [f"not injected: {', '.join(faults)}, because {why}" for why, faults in self._withheld.items()]
        if self._allowed:
            reasons.append(f"The checks passed for {', '.join(self._allowed)}")
        raise FaultWithheld(". ".join(reasons))


def load_through_the_entry_point(stage: Stage) -> Workload:
    """Return a workload on a new replicated queue, once the queue is on disk and would survive a crash."""
    name = f"load.{len(stage.workloads)}"
    home = stage.cluster.nodes[0]
    if len(stage.cluster.nodes) > 2:
        queue = stage.quorum(f"quorum.{name}", home=home)
        stage.cluster.await_written(queue)
    else:  # one of two is no majority
        queue = stage.replicated(f"ha.{name}", home=home)
        stage.cluster.at_once(lambda node: node.flush_metadata())
    return stage.workload(queue).shorten_heartbeats()


@dataclass(frozen=True)
class HostRecovery:
    """What still keeps a host from serving."""

    stopped_units: list[str]  # a description of each unit that systemd has given up on
    problems: list[str]  # why the stack is unhealthy; read only if no unit is stopped

    def is_decided(self) -> bool:
        """Return whether there is nothing to wait for: a unit will never start, or the stack is healthy."""
        return bool(self.stopped_units) or not self.problems


def read_recovery(stage: Stage, units: list[tuple[str, str]]) -> HostRecovery:
    """Read the state of the units, each given as its service and program, and then that of the stack."""
    stopped_units = describe_stopped_units(stage, units)
    if stopped_units:
        return HostRecovery(stopped_units, problems=[])

    # A check of the whole stack sends dozens of commands and requests, which would slow the boot that is being timed.
    problems = describe_silent_brokers(stage, {service for service, _program in units})
    if not problems:
        problems = [problem.text for problem in stage.stack.steady.problems()]
    return HostRecovery(stopped_units=[], problems=problems)


def describe_silent_brokers(stage: Stage, services: set[str]) -> list[str]:
    descriptions = []
    for node in stage.cluster.nodes:
        if node.service in services:
            try:
                node.view()
            except (HarnessError, KeyError) as error:
                descriptions.append(f"{node} does not answer: {error}")
    return descriptions


def check_serves_again(stage: Stage, services: tuple[str, ...], limit: Budget, event: str, remedy: str) -> Verdict:
    """Wait until the stack is healthy without any help, or until systemd has given up on one of the host's units."""
    began = clock.now()
    manager = stage.manager
    host = services[0]
    units = []
    for service in services:
        units += [(service, program) for program in manager.list_programs(service)]

    what = f"{host} to serve again by itself"
    with stage.timeline.waiting(what):
        recovery = poll_until(
            lambda: read_recovery(stage, units),
            HostRecovery.is_decided,
            what=what,
            within=limit,
            every=0.5,
            ignore=(HarnessError,),
        )
    if recovery.stopped_units:
        stopped_units = " and ".join(recovery.stopped_units)
        verdict = check("units_start_by_themselves", False, f"on {host}, {stopped_units} after {event}")
        return add_fix(verdict, f"Correct the unit on {host}: {remedy}.")

    took = math.inf if recovery.problems else clock.now() - began
    detail = "; ".join(recovery.problems[:PROBLEMS_SHOWN])
    return check_time("serves_again", took, limit, host, f"serve again after {event}", detail=detail)


def describe_stopped_units(stage: Stage, units: list[tuple[str, str]]) -> list[str]:
    descriptions = []
    for service, program in units:
        name, state, _ = stage.manager.describe_unit(service, program)
        if state in GIVEN_UP:
            condition = "not started" if state == "dead" else state
            descriptions.append(f"{name} is {condition}")
    return descriptions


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


def add_fix(verdict: Verdict, fix: str) -> Verdict:
    return replace(verdict, fix=fix) if verdict.outcome is Outcome.BROKEN else verdict


def await_successor(stage: Stage, balancer: Balancer, limit: Budget) -> tuple[Balancer | None, float]:
    """Return the only holder of the VIP once that is another balancer, and the seconds until then."""
    began = clock.now()
    try:
        successor = stage.vip.await_successor(balancer, within=limit)
    except InvariantNotUpheld:
        return None, math.inf
    return successor, clock.now() - began


def check_clients_are_served(workload: Workload, holder: str) -> Verdict:
    try:
        workload.await_progress(within=seconds(15), deliveries=False)
    except InvariantNotUpheld as error:
        return check(
            "its_clients_are_served",
            False,
            f"{holder} holds the VIP, but {error.args[0]}",
            timed=True,
            severity=Severity.OUTAGE,
        )
    return check("its_clients_are_served", True, f"clients were served through {holder}")
