"""Isolates the broker of an exclusive queue, and finds out what its consumer has been left with afterwards."""

from __future__ import annotations

from pytest_rmqha.probes.queues.exclusive_queue import (
    DELIVERED_WITHIN,
    LANDMARK,
    MESSAGES,
    OWNER,
    QUEUE,
    ExclusiveConsumer,
    await_caught_up,
    await_majority_alone,
    inspect_consumer,
    renew_monitors,
)
from pytest_rmqha.probes.waits import await_connected, await_delivered
from pytest_rmqha.testing import Stage, experiment, isolated, watch_for

REACTION = 6  # seconds; the majority may first have to elect a leader of the metadata store


@experiment(seconds=14, faults=[isolated])
def isolate_exclusive_queue(stage: Stage) -> ExclusiveConsumer:
    keeper, victim, *_ = stage.cluster.nodes
    renew_monitors(stage, victim)
    workload = stage.workload()
    workload.prepare()
    workload.consume(QUEUE, role=OWNER, host=victim.address, owns_queue=True, reconnect=False, timed=False)
    await_connected(workload, OWNER)
    workload.publish_some(QUEUE, MESSAGES, stream="before", host=keeper.address, timed=False)
    await_delivered(workload, "before", MESSAGES, what="the messages before the partition", within=DELIVERED_WITHIN)

    with stage.chaos.inject(isolated(stage.cluster, stage.links, victim)):
        await_majority_alone(stage, victim)
        watch_for(REACTION, "the majority's reaction to the lost broker")
        stage.cluster.declare(LANDMARK, home=keeper)
    await_caught_up(stage, victim)

    consumer = inspect_consumer(stage, workload, keeper)
    workload.collect()
    return consumer
