"""Freeze the leader's node for half of ``net_ticktime``, as a paused virtual machine would, and resume it."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from pytest_rmqha import clock
from pytest_rmqha.cluster import Cluster
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.node import frozen
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import await_match, seconds
from pytest_rmqha.workload.history import History

EARLIEST = 0.75  # a silent peer is detected after 0.75 to 1.25 times the tick time


@dataclass(frozen=True)
class LeaderFrozen:
    """Observations of a short freeze. Leaders are node names by queue."""

    history: History
    tick_time: float
    victim: str
    frozen_for: float  # seconds from the freeze request until the node had resumed
    stalled_for: Mapping[str, float]  # queue -> longest gap in confirms that overlaps the freeze
    leaders_before: Mapping[str, str | None]
    leaders_after: Mapping[str, str | None]
    partitions: Mapping[str, tuple[str, ...]]  # node -> the partitions that it reported afterwards
    marked_down: tuple[str, ...]  # HAProxy servers marked DOWN since the freeze


@experiment(seconds=6)
def the_leaders_node_is_frozen_for_half_the_tick_time(stage: Stage) -> LeaderFrozen:
    _, victim, *_ = stage.cluster.nodes
    queues = (stage.replicated("ha.load", home=victim), stage.quorum("quorum.load", home=victim))
    workload = stage.workload(*queues)
    before = {queue: stage.cluster.replicas(queue).leader for queue in queues}
    tick_time = victim.tick_time()

    with workload.running():
        with stage.chaos.inject(frozen(stage.cluster, victim)), stage.timeline.waiting("half the tick time to pass"):
            resume_at = _injected_at(stage) + tick_time / 2
            await_match(
                clock.now,
                lambda at: at >= resume_at,
                what="half the tick time to pass",
                within=seconds(tick_time / 2 + 30),
                every=0.05,
            )
        workload.await_progress(within=seconds(15))
        after = {queue: stage.cluster.replicas(queue).leader for queue in queues}
        partitions = _partitions(stage.cluster)

    frozen_at, resumed_at = _injected_at(stage), _resumed_at(stage)
    history = workload.history
    gaps = [gap for gap in history.gaps if gap.kind == "publish" and gap.start < resumed_at and gap.end > frozen_at]
    stalls = {q: max((gap.seconds for gap in gaps if gap.role == workload.stream_of(q)), default=0.0) for q in queues}
    changes = (e for e in stage.events if e.kind == "backend" and e.at > frozen_at)
    down = tuple(sorted({e.subject for e in changes if e.data.get("state") == "DOWN"}))
    frozen_for = resumed_at - frozen_at
    return LeaderFrozen(history, tick_time, victim.name, frozen_for, stalls, before, after, partitions, down)


def _injected_at(stage: Stage) -> float:
    return next(e.at for e in stage.events if e.kind == "fault.injected")


def _resumed_at(stage: Stage) -> float:
    return next(e.at + float(str(e.data["took"])) for e in stage.events if e.kind == "fault.healed")


def _partitions(cluster: Cluster) -> dict[str, tuple[str, ...]]:
    return {
        str(node): tuple(sorted({str(p) for seen in node.view().values() for p in seen.get("partitions") or ()}))
        for node in cluster.nodes
    }
