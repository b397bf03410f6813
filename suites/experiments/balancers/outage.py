"""Kill the hosts of all proxies under load, and start one of them again."""

from __future__ import annotations

import math
from dataclasses import dataclass

from experiments.maintenance.rolling_upgrade import await_healthy
from experiments.probes.entry_point import find_holder
from experiments.probes.polling import count_confirms_within, matches_in_time
from experiments.probes.stored_state import await_written
from experiments.workloads.short_heartbeats import shorten_heartbeats
from pytest_rmqha import clock, dialling
from pytest_rmqha.balancers import Balancer
from pytest_rmqha.errors import InvariantNotUpheld
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.combine import together
from pytest_rmqha.faults.vip import proxy_killed
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import await_match, seconds, with_grace
from pytest_rmqha.workload.history import History
from pytest_rmqha.workload.workload import Workload

CONFIRM_TIMEOUT = 4.0  # seconds; a publisher notices a dead host only by its missing confirms


@dataclass(frozen=True)
class Outage:
    """Observations of an outage of the entry point."""

    history: History
    confirmed_while_down: int
    returned: str  # the proxy that was started first
    served_after: float | None  # seconds from its port opening to a confirm; None if brokers had to boot too


@experiment(seconds=28)
def every_proxy_is_killed_and_one_returns(stage: Stage) -> Outage:
    """Start the former standby first, because it must claim the VIP without a peer."""
    proxies, holder = stage.entry_proxies, find_holder(stage)
    first = next((proxy for proxy in proxies if str(proxy) != holder), proxies[0])
    workload = shorten_heartbeats(stage.workload(stage.quorum("quorum.load"), patience=CONFIRM_TIMEOUT))
    if kills_brokers := any(proxy.shares_host for proxy in proxies):
        await_written(stage.cluster, workload.queue)
    kills = (proxy_killed(proxy, lambda proxy=proxy: _listens(stage, proxy)) for proxy in proxies)

    with workload.running():
        with stage.chaos.inject(together(*kills)):
            confirmed = count_confirms_within(workload, 2, after=0.5)
            served_after = None if kills_brokers else _time_return(stage, workload, first)
        await_healthy(stage)
    return Outage(workload.history, confirmed, str(first), served_after)


def _listens(stage: Stage, proxy: Balancer) -> bool:
    address = stage.stack.vip.address if stage.stack.vip else proxy.address
    return dialling.probe(address, stage.services.front.port, 0.5) == "open"


def _time_return(stage: Stage, workload: Workload, proxy: Balancer) -> float:
    """Start the proxy, and return the seconds from the opening of the entry point to the next confirm, or infinity."""
    stream = workload.stream_of(workload.queue)
    before = workload.progress()[stream][0]
    stage.timeline.add("note", str(proxy), "started while every other proxy stays down")
    proxy.start()
    what = f"{proxy} alone to accept connections at the entry point"
    with stage.timeline.waiting(what):
        await_match(
            lambda: _listens(stage, proxy), bool, what=what, within=with_grace(seconds(30)), error=InvariantNotUpheld
        )
    opened_at, what = clock.now(), f"a confirm through {proxy}"
    with stage.timeline.waiting(what):
        is_served = matches_in_time(
            lambda: workload.progress()[stream][0], lambda n: n > before, what=what, within=with_grace(seconds(20))
        )
    if not is_served:
        return math.inf
    served_after = clock.now() - opened_at
    workload.await_progress(within=seconds(30))
    return served_after
