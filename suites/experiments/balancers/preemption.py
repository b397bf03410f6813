"""VIP preemption: the master, which is the balancer with the higher priority, is killed and restarted."""

import re
from collections.abc import Sequence

from experiments.balancers.failover import takeover_time
from experiments.probes.stability import await_stable
from pytest_rmqha import clock
from pytest_rmqha.balancers import Balancer
from pytest_rmqha.errors import InvariantNotUpheld, NoVerdict, ToolFailed
from pytest_rmqha.faults.vip import keepalived_stopped, killed
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import seconds
from pytest_rmqha.workload.workload import Workload

CONFIGURATION = "/etc/keepalived/keepalived.conf"
PRIORITY = re.compile(r"^\s*priority\s+(\d+)", re.MULTILINE)
STABLE_FOR = 6.0  # seconds; preemption was measured at 3.4 s after BACKUP (3 × advert_int plus skew time)


def find_master(balancers: Sequence[Balancer]) -> Balancer:
    found = {one: int(match[1]) for one in balancers if (match := PRIORITY.search(one.run("cat", CONFIGURATION)))}
    if len(set(found.values())) < 2:
        raise NoVerdict("the balancers do not have different priorities; set 'priority' in each keepalived.conf")
    return max(found, key=lambda balancer: found[balancer])


def read_preemption_settings(balancer: Balancer) -> set[str]:
    lines = (line.strip() for line in balancer.run("cat", CONFIGURATION).splitlines())
    return {line for line in lines if line.startswith(("nopreempt", "preempt_delay"))}


def move_vip_to(stage: Stage, master: Balancer) -> None:
    """Move the VIP to ``master`` by restarting the other keepalived. Under ``nopreempt`` either may hold it."""
    holder = stage.vip.holder()
    if holder != master:
        with stage.chaos.inject(keepalived_stopped(holder, stage.vip)):
            stage.vip.await_holder(master, within=seconds(15))


def kill_and_restart(stage: Stage, workload: Workload, master: Balancer, *, takes_over: bool) -> tuple[float, float]:
    """Restart the master once its peer serves the workload, and wait for the VIP to settle. Return the start and end."""
    other, began = stage.vip.other(master), clock.now()
    with workload.running():
        with stage.chaos.inject(killed(master, stage.vip)):
            stage.vip.await_holder(other, within=seconds(15))
            workload.await_progress(within=seconds(15))
        with stage.timeline.waiting(f"the VIP {f'to return to {master}' if takes_over else f'to stay on {other}'}"):
            if takes_over:
                stage.vip.await_holder(master, within=seconds(40))
            else:
                await_stable(
                    stage.vip.holders,
                    STABLE_FOR,
                    lambda holders: holders == (other,),
                    what=f"{other} to be the only VIP holder for {STABLE_FOR:g} s",
                    within=seconds(30),
                    every=0.3,
                    ignore=(ToolFailed,),
                    error=InvariantNotUpheld,
                )
        workload.await_progress(within=seconds(15))
    return began, clock.now()


def measure_preemption(stage: Stage, master: Balancer) -> float:
    """Return the seconds from the master's boot until it held the VIP again, or infinity."""
    booted = max(e.at for e in stage.events if e.kind == "fault.healed")
    return takeover_time(stage, master, booted) - booted
