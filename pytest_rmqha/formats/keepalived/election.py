"""Computes how long a standby that has become ready may still take a VIP from its holder."""

from __future__ import annotations

from collections.abc import Mapping

from pytest_rmqha.formats.keepalived.rise_time import NUMBER
from pytest_rmqha.formats.keepalived.vrrp import Vrrp, VrrpInstance
from pytest_rmqha.model.preemption import DelayedPreemption

HIGHEST_PRIORITY = 254
"""Weights cannot raise a priority beyond this."""


def compute_election_times(balancers: Mapping[str, Vrrp], vip: str) -> dict[str, float]:
    """Return these seconds for each balancer that declares the VIP.

    A balancer with ``nopreempt`` has a time too, because it takes the VIP if it does not hear the holder.
    """
    instances = _find_instances(balancers, vip)
    times = {}
    for service, instance in instances.items():
        times[service] = compute_takeover_time(instance)
        if any(instance.preempts(peer) for peer in instances.values()):
            times[service] += read_preemption_delay(instance)
    return times


def find_delayed_preemptions(balancers: Mapping[str, Vrrp], vip: str) -> dict[str, DelayedPreemption]:
    """Return, by service, the balancers that take the VIP from a healthy peer only after a delay."""
    instances = _find_instances(balancers, vip)
    preemptions = {}
    for service, instance in instances.items():
        delay = read_preemption_delay(instance)
        outranked = frozenset(name for name, peer in instances.items() if instance.preempts(peer))
        priorities = _list_preempting_priorities(balancers[service])
        if delay and outranked and priorities:
            preemptions[service] = DelayedPreemption(delay=delay, outranks=outranked, priorities=priorities)
    return preemptions


def _list_preempting_priorities(vrrp: Vrrp) -> dict[int, int]:
    """Return the priority of each instance that may preempt, by its virtual router id."""
    priorities = {}
    for instance in vrrp.instances:
        router_id = instance.get_value("virtual_router_id")
        if router_id.isdecimal() and not instance.never_preempts:
            priorities[int(router_id)] = min(instance.healthy_priority, HIGHEST_PRIORITY)
    return priorities


def _find_instances(balancers: Mapping[str, Vrrp], vip: str) -> dict[str, VrrpInstance]:
    instances = {}
    for service, vrrp in balancers.items():
        for instance in vrrp.instances:
            if vip in instance.vips:
                instances[service] = instance
    return instances


def compute_takeover_time(instance: VrrpInstance) -> float:
    """Return the longest wait for a silent holder: the missed advertisements, and a skew of less than one more."""
    return (instance.missed_advertisements + 1) * read_advertisement_interval(instance)


def read_preemption_delay(instance: VrrpInstance) -> float:
    return _read_seconds(instance, "preempt_delay", default=0.0) if instance.can_delay_preemption else 0.0


def read_advertisement_interval(instance: VrrpInstance) -> float:
    return _read_seconds(instance, "advert_int", default=1.0)


def _read_seconds(instance: VrrpInstance, keyword: str, *, default: float) -> float:
    value = instance.get_value(keyword)
    return float(value) if NUMBER.fullmatch(value) else default
