"""Probes for what a broker has written to disk and what remains of a queue."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from pytest_rmqha.cluster import Cluster, Node
from pytest_rmqha.waiting import await_match, seconds
from pytest_rmqha.workload.workload import Workload

FIND_RA_NAME = 'grep -qaF "$1" "$2"/*/names.dets'


def fill_queues(cluster: Cluster, workload: Workload, queues: Sequence[str], count: int) -> dict[str, int]:
    """Publish ``count`` persistent messages to each queue, as a stream of the same name. Return the confirm counts."""
    for queue in queues:
        workload.publish_some(queue, count, stream=queue)
        cluster.await_messages(queue, count)
    return {queue: workload.progress()[queue][0] for queue in queues}


def read_back(workload: Workload, remaining: Mapping[str, int | None]) -> None:
    """Consume the queues that still exist and end the workload, so that the lease can account for each message."""
    for queue, count in remaining.items():
        if count is not None:
            workload.consume(queue)
    workload.collect()


def remaining_messages(cluster: Cluster, queue: str, via: Node) -> int | None:
    """Return the queue's message count, or None if it does not exist. An unresponsive queue is waited for."""
    known = {str(one["name"]) for one in via.api.queues(cluster.vhost)}
    return cluster.settled_messages(queue, via) if queue in known else None


def flush_metadata(*nodes: Node) -> None:
    """Flush Mnesia's log to disk (0.2 s per node), so that a SIGKILL does not lose recent declarations.

    Mnesia buffers its log for up to 2 s. Khepri writes before it answers.
    """
    for node in nodes:
        node.evaluate("case mnesia:system_info(is_running) of yes -> mnesia:sync_log(); Not -> Not end.")


def await_written(cluster: Cluster, queue: str) -> None:
    """Wait until every broker has its metadata on disk, and the quorum queue's name in Ra's ``names.dets``.

    A member that is killed earlier restarts empty (docs/known-behaviour.md).
    """
    name = f"{cluster.vhost}_{queue}"

    def await_on(node: Node) -> None:
        flush_metadata(node)
        folder = "".join(node.evaluate("application:get_env(ra, data_dir).").split('"')[1:2])
        await_match(
            lambda: node.containers.exec(node.service, "sh", "-c", FIND_RA_NAME, "sh", name, folder).code,
            lambda code: code == 0,
            what=f"the name of {queue} in {folder} of {node}",
            within=seconds(15),
        )

    cluster.at_once(await_on)
