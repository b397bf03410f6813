"""Experiments on clusters with RAM nodes: a restart while a disc node is dead, and a change of a node's type.

A RAM node keeps definitions only in memory. It cannot boot alone, and a queue that no disc node knows does not survive
a restart of the cluster.
"""

from __future__ import annotations

from dataclasses import dataclass, replace

from pytest_rmqha.probes.brokers.members import DISC, RAM, list_nodes_of_type, read_node_types
from pytest_rmqha.probes.brokers.start_alone import FailedBoot, start_stopped_nodes, start_timed, watch_failing_boot
from pytest_rmqha.probes.waits import read_counter
from pytest_rmqha.testing import (
    History,
    Node,
    ServiceState,
    Stage,
    experiment,
    killed,
    seconds,
    start_in_order,
    stopped_whole,
    type_changed,
)

# The queues that are declared before and after a disc node is killed.
EARLY_QUEUE = "before.its.death"
LATE_QUEUE = "after.its.death"

# The queues of the node whose type is changed.
UNREPLICATED = "on.one.broker"
REPLICATED = "on.every.broker"

MESSAGES = 100  # in each of these four queues

NO_PEER_ERROR = "failed_to_cluster_with"
"""The boot error of a RAM node without peers (``change_extra_db_nodes`` in rabbit_mnesia.erl, v3.10.8)."""


@dataclass(frozen=True, kw_only=True)
class RestartAfterDiscLoss:
    """Persistent messages in two durable queues on a RAM node, one declared after a disc node was killed."""

    ram_alone: FailedBoot  # the RAM node that was started first
    confirmed: dict[str, int]
    remaining: dict[str, int | None]  # messages by queue after the restart; None if the queue no longer exists


@experiment(seconds=90, faults=[killed, stopped_whole])
def kill_disc_node_then_restart_cluster(stage: Stage) -> RestartAfterDiscLoss:
    """Kill a disc node and fill a new queue without it. Then stop the other nodes, and start a RAM node first."""
    cluster = stage.cluster
    first_disc, *other_discs = list_nodes_of_type(cluster, DISC)
    ram_nodes = list_nodes_of_type(cluster, RAM)
    home = ram_nodes[0]
    workload = stage.workload(cluster.declare(EARLY_QUEUE, home=home), quiet_clients=False)
    if not other_discs:
        stage.expect_loss(LATE_QUEUE, reason="only RAM nodes know the queue")
    workload.prepare()
    stage.fill_queues(workload, [EARLY_QUEUE], MESSAGES)

    first_disc.flush_metadata()  # it must still know the early queue after its kill
    with stage.chaos.inject(killed(cluster, first_disc)):
        cluster.declare(LATE_QUEUE, home=home)
        stage.fill_queues(workload, [LATE_QUEUE], MESSAGES)
        confirmed = {queue: read_counter(workload, queue, "confirmed") for queue in (EARLY_QUEUE, LATE_QUEUE)}
        boots = _restart_with_ram_node_first(stage, ram_nodes, dead_disc=first_disc, running_discs=other_discs)

    remaining = {queue: cluster.count_remaining(queue, home) for queue in (EARLY_QUEUE, LATE_QUEUE)}
    workload.read_back(remaining)
    return RestartAfterDiscLoss(ram_alone=boots[0], confirmed=confirmed, remaining=remaining)


def _restart_with_ram_node_first(
    stage: Stage, ram_nodes: tuple[Node, ...], *, dead_disc: Node, running_discs: list[Node]
) -> list[FailedBoot]:
    """Stop the running nodes, let a RAM node try to boot alone, and then start all nodes in an order that works.

    Return what was observed of each such attempt. There is one, unless the heal had to be repeated.
    """
    ram_node = ram_nodes[0]
    last_disc = running_discs[-1] if running_discs else dead_disc  # it stops last, so it has the latest state
    boots: list[FailedBoot] = []

    def heal() -> None:
        try:
            if ram_node.state() != ServiceState.RUNNING:
                started_at = start_timed(ram_node)
                boots.append(watch_failing_boot(ram_node, started_at, failed=NO_PEER_ERROR, remedy=""))
        finally:
            start_in_order((last_disc, dead_disc))
            start_stopped_nodes((ram_node, *ram_nodes), needed=last_disc)

    stop_all = stopped_whole(stage.cluster, stop=(*ram_nodes, *running_discs), start=(ram_node,))
    title = f"the remaining brokers stopped, and the RAM node {ram_node} started first"
    with stage.chaos.inject(replace(stop_all, title=title, heal=heal)):
        pass  # leaving the block runs the heal
    return boots


@dataclass(frozen=True, kw_only=True)
class TypeChange:
    """The effect of changing a RAM node to a disc node and back on node types and persistent messages."""

    history: History
    changed: str  # the node whose type was changed
    types_before: dict[str, str]  # by node
    types_during: dict[str, str]
    types_after: dict[str, str]
    confirmed: dict[str, int]  # by queue, before the first change
    remaining: dict[str, int | None]  # by queue, after it; None if the queue no longer exists


@experiment(seconds=60, faults=[type_changed])
def change_ram_node_to_disc_and_back(stage: Stage) -> TypeChange:
    cluster = stage.cluster
    node = list_nodes_of_type(cluster, RAM)[0]
    keeper = list_nodes_of_type(cluster, DISC)[0]
    before = read_node_types(cluster)
    queues = cluster.declare(UNREPLICATED, home=node), stage.replicated(REPLICATED, home=node)
    workload = stage.workload_led_by(keeper)
    workload.prepare()
    stage.expect_loss(UNREPLICATED, reason="their only replica is on the node that changes its type")
    confirmed = stage.fill_queues(workload, queues, MESSAGES)

    with workload.running():
        with stage.chaos.inject(type_changed(cluster, node, DISC, through=keeper)):  # the heal changes it back
            during = read_node_types(cluster)
            remaining = {queue: cluster.count_remaining(queue, keeper) for queue in queues}
            workload.await_progress(within=seconds(15))
        workload.consume(REPLICATED)
    workload.leave_out(lambda stream: stream == UNREPLICATED)
    after = read_node_types(cluster)
    return TypeChange(
        history=workload.history,
        changed=str(node),
        types_before=before,
        types_during=during,
        types_after=after,
        confirmed=confirmed,
        remaining=remaining,
    )
