"""Loss of the node that leads the loaded queues through a graceful stop, a host failure or ``stop_app``.

For ``stop_app`` it also hosts unreplicated queues and a queue with an unacknowledged batch (N14 and N15).
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from experiments.probes import unreplicated_queues as unmirrored
from experiments.workloads import unacknowledged_batch
from pytest_rmqha.cluster import Cluster, Node
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.faults.node import app_stopped, host_killed, stopped
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import seconds
from pytest_rmqha.workload.history import History


@dataclass(frozen=True)
class LeaderStopped:
    history: History
    victim: str
    mirrors_in_sync_before: frozenset[str]
    mirror_promoted: str
    quorum_leader_elected: str


@experiment(seconds=18, under_load=True)
def the_leaders_node_is_stopped(stage: Stage) -> LeaderStopped:
    return _fail_leader(stage, stopped, stage.cluster.nodes[-1])


@experiment(seconds=19)
def the_leaders_host_is_gone(stage: Stage) -> LeaderStopped:
    """Kill the host, so that peers, balancers and clients time out instead of being refused."""
    proxies = [proxy.address for proxy in stage.entry_proxies]
    *_, victim = (node for node in stage.cluster.nodes if proxies != [node.address])  # G13 kills an only proxy's host
    return _fail_leader(stage, host_killed, victim)


def _fail_leader(stage: Stage, fault: Callable[[Cluster, Node], Fault], victim: Node) -> LeaderStopped:
    ha, quorum = stage.replicated("ha.load", home=victim), stage.quorum("quorum.load", home=victim)
    in_sync = stage.cluster.replicas(ha).in_sync - {victim.name}
    workload = stage.workload(ha, quorum)

    with workload.running(), stage.chaos.inject(fault(stage.cluster, victim)):
        promoted = stage.cluster.await_leader(ha, other_than=victim, within=seconds(15))
        elected = stage.cluster.await_leader(quorum, other_than=victim, within=seconds(15))
        workload.await_progress(within=seconds(15))
    return LeaderStopped(workload.history, victim.name, in_sync, promoted.name, elected.name)


@dataclass(frozen=True)
class AppStopped:
    """Observations of ``stop_app`` on the leader's node."""

    history: History
    victim: str
    container: str
    runs_inside: str  # the result of rabbit:is_running() while the application was stopped
    mirrors_in_sync_before: frozenset[str]
    mirror_promoted: str
    quorum_leader_elected: str
    redelivered: int
    unmirrored: unmirrored.Unmirrored


@experiment(seconds=13)
def the_leaders_app_is_stopped(stage: Stage) -> AppStopped:
    keeper, *_, victim = stage.cluster.nodes
    cluster = stage.cluster
    ha, quorum = stage.replicated("ha.load", home=victim), stage.quorum("quorum.load", home=victim)
    batch = stage.replicated("ha.batch", home=victim)
    in_sync = cluster.replicas(ha).in_sync - {victim.name}
    workload = stage.workload(ha, quorum)
    workload.prepare()
    parked = unmirrored.park(stage, workload, victim)
    unacknowledged_batch.hold_a_batch(workload, batch, keeper)

    with workload.running():
        with stage.chaos.inject(app_stopped(cluster, victim)):
            promoted = cluster.await_leader(ha, other_than=victim, within=seconds(15))
            elected = cluster.await_leader(quorum, other_than=victim, within=seconds(15))
            redelivered = unacknowledged_batch.count_redelivered(stage, workload, batch)
            away = unmirrored.probe_during_outage(stage, workload, victim)
            container, runs = victim.state(), _query_is_running(victim)
            workload.await_progress(within=seconds(15))
        unacknowledged_batch.release_batch(workload, batch)
        after = unmirrored.probe_after_outage(stage, workload)

    plain = unmirrored.summarise(workload, victim, parked, away, after)
    return AppStopped(
        workload.history, victim.name, container, runs, in_sync, promoted.name, elected.name, redelivered, plain
    )


def _query_is_running(node: Node) -> str:
    """Return "true" or "false". Raise ToolFailed if the Erlang node is unreachable."""
    return node.evaluate("rabbit:is_running().").strip()
