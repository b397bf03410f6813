"""Existing and new channels on a broker whose silent isolation has not been detected yet.

Under ``pause_minority`` a broker checks for a majority before each confirm (``pause_partition_guard`` in
rabbit_node_monitor), because a leader that has dropped its mirrors no longer waits for them. A new channel starts with
an empty peer list cached as healthy, so if its broker sees no peers at the first confirm, the check passes.
"""

from __future__ import annotations

import math
from dataclasses import dataclass

from experiments.partitions.cuts import await_pause, confirm_timeout, detection_budget, pin_a_publisher, recovery_budget
from pytest_rmqha import clock
from pytest_rmqha.cluster import Node
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.network import isolated
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import await_match, seconds
from pytest_rmqha.workload.history import Stream
from pytest_rmqha.workload.workload import Workload

KNOWN, FRESH, FRESH_QUORUM = "known", "fresh", "fresh, quorum"
ENOUGH = 100


@dataclass(frozen=True)
class Channels:
    """One publisher per stream on the isolated leader. Times are seconds after the cut."""

    known: Stream
    fresh: Stream
    fresh_quorum: Stream
    confirmed_before_the_cut: int
    opened_after: float
    paused_after: float


@experiment(seconds=29)
def new_channels_are_opened_on_a_leader_that_is_cut_off_and_does_not_know(stage: Stage) -> Channels:
    keeper, victim, *_ = stage.cluster.nodes
    queues = {
        KNOWN: stage.mirrored("ha.known", home=victim),
        FRESH: stage.mirrored("ha.fresh", home=victim),
        FRESH_QUORUM: stage.quorum("quorum.fresh", home=victim),
    }
    stage.expect_loss(FRESH, reason="the isolated leader confirms them on its own")
    tick_time = stage.cluster.tick_time()
    workload = stage.workload(stage.mirrored("ha.load", home=keeper), patience=confirm_timeout(tick_time))

    with workload.running():
        pin_a_publisher(workload, KNOWN, queues[KNOWN], victim)
        with stage.chaos.inject(isolated(stage.cluster, stage.links, victim, silently=True)):
            cut_at = next(e.at for e in stage.events if e.kind == "fault.injected")
            confirmed = workload.progress()[KNOWN][0]
            for stream in (FRESH, FRESH_QUORUM):
                _start_publisher(workload, stream, queues[stream], victim)
            opened_after = clock.now() - cut_at
            paused_after = await_pause(stage, victim, detection_budget(tick_time))
            if math.isfinite(paused_after):
                workload.await_progress(within=recovery_budget(tick_time))
        for stream in queues:
            workload.stop(stream=stream, within=5)
        for stream, queue in queues.items():
            workload.consume(queue, role=f"c.{stream}")
    streams = {stream.name: stream for stream in workload.history.streams}
    return Channels(streams[KNOWN], streams[FRESH], streams[FRESH_QUORUM], confirmed, opened_after, paused_after)


def _start_publisher(workload: Workload, stream: str, queue: str, node: Node) -> None:
    workload.publish(queue, stream=stream, host=node.address, rate=50, window=5000, reconnect=False)
    await_match(
        lambda: workload.status()["streams"].get(stream, {}).get("attempted", 0),
        lambda n: n > 0,
        what=f"the first message of {stream}",
        within=seconds(5),
    )
