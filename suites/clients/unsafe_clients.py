"""Compares unsafe client practices with a safe client on a broker that is briefly frozen and then killed.

Publishing without confirms, automatic acknowledgement and transient messages each lose messages. The queues are not
replicated, so that replication hides nothing. All but the transient one are hosted on another broker, so what they lose
was in transit.

The experiment also publishes to an unbound exchange and reads from an undeclared queue, through the management API as
``rabbitmqadmin`` does.
"""

from __future__ import annotations

import dataclasses
from dataclasses import dataclass

from pytest_rmqha.probes.clients.unroutable import (
    UnroutableResult,
    publish_and_get,
)
from pytest_rmqha.probes.waits import await_counter, read_counter
from pytest_rmqha.testing import (
    History,
    Node,
    Stage,
    Stream,
    Workload,
    experiment,
    frozen,
    killed,
    seconds,
)

# Each of these names both a queue and the stream of messages that is published to it.
CAREFUL = "careful"
UNCONFIRMED = "unconfirmed"
AUTO_ACKED = "auto-acked"
TRANSIENT = "transient"

PERSISTENT = "persistent, beside the transient ones"  # a second stream to the queue TRANSIENT
PERSISTENT_MESSAGES = 50  # the messages of that stream
BACKLOG = 12_000  # the messages that wait for the auto-acknowledging consumer
BACKLOG_MESSAGE_BYTES = 4_000
TRANSIENT_MESSAGES = 300
SENT_WHILE_FROZEN = 200


@dataclass(frozen=True)
class UnsafeClients:
    """What each unsafe practice lost."""

    careful: History  # of the safe client
    unconfirmed: Stream
    sent_while_frozen: int  # by the publisher without confirms
    never_arrived: int  # out of all that publisher's messages
    auto_acked: Stream
    taken_before_freeze: int  # backlog messages that the auto-acknowledging consumer had received
    transient: Stream
    persistent: Stream  # persistent messages in the same queue as the transient ones
    left: int  # messages remaining in all queues at the end
    unroutable: UnroutableResult


@experiment(seconds=22, faults=[frozen, killed])
def kill_broker_of_unsafe_clients(stage: Stage) -> UnsafeClients:
    """Freeze the clients' broker until messages are in transit, then kill it, and count what arrives."""
    keeper, victim, *_ = stage.cluster.nodes
    unroutable = publish_and_get(stage.cluster)
    workload = _prepare(stage, keeper, victim)
    stage.expect_loss(AUTO_ACKED, TRANSIENT, reason="their clients are unsafe")
    _start_clients(workload, victim)
    workload.consume(AUTO_ACKED, host=victim.address, ack=False)
    _await_count(workload, AUTO_ACKED, "delivered", 1)

    with stage.chaos.inject(frozen(stage.cluster, victim)):
        taken = read_counter(workload, AUTO_ACKED, "delivered")
        sent_before = read_counter(workload, UNCONFIRMED, "attempted")
        _await_count(workload, UNCONFIRMED, "attempted", sent_before + SENT_WHILE_FROZEN)
        with stage.chaos.inject(killed(stage.cluster, victim)):
            sent = read_counter(workload, UNCONFIRMED, "attempted") - sent_before

    for queue in (UNCONFIRMED, TRANSIENT):
        workload.consume(queue)
    # The safe client has resumed once it gets another confirm.
    _await_count(workload, CAREFUL, "confirmed", read_counter(workload, CAREFUL, "confirmed") + 1)
    history = workload.collect()
    streams = {stream.name: stream for stream in history.streams}
    unconfirmed = streams[UNCONFIRMED]
    return UnsafeClients(
        careful=dataclasses.replace(history, streams=(streams[CAREFUL],)),
        unconfirmed=unconfirmed,
        sent_while_frozen=sent,
        never_arrived=(unconfirmed.unknown - unconfirmed.delivered).count(),  # without confirms, all are unknown
        auto_acked=streams[AUTO_ACKED],
        taken_before_freeze=taken,
        transient=streams[TRANSIENT],
        persistent=streams[PERSISTENT],
        left=sum(stage.cluster.settled_messages(queue, keeper) for queue in workload.queues),
        unroutable=unroutable,
    )


def _prepare(stage: Stage, keeper: Node, victim: Node) -> Workload:
    """Declare the queues and publish the transient messages, and a backlog too large to consume before the kill."""
    cluster = stage.cluster
    for queue in (CAREFUL, UNCONFIRMED, AUTO_ACKED):
        cluster.declare(queue, home=keeper)
    cluster.declare(TRANSIENT, home=victim)
    workload = stage.workload(CAREFUL, UNCONFIRMED, AUTO_ACKED, TRANSIENT)
    workload.prepare()
    workload.publish_some(TRANSIENT, TRANSIENT_MESSAGES, stream=TRANSIENT, persistent=False)
    workload.publish_some(TRANSIENT, PERSISTENT_MESSAGES, stream=PERSISTENT)
    workload.publish_some(AUTO_ACKED, BACKLOG, stream=AUTO_ACKED, body=BACKLOG_MESSAGE_BYTES, within=seconds(60))
    return workload


def _start_clients(workload: Workload, victim: Node) -> None:
    """Connect the safe client and the publisher without confirms to the victim."""
    address = victim.address
    workload.consume(CAREFUL, host=address)
    workload.publish(CAREFUL, stream=CAREFUL, host=address, rate=100, window=500)
    workload.publish(UNCONFIRMED, stream=UNCONFIRMED, host=address, rate=500, confirms=False, reconnect=False)
    _await_count(workload, CAREFUL, "delivered", 1)
    _await_count(workload, UNCONFIRMED, "attempted", 100)


def _await_count(workload: Workload, stream: str, counter: str, least: int) -> None:
    what = f"stream {stream} to have {least} or more messages {counter}"
    await_counter(workload, stream, counter, least, what=what, within=seconds(15), every=0.02)
