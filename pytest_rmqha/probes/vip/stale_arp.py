"""Keeps two periods from deciding how long clients stay with the wrong balancer after a split brain.

The holder repairs a stale ARP entry with its next ``garp_master_refresh``, so the split ends just after one. Without a
refresh, only the expiry of the entry repairs it. That is a random time of the client's, which the run does not sit out.

Linux keeps such an entry for 23 s or more, and a router for up to hours. On servers, the client's ARP cache is left
alone.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass

from pytest_rmqha.base import clock
from pytest_rmqha.base.timeline import EventKind
from pytest_rmqha.base.waiting import Budget, await_match, matches_in_time, seconds, watch_for
from pytest_rmqha.faults.vip import keepalived_reloaded
from pytest_rmqha.formats.keepalived.announcements import read_garp_refresh
from pytest_rmqha.formats.keepalived.election import read_advertisement_interval
from pytest_rmqha.model.protocols import ArpCache
from pytest_rmqha.probes.events import find_last_injection
from pytest_rmqha.probes.vip.vip_members import find_instances
from pytest_rmqha.scenarios.checks import makes_progress
from pytest_rmqha.scenarios.leased_stack import require_disposable
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.stack.readiness import count_takeovers, read_recent_log
from pytest_rmqha.workload.workload import Workload

GARP_DELAY = 5.0
"""The seconds after which keepalived, by default, announces the VIP again. That would repair a stale ARP cache."""
SHORT_REFRESH = 5.0
"""The seconds up to which a refresh is in time for clients, whenever the split ends."""
LONGEST_AWAITED_REFRESH = 45.0
"""In seconds. The entry of a Linux client often expires before a longer one is due."""
RELOAD_TAKES = 1.0  # seconds after keepalived has logged it
OUTAGE_IS_CERTAIN_AFTER = seconds(22)
"""This exceeds each limit on the clients' wait by more than their timers, and is less than the life of an entry."""


def points_to(stage: Stage, balancer: Balancer, within: Budget, *, every: float = 0.5) -> bool:
    """Return whether the load client's ARP cache maps the VIP to a MAC address of the balancer in time.

    With ``use_vmac``, that is the address of a further interface, which keepalived creates.
    """
    macs = re.findall(r"link/ether (\S+)", balancer.run("ip", "-o", "link", "show"))
    return matches_in_time(
        lambda: stage.stack.client.try_run("ip", "neigh", "show", stage.vip.address).out,
        lambda text: any(mac in text for mac in macs),
        what=f"{stage.vip.address} at a MAC address of {balancer} in the client's ARP cache",
        within=within,
        every=every,
    )


def _read_mac(stage: Stage, balancer: Balancer) -> str:
    interface = next(host.interface for host in stage.stack.topology.hosts if host.address == balancer.address)
    return balancer.run("cat", f"/sys/class/net/{interface}/address").strip()


@dataclass(frozen=True)
class Announcements:
    """The periodic announcements of the balancer that holds the VIP when a split begins."""

    stage: Stage
    holder: Balancer

    @property
    def is_awaited(self) -> bool:
        """Whether the split ends just after one of them, and the outage is measured until the next."""
        return SHORT_REFRESH < self._period <= LONGEST_AWAITED_REFRESH

    @property
    def is_rare(self) -> bool:
        """Whether one of them can only repair the entry by chance."""
        return self._period > LONGEST_AWAITED_REFRESH

    @property
    def _period(self) -> float:
        """The seconds between two. It is 0 on servers, whose client may be behind a router and is not the run's."""
        instance = find_instances(self.stage, self.stage.vip).get(self.holder)
        if instance is None or not self.stage.is_disposable:
            return 0.0
        if "use_vmac" in instance.values:  # the balancers share a MAC address, so no entry can point to the rival
            return 0.0
        return read_garp_refresh(instance)

    @property
    def _is_aimed_at(self) -> bool:
        """Whether the split waits for one. If a rival will keep the VIP, an entry that points to it is right."""
        if not self.is_awaited:
            return False
        instances = find_instances(self.stage, self.stage.vip)
        return all(peer.healthy_priority <= instances[self.holder].healthy_priority for peer in instances.values())

    @contextmanager
    def keep_period(self) -> Iterator[None]:
        """During the block, let nothing but the end of a whole period repair the client's entry."""
        if not self._is_aimed_at:
            yield
            return
        self._cancel_earlier_timers()
        with _open_cache(self.stage).prolong_entries(self.stage.vip.address):
            yield

    def _cancel_earlier_timers(self) -> None:
        """Reload a keepalived that has held a VIP before.

        From 2.3.2 on, it starts a further timer each time that it takes a VIP, and only a reload or a restart cancels
        them (vrrp_gratuitous_arp_refresh_thread). Earlier faults would then decide how often it announces the VIP.
        """
        if count_takeovers(read_recent_log(self.holder)) <= 1:
            return
        reload = keepalived_reloaded(self.holder)
        reload.inject()
        await_match(reload.in_effect, bool, what=f"keepalived on {self.holder} to reload", within=reload.within)
        self.stage.timeline.add(EventKind.NOTE, str(self.holder), "reloaded keepalived to cancel its earlier timers")
        watch_for(RELOAD_TAKES, "keepalived to finish its reload")

    def await_worst_moment(self, rivals: Sequence[Balancer]) -> None:
        """Wait for the next one, and let a rival's follow it, as happens whenever their periods are in that phase."""
        if not self._is_aimed_at or not rivals:
            return
        rival = rivals[0]
        if not points_to(self.stage, rival, seconds(GARP_DELAY), every=0.1):
            return  # the rival does not announce the VIP, so it cannot make an entry stale

        rival_mac = _read_mac(self.stage, rival)
        instance = find_instances(self.stage, self.stage.vip)[self.holder]
        longest = self._period + read_advertisement_interval(instance) + GARP_DELAY
        with self.stage.timeline.waiting(f"the next announcement of the VIP by {self.holder}"):
            points_to(self.stage, self.holder, seconds(longest), every=0.05)
        _open_cache(self.stage).point(self.stage.vip.address, rival_mac)


def expire_stale_entry(stage: Stage, workload: Workload, holder: Balancer, stale_since: float) -> bool:
    """Remove the client's stale entry once every limit has been missed. Return whether that was necessary."""
    remaining = OUTAGE_IS_CERTAIN_AFTER.minus(clock.now() - stale_since)
    if makes_progress(workload, remaining) or points_to(stage, holder, seconds(0)):
        return False

    _open_cache(stage).forget(stage.vip.address)
    fault = find_last_injection(stage.events).subject
    stage.timeline.add(EventKind.NOTE, fault, "the run has removed the client's stale ARP entry", ends_outage=True)
    return True


def _open_cache(stage: Stage) -> ArpCache:
    return require_disposable(stage.stack.disposable).open_arp_cache()
