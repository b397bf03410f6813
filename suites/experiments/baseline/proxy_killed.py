"""Kill the host of each proxy in turn under load, where no second balancer shares a VIP with it.

The queue is consumed only afterwards. A consumer's session would outlive its proxy on the broker, and hold messages until
its heartbeat expires.
"""

from __future__ import annotations

from dataclasses import dataclass

from experiments.probes.polling import matches_in_time
from pytest_rmqha import dialling
from pytest_rmqha.balancers import Balancer
from pytest_rmqha.errors import NoVerdict
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults import vip as vip_faults
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import Budget, seconds
from pytest_rmqha.workload.history import History
from pytest_rmqha.workload.workload import Workload

SERVED_WITHIN = seconds(15)
WATCH_WITHOUT_PROXY = seconds(5)
"""Used for an only proxy: nothing can take over from it, so a longer wait would show nothing more."""
RESUMED_WITHIN = seconds(30)
CONFIRM_TIMEOUT = 4.0  # seconds; a publisher notices a dead host only by its missing confirms


@dataclass(frozen=True)
class ProxyKill:
    """The effect of the loss of one proxy's host."""

    proxy: str
    address: str
    is_served: bool  # whether the running publisher and every new one received a confirm meanwhile
    within: Budget


@dataclass(frozen=True)
class ProxyKills:
    """Observations of all kills."""

    history: History
    kills: tuple[ProxyKill, ...]


@experiment(seconds=14, under_load=True)
def each_proxy_is_killed(stage: Stage) -> ProxyKills:
    queue = stage.quorum("quorum.entry", home=stage.cluster.nodes[0])
    workload = stage.workload(queue)
    workload.prepare()
    workload.publish(queue, rate=50, window=500, patience=CONFIRM_TIMEOUT)
    workload.await_progress(within=seconds(20), deliveries=False)
    kills = tuple(_kill(stage, workload, proxy) for proxy in stage.entry_proxies)
    workload.consume(queue)
    workload.await_progress(within=RESUMED_WITHIN)
    return ProxyKills(workload.collect(), kills)


def _kill(stage: Stage, workload: Workload, proxy: Balancer) -> ProxyKill:
    address = stage.stack.vip.address if stage.stack.vip else proxy.address
    within = SERVED_WITHIN if len(stage.entry_proxies) > 1 else WATCH_WITHOUT_PROXY
    # Each client starts at the next address, so one of them tries the dead proxy first.
    newcomers = [f"without.{proxy}.{number}" for number in range(len(stage.entry_addresses))]
    streams = (workload.stream_of(workload.queue), *newcomers)

    def count_confirms() -> list[int]:
        progress = workload.progress()
        return [progress.get(stream, (0, 0))[0] for stream in streams]

    def listens() -> bool:
        return dialling.probe(address, stage.services.front.port) == "open"

    with stage.chaos.inject(vip_faults.proxy_killed(proxy, listens)):
        before = count_confirms()
        for stream in newcomers:
            workload.publish(workload.queue, stream=stream, rate=5, window=10, patience=CONFIRM_TIMEOUT)
        with stage.timeline.waiting(f"clients to be served without {proxy}"):
            is_served = matches_in_time(
                count_confirms,
                lambda counts: all(now > then for now, then in zip(counts, before, strict=True)),
                what=f"a confirm for every publisher while {proxy} is down",
                within=within,
            )
    # An outage is the proxy's only if the same clients are served once it is back.
    workload.await_progress(within=RESUMED_WITHIN, deliveries=False, streams=streams)
    stage.stack.steady.wait(within=seconds(60), error=NoVerdict, what=f"a healthy stack after the return of {proxy}")
    return ProxyKill(str(proxy), proxy.address, is_served, within)
