"""What a broker has on its disk, and what it still has of a queue: its messages, or not even its name."""

from __future__ import annotations

from pytest_rmqha.cluster import Cluster, Node
from pytest_rmqha.waiting import await_match, seconds

NAMED = 'grep -qaF "$1" "$2"/*/names.dets'


def remaining(cluster: Cluster, queue: str, via: Node) -> int | None:
    """None where that broker does not know the queue. One that it knows and that does not answer is waited for: it is not gone."""
    known = {str(one["name"]) for one in via.api.queues(cluster.vhost)}
    return cluster.settled_messages(queue, via) if queue in known else None


def write_down(*nodes: Node) -> None:
    """Whatever these brokers know of queues is on their disks (0.2 s each): Mnesia keeps its log in memory for up to 2 s, and a
    SIGKILL in that time takes more than a scenario means to. Khepri writes before it answers.
    """
    for node in nodes:
        node.evaluate("case mnesia:system_info(is_running) of yes -> mnesia:sync_log(); Not -> Not end.")


def await_written(cluster: Cluster, queue: str) -> None:
    """Every broker has everything declared on its disk, and every member of this quorum queue its name in Ra's file: one that is
    killed before comes back new and empty (docs/known-behaviour.md).
    """
    name = f"{cluster.vhost}_{queue}"

    def written(node: Node) -> None:
        write_down(node)
        folder = "".join(node.evaluate("application:get_env(ra, data_dir).").split('"')[1:2])
        await_match(
            lambda: node.containers.exec(node.service, "sh", "-c", NAMED, "sh", name, folder).code,
            lambda code: code == 0,
            what=f"the name of {queue} in {folder} of {node}",
            within=seconds(15),
        )

    cluster.at_once(written)
