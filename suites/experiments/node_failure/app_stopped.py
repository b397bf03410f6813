"""Run ``stop_app`` on the leader's node, which also hosts unreplicated queues and an unacknowledged batch (N14, N15)."""

from __future__ import annotations

from dataclasses import dataclass

from experiments.node_failure import unacknowledged_batch
from experiments.node_failure.failover import Failover, await_failover
from experiments.probes.unreplicated_queues import UnreplicatedQueues
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.node import app_stopped
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import seconds
from pytest_rmqha.workload.history import History


@dataclass(frozen=True)
class AppStopped:
    history: History
    failover: Failover
    state: str  # of the broker's service, while the application was stopped
    is_running: str  # the result of rabbit:is_running() meanwhile
    redelivered: int
    unreplicated: UnreplicatedQueues


@experiment(seconds=13)
def the_leaders_app_is_stopped(stage: Stage) -> AppStopped:
    cluster = stage.cluster
    keeper, *_, victim = cluster.nodes
    workload = stage.workload_led_by(victim)
    batch = stage.replicated("ha.batch", home=victim)
    in_sync = cluster.replicas("ha.load").in_sync
    workload.prepare()
    unreplicated = UnreplicatedQueues(stage, workload, victim)
    unreplicated.fill()
    unacknowledged_batch.hold_a_batch(workload, batch, keeper)

    with workload.running():
        with stage.chaos.inject(app_stopped(cluster, victim)):
            failover = await_failover(cluster, victim, in_sync)
            redelivered = unacknowledged_batch.count_redelivered(stage, workload, batch)
            unreplicated.probe_during_outage()
            state, is_running = victim.state(), victim.evaluate("rabbit:is_running().").strip()
            workload.await_progress(within=seconds(15))
        unacknowledged_batch.release_batch(workload, batch)
        unreplicated.probe_after_outage()

    unreplicated.count_deliveries()
    return AppStopped(
        history=workload.history,
        failover=failover,
        state=state,
        is_running=is_running,
        redelivered=redelivered,
        unreplicated=unreplicated,
    )
