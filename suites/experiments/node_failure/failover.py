"""Steps that the scenarios of node failure and mirroring share."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any

from pytest_rmqha.cluster import Cluster, Node
from pytest_rmqha.errors import InvariantNotUpheld, ToolFailed
from pytest_rmqha.replicas import Replicas
from pytest_rmqha.timeline import Event
from pytest_rmqha.waiting import await_match, seconds
from pytest_rmqha.workload.workload import Workload


@dataclass(frozen=True)
class Failover:
    """The node names of the old and new leaders of the standard workload's queues."""

    victim: str
    mirrors_in_sync_before: frozenset[str]
    mirror_promoted: str
    quorum_leader_elected: str


def await_failover(cluster: Cluster, victim: Node, in_sync_before: frozenset[str]) -> Failover:
    """Wait until other nodes lead ``ha.load`` and ``quorum.load``."""
    return Failover(
        victim=victim.name,
        mirrors_in_sync_before=in_sync_before - {victim.name},
        mirror_promoted=cluster.await_leader("ha.load", other_than=victim, within=seconds(15)).name,
        quorum_leader_elected=cluster.await_leader("quorum.load", other_than=victim, within=seconds(15)).name,
    )


def await_replicas(
    cluster: Cluster, queue: str, match: Callable[[Replicas], bool], what: str, limit: float
) -> Replicas:
    """Return the queue's replicas once they match. The scenario fails if that takes more than ``limit`` seconds."""
    return await_match(
        lambda: cluster.replicas(queue),
        match,
        what=what,
        within=seconds(limit),
        ignore=(ToolFailed, KeyError),
        error=InvariantNotUpheld,
    )


def find_injection_time(events: Iterable[Event]) -> float:
    return next(e.at for e in events if e.kind == "fault.injected")


def await_connected(workload: Workload, role: str) -> None:
    what = f"{role} to connect"
    await_match(lambda: workload.status()["roles"][role]["connected"], bool, what=what, within=seconds(10), every=0.05)


def await_delivered(workload: Workload, stream: str, count: int, **options: Any) -> int:
    """Wait until exactly ``count`` messages of the stream have been delivered. Options go to ``await_match``."""
    return await_match(lambda: workload.progress()[stream][1], lambda delivered: delivered == count, **options)
