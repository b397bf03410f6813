"""Causes a split brain, in which two balancers hold the VIP, and heals it.

With slow VRRP (``advert_int 10``) the second holder appears after half a minute, so the experiment waits for the split.
The recovery is only measured; the scenarios judge it.

A split brain ends in the harmful order, in which the rival gives the VIP up in silence. If the rival keeps the VIP, a
second split has the roles exchanged.
"""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from pytest_rmqha.probes.vip.split_brain import await_holders, drop_vrrp_in_order, longest_publish_stall
from pytest_rmqha.probes.vip.stale_arp import GARP_DELAY, Announcements, expire_stale_entry, points_to
from pytest_rmqha.probes.vip.vip_load import build_vip_workload
from pytest_rmqha.testing import (
    Balancer,
    Event,
    EventKind,
    Fault,
    History,
    Stage,
    Vip,
    Workload,
    clock,
    experiment,
    find_last_event,
    keepalived_killed,
    makes_progress,
    seconds,
    vrrp_dropped,
    watch_for,
    with_grace,
)

SPLIT_WITHIN = seconds(40)
ONE_AGAIN_WITHIN = seconds(15)
ANNOUNCED_WITHIN = seconds(15)
SERVED_AGAIN_WITHIN = seconds(60)


@dataclass(frozen=True)
class TwoHolders:
    """The VIP holders before, during and after a split brain."""

    history: History
    before: str
    during: frozenset[str]
    after: frozenset[str]
    served_again_after: float  # longest publisher stall after the heal, in seconds
    neighbour_is_holder: bool | None  # whether the load client's ARP cache points to the holder
    events: tuple[Event, ...]
    recoveries: tuple[tuple[float, float], ...]  # from the end of each heal to the next split, or to the end
    was_entry_removed: bool = False  # whether the run has ended the outage by removing a stale ARP entry


@dataclass(frozen=True)
class _Split:
    """One split brain and its end."""

    before: Balancer
    during: tuple[Balancer, ...]
    after: tuple[Balancer, ...]
    neighbour_is_holder: bool | None
    heal: Event
    was_entry_removed: bool
    may_be_lucky: bool  # whether a rare announcement can have repaired the ARP cache in time

    @property
    def has_moved_vip_cleanly(self) -> bool:
        """Whether the former standby has kept the VIP, and the client's ARP cache is known to point to it."""
        return len(self.during) == 2 and self.before not in self.after and bool(self.neighbour_is_holder)


@experiment(seconds=19, faults=[drop_vrrp_in_order, vrrp_dropped])
def drop_vrrp_packets(stage: Stage) -> TwoHolders:
    """Drop VRRP advertisements, so that the standby takes the VIP as well. If it keeps the VIP, do so once more."""
    return _run_split_brain(stage, partial(drop_vrrp_in_order, stage), repeats_if_vip_moves=True)


@experiment(seconds=15, faults=[keepalived_killed])
def kill_keepalived(stage: Stage) -> TwoHolders:
    """Kill keepalived on the holder, which leaves the VIP in place while the standby takes it as well."""
    return _run_split_brain(stage, keepalived_killed)


def _run_split_brain(
    stage: Stage, make_fault: Callable[[Balancer, Vip], Fault], *, repeats_if_vip_moves: bool = False
) -> TwoHolders:
    """Cause a split brain under load, and measure the recovery.

    The standby announces the VIP last, so an ARP cache goes stale only if it gives the VIP up again. With
    ``nopreempt`` it may have the higher priority, and keep the VIP. A second split then has the roles exchanged.
    A split is also made again if a rare announcement may have fallen into it, because the next one cannot.
    """
    workload = build_vip_workload(stage)
    earlier_heals: list[tuple[Event, float]] = []  # each with the time at which the next split began

    def split_again(last: _Split) -> _Split:
        watch_for(GARP_DELAY, "the holder's repeated announcements to end")
        earlier_heals.append((last.heal, clock.now()))
        return _split_and_heal(stage, workload, make_fault)

    with workload.running():
        split = _split_and_heal(stage, workload, make_fault)
        if repeats_if_vip_moves and split.has_moved_vip_cleanly:
            split = split_again(split)
        if repeats_if_vip_moves and split.may_be_lucky:
            split = split_again(split)

    stalls = [longest_publish_stall(workload.history, heal.at, until) for heal, until in earlier_heals]
    stalls.append(longest_publish_stall(workload.history, split.heal.at))
    recoveries = [(heal.ended, until) for heal, until in earlier_heals]
    recoveries.append((split.heal.ended, clock.now()))
    return TwoHolders(
        history=workload.history,
        before=str(split.before),
        during=frozenset(map(str, split.during)),
        after=frozenset(map(str, split.after)),
        served_again_after=max(stalls),
        neighbour_is_holder=split.neighbour_is_holder,
        events=tuple(stage.timeline.events),
        recoveries=tuple(recoveries),
        was_entry_removed=split.was_entry_removed,
    )


def _split_and_heal(stage: Stage, workload: Workload, make_fault: Callable[[Balancer, Vip], Fault]) -> _Split:
    holder = stage.vip.holder()
    announcements = Announcements(stage, holder)
    with announcements.keep_period():
        with stage.chaos.inject(stage.expect_two_holders(make_fault(holder, stage.vip))):
            during = await_holders(stage, 2, SPLIT_WITHIN)
            makes_progress(workload, seconds(15))  # a timeout is no error, because the history records the outage
            if holder.runs("keepalived"):
                announcements.await_worst_moment([rival for rival in during if rival != holder])
        after = await_holders(stage, 1, ONE_AGAIN_WITHIN)
        ended_at = clock.now()

        neighbour_is_holder = None
        if stage.is_disposable:  # otherwise the load client may be behind a router
            neighbour_is_holder = len(after) == 1 and points_to(stage, after[0], with_grace(ANNOUNCED_WITHIN))
        was_entry_removed = False
        if neighbour_is_holder is False and len(after) == 1 and not announcements.is_awaited:
            was_entry_removed = expire_stale_entry(stage, workload, after[0], ended_at)
        is_served = makes_progress(workload, SERVED_AGAIN_WITHIN)
    if not is_served and stage.is_disposable:
        stage.request_rebuild()  # the next scenario's clients would inherit whatever keeps these waiting

    return _Split(
        before=holder,
        during=during,
        after=after,
        neighbour_is_holder=neighbour_is_holder,
        heal=find_last_event(stage.events, EventKind.FAULT_HEALED),
        was_entry_removed=was_entry_removed,
        may_be_lucky=announcements.is_rare and len(during) == 2 and is_served and bool(neighbour_is_holder),
    )
