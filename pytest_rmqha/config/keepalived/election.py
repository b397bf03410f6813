"""Computes how long a standby that has become ready may still take a VIP from its holder."""

from __future__ import annotations

from collections.abc import Mapping

from pytest_rmqha.config.keepalived.rise_time import NUMBER
from pytest_rmqha.config.keepalived.vrrp import Vrrp, VrrpInstance


def compute_election_times(balancers: Mapping[str, Vrrp], vip: str) -> dict[str, float]:
    """Return these seconds for each balancer that declares the VIP.

    A balancer with ``nopreempt`` has a time too, because it takes the VIP if it does not hear the holder.
    """
    instances = {}
    for service, vrrp in balancers.items():
        for instance in vrrp.instances:
            if vip in instance.vips:
                instances[service] = instance

    times = {}
    for service, instance in instances.items():
        times[service] = compute_takeover_time(instance)
        if any(instance.preempts(peer) for peer in instances.values()):
            times[service] += read_preemption_delay(instance)
    return times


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
