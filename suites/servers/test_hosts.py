"""Promises that only the delivered servers can keep (``rmqha accept``): their units, boot and firewalls.

H2 reboots the hosts before H1 and H3 run, so that those test the units and firewalls of a boot. H1's timer fires only
after its limit, so it cannot rescue a unit. While a host does not answer, the run tries SSH every 8 s, which ``ufw
limit ssh`` allows. A server through which SSH reaches the others is never rebooted.

Every run collects this module, so a function imports the feature only when it runs.
"""

import pytest

from pytest_rmqha.testing import (
    ALLOW_FAILED_BOOT,
    BALANCER_FAILOVER,
    BALANCER_HANDOVER,
    HOST_REBOOT,
    NOT_TESTED,
    SERVICE_RESTART,
    Budget,
    Fault,
    FaultWithheld,
    Note,
    Stage,
    Workload,
    check_time,
    crashed,
    keepalived_stopped,
    rebooted,
    scenario,
)

pytestmark = [
    pytest.mark.rmq_requires("servers"),
    pytest.mark.rmq_on_servers,
    ALLOW_FAILED_BOOT,
]

AFTER_CRASH = "add Restart=on-failure"
AFTER_REBOOT = (
    "enable it if it is not started. If it has failed, see journalctl -b: a program that binds an address "
    "needs After=network-online.target, and net.ipv4.ip_nonlocal_bind = 1 in /etc/sysctl.d for the VIP"
)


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
    from pytest_rmqha.servers.probes import firewalls, recovery

    manager = rmq_stage.manager
    limit = rmq_stage.budget.of(SERVICE_RESTART, "recovery")
    boot_limit = rmq_stage.budget.of(HOST_REBOOT, "boot")
    boot_noticed_within = recovery.allow_for_reconnection(boot_limit)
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
                recovery.check_serves_again(rmq_stage, services, limit, "its reboot", AFTER_REBOOT),
                *firewalls.check_firewall(rmq_stage, services),
                *firewalls.check_entry_point(rmq_stage, services),
            ]
            recovery.judge_recovery(rmq_stage, verdicts)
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
    from pytest_rmqha.servers.probes import recovery

    fault = crashed(stage.manager, service, program, limit)
    if program == "keepalived":  # when killed, it leaves the VIP on its interface
        fault = stage.expect_two_holders(fault)
    with stage.chaos.inject(fault):
        verdict = recovery.check_serves_again(stage, (service,), limit, "its crash", AFTER_CRASH)
    recovery.judge_recovery(stage, [verdict])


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
    from pytest_rmqha.servers.probes import firewalls, recovery

    workload = load_through_the_entry_point(rmq_stage)
    limit = rmq_stage.budget.of(BALANCER_HANDOVER, "failover")
    first_holder = rmq_stage.vip.holder()
    holders = {first_holder}
    standbys = [balancer for balancer in rmq_stage.balancers if balancer != first_holder]

    with workload.running():
        for balancer in (first_holder, *standbys):
            stop = keepalived_stopped(balancer, rmq_stage.vip)
            with rmq_stage.chaos.inject(stop):
                successor, took = recovery.await_successor(rmq_stage, balancer, limit)
                verdicts = [check_time("the_vip_moves", took, limit, "the VIP", f"leave {balancer}")]
                if successor:
                    verdicts.append(recovery.check_clients_are_served(workload, str(successor)))
                recovery.judge_recovery(rmq_stage, verdicts)
                holders.add(successor)

                is_heard = firewalls.restart_and_await_advertisement(rmq_stage, balancer, stop)
                verdict = firewalls.check_vrrp_passes(str(successor), balancer, is_heard=is_heard)
                recovery.judge_recovery(rmq_stage, [verdict])

    never_holders = tuple(str(balancer) for balancer in rmq_stage.balancers if balancer not in holders)
    if never_holders:
        rmq_note(Note(NOT_TESTED, "never held the VIP", never_holders))
    rmq_stage.verify_service(workload.history, situation=BALANCER_FAILOVER)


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
