"""Restarts the entire cluster under load, and observes how it boots and which messages survive.

The experiments are a restart in the documented order, a kill of all brokers, and a kill after which one starts alone.
"""

from __future__ import annotations

from contextlib import AbstractContextManager
from dataclasses import dataclass, replace

from pytest_rmqha.probes.brokers.cluster_name import ClusterName, cluster_renamed
from pytest_rmqha.probes.brokers.cold_start import measure_recovery, stop_brokers_in_turn
from pytest_rmqha.probes.brokers.start_alone import PeerWait, SoloStart, start_timed, watch_waiting
from pytest_rmqha.probes.events import seconds_since_heal
from pytest_rmqha.probes.power_cuts.targets import replicated_queues_sync
from pytest_rmqha.probes.queues.parked_messages import TRANSIENT, ParkedMessages, add_parked_messages
from pytest_rmqha.probes.queues.queue_recovery import recovering_queues
from pytest_rmqha.probes.waits import note_held
from pytest_rmqha.testing import (
    Cluster,
    Companion,
    Fault,
    History,
    Node,
    Stage,
    Symptom,
    experiment,
    killed_whole,
    stopped_whole,
)


@dataclass(frozen=True, kw_only=True)
class ClusterRestart:
    """Observations of a cluster restart."""

    history: History
    parked: ParkedMessages
    healthy_after: float  # seconds from the last start until the cluster was healthy


class _KillSteps:
    """The steps around the death of all brokers, which a power cut can cause too."""

    def __init__(self, stage: Stage) -> None:
        self._stage = stage
        self._workload = stage.workload_led_by(stage.cluster.nodes[0])
        self._parked = add_parked_messages(stage, self._workload, transient=TRANSIENT, sudden=True)

    def running(self) -> AbstractContextManager[object]:
        return self._workload.running()

    def during_fault(self) -> None:
        """Do nothing: a stopped cluster has nothing to observe."""

    @property
    def result(self) -> ClusterRestart:
        healthy_after = measure_recovery(self._stage.events)
        return ClusterRestart(history=self._workload.history, parked=self._parked, healthy_after=healthy_after)


@experiment(seconds=21, faults=[killed_whole], symptoms=[Symptom.CLUSTER_FORMATION])
def kill_all_nodes(stage: Stage) -> ClusterRestart:
    """Kill every broker at once under load, and start them again."""
    steps = _KillSteps(stage)
    with steps.running(), stage.chaos.inject(killed_whole(stage.cluster)):
        pass  # the heal starts the brokers again
    return steps.result


# Unless the loaded queues sync before they confirm, a power cut loses what a kill must keep. The parked messages are
# safe in any case, because the disks are synced between their confirms and the cut.
CLUSTER_KILL = Companion(
    experiment=kill_all_nodes,
    steps=lambda stage, _cut: _KillSteps(stage),
    accepts=lambda stage, _cut: replicated_queues_sync(stage),
)


@dataclass(frozen=True, kw_only=True)
class OrderedRestart:
    """Observations of a restart in the documented order."""

    restart: ClusterRestart
    alone: SoloStart | None  # the broker that was stopped last; None if metadata needs a majority
    name: ClusterName


@experiment(seconds=31, faults=[stopped_whole], symptoms=[Symptom.CLUSTER_FORMATION])
def restart_cluster_in_reverse_order(stage: Stage) -> OrderedRestart:
    """Restart in the documented order. If metadata needs a majority, do not wait for the first broker to run."""
    cluster = stage.cluster
    with cluster_renamed(stage) as read_name:
        workload = stage.workload_led_by(cluster.nodes[0])
        parked = add_parked_messages(stage, workload)
        with workload.running(), stop_brokers_in_turn(stage, cluster.nodes) as stopped:
            solo_start = stopped.start_in_reverse(cluster.nodes)
        name = read_name()

    restart = ClusterRestart(history=workload.history, parked=parked, healthy_after=measure_recovery(stage.events))
    return OrderedRestart(restart=restart, alone=solo_start, name=name)


@dataclass(frozen=True, kw_only=True)
class OneAlone:
    """Observations of a broker that was started before its peers after all were killed."""

    history: History
    peer_wait: PeerWait
    healthy_after: float


def _kill_all(cluster: Cluster, first: Node) -> Fault:
    """Kill every broker. One is killed before the others, so it cannot start without them."""

    def inject() -> None:
        first.kill()
        cluster.at_once(Node.kill, cluster.others(first))

    return replace(killed_whole(cluster), title=f"every broker killed, {first} first", inject=inject)


@experiment(seconds=27, faults=[_kill_all, killed_whole], symptoms=[Symptom.CLUSTER_FORMATION])
def kill_all_nodes_and_start_one(stage: Stage) -> OneAlone:
    """Kill every broker, and start the first one alone. The heal starts the others."""
    first, *others = stage.cluster.nodes
    workload = stage.workload_led_by(others[0])

    with workload.running():
        stage.cluster.await_written("quorum.load")
        with recovering_queues(stage):
            with stage.chaos.inject(_kill_all(stage.cluster, first)):
                started_at = start_timed(first)
                wait = watch_waiting(first, started_at, stage.series)
                if wait.waited:
                    note_held(stage, wait.lasted)
            healthy_after = seconds_since_heal(stage.events)
    return OneAlone(history=workload.history, peer_wait=wait, healthy_after=healthy_after)
