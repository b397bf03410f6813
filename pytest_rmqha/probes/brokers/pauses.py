"""Waits for brokers to pause in a partition, and for their clients to move.

A time of infinity means that the awaited pause did not happen.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from functools import cache

from pytest_rmqha.base import clock, dialling
from pytest_rmqha.base.dialling import PortState
from pytest_rmqha.base.waiting import Budget, EarlyEnd, await_match, matches_in_time, seconds, with_grace
from pytest_rmqha.model.objectives import LATEST
from pytest_rmqha.model.releases.partitions import PartitionOutcome, expect_partial_partition
from pytest_rmqha.probes.balancers.reaction import await_new_client, await_reaction
from pytest_rmqha.probes.events import find_injection_time
from pytest_rmqha.probes.waits import note_cut_short, note_early_end, time_match
from pytest_rmqha.scenarios.checks import makes_progress
from pytest_rmqha.scenarios.oracle import require
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.cluster import Cluster, Node
from pytest_rmqha.stack.dead_ends import explain_no_pause, has_noticed_isolation
from pytest_rmqha.stack.node import read_partition_strategy
from pytest_rmqha.workload.workload import Workload

WATCH_WITHOUT_PAUSE = seconds(8)  # a health check on the metadata store drains one of a disconnected pair after 6 s

PAUSED_WITHIN = seconds(30)  # the time allowed for a pause after a clean cut, which needs no timeout to be detected
MARGIN = 20.0
"""Seconds allowed for a broker to close its listeners after the latest possible detection of a silent peer."""
PAUSING = 10.0
"""Seconds that publishers wait for that. The default limit on their outage then leaves them 5 s to reconnect."""
SERVED_WITHOUT_PAUSE = seconds(8)  # a publisher gives up on a confirm after 8 s, of which at least 2 s have passed
WATCH_AFTER_PAUSE = seconds(3)
"""Long enough to detect a third broker pausing: each checks once a second whether it is in a minority."""


def place_clients_on(stage: Stage, workload: Workload, victim: Node) -> tuple[str, ...]:
    """Return publishers that the entry point has routed to the victim. Those of the workload may all be elsewhere.

    They use the quorum queue, which a new channel on an isolated broker cannot make lose messages.
    """
    clients = stage.place_publishers(workload, "quorum.load", victim, patience=workload.patience)
    require(clients, f"no client of the entry point was routed to {victim}, so none would have had to move")
    return clients


def await_clients_moved(stage: Stage, workload: Workload, clients: Sequence[str], *, within: Budget) -> None:
    """Wait until the others serve the ``clients`` of a broker that has just paused, and all other clients."""
    await_reaction(stage, since=clock.now())
    workload.await_progress(within=within, deliveries=False, streams=clients)
    workload.await_progress(within=within)
    await_new_client(workload)


def await_clients_without_pause(stage: Stage, workload: Workload) -> None:
    """Keep a cut that causes no pause until the clients are served. Otherwise its length would be their outage."""
    if not makes_progress(workload, SERVED_WITHOUT_PAUSE):
        note_cut_short(stage)


def predict_partial_partition(stage: Stage, node: Node) -> tuple[bool, str]:
    """Return whether two brokers that are cut apart keep serving under the node's strategy, and an explanation."""
    expected = expect_partial_partition(stage.series, read_partition_strategy(node.evaluate))
    keeps_serving = expected.outcome == PartitionOutcome.SERVES
    expectation = "both must keep serving" if keeps_serving else "these two must pause, and no other"
    return keeps_serving, expectation


def await_pair_paused(cluster: Cluster) -> frozenset[str]:
    """Return the paused brokers, after waiting up to 15 s for two to pause and then watching for a third."""
    matches_in_time(
        cluster.find_paused,
        lambda nodes: len(nodes) >= 2,
        what="two brokers to pause",
        within=seconds(15),
        early_end=EarlyEnd(lambda _paused: explain_no_pause(cluster.nodes), confirmations=1),
    )
    return watch_paused(cluster, WATCH_AFTER_PAUSE)


def watch_paused(cluster: Cluster, within: Budget) -> frozenset[str]:
    """Return every broker that refuses clients at any poll during ``within``."""
    paused: set[str] = set()
    until = clock.now() + within.seconds

    def poll() -> float:
        began = clock.now()
        paused.update(cluster.find_paused())
        return began

    await_match(poll, lambda at: at >= until, what="the effects of the partition", within=seconds(within.seconds + 30))
    return frozenset(paused)


def detection_budget(tick_time: float) -> Budget:
    """Return how long to hold a silent cut: the configuration's detection time plus a margin."""
    return seconds(LATEST * tick_time + MARGIN)


def recovery_budget(tick_time: float) -> Budget:
    """Return how long to wait for progress. The last broker detects a cut up to half a tick time after the first."""
    return seconds(tick_time / 2 + 25)


def confirm_timeout(tick_time: float) -> float:
    """Return a confirm timeout, in seconds, that outlasts the detection of a silent peer and the pause after it."""
    return LATEST * tick_time + PAUSING


def rule_out_pause(cluster: Cluster, node: Node) -> EarlyEnd[bool]:
    """Return the early end of a wait for an isolated broker to pause.

    It comes only after both sides have noticed the cut. A shorter cut would not split the cluster, and so would hide
    the messages that a split loses.
    """
    explain_strategy = cache(lambda: explain_no_pause(cluster.nodes))  # each query delays the next poll

    def explain(_has_paused: bool) -> str:
        strategy = explain_strategy()
        if strategy and has_noticed_isolation(cluster, node):
            return f"{node} has lost its peers and {strategy}"
        return ""

    return EarlyEnd(explain, confirmations=1)  # no connection can return during the cut


def await_pause(
    stage: Stage, node: Node, within: Budget = PAUSED_WITHIN, early_end: EarlyEnd[bool] | None = None
) -> float:
    """Return the seconds from the cut until the node closed its listeners, or infinity if it kept serving."""
    cut_at = find_injection_time(stage.events)

    def has_paused() -> bool:
        return dialling.probe(node.address, node.services.amqp.port) != PortState.OPEN

    what = f"{node} to pause"
    paused_at = time_match(stage, has_paused, bool, what, within=with_grace(within), every=0.1, early_end=early_end)
    if early_end is not None:
        note_early_end(stage, early_end, what)
    return paused_at - cut_at


def await_any_pause(cluster: Cluster, cut_at: float, within: Budget) -> float:
    """Return the seconds from the cut until a broker refuses clients, or infinity."""
    has_paused = matches_in_time(cluster.find_paused, bool, what="a broker to pause", within=within)
    return clock.now() - cut_at if has_paused else math.inf


def observe_pauses(cluster: Cluster, *, expects_pause: bool) -> frozenset[str]:
    """Return the brokers that pause. An expected pause is awaited; its absence takes a fixed time to observe."""
    if expects_pause:
        return await_pair_paused(cluster)
    return watch_paused(cluster, WATCH_WITHOUT_PAUSE)
