"""Kill the leader's node with messages in every state: just confirmed, unacknowledged, acknowledged and purged.

Messages that must not reappear are published without confirms, ahead of confirmed ones in the same queue. Any that
another replica restored would therefore be delivered first. The node also hosts unreplicated queues. N4, N7, N15, S13
and S14 share this experiment.
"""

from __future__ import annotations

import dataclasses
from dataclasses import dataclass

from experiments.mirroring import policies as misnamed
from experiments.node_failure import single_active_consumer as next_in_line
from experiments.probes import unreplicated_queues as unmirrored
from experiments.probes.unreplicated_queues import publish_unconfirmed
from experiments.workloads import unacknowledged_batch
from pytest_rmqha import clock
from pytest_rmqha.cluster import Cluster, Node
from pytest_rmqha.errors import InvariantNotUpheld
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.faults.node import killed
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import await_match, seconds
from pytest_rmqha.workload.history import History, Stream
from pytest_rmqha.workload.workload import Workload

HALVED, PURGED = "ha.halved", "ha.purged"
HALF, TO_PURGE, AFTER = 100, 200, 20
SETTLED_STREAMS = ("halved.acked", "purged.before")
ONE = ("ha.one", "quorum.one")
BATCHES = ("ha.batch", "quorum.batch")


@dataclass(frozen=True)
class Settled:
    """The outcome for messages that were acknowledged or purged before the kill."""

    acked: int
    kept_delivered_while_away: int
    after_purge_delivered_while_away: int
    came_back: dict[str, int]  # stream -> deliveries


def settle(stage: Stage, workload: Workload, home: Node) -> int:
    """Fill two replicated queues, acknowledge half of one and purge the other. Return the number acknowledged."""
    cluster = stage.cluster
    for queue in (HALVED, PURGED):
        stage.replicated(queue, home=home)
    publish_unconfirmed(workload, HALVED, HALF, stream="halved.acked")
    publish_unconfirmed(workload, PURGED, TO_PURGE, stream="purged.before")
    cluster.await_messages(HALVED, HALF)
    workload.publish_some(HALVED, HALF, stream="halved.kept")
    cluster.await_messages(PURGED, TO_PURGE)

    acked = workload.get(HALVED, limit=HALF)
    cluster.any_answering().api.ask("DELETE", f"queues/{cluster.vhost}/{PURGED}/contents", timeout=15)
    cluster.await_messages(HALVED, HALF)
    cluster.await_messages(PURGED, 0)
    return acked


def consume_during_outage(workload: Workload) -> tuple[int, int]:
    """Return how many of the remaining half, and of the messages sent after the purge, the new leaders deliver."""
    for queue in (HALVED, PURGED):
        workload.consume(queue)
    workload.publish_some(PURGED, AFTER, stream="purged.after")

    def ask() -> tuple[int, int]:
        progress = workload.progress()
        return progress["halved.kept"][1], progress["purged.after"][1]

    return await_match(
        ask,
        lambda seen: seen == (HALF, AFTER),
        what="the new leaders to deliver the remaining messages and those published after the purge",
        within=seconds(20),
        error=InvariantNotUpheld,
    )


def summarise_settled(workload: Workload, acked: int, while_away: tuple[int, int]) -> Settled:
    """Summarise the finished load, and remove the acknowledged and purged streams from its history."""
    came_back = {s.name: s.delivered.count() for s in workload.history.streams if s.name in SETTLED_STREAMS}
    workload.leave_out(lambda stream: stream in SETTLED_STREAMS)
    return Settled(acked, *while_away, came_back)


@dataclass(frozen=True)
class UnsettledMessages:
    """Observations of messages in each state across the kill."""

    history: History
    victim: str
    killed_after: float  # seconds from the last single confirm until the node was down
    one_delivered: dict[str, int]  # queue -> deliveries by the surviving nodes
    redelivered: int  # messages of the batch, to a consumer that stayed connected
    delivery_counts: dict[int, int]  # x-delivery-count -> messages of the quorum queue's batch
    batches: dict[str, Stream]
    unmirrored: unmirrored.Unmirrored
    misnamed: misnamed.PolicyMismatch | None  # None if the release series has no mirroring
    settled: Settled
    leaders: dict[str, str]
    next_in_line: next_in_line.ConsumerTakeover


@experiment(seconds=28)
def the_leaders_node_is_killed_under_unsettled_messages(stage: Stage) -> UnsettledMessages:
    keeper, victim, *_ = stage.cluster.nodes
    cluster = stage.cluster
    ha, quorum = stage.replicated("ha.load", home=victim), stage.quorum("quorum.load", home=victim)
    for queue in ("ha.one", "ha.batch"):
        stage.replicated(queue, home=victim)
    for queue in ("quorum.one", "quorum.batch"):
        stage.quorum(queue, home=victim)
    pair = misnamed.declare(stage, victim) if stage.line.has_mirrors else None
    workload = stage.workload(ha, quorum)
    workload.prepare()
    parked = unmirrored.park(stage, workload, victim)
    acked = settle(stage, workload, victim)
    unacknowledged_batch.hold_a_batch(workload, "ha.batch", keeper)
    unacknowledged_batch.hold_a_batch(workload, "quorum.batch", victim, reconnect=False)
    delivered_before = next_in_line.start_consumers(stage, workload, victim, keeper)
    timeout = keeper.gives_up_consumers_after()

    dead_at: list[float] = []
    with workload.running():
        with stage.chaos.inject(_kill_after_confirm(cluster, victim, workload, dead_at)):
            leaders = {
                q: cluster.await_leader(q, other_than=victim, within=seconds(15)).name
                for q in (ha, quorum, *ONE, *BATCHES)
            }
            one = _consume_single_messages(workload)
            taken_over = next_in_line.await_takeover(workload, delivered_before, dead_at[0], timeout)
            counts = unacknowledged_batch.delivery_counts(cluster, "quorum.batch", keeper, timeout)
            kept = consume_during_outage(workload)
            redelivered = unacknowledged_batch.count_redelivered(stage, workload, "ha.batch")
            away = unmirrored.probe_during_outage(stage, workload, victim)
            if pair is not None:
                pair = misnamed.probe_during_outage(pair, stage, workload, victim)
            workload.await_progress(within=seconds(15))
        for queue in BATCHES:
            unacknowledged_batch.release_batch(workload, queue)
        after = unmirrored.probe_after_outage(stage, workload)

    plain = unmirrored.summarise(workload, victim, parked, away, after)
    settled = summarise_settled(workload, acked, kept)
    history = workload.history.without_waits_of("in-line.first", "in-line.next")
    return UnsettledMessages(
        history,
        victim.name,
        dead_at[0] - _last_single_confirm(stage),
        one,
        redelivered,
        counts,
        {s.queue: s for s in history.streams if s.queue in BATCHES},
        plain,
        pair,
        settled,
        leaders,
        taken_over,
    )


def _kill_after_confirm(cluster: Cluster, victim: Node, workload: Workload, dead_at: list[float]) -> Fault:
    """Publish one message to each of two queues, and kill the node as soon as both are confirmed."""

    def inject() -> None:
        for queue in ONE:
            workload.publish(queue, stream=f"one.{queue}", limit=1)
        await_match(
            lambda: [workload.progress().get(f"one.{queue}", (0, 0))[0] for queue in ONE],
            lambda confirmed: confirmed == [1] * len(ONE),
            what="one confirm from each queue",
            within=seconds(10),
            every=0.005,
        )
        victim.kill()
        dead_at.append(clock.now())

    fault = killed(cluster, victim)
    return dataclasses.replace(fault, title=f"{fault.title} right after a confirm", inject=inject)


def _consume_single_messages(workload: Workload) -> dict[str, int]:
    for queue in ONE:
        workload.consume(queue)
    return await_match(
        lambda: {queue: workload.progress()[f"one.{queue}"][1] for queue in ONE},
        lambda delivered: all(delivered.values()),
        what="a surviving node to deliver the confirmed message of each queue",
        within=seconds(20),
        error=InvariantNotUpheld,
    )


def _last_single_confirm(stage: Stage) -> float:
    streams = {f"one.{queue}" for queue in ONE}
    return max(e.at for e in stage.events if e.kind == "client" and e.text == "first_confirm" and e.subject in streams)
