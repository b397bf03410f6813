"""Chapter 1, node failure: streams, consumed over AMQP 0-9-1 by offset."""

from typing import Any

import pytest
from oracle import build_checkers, require

from pytest_rmqha import clock
from pytest_rmqha.checkers.verdict import verify
from pytest_rmqha.cluster import Node
from pytest_rmqha.errors import NoVerdict
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.node import killed
from pytest_rmqha.lease import Stage
from pytest_rmqha.objectives import BROKER_KILL
from pytest_rmqha.waiting import await_match, seconds
from pytest_rmqha.workload.workload import Workload

STREAMS = SHARED, PINNED = "stream.shared", "stream.pinned"
READER = "reader.pinned"
START = {"x-stream-offset": "first"}


@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_scenario("N19")
@pytest.mark.rmq_requires("majority", "streams", "all_disc")
@experiment(seconds=30)
def test_a_stream_survives_its_leader_and_consumers_resume_at_their_offset(stage, budget, blamed):
    """One consumer connects through the entry point. The other starts on the killed broker, and must resume on another.

    A stream never sets the redelivered flag, so a wrong offset shows as either a loss or an unflagged duplicate.
    """
    victim = stage.cluster.nodes[-1]
    declare_streams(stage, victim)
    # A stream keeps consumed messages and has no basic.get, so what its consumer skipped cannot be searched for.
    workload = stage.workload(*STREAMS, holds=lambda _streams: False, broker=None)
    workload.prepare()
    workload.consume(SHARED, arguments=START)
    consume_on(victim, stage, workload)
    for stream in STREAMS:
        workload.publish(stream, rate=workload.rate)
    workload.await_progress(within=seconds(20))

    with stage.chaos.inject(killed(stage.cluster, victim)):
        killed_at = clock.now()
        for stream in STREAMS:
            stage.cluster.await_leader(stream, other_than=victim, within=seconds(20))
        workload.await_progress(within=seconds(20))
    workload.await_progress(within=seconds(40))
    history = workload.collect()

    has_resumed = any(c.ok and c.role == READER and c.at > killed_at for c in history.connects)
    require(has_resumed, "the consumer on the killed broker did not connect again")
    verify(history, *build_checkers(budget, BROKER_KILL, blamed, prober=False))


def consume_on(node: Node, stage: Stage, workload: Workload) -> None:
    """Start a consumer that knows every broker, until it has chosen ``node``. Each begins with the next address."""
    brokers = ",".join(one.address for one in stage.cluster.nodes)
    for _ in stage.cluster.nodes:
        workload.consume(PINNED, role=READER, host=brokers, arguments=START)
        clients = await_match(
            stage.cluster.clients, lambda found: READER in found, what="the consumer to connect", within=seconds(10)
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
