"""Freeze the leader's node until its peers give it up, as a suspended virtual machine would, and resume it.

On Mnesia, the resumed broker may continue as a separate cluster whatever the partition handling strategy
(docs/known-behaviour.md). It is then restarted, which is the documented remedy. Mirrored queues can have two leaders
meanwhile, so only a quorum queue is loaded.
"""

from __future__ import annotations

import dataclasses
import math
from dataclasses import dataclass

from experiments.partitions.cuts import detection_budget, recovery_budget
from experiments.probes.polling import matches_in_time
from experiments.probes.stored_state import await_written
from experiments.workloads.short_heartbeats import shorten_heartbeats
from pytest_rmqha import clock
from pytest_rmqha.cluster import Cluster, Node
from pytest_rmqha.errors import HarnessError
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.faults.node import all_nodes_joined, frozen, killed
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import Budget, seconds, with_grace
from pytest_rmqha.workload.history import History

WATCH_ON_MNESIA = seconds(8)


@dataclass(frozen=True)
class LongFreeze:
    """Observations of a freeze beyond the tick time."""

    history: History
    victim: str
    tick_time: float
    was_restarted: bool
    rejoined_after: float  # seconds from the resumption, or from the restart; infinity if it did not rejoin


@experiment(seconds=35)
def the_leaders_node_is_frozen_beyond_the_tick_time(stage: Stage) -> LongFreeze:
    stage.judges_classic_queues = not stage.line.has_mirrors
    cluster, victim = stage.cluster, stage.cluster.nodes[-1]
    tick_time, can_split = cluster.tick_time(), stage.line.has_partition_strategies
    workload = shorten_heartbeats(stage.workload(stage.quorum("quorum.load", home=victim)))
    await_written(cluster, workload.queue)

    with workload.running():
        with stage.chaos.inject(_freeze_until_given_up(cluster, victim, tick_time)):
            cluster.await_leader(workload.queue, other_than=victim, within=seconds(15))
            workload.await_progress(within=recovery_budget(tick_time))
        after = _time_rejoin(stage, clock.now(), WATCH_ON_MNESIA if can_split else with_grace(seconds(60)))
        if was_restarted := can_split and math.isinf(after):
            stage.timeline.add("note", str(victim), f"not rejoined {WATCH_ON_MNESIA} after the freeze; it is restarted")
            with stage.chaos.inject(killed(cluster, victim)):
                restarted_at = clock.now()
            after = _time_rejoin(stage, restarted_at, seconds(30))
    return LongFreeze(workload.history, str(victim), tick_time, was_restarted, after)


def _freeze_until_given_up(cluster: Cluster, node: Node, tick_time: float) -> Fault:
    """Return a freeze that is in effect once every peer reports the node down, and gone as soon as the node runs."""
    freeze = frozen(cluster, node)
    return dataclasses.replace(
        freeze,
        title=f"{node} frozen beyond the tick time of {tick_time:g} s",
        in_effect=lambda: freeze.in_effect() and all(node.name not in n.running_peers() for n in cluster.others(node)),
        is_gone=freeze.undone,
        within=detection_budget(tick_time),
    )


def _time_rejoin(stage: Stage, since: float, within: Budget) -> float:
    """Return the seconds until the cluster is whole, or infinity.

    A resumed node still believes in its peers, but they have given it up, so a single poll of all nodes cannot be stale.
    """
    what = "all brokers to see each other without a partition"
    with stage.timeline.waiting(what):
        is_whole = matches_in_time(
            lambda: all_nodes_joined(stage.cluster) and stage.cluster.is_without_partitions_and_alarms(),
            bool,
            what=what,
            within=within,
            every=0.5,
            ignore=(HarnessError,),
        )
    return clock.now() - since if is_whole else math.inf
