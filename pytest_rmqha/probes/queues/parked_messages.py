"""Parks messages before a restart of the cluster, and counts those that survive it.

A *parked* queue has no consumer, and holds a known number of messages.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.findings.verdict import Verdict
from pytest_rmqha.probes.queues.queue_recovery import recovering_queues
from pytest_rmqha.scenarios.checks import Diagnoser, check, skip_diagnosis
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.workload.workload import Workload

# The numbers of messages that wait in a queue.
PERSISTENT = 100
TRANSIENT = 40


@dataclass
class ParkedMessages:
    """The numbers of messages in each parked queue after the restart."""

    expected: dict[str, int]
    left: dict[str, int] = field(default_factory=dict)


def add_parked_messages(
    stage: Stage, workload: Workload, *, transient: int = 0, sudden: bool = False
) -> ParkedMessages:
    """Park persistent messages in a replicated and an unreplicated queue, while the standard workload runs.

    Each queue also gets ``transient`` messages, which only a quorum queue keeps. Set ``sudden`` if the fault leaves
    the brokers no time to write. After the restart, the workload waits for every queue and counts the messages.
    """
    first = stage.cluster.nodes[0]
    replicated = stage.replicated("parked.ha", home=first)
    plain = stage.cluster.declare("parked.plain", home=first)
    queues = (replicated, plain)
    parked = ParkedMessages(expected={replicated: PERSISTENT, plain: PERSISTENT})
    if not stage.series.has_mirrors:
        parked.expected[replicated] += transient

    @contextmanager
    def park() -> Iterator[None]:
        workload.prepare()
        workload.require_messages_at_risk()
        _fill(stage, workload, queues, transient)
        if sudden:
            quorum_queues = ["quorum.load"] if stage.series.has_mirrors else ["quorum.load", replicated]
            stage.cluster.await_all_written(quorum_queues)
        yield
        workload.leave_out(lambda stream: stream.startswith("transient."))

    @contextmanager
    def count_after_restart() -> Iterator[None]:
        with recovering_queues(stage):
            yield
        parked.left = {queue: stage.cluster.settled_messages(queue, first) for queue in queues}
        for queue in queues:
            workload.consume(queue)

    workload.surroundings.append(park)
    workload.additions.insert(0, count_after_restart)  # it ends last, so a backlog drains during the wait for a queue
    return parked


def _fill(stage: Stage, workload: Workload, queues: tuple[str, ...], transient: int) -> None:
    if transient:
        stage.expect_loss("transient.*", reason="they are not written to disk")
    for queue in queues:
        workload.publish_some(queue, PERSISTENT, stream=f"parked.{queue}")
        if transient:
            workload.publish_some(queue, transient, stream=f"transient.{queue}", persistent=False)
    for queue in queues:
        stage.cluster.await_messages(queue, PERSISTENT + transient)


def check_messages_kept(
    parked: ParkedMessages, diagnose: Diagnoser = skip_diagnosis, name: str = "persistent_messages_are_left"
) -> Verdict:
    """Check that each parked queue has exactly the expected number of messages."""
    counts = [f"{parked.left.get(queue) or 0} of {expected}" for queue, expected in parked.expected.items()]
    reason = f"messages left in each test queue after the restart: {', '.join(counts)}"
    return check(name, parked.left == parked.expected, reason, diagnose(Symptom.CLUSTER_FORMATION))
