"""Lets a consumer hold a batch of messages without acknowledging them, and counts how often they come again."""

from __future__ import annotations

from collections import Counter

from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.errors import InvariantNotUpheld, ToolFailed
from pytest_rmqha.probes.waits import await_delivered
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.cluster import Cluster, Node
from pytest_rmqha.workload.history import Stream
from pytest_rmqha.workload.workload import Workload

BATCH = 50  # messages


def hold_a_batch(workload: Workload, queue: str, on: Node, *, reconnect: bool = True) -> None:
    """Publish the stream ``batch.<queue>`` and hold all of it in a consumer that is connected directly to ``on``."""
    stream = f"batch.{queue}"
    workload.publish_some(queue, BATCH, stream=stream)
    workload.consume(queue, role=f"holder.{queue}", host=on.address, hold=True, prefetch=2 * BATCH, reconnect=reconnect)
    what = f"the consumer of {queue} to hold the entire batch"
    await_delivered(workload, stream, BATCH, what=what, within=seconds(15))


def count_redelivered(stage: Stage, workload: Workload, queue: str) -> int:
    """Return the number of redeliveries to the holder. A promoted mirror redelivers all; a quorum queue need not."""
    if not stage.series.has_mirrors:
        return _count_repeated(workload, queue)
    return await_match(
        lambda: _count_repeated(workload, queue),
        lambda repeated: repeated >= BATCH,
        what=f"the batch of {queue} to be redelivered",
        within=seconds(20),
        error=InvariantNotUpheld,
    )


def _count_repeated(workload: Workload, queue: str) -> int:
    entries = {entry["name"]: entry for entry in workload.ledger()["streams"]}
    return Stream.of(entries[f"batch.{queue}"]).repeated.count()


def read_delivery_counts(cluster: Cluster, queue: str, via: Node, timeout: float) -> dict[int, int]:
    """Return the number of messages per delivery count, by reading the batch through the API and requeuing it.

    A quorum queue requeues a lost consumer's messages in one step, so the first non-empty answer is complete.
    ``timeout`` is how long the queue waits before it does so.
    """

    def peek() -> list[dict[str, object]]:
        body = {"count": 2 * BATCH, "ackmode": "reject_requeue_true", "encoding": "auto"}
        return list(via.api.ask("POST", f"queues/{cluster.vhost}/{queue}/get", body, timeout=10))

    messages = await_match(
        peek,
        bool,
        what=f"the batch of {queue} to be requeued",
        within=seconds(20 + timeout),
        every=0.5,
        ignore=(ToolFailed, KeyError),
        error=InvariantNotUpheld,
    )
    return dict(Counter(_get_delivery_count(message) for message in messages))


def release_batch(workload: Workload, queue: str) -> None:
    """Stop the holder and consume what it held."""
    workload.stop(role=f"holder.{queue}", within=30)
    workload.consume(queue)


def _get_delivery_count(message: dict[str, object]) -> int:
    properties = message.get("properties")
    headers = properties.get("headers", {}) if isinstance(properties, dict) else {}
    if "x-acquired-count" in headers:  # the header's name from 4.3 on
        return int(headers["x-acquired-count"])
    return int(headers.get("x-delivery-count", 0))
