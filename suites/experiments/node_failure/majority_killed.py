"""Kill a majority of the brokers under load, sparing the queue's leader, and start them again."""

from __future__ import annotations

from dataclasses import dataclass

from experiments.partitions.cuts import paused_brokers, pin_a_publisher, pinned_counts, served_again_after
from experiments.probes.polling import count_confirms_within
from experiments.probes.stored_state import await_written
from pytest_rmqha import clock
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.cluster import killed_at_once
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import seconds
from pytest_rmqha.workload.history import History

BACKLOG, MESSAGES = "quorum.backlog", 500


@dataclass(frozen=True)
class MajorityKilled:
    """Observations of a cluster without a majority."""

    history: History
    survivor: str
    is_paused: bool  # whether the survivor closed its listeners, as under pause_minority
    attempted: int  # by a publisher on the survivor, meanwhile
    confirmed: int  # for all publishers, meanwhile
    served_after: float  # seconds from the start of the killed brokers


@experiment(seconds=35)
def a_majority_of_the_brokers_is_killed(stage: Stage) -> MajorityKilled:
    """Load only quorum queues: a mirrored queue needs no majority, and can stay stopped after its last broker paused."""
    stage.judges_classic_queues = not stage.line.has_mirrors
    cluster, survivor = stage.cluster, stage.cluster.nodes[0]
    victims = cluster.nodes[(len(cluster.nodes) - 1) // 2 :]
    workload = stage.workload(stage.quorum("quorum.load", home=survivor))
    stage.quorum(BACKLOG, home=victims[0])
    workload.prepare()
    workload.publish_some(BACKLOG, MESSAGES, stream=BACKLOG)
    for queue in (workload.queue, BACKLOG):
        await_written(cluster, queue)

    with workload.running(progress_within=seconds(60)):
        pin_a_publisher(workload, "pinned", workload.queue, survivor)
        with stage.chaos.inject(killed_at_once(cluster, victims)):
            before, _ = pinned_counts(workload)
            confirmed = count_confirms_within(workload, 3, after=1)
            attempted = pinned_counts(workload)[0] - before
            is_paused = str(survivor) in paused_brokers(stage)
            started_at = clock.now()
        workload.await_progress(within=seconds(60))
        cluster.settled_messages(BACKLOG, survivor)
        workload.consume(BACKLOG)
        workload.stop(stream="pinned", within=2)
    history = workload.history.without_waits_of("pinned")
    served_after = served_again_after(history, started_at)
    return MajorityKilled(history, str(survivor), is_paused, attempted, confirmed, served_after)
