"""Reload HAProxy under load. Its old worker keeps the established sessions, and a new worker accepts new ones."""

from __future__ import annotations

from dataclasses import dataclass

from experiments.probes.entry_point import count_vip_moves, find_holder, find_serving_balancers
from experiments.probes.polling import watch_for
from pytest_rmqha import clock
from pytest_rmqha.errors import NoVerdict
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.combine import together
from pytest_rmqha.faults.vip import haproxy_reloaded
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import seconds
from pytest_rmqha.workload.history import History

WATCH = 5.0
"""Seconds, enough for keepalived's check to fail twice. A longer ``hard-stop-after`` ends the sessions unobserved."""


@dataclass(frozen=True)
class Reload:
    """Observations of a reload."""

    history: History
    reloaded_at: float
    holders: tuple[str, str]  # of the VIP, at the start and at the end; empty without a VIP
    vip_moves: int


@experiment(seconds=9)
def haproxy_is_reloaded(stage: Stage) -> Reload:
    holder = find_holder(stage)
    workload = stage.workload(stage.quorum("quorum.load"))

    with workload.running():
        reload = together(*map(haproxy_reloaded, find_serving_balancers(stage)))
        reloaded_at = clock.now()
        with stage.chaos.inject(reload), stage.timeline.waiting("the effects of the reload"):
            watch_for(WATCH, "the effects of the reload")
            if not reload.in_effect():  # from 3.1 on, a worker is forked before it reads the configuration
                raise NoVerdict("the new HAProxy worker has exited, so the reload failed; see the balancer's log")
            workload.await_progress(within=seconds(15))
    return Reload(workload.history, reloaded_at, (holder, find_holder(stage)), count_vip_moves(stage))
