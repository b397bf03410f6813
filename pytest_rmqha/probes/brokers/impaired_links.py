"""Measures what slow or one-way links between brokers do to the cluster and its clients."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping, Sequence
from typing import Any

from pytest_rmqha.base import clock
from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.checkers.observed import format_groups, format_names
from pytest_rmqha.errors import HarnessError
from pytest_rmqha.scenarios.oracle import require
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.cluster import Cluster, Node
from pytest_rmqha.workload.history import History
from pytest_rmqha.workload.workload import Workload

MIN_SLOW_CONFIRM = 0.35  # seconds: a confirm waits for a peer, which takes 200 ms in each direction
READ_RAFT_TERM = (
    'lists:max([T || Member <- rabbit_quorum_queue:status(<<"{vhost}">>, <<"{queue}">>), '
    '{{<<"Term">>, T}} <- Member, is_integer(T)]).'
)
"""Erlang that returns the highest Raft term among the members of a quorum queue."""


@dataclasses.dataclass
class ClusterStatusPolls:
    """The result of asking every broker repeatedly for its view of the cluster."""

    asked: int = 0
    answered: int = 0
    missing_peers: list[str] = dataclasses.field(default_factory=list)  # "rmq1: rabbit@rmq2 not running"


def require_slower_confirms(history: History, *, fast_until: float, slow_from: float, slow_until: float) -> None:
    """Require that the clients felt the latency: confirms were fast before it, and slow while it lasted."""
    load_started_at, _ = history.window
    settled_at = slow_from + 1  # skip the confirms that were already under way
    normal_latency = measure_median_confirm(history, load_started_at, fast_until)
    slow_latency = measure_median_confirm(history, settled_at, slow_until)
    require(0 < normal_latency < MIN_SLOW_CONFIRM, f"the median confirm took {normal_latency:.3f} s before the latency")
    require(slow_latency > MIN_SLOW_CONFIRM, f"the median confirm took {slow_latency:.3f} s with the latency")


def await_confirms(workload: Workload, count: int) -> None:
    """Wait for ``count`` more confirms on every queue, as a baseline for the latency."""
    wanted = {stream: confirmed + count for stream, (confirmed, _) in workload.progress().items()}

    def has_enough(progress: Mapping[str, tuple[int, int]]) -> bool:
        confirms = {stream: confirmed for stream, (confirmed, _) in progress.items()}
        return all(confirms[stream] >= least for stream, least in wanted.items())

    await_match(workload.progress, has_enough, what=f"{count} more confirms on every queue", within=seconds(20))


def watch_cluster_status(stage: Stage, duration: float) -> ClusterStatusPolls:
    """Poll each broker's view of the cluster for ``duration`` seconds."""
    status = ClusterStatusPolls()
    until = clock.now() + duration
    what = "the latency to outlast the tick time"

    def poll() -> float:
        """Ask each broker once, and return the time."""
        for node in stage.cluster.nodes:
            status.asked += 1
            try:
                view = node.api.get("nodes", timeout=8)
            except HarnessError:
                continue
            status.answered += 1
            status.missing_peers.extend(describe_missing_peers(node, view))
        return clock.now()

    with stage.timeline.waiting(what):
        await_match(poll, lambda at: at >= until, what=what, within=seconds(duration + 30), every=0.5)
    return status


def describe_missing_peers(node: Node, view: Sequence[Mapping[str, Any]]) -> list[str]:
    """Describe the members that are down or partitioned, according to the node's ``/api/nodes``."""
    problems = []
    for member in view:
        if not member.get("running"):
            problems.append(f"{node}: {member['name']} not running")
    for member in view:
        if member.get("partitions"):
            peers = ", ".join(member["partitions"])
            problems.append(f"{node}: {member['name']} partitioned from {peers}")
    return problems


def read_raft_term(cluster: Cluster, node: Node, queue: str) -> int:
    """Return the highest Raft term among the queue's members. Each election increases it."""
    expression = READ_RAFT_TERM.format(vhost=cluster.vhost, queue=queue)
    return await_match(
        lambda: int(node.evaluate(expression)),
        lambda term: term > 0,
        what=f"a Raft term of {queue} on {node}",
        within=seconds(15),
        every=0.5,
        ignore=(HarnessError, ValueError),
    )


def measure_median_confirm(history: History, start: float, end: float) -> float:
    """Return the median confirm latency over the full seconds between ``start`` and ``end``, or 0."""
    buckets: list[tuple[float, int]] = []  # a latency in microseconds, and the number of confirms that had it
    for second, histogram in history.latencies.get("publish", ()):
        if start <= second and second + 1 <= end:
            buckets.extend(histogram)

    total = sum(count for _, count in buckets)
    counted = 0
    for microseconds, count in sorted(buckets):
        counted += count
        if counted >= total / 2:
            return microseconds / 1e6
    return 0.0


def read_toxics(stage: Stage, sender: Node, receiver: Node) -> dict[str, tuple[str, ...]]:
    """Return the Toxiproxy toxics that are active on each link between two brokers."""
    toxics_by_link = {}
    for link in stage.links.between(sender, receiver):
        toxics: list[str] = []
        for proxy in link.proxies:
            toxics.extend(link.server.toxics(proxy))
        toxics_by_link[str(link)] = tuple(toxics)
    return toxics_by_link


def require_one_way_cut(toxics: Mapping[str, tuple[str, ...]]) -> None:
    """Require that traffic was dropped in one direction only.

    Either broker may have dialled the other, so there are two links. The same direction is upstream on one of them
    and downstream on the other.
    """
    for link, drops in toxics.items():
        require(len(set(drops)) == 1, f"{link} must drop one direction; it drops: {format_names(drops)}")
    require(len(set(toxics.values())) == 2, f"the links must drop opposite streams: {format_groups(toxics)}")
