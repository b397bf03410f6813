"""The workload for a fault of the VIP's holder."""

from __future__ import annotations

from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.probes.waits import await_stable, count_confirms
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.workload.workload import Workload


def build_vip_workload(stage: Stage) -> Workload:
    """Return the standard workload, with its two queues led by different brokers and with short heartbeats."""
    return stage.workload_led_by(*stage.cluster.nodes[:2]).shorten_heartbeats()


def watch_holders_during_outage(stage: Stage, workload: Workload, duration: float) -> set[str]:
    """Wait until no confirm has arrived for ``duration`` seconds. Return the VIP holders seen meanwhile."""
    holders: set[str] = set()

    def ask() -> int:
        holders.update(map(str, stage.vip.holders()))
        return count_confirms(workload)

    await_stable(ask, duration, what=f"{duration:g} s without a confirm", within=seconds(3 * duration), every=0.5)
    return holders
