"""Reads the timers of a stack for which experiments have to wait."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.haproxy.checks.timers import read_check_timers
from pytest_rmqha.formats.haproxy.parser import read_balancer_sections
from pytest_rmqha.formats.keepalived.announcements import read_garp_refresh
from pytest_rmqha.formats.keepalived.election import read_preemption_delay
from pytest_rmqha.formats.keepalived.vrrp import VrrpInstance, read_balancers
from pytest_rmqha.formats.rabbitmq.broker_settings import read_settings
from pytest_rmqha.model.objectives import TICK_TIME


@dataclass(frozen=True, kw_only=True)
class StackTimers:
    """The longest value of each timer on any host, in seconds."""

    tick_time: float
    health_check: float
    """The time after which every HAProxy has marked a failed broker DOWN."""
    garp_refresh: float
    """The period in which the holder announces the VIP again, or 0 if it never does."""
    preemption_delay: float | None
    """The time for which a returning balancer leaves the VIP to its holder, or None if it never takes it back."""


def read_stack_timers(files: Configuration) -> StackTimers:
    """Return the timers. One that is missing or unreadable has its program's default."""
    instances = _list_tested_instances(files)
    return StackTimers(
        tick_time=max(map(_read_tick_time, files.brokers.values()), default=TICK_TIME),
        health_check=max(_time_health_checks(files), default=0.0),
        garp_refresh=max(map(read_garp_refresh, instances), default=0.0),
        preemption_delay=max(_read_preemption_delays(instances), default=None),
    )


def _read_tick_time(broker: Sequence[ConfigFile]) -> float:
    value = read_settings(broker).get_value("net_ticktime") or ""
    return float(value) if value.isdecimal() else TICK_TIME


def _time_health_checks(files: Configuration) -> Iterator[float]:
    """Yield the time for each server that stands for a broker."""
    for service, balancer in files.balancers.items():
        sections = read_balancer_sections(balancer, dict(files.topology.member(service).environment))
        unrelated_servers = files.servers_elsewhere(service)
        for server, timers in read_check_timers(sections).items():
            if server not in unrelated_servers:
                yield timers.check_cycle + (timers.fall - 1) * timers.fast_interval


def _list_tested_instances(files: Configuration) -> list[VrrpInstance]:
    hosts = {balancer.service: balancer.hostname for balancer in files.topology.balancers}
    instances: list[VrrpInstance] = []
    for vrrp in read_balancers(files.balancers, hosts).values():
        instances += [instance for instance in vrrp.instances if files.topology.vip in instance.vips]
    return instances


def _read_preemption_delays(instances: Sequence[VrrpInstance]) -> Iterator[float]:
    """Yield the delay of each balancer that takes the VIP from a healthy peer."""
    for instance in instances:
        if any(instance.preempts(peer) for peer in instances):
            yield read_preemption_delay(instance)
