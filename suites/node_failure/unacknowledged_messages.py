"""Fails the leader's node with messages in every state: just confirmed, unacknowledged, acknowledged and purged.

Messages that must not reappear are published without confirms, ahead of confirmed ones in the same queue. Any that
another replica restored would therefore be delivered first. The node also hosts unreplicated queues.

The ``victim`` is the node that fails and the ``keeper`` is one that stays up. The scenarios N4, N7,
N15, N18, S13 and S14 (docs/scenarios.md) share the kill, and N14 and N15 share ``stop_app``.
"""

from __future__ import annotations

import dataclasses
from dataclasses import dataclass

from pytest_rmqha.probes.queues.held_batches import (
    count_redelivered,
    hold_a_batch,
    read_delivery_counts,
    release_batch,
)
from pytest_rmqha.probes.queues.single_active_consumer import (
    start_single_active_consumers,
    time_takeover,
)
from pytest_rmqha.probes.queues.unreplicated_queues import MisnamedQueue, UnreplicatedQueues, publish_unconfirmed
from pytest_rmqha.probes.waits import count_delivered, read_counter
from pytest_rmqha.testing import (
    ClientEventKind,
    Cluster,
    Fault,
    History,
    InvariantNotUpheld,
    Node,
    Stage,
    Stream,
    Workload,
    app_stopped,
    await_match,
    clock,
    experiment,
    killed,
    list_client_events,
    seconds,
)

HALF_ACKED_QUEUE = "ha.halved"  # a queue of which the first half is acknowledged before the kill
HALF = 100  # the messages in each half

PURGED_QUEUE = "ha.purged"  # a queue that is purged before the kill
TO_PURGE = 200
SENT_AFTER_PURGE = 20  # the messages that it gets after the kill

SETTLED_STREAMS = ("halved.acked", "purged.before")  # the messages that must not reappear

SINGLE_MESSAGE_QUEUES = ("ha.one", "quorum.one")  # queues that confirm a single message just before the kill

BATCH_QUEUES = ("ha.batch", "quorum.batch")  # queues whose consumer holds a batch without acknowledging it


@dataclass(frozen=True)
class UnsettledMessages:
    """Observations of messages in each state across the kill."""

    history: History
    victim: str
    leaders: dict[str, str]  # queue -> its new leader
    # The messages that were confirmed just before the kill
    killed_after: float  # seconds from the last confirm until the node was down
    single_deliveries: dict[str, int]  # queue -> deliveries by the surviving nodes
    # The unacknowledged batches
    redelivered: int  # to a consumer that stayed connected
    delivery_counts: dict[int, int]  # x-delivery-count -> messages of the quorum queue's batch
    batches: dict[str, Stream]
    # The acknowledged and the purged messages
    acked: int
    remaining_delivered: tuple[int, ...]  # of the unacknowledged half, and of those published after the purge
    came_back: dict[str, int]  # stream -> deliveries
    # The single active consumer
    delivered_to_active: int
    taken_over_after: float  # seconds from the kill until the waiting consumer had received every message
    consumer_timeout: float  # the delay that the configuration allows
    # Queues without replicas
    unreplicated: UnreplicatedQueues
    misnamed: MisnamedQueue | None  # None if the release series has no mirroring


@dataclass
class KillRecord:
    """The time of a kill, which the fault records when it is injected."""

    down_at: float = dataclasses.field(init=False)


def _kill_after_confirm(cluster: Cluster, victim: Node, workload: Workload, kill: KillRecord) -> Fault:
    """Publish one message to each of two queues, and kill the node as soon as both are confirmed.

    The time at which the node was down is recorded in ``kill``.
    """

    def inject() -> None:
        for queue in SINGLE_MESSAGE_QUEUES:
            workload.publish(queue, stream=f"one.{queue}", limit=1)
        await_match(
            lambda: [read_counter(workload, f"one.{queue}", "confirmed") for queue in SINGLE_MESSAGE_QUEUES],
            lambda confirmed: all(count == 1 for count in confirmed),
            what="one confirm from each queue",
            within=seconds(10),
            every=0.005,
        )
        victim.kill()
        kill.down_at = clock.now()

    fault = killed(cluster, victim)
    return dataclasses.replace(fault, title=f"{fault.title} right after a confirm", inject=inject)


@experiment(seconds=28, faults=[_kill_after_confirm, killed])
def kill_leader_with_unsettled_messages(stage: Stage) -> UnsettledMessages:
    """Bring messages into each state, kill their queues' leader, and observe what the new leaders deliver."""
    cluster = stage.cluster
    keeper, victim, *_ = cluster.nodes
    workload = stage.workload_led_by(victim)
    _declare_queues(stage, victim)
    misnamed = MisnamedQueue(cluster, victim) if stage.series.has_mirrors else None

    workload.prepare()
    unreplicated = UnreplicatedQueues(stage, workload, victim)
    unreplicated.fill()
    acked = _acknowledge_and_purge(stage, workload, victim)
    hold_a_batch(workload, "ha.batch", on=keeper)  # this consumer outlives the leader
    hold_a_batch(workload, "quorum.batch", on=victim, reconnect=False)  # this one is lost with it
    delivered_to_active = start_single_active_consumers(stage, workload, victim, keeper)
    consumer_timeout = keeper.gives_up_consumers_after()

    kill = KillRecord()
    with workload.running():
        with stage.chaos.inject(_kill_after_confirm(cluster, victim, workload, kill)):
            leaders = _await_new_leaders(cluster, workload, victim)
            single_deliveries = _consume_single_messages(workload)
            taken_over_after = time_takeover(workload, consumer_timeout, since=kill.down_at)

            delivery_counts = read_delivery_counts(cluster, "quorum.batch", keeper, consumer_timeout)
            remaining_delivered = _consume_remaining(workload)
            redelivered = count_redelivered(stage, workload, "ha.batch")

            unreplicated.probe_during_outage()
            if misnamed is not None:
                misnamed.probe_during_outage(workload)
            workload.await_progress(within=seconds(15))

        for queue in BATCH_QUEUES:
            release_batch(workload, queue)
        unreplicated.probe_after_outage()

    unreplicated.count_deliveries()
    came_back = _count_settled_deliveries(workload)
    # The common checks must not judge messages that were removed on purpose, or consumers that were idle on purpose.
    workload.leave_out(lambda stream: stream in SETTLED_STREAMS)
    history = workload.history.without_waits_of("in-line.first", "in-line.next")
    return UnsettledMessages(
        history=history,
        victim=victim.name,
        leaders=leaders,
        killed_after=kill.down_at - _find_last_single_confirm(stage),
        single_deliveries=single_deliveries,
        redelivered=redelivered,
        delivery_counts=delivery_counts,
        batches={stream.queue: stream for stream in history.streams if stream.queue in BATCH_QUEUES},
        acked=acked,
        remaining_delivered=remaining_delivered,
        came_back=came_back,
        delivered_to_active=delivered_to_active,
        taken_over_after=taken_over_after,
        consumer_timeout=consumer_timeout,
        unreplicated=unreplicated,
        misnamed=misnamed,
    )


@dataclass(frozen=True)
class AppStopped:
    """Observations of ``stop_app`` on the leader's node."""

    history: History
    victim: Node
    synced_peers: frozenset[str]  # the other nodes that had the mirrored queue's messages before the stop
    promoted: Node  # the new leader of the mirrored queue
    elected: Node  # the new leader of the quorum queue
    state: str  # of the broker's service, while the application was stopped
    is_running: str  # the result of rabbit:is_running() meanwhile
    redelivered: int
    unreplicated: UnreplicatedQueues


@experiment(seconds=13, faults=[app_stopped])
def the_leaders_app_is_stopped(stage: Stage) -> AppStopped:
    """Run ``stop_app`` on the leader's node, which also hosts unreplicated queues and an unacknowledged batch."""
    cluster = stage.cluster
    keeper, *_, victim = cluster.nodes
    workload = stage.workload_led_by(victim)
    batch = stage.replicated("ha.batch", home=victim)
    mirrored, quorum = workload.queues
    synced_peers = cluster.replicas(mirrored).in_sync - {victim.name}
    workload.prepare()
    unreplicated = UnreplicatedQueues(stage, workload, victim)
    unreplicated.fill()
    hold_a_batch(workload, batch, keeper)

    with workload.running():
        with stage.chaos.inject(app_stopped(cluster, victim)):
            promoted = cluster.await_leader(mirrored, other_than=victim, within=seconds(15))
            elected = cluster.await_leader(quorum, other_than=victim, within=seconds(15))
            redelivered = count_redelivered(stage, workload, batch)
            unreplicated.probe_during_outage()
            state = victim.state()
            is_running = victim.evaluate("rabbit:is_running().").strip()
            workload.await_progress(within=seconds(15))
        release_batch(workload, batch)
        unreplicated.probe_after_outage()

    unreplicated.count_deliveries()
    return AppStopped(
        history=workload.history,
        victim=victim,
        synced_peers=synced_peers,
        promoted=promoted,
        elected=elected,
        state=state,
        is_running=is_running,
        redelivered=redelivered,
        unreplicated=unreplicated,
    )


def _declare_queues(stage: Stage, home: Node) -> None:
    """Declare ``SINGLE_MESSAGE_QUEUES`` and ``BATCH_QUEUES``, with their leaders on ``home``."""
    stage.replicated("ha.one", home=home)
    stage.replicated("ha.batch", home=home)
    stage.quorum("quorum.one", home=home)
    stage.quorum("quorum.batch", home=home)


def _await_new_leaders(cluster: Cluster, workload: Workload, victim: Node) -> dict[str, str]:
    """Wait until other nodes lead the victim's queues, and return their names by queue."""
    leaders = {}
    for queue in (*workload.queues, *SINGLE_MESSAGE_QUEUES, *BATCH_QUEUES):
        leaders[queue] = cluster.await_leader(queue, other_than=victim, within=seconds(15)).name
    return leaders


def _count_settled_deliveries(workload: Workload) -> dict[str, int]:
    """Return how many of the acknowledged and the purged messages reappeared, by stream."""
    settled = [stream for stream in workload.history.streams if stream.name in SETTLED_STREAMS]
    return {stream.name: stream.delivered.count() for stream in settled}


def _acknowledge_and_purge(stage: Stage, workload: Workload, home: Node) -> int:
    """Fill two replicated queues, acknowledge half of one and purge the other. Return the number acknowledged."""
    cluster = stage.cluster
    for queue in (HALF_ACKED_QUEUE, PURGED_QUEUE):
        stage.replicated(queue, home=home)
    publish_unconfirmed(workload, HALF_ACKED_QUEUE, HALF, stream="halved.acked")
    publish_unconfirmed(workload, PURGED_QUEUE, TO_PURGE, stream="purged.before")
    cluster.await_messages(HALF_ACKED_QUEUE, HALF)
    workload.publish_some(HALF_ACKED_QUEUE, HALF, stream="halved.kept")
    cluster.await_messages(PURGED_QUEUE, TO_PURGE)

    acked = workload.get(HALF_ACKED_QUEUE, limit=HALF)
    cluster.any_answering().api.ask("DELETE", f"queues/{cluster.vhost}/{PURGED_QUEUE}/contents", timeout=15)
    cluster.await_messages(HALF_ACKED_QUEUE, HALF)
    cluster.await_messages(PURGED_QUEUE, 0)
    return acked


def _consume_remaining(workload: Workload) -> tuple[int, ...]:
    """Return how many of the remaining half, and of the messages sent after the purge, the new leaders deliver."""
    for queue in (HALF_ACKED_QUEUE, PURGED_QUEUE):
        workload.consume(queue)
    workload.publish_some(PURGED_QUEUE, SENT_AFTER_PURGE, stream="purged.after")
    return await_match(
        lambda: tuple(count_delivered(workload, stream) for stream in ("halved.kept", "purged.after")),
        lambda delivered: delivered == (HALF, SENT_AFTER_PURGE),
        what="the new leaders to deliver the remaining messages and those published after the purge",
        within=seconds(20),
        error=InvariantNotUpheld,
    )


def _find_last_single_confirm(stage: Stage) -> float:
    """Return when the later of the two single messages was confirmed."""
    streams = {f"one.{queue}" for queue in SINGLE_MESSAGE_QUEUES}
    confirms = list_client_events(stage.events, ClientEventKind.FIRST_CONFIRM)
    return max(event.at for event in confirms if event.subject in streams)


def _consume_single_messages(workload: Workload) -> dict[str, int]:
    for queue in SINGLE_MESSAGE_QUEUES:
        workload.consume(queue)
    return await_match(
        lambda: {queue: count_delivered(workload, f"one.{queue}") for queue in SINGLE_MESSAGE_QUEUES},
        lambda delivered: all(delivered.values()),
        what="a surviving node to deliver the confirmed message of each queue",
        within=seconds(20),
        error=InvariantNotUpheld,
    )
