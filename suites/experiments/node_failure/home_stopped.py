"""Graceful stop of a broker that hosts unreplicated queues (N15)."""

from __future__ import annotations

from dataclasses import dataclass

from experiments.probes import unreplicated_queues as unmirrored
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.node import stopped
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import seconds
from pytest_rmqha.workload.history import History


@dataclass(frozen=True)
class HomeStopped:
    history: History
    unmirrored: unmirrored.Unmirrored


@experiment(seconds=18)
def the_home_of_queues_without_copies_is_stopped(stage: Stage) -> HomeStopped:
    keeper, *_, home = stage.cluster.nodes
    workload = stage.workload(stage.quorum("quorum.load", home=keeper))
    workload.prepare()
    parked = unmirrored.park(stage, workload, home)
    with workload.running():
        with stage.chaos.inject(stopped(stage.cluster, home)):
            away = unmirrored.probe_during_outage(stage, workload, home)
            workload.await_progress(within=seconds(15))
        after = unmirrored.probe_after_outage(stage, workload)
    plain = unmirrored.summarise(workload, home, parked, away, after)
    return HomeStopped(workload.history, plain)
