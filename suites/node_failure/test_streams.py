"""Node failure: streams, consumed over AMQP 0-9-1 by offset."""

from typing import Any

from pytest_rmqha.testing import (
    EventKind,
    Node,
    NoVerdict,
    Stage,
    Workload,
    await_match,
    find_event,
    killed,
    require,
    scenario,
    seconds,
)

SHARED = "stream.shared"  # consumed through the entry point
PINNED = "stream.pinned"  # consumed on the broker that is killed
STREAMS = (SHARED, PINNED)
READER = "reader.pinned"
START = {"x-stream-offset": "first"}


@scenario(
    "N19",
    title="a stream survives its leader, and its consumers resume at their offset",
    situation="stream leader killed",
    traits=["kills_broker"],
    profile="weekly",
    requires=["majority", "streams", "all_disc"],
    seconds=30,
    faults=[killed],
)
def test_a_stream_survives_its_leader_and_consumers_resume_at_their_offset(rmq_stage):
    """One consumer connects through the entry point. The other starts on the killed broker, and must resume on another.

    A stream never sets the redelivered flag, so a wrong offset shows as either a loss or an unflagged duplicate.
    """
    victim = rmq_stage.cluster.nodes[-1]
    declare_streams(rmq_stage, victim)
    # A stream keeps consumed messages and has no basic.get, so what its consumer skipped cannot be searched for.
    workload = rmq_stage.workload(*STREAMS, holds=lambda _streams: False, broker=None)
    workload.prepare()
    workload.consume(SHARED, arguments=START)
    consume_on(victim, rmq_stage, workload)
    for stream in STREAMS:
        workload.publish(stream, rate=workload.rate)
    workload.await_progress(within=seconds(20))

    with rmq_stage.chaos.inject(killed(rmq_stage.cluster, victim)):
        for stream in STREAMS:
            rmq_stage.cluster.await_leader(stream, other_than=victim, within=seconds(20))
        workload.await_progress(within=seconds(20))
    workload.await_progress(within=seconds(40))
    history = workload.collect()

    # The consumer can be back before the kill is confirmed, which is when the block above begins.
    killed_at = find_event(rmq_stage.events, EventKind.FAULT_INJECTED).at
    has_resumed = any(connect.ok and connect.role == READER and connect.at > killed_at for connect in history.connects)
    require(has_resumed, "the consumer on the killed broker did not connect again")
    rmq_stage.verify_service(history, prober=False)


def consume_on(node: Node, stage: Stage, workload: Workload) -> None:
    """Start a consumer that knows every broker, until it has chosen ``node``. Each begins with the next address."""
    brokers = ",".join(broker.address for broker in stage.cluster.nodes)
    for _ in stage.cluster.nodes:
        workload.consume(PINNED, role=READER, host=brokers, arguments=START)
        clients = await_match(
            stage.cluster.clients, lambda names: READER in names, what="the consumer to connect", within=seconds(10)
        )
        if clients[READER] == node.name:
            return
        workload.stop(role=READER)
    raise NoVerdict(f"no consumer connected to {node}")


def declare_streams(stage: Stage, home: Node) -> None:
    brokers = len(stage.cluster.nodes)
    arguments: dict[str, Any] = {
        "x_queue_type": "stream",
        "x_queue_leader_locator": "client-local",
        "x_initial_cluster_size": brokers,
    }
    for name in STREAMS:
        stage.cluster.declare(name, home=home, **arguments)
    for name in STREAMS:
        stage.cluster.await_synced(name, copies=brokers)
