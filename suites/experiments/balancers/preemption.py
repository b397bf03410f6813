"""VIP preemption: the balancer with the higher priority is killed and restarted."""

from __future__ import annotations

import re
from dataclasses import dataclass

from experiments.workloads.short_heartbeats import short_heartbeat_load
from pytest_rmqha import clock
from pytest_rmqha.balancers import Balancer
from pytest_rmqha.checkers.vip import interruptions, stretches
from pytest_rmqha.errors import InvariantNotUpheld, NoVerdict, ToolFailed
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.vip import keepalived_stopped, killed
from pytest_rmqha.lease import Stage
from pytest_rmqha.timeline import Event
from pytest_rmqha.waiting import await_match, seconds
from pytest_rmqha.workload.history import History

CONFIGURATION = "/etc/keepalived/keepalived.conf"
PRIORITY = re.compile(r"^\s*priority\s+(\d+)", re.MULTILINE)
STABLE_FOR = 6.0  # seconds; preemption was measured at 3.4 s after BACKUP (3 × advert_int plus skew time)


@dataclass(frozen=True)
class MasterReturn:
    """Observations of the VIP while the master failed and returned."""

    history: History
    master: str
    holder_at_the_end: str
    interruptions: int  # caused by the failure and by the return
    returned_after: float | None  # seconds from the master's boot until it held the VIP again
    settings: frozenset[str]  # its nopreempt and preempt_delay lines
    events: tuple[Event, ...]
    window: tuple[float, float]


@experiment(seconds=14)
def the_failed_master_returns_and_waits_its_turn(stage: Stage) -> MasterReturn:
    return _kill_and_restart_master(stage, takes_over=False)


@experiment(seconds=60, variant_seconds={"preempt-delay": 73})
def the_failed_master_returns_and_takes_over(stage: Stage) -> MasterReturn:
    return _kill_and_restart_master(stage, takes_over=True)


def _kill_and_restart_master(stage: Stage, *, takes_over: bool) -> MasterReturn:
    master = _find_master(stage)
    other = stage.vip.other(master)
    _move_vip_to(stage, master)
    workload = short_heartbeat_load(stage)
    began = clock.now()

    with workload.running():
        with stage.chaos.inject(killed(master, stage.vip)):
            stage.vip.await_holder(other, within=seconds(15))
            workload.await_progress(within=seconds(15))
        with stage.timeline.waiting(f"the VIP {f'to return to {master}' if takes_over else f'to stay on {other}'}"):
            if takes_over:
                stage.vip.await_holder(master, within=seconds(40))
            else:
                _await_settled(stage, other)
        workload.await_progress(within=seconds(15))
    window = (began, clock.now())
    events = tuple(stage.timeline.events)
    moves = interruptions(stretches(events, stage.vip.address, window))
    return MasterReturn(
        workload.history,
        str(master),
        str(stage.vip.holder()),
        moves,
        _returned_after(stage, master),
        _settings(master),
        events,
        window,
    )


def _find_master(stage: Stage) -> Balancer:
    found = {balancer: int(match[1]) for balancer, match in _priorities(stage) if match}
    if len(found) < 2 or len(set(found.values())) < 2:
        raise NoVerdict("the balancers do not have different priorities; set 'priority' in each keepalived.conf")
    return max(found, key=lambda balancer: found[balancer])


def _priorities(stage: Stage) -> list[tuple[Balancer, re.Match[str] | None]]:
    return [(balancer, PRIORITY.search(_configuration(balancer))) for balancer in stage.balancers]


def _configuration(balancer: Balancer) -> str:
    return balancer.containers.must(balancer.service, "cat", CONFIGURATION)


def _settings(balancer: Balancer) -> frozenset[str]:
    lines = (line.strip() for line in _configuration(balancer).splitlines())
    return frozenset(line for line in lines if line.startswith(("nopreempt", "preempt_delay")))


def _move_vip_to(stage: Stage, master: Balancer) -> None:
    """Move the VIP to ``master`` by restarting the other keepalived. Under ``nopreempt`` either may hold it."""
    holder = stage.vip.holder()
    if holder != master:
        with stage.chaos.inject(keepalived_stopped(holder, stage.vip)):
            stage.vip.await_holder(master, within=seconds(15))


def _await_settled(stage: Stage, holder: Balancer) -> None:
    """Wait until ``holder`` has been the only VIP holder for ``STABLE_FOR`` seconds."""
    since: list[float] = []

    def ask() -> float:
        if stage.vip.holders() != (holder,):
            since.clear()
            return 0.0
        since.append(clock.now())
        return since[-1] - since[0]

    await_match(
        ask,
        lambda length: length >= STABLE_FOR,
        what=f"{holder} to be the only VIP holder for {STABLE_FOR:g} s",
        within=seconds(30),
        every=0.3,
        ignore=(ToolFailed,),
        error=InvariantNotUpheld,
    )


def _returned_after(stage: Stage, master: Balancer) -> float | None:
    booted = max(e.at for e in stage.events if e.kind == "fault.healed")
    own = (e for e in stage.events if e.kind == "vip" and e.data.get("member") == str(master) and e.data.get("held"))
    taken = [e.at for e in own if e.at > booted]
    return min(taken) - booted if taken else None
