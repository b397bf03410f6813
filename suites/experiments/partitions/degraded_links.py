"""Faults and measurements for links between brokers that are slow, or are disconnected for a moment."""

from __future__ import annotations

import dataclasses
import re

from pytest_rmqha import clock
from pytest_rmqha.cluster import Cluster, Node
from pytest_rmqha.errors import HarnessError
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.faults.network import isolated
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import await_match, seconds
from pytest_rmqha.workload.history import History
from pytest_rmqha.workload.workload import Workload

TERM = (
    'lists:max([T || Member <- rabbit_quorum_queue:status(<<"{vhost}">>, <<"{queue}">>), '
    '{{<<"Term">>, T}} <- Member, is_integer(T)]).'
)


def drop_peer_connections(stage: Stage, victim: Node) -> Fault:
    """Close all connections between a broker and its peers, and allow new ones at once.

    The fault is too short to probe, so the peers' logs confirm it. The cluster must recover by itself.
    """
    around = stage.links.around(victim)
    down = re.compile(rf"node '?{re.escape(victim.name)}'? down")
    began = clock.now()

    def inject() -> None:
        stage.links.close_at_once(around)
        stage.links.open_again(around)

    def is_logged() -> bool:
        return all(any(map(down.search, peer.read_log(began))) for peer in stage.cluster.others(victim))

    cut = isolated(stage.cluster, stage.links, victim)
    return dataclasses.replace(
        cut, title=f"a momentary disconnection between {victim} and its peers", inject=inject, in_effect=is_logged
    )


def await_confirms(workload: Workload, count: int) -> None:
    """Wait for ``count`` more confirms on every queue, as a baseline for the latency."""
    wanted = {stream: confirmed + count for stream, (confirmed, _) in workload.progress().items()}
    await_match(
        workload.progress,
        lambda counters: all(counters[stream][0] >= least for stream, least in wanted.items()),
        what=f"{count} more confirms on every queue",
        within=seconds(20),
    )


def watch_cluster_status(stage: Stage, duration: float) -> tuple[list[bool], list[str]]:
    """Poll each broker's view of the cluster. Return whether each query was answered, and every missing peer."""
    answers: list[bool] = []
    problems: list[str] = []
    until, what = clock.now() + duration, "the latency to outlast the tick time"

    def poll() -> float:
        for node in stage.cluster.nodes:
            try:
                view = node.api.get("nodes", timeout=8)
            except HarnessError:
                answers.append(False)
                continue
            answers.append(True)
            problems.extend(f"{node}: {n['name']} not running" for n in view if not n.get("running"))
            split = (n for n in view if n.get("partitions"))
            problems.extend(f"{node}: {n['name']} partitioned from {', '.join(n['partitions'])}" for n in split)
        return clock.now()

    with stage.timeline.waiting(what):
        await_match(poll, lambda at: at >= until, what=what, within=seconds(duration + 30), every=0.5)
    return answers, problems


def read_raft_term(cluster: Cluster, node: Node, queue: str) -> int:
    """Return the highest Raft term among the queue's members. Each election increases it."""
    ask = TERM.format(vhost=cluster.vhost, queue=queue)
    return await_match(
        lambda: int(node.evaluate(ask)),
        lambda term: term > 0,
        what=f"a Raft term of {queue} on {node}",
        within=seconds(15),
        every=0.5,
        ignore=(HarnessError, ValueError),
    )


def measure_median_confirm(history: History, start: float, end: float) -> float:
    """Return the median confirm latency over the full seconds between ``start`` and ``end``, or 0."""
    steps = sorted(
        step
        for second, found in history.latencies.get("publish", ())
        if start <= second and second + 1 <= end
        for step in found
    )
    half = sum(count for _, count in steps) / 2
    for micros, count in steps:
        half -= count
        if half <= 0:
            return micros / 1e6
    return 0.0
