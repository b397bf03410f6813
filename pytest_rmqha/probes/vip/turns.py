"""Records the takeovers by which a VIP moves from balancer to balancer. Each of them is a *turn*."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum

from pytest_rmqha.base import clock
from pytest_rmqha.base.timeline import EventKind
from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.checkers.availability.vip import find_slow_balancer
from pytest_rmqha.probes.balancers.slow_timers import await_successor
from pytest_rmqha.probes.events import find_last_injection
from pytest_rmqha.probes.vip.vip_members import find_instances, list_members
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.stack.readiness import find_obstacle, read_recent_log, select_lines
from pytest_rmqha.stack.vip import Vip

TAKEN_WITHIN = seconds(10)


class TakeoverCause(StrEnum):
    """The fault that makes a balancer lose the VIP."""

    HOST_KILLED = "host killed"
    HAPROXY_FROZEN = "haproxy frozen"
    HANDED_OVER = "keepalived stopped"


def name_turn(address: str, how: TakeoverCause, balancer: object) -> str:
    """Return the subject of a takeover. Every HAProxy is frozen, but chance decides whom the other faults strike."""
    fault = f"{how} on {balancer}" if how is TakeoverCause.HAPROXY_FROZEN else how
    return f"VIP {address} with {fault}"


@dataclass(frozen=True, kw_only=True)
class Takeover:
    """The move of one VIP."""

    address: str
    failed: str
    how: TakeoverCause
    successors: tuple[str, ...]  # the balancer that took the VIP, or else all that should have been able to
    taken_after: float | None  # seconds until the successor alone held the VIP; None on a timeout
    slow_hosts: tuple[str, ...]  # the balancers that contributed most to the delay
    served: bool | None = None  # whether clients were then served; None if this VIP had none

    @property
    def has_worked(self) -> bool:
        return self.taken_after is not None and self.served is not False


def observe_takeover(stage: Stage, vip: Vip, how: TakeoverCause, failed: Balancer) -> Takeover:
    """Wait until whichever balancer takes the VIP after the latest fault."""
    if successor := await_successor(stage, vip, failed, TAKEN_WITHIN):
        successors = [successor]
        taken_after = clock.now() - find_last_injection(stage.events).at
    else:
        # Without G7's failed check, nothing else shows that the outage is no recovery time.
        stage.timeline.add(EventKind.NOTE, vip.address, "gave up waiting for a takeover", rules_out_recovery=True)
        struck: set[str] = set()
        for fault in stage.chaos.active:
            struck.update(fault.targets)
        successors = [balancer for balancer in list_members(stage, vip) if balancer.service not in struck]
        taken_after = None

    names = tuple(map(str, successors))
    slow_hosts = {find_slow_balancer(stage.events, vip.address, str(failed), name) for name in names}
    return Takeover(
        address=vip.address,
        failed=str(failed),
        how=how,
        successors=names,
        taken_after=taken_after,
        slow_hosts=tuple(sorted(slow_hosts)),
    )


def read_obstacle(stage: Stage, vip: Vip, balancer: Balancer) -> str:
    """Return what keeps the balancer from taking this VIP, according to keepalived's log, or ""."""
    instance = find_instances(stage, vip).get(balancer)
    if instance is None:
        return ""
    log = read_recent_log(balancer)
    return find_obstacle(select_lines(log, instance.name, instance.tracked.names))
