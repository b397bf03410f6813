"""Injects faults on the balancer that holds the VIP, which cause a failover or a split brain.

With slow VRRP (``advert_int 10``) the second holder appears after half a minute, so the experiment waits for the split.
The recovery is only measured; the scenarios judge it.

A split brain ends in the harmful order, in which the rival gives the VIP up in silence. If the rival keeps the VIP, a
second split has the roles exchanged.
"""

import math
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass, replace
from functools import partial

from pytest_rmqha.probes.vip.stale_arp import GARP_DELAY, Announcements, expire_stale_entry, points_to
from pytest_rmqha.probes.vip.takeover import (
    await_takeover,
    await_vip_to_settle,
)
from pytest_rmqha.probes.vip.vip_members import find_instances
from pytest_rmqha.probes.vip.worst_moment import inject_after_sign_of_life
from pytest_rmqha.probes.waits import await_stable, count_confirms
from pytest_rmqha.testing import (
    Balancer,
    Budget,
    Event,
    EventKind,
    Fault,
    History,
    InvariantNotUpheld,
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
from pytest_rmqha.testing.checks import gaps_under_load
from pytest_rmqha.testing.files import parse_statements, read, read_advertisement_interval
from pytest_rmqha.testing.stack import list_processes, match_advertisements

SPLIT_WITHIN = seconds(40)
ONE_AGAIN_WITHIN = seconds(15)
ANNOUNCED_WITHIN = seconds(15)
SERVED_AGAIN_WITHIN = seconds(60)
HEARD_WITHIN = 2  # advertisement intervals
OFF = ("false", "off", "no")


def run_failover(stage: Stage, workload: Workload, make_fault: Callable[[Balancer, Vip], Fault]) -> Balancer:
    """Keep a fault on the VIP's holder until a peer has taken over and serves the workload. Return the old holder."""
    holder = stage.vip.holder()
    with workload.running():
        with inject_after_sign_of_life(stage, make_fault(holder, stage.vip), holder, stage.vip):
            await_takeover(stage, workload, holder)
        await_vip_to_settle(stage)
        workload.await_progress(within=seconds(15))
    return holder


@dataclass
class HaproxyKill:
    """Kills HAProxy, and notices if something else starts it before the heal, as a check script or Puppet may."""

    stage: Stage
    make_kill: Callable[[Balancer, Vip], Fault]  # the scenario names it, so that the plan lists its fault
    was_restarted: bool = False

    def make_fault(self, balancer: Balancer, vip: Vip) -> Fault:
        fault = self.make_kill(balancer, vip)
        killed_pid = None

        def read_pid() -> int:
            if self.stage.is_disposable:
                return int(next(iter(list_processes(balancer, "haproxy")), 0))
            return self.stage.manager.describe_unit(balancer.service, "haproxy").main_pid

        def inject() -> object:
            nonlocal killed_pid
            killed_pid = read_pid()
            return fault.inject()

        def was_replaced() -> bool:
            return killed_pid is not None and read_pid() not in (0, killed_pid)

        def in_effect() -> bool:
            # A restart may come before the first probe, which then never sees HAProxy down.
            return fault.in_effect() or was_replaced()

        def heal() -> None:
            try:
                self.was_restarted = was_replaced()
            finally:
                fault.heal()

        return replace(fault, inject=inject, in_effect=in_effect, heal=heal)


def watch_holders_during_outage(stage: Stage, workload: Workload, duration: float) -> set[str]:
    """Wait until no confirm has arrived for ``duration`` seconds. Return the VIP holders seen meanwhile."""
    holders: set[str] = set()

    def ask() -> int:
        holders.update(map(str, stage.vip.holders()))
        return count_confirms(workload)

    await_stable(ask, duration, what=f"{duration:g} s without a confirm", within=seconds(3 * duration), every=0.5)
    return holders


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


def _drop_vrrp_in_order(stage: Stage, holder: Balancer, vip: Vip) -> Fault:
    """Drop VRRP at the VIP's holder.

    A copy is healed in the harmful order: the holder is heard before it hears its rival, which then gives the VIP up
    in silence. In the other order, the holder notices it and announces the VIP again.
    """
    fault = vrrp_dropped(holder, vip)
    if not stage.is_disposable:
        return fault
    instances = find_instances(stage, vip)
    interval = max(map(read_advertisement_interval, instances.values()), default=1.0)
    advertisements = [("output", match) for match in match_advertisements(vip.router_id)]

    def heal() -> None:
        with ExitStack() as muted:
            try:
                for rival in vip.holders():
                    if rival != holder and not _advertises_before_yielding(stage, rival):
                        muted.callback(rival.filter.lift)
                        rival.filter.drop(advertisements)
            finally:
                fault.heal()
            _await_holders(stage, 1, seconds(HEARD_WITHIN * interval))  # a rival with a higher priority stays

    return replace(fault, heal=heal)


def _advertises_before_yielding(stage: Stage, balancer: Balancer) -> bool:
    """Return whether the balancer has ``higher_prio_send_advert``, with which the order does not matter."""
    statements = parse_statements(read(stage.stack.config_files[balancer.service]).lines)
    settings = [statement for statement in statements if statement.keyword.endswith("higher_prio_send_advert")]
    return any(setting.argument.lower() not in OFF for setting in settings)


@experiment(seconds=19, faults=[_drop_vrrp_in_order, vrrp_dropped])
def drop_vrrp_packets(stage: Stage) -> TwoHolders:
    """Drop VRRP advertisements, so that the standby takes the VIP as well. If it keeps the VIP, do so once more."""
    return _run_split_brain(stage, partial(_drop_vrrp_in_order, stage), repeats_if_vip_moves=True)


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
    workload = stage.workload_led_by(*stage.cluster.nodes[:2]).shorten_heartbeats()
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
            during = _await_holders(stage, 2, SPLIT_WITHIN)
            makes_progress(workload, seconds(15))  # a timeout is no error, because the history records the outage
            if holder.runs("keepalived"):
                announcements.await_worst_moment([rival for rival in during if rival != holder])
        after = _await_holders(stage, 1, ONE_AGAIN_WITHIN)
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


def longest_publish_stall(history: History, healed: float, until: float = math.inf) -> float:
    """Return the longest publisher stall after ``healed`` that began before ``until``.

    Consumers rely on heartbeats and have their own limit.
    """
    gaps = gaps_under_load(history, "publish")
    stalls = [gap.end - max(gap.start, healed) for gap in gaps if gap.end > healed and gap.start < until]
    return max(stalls, default=0.0)


def _await_holders(stage: Stage, count: int, within: Budget) -> tuple[Balancer, ...]:
    """Return the VIP holders as soon as there are ``count``, or the current ones on a timeout."""
    try:
        return stage.vip.await_holders(count, within=within)
    except InvariantNotUpheld:
        return stage.vip.holders()
