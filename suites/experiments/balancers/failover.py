"""Steps and probes for faults on the balancer that holds the VIP."""

import math
from collections.abc import Callable

from experiments.waits import await_stable, count_confirms
from pytest_rmqha.balancers import Balancer
from pytest_rmqha.errors import InvariantNotUpheld
from pytest_rmqha.expectations.problems import Symptom, blaming
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.lease import Stage
from pytest_rmqha.vip import Vip
from pytest_rmqha.waiting import seconds
from pytest_rmqha.workload.workload import Workload

TAKEN_WITHIN = seconds(15)


def run_failover(stage: Stage, workload: Workload, make_fault: Callable[[Balancer, Vip], Fault]) -> Balancer:
    """Keep a fault on the VIP's holder until its peer has taken over and serves the workload. Return the old holder."""
    holder = stage.vip.holder()
    successor = stage.vip.other(holder)
    with workload.running():
        with stage.chaos.inject(make_fault(holder, stage.vip)):
            if await_takeover(stage, successor):
                with blaming([Symptom.CONNECTIONS_SERVED], [successor.service]):
                    workload.await_progress(within=seconds(15))
        workload.await_progress(within=seconds(15))
    return holder


def takeover_time(stage: Stage, balancer: Balancer, since: float) -> float:
    """Return when the balancer was first seen holding the VIP after ``since``, or infinity."""
    own = (e for e in stage.events if e.kind == "vip" and e.data.get("member") == str(balancer) and e.data.get("held"))
    return min((e.at for e in own if e.at > since), default=math.inf)


def await_takeover(stage: Stage, successor: Balancer) -> bool:
    """Wait until ``successor`` alone holds the VIP. Return False on a timeout."""
    with stage.timeline.waiting("the VIP to be taken over"):
        try:
            stage.vip.await_holder(successor, within=TAKEN_WITHIN)
        except InvariantNotUpheld:
            return False
    return True


def watch_holders_during_outage(stage: Stage, workload: Workload, duration: float) -> set[str]:
    """Wait until no confirm has arrived for ``duration`` seconds. Return the VIP holders seen meanwhile."""
    holders: set[str] = set()

    def ask() -> int:
        holders.update(map(str, stage.vip.holders()))
        return count_confirms(workload)

    await_stable(ask, duration, what=f"{duration:g} s without a confirm", within=seconds(3 * duration), every=0.5)
    return holders
