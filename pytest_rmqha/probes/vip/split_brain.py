"""Puts the VIP on two balancers at once, and measures the recovery."""

from __future__ import annotations

import math
from contextlib import ExitStack
from dataclasses import replace

from pytest_rmqha.base.waiting import Budget, seconds
from pytest_rmqha.checkers.availability.availability import gaps_under_load
from pytest_rmqha.errors import InvariantNotUpheld
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.faults.vip import vrrp_dropped
from pytest_rmqha.formats.keepalived.election import read_advertisement_interval
from pytest_rmqha.formats.keepalived.parser import parse_statements, read
from pytest_rmqha.probes.vip.vip_members import find_instances
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.advertisements import match_advertisements
from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.stack.vip import Vip
from pytest_rmqha.workload.history import History

HEARD_WITHIN = 2  # advertisement intervals
OFF = ("false", "off", "no")


def drop_vrrp_in_order(stage: Stage, holder: Balancer, vip: Vip) -> Fault:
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
            await_holders(stage, 1, seconds(HEARD_WITHIN * interval))  # a rival with a higher priority stays

    return replace(fault, heal=heal)


def _advertises_before_yielding(stage: Stage, balancer: Balancer) -> bool:
    """Return whether the balancer has ``higher_prio_send_advert``, with which the order does not matter."""
    statements = parse_statements(read(stage.stack.config_files[balancer.service]).lines)
    settings = [statement for statement in statements if statement.keyword.endswith("higher_prio_send_advert")]
    return any(setting.argument.lower() not in OFF for setting in settings)


def longest_publish_stall(history: History, healed: float, until: float = math.inf) -> float:
    """Return the longest publisher stall after ``healed`` that began before ``until``.

    Consumers rely on heartbeats and have their own limit.
    """
    gaps = gaps_under_load(history, "publish")
    stalls = [gap.end - max(gap.start, healed) for gap in gaps if gap.end > healed and gap.start < until]
    return max(stalls, default=0.0)


def await_holders(stage: Stage, count: int, within: Budget) -> tuple[Balancer, ...]:
    """Return the VIP holders as soon as there are ``count``, or the current ones on a timeout."""
    try:
        return stage.vip.await_holders(count, within=within)
    except InvariantNotUpheld:
        return stage.vip.holders()
