"""A disk alarm on one broker, during which the queue leader on another broker is killed and started again."""

from __future__ import annotations

from dataclasses import dataclass

from experiments.partitions.cuts import served_again_after
from experiments.probes.polling import poll_until
from experiments.probes.stored_state import await_written
from pytest_rmqha import clock
from pytest_rmqha.errors import NoVerdict
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.node import killed
from pytest_rmqha.faults.resource import disk_alarm
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import await_match, seconds
from pytest_rmqha.workload.history import History
from pytest_rmqha.workload.workload import Workload


@dataclass(frozen=True)
class DiskAlarm:
    """Observations of a disk alarm."""

    history: History
    alarmed: str
    killed: str
    unblocked_before: tuple[str, ...]  # the brokers that did not block a new publisher before the kill
    unblocked_after: tuple[str, ...]  # the same, once the killed broker had rejoined
    served_after: float  # seconds from the end of the alarm


@experiment(seconds=28)
def the_leader_is_killed_during_a_disk_alarm(stage: Stage) -> DiskAlarm:
    """Load only a quorum queue: a mirror does not synchronise during an alarm."""
    cluster, (*_, leader, alarmed) = stage.cluster, stage.cluster.nodes
    workload = stage.workload(stage.quorum("quorum.load", home=leader))
    await_written(cluster, workload.queue)

    with workload.running():
        with stage.chaos.inject(disk_alarm(cluster, alarmed)):
            before = _find_unblocked(stage, workload, "before")
            with stage.chaos.inject(killed(cluster, leader)):
                cluster.await_leader(workload.queue, other_than=leader, within=seconds(15))
            after = _find_unblocked(stage, workload, "after")
            cleared_at = clock.now()
        workload.await_progress(within=seconds(30), streams=list(workload.progress()))
    history = workload.history
    return DiskAlarm(history, str(alarmed), str(leader), before, after, served_again_after(history, cleared_at))


def _find_unblocked(stage: Stage, workload: Workload, name: str) -> tuple[str, ...]:
    """Connect a new publisher directly to each broker, and return the brokers that do not send ``connection.blocked``."""
    brokers = {f"{name}.{node}": node for node in stage.cluster.nodes}
    for stream, node in brokers.items():
        workload.publish(workload.queue, stream=stream, host=node.address, rate=20, window=100)

    def list_idle() -> list[str]:
        streams = workload.status()["streams"]
        return [stream for stream in brokers if not streams[stream]["attempted"]]

    def list_unblocked() -> tuple[str, ...]:
        blocked = {event.subject for event in stage.events if event.kind == "client" and event.text == "blocked"}
        return tuple(str(node) for stream, node in brokers.items() if stream not in blocked)

    what = "every broker to block a new publisher"
    with stage.timeline.waiting(what):
        # A broker blocks only connections that publish.
        await_match(list_idle, lambda idle: not idle, what="a first publish", within=seconds(20), error=NoVerdict)
        return poll_until(list_unblocked, lambda found: not found, what=what, within=seconds(10))
