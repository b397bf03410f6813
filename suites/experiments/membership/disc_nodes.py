"""Loss of a disc node in a cluster that also has RAM nodes.

RAM nodes keep definitions only in memory, so the cluster restarts from what a disc node last wrote, and a RAM node
cannot boot alone. The last disc node can neither leave nor become a RAM node. A node can join through a RAM node.
"""

from __future__ import annotations

import dataclasses
from dataclasses import dataclass

from experiments.membership.ram_nodes import DISC, RAM, nodes_of_type, read_node_types
from experiments.node_failure.leader_killed import declare_everything, exported_names
from experiments.probes.stored_state import await_written, flush_metadata, read_back, remaining_messages
from experiments.restart.wrong_order import FailedBoot, start_stopped_nodes, watch_failing_boot
from experiments.workloads.placement import load_led_by
from pytest_rmqha import clock
from pytest_rmqha.cluster import Node
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.cluster import start_in_order, stopped_whole
from pytest_rmqha.faults.membership import grow_replicas, join_by_hand, left_by_reset
from pytest_rmqha.faults.node import app_stopped, killed
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import seconds
from pytest_rmqha.workload.history import History

Names = dict[str, frozenset[str]]
EARLY, LATE = "before.its.death", "after.its.death"
MESSAGES = 100
NO_PEER_ERROR = "failed_to_cluster_with"
"""The boot error of a RAM node without peers (``change_extra_db_nodes`` in rabbit_mnesia.erl, v3.10.8)."""
RESET, CONVERT = ("reset",), ("change_cluster_node_type", RAM)


@dataclass(frozen=True)
class DiscNodeKilled:
    """Observations of declarations made while a disc node was down."""

    history: History
    victim: str
    types: dict[str, str]
    declared: Names  # by kind, through a RAM node
    refused: str  # the error, if the declarations failed
    exports: dict[str, Names]  # each node's definitions after the restart


@experiment(seconds=35)
def a_disc_node_is_killed(stage: Stage) -> DiscNodeKilled:
    cluster = stage.cluster
    victim, keeper = nodes_of_type(cluster, DISC)[0], nodes_of_type(cluster, RAM)[0]
    node_types = read_node_types(cluster)
    workload = load_led_by(stage, victim)
    declared: Names = {}
    refused = ""

    with workload.running():
        await_written(cluster, "quorum.load")
        with stage.chaos.inject(killed(cluster, victim)):
            workload.await_progress(within=seconds(15))
            try:
                declared = declare_everything(cluster, keeper, f"during.{stage.started:.0f}")
            except ToolFailed as error:
                refused = str(error)
    exports = {str(node): exported_names(node, cluster.vhost) for node in cluster.nodes}
    return DiscNodeKilled(workload.history, str(victim), node_types, declared, refused, exports)


@dataclass(frozen=True)
class RestartAfterDiscLoss:
    """Persistent messages in two durable queues on a RAM node, one declared after a disc node was killed."""

    types: dict[str, str]
    ram_alone: FailedBoot  # the RAM node that was started first
    confirmed: dict[str, int]
    left: dict[str, int | None]  # None if the queue no longer exists


@experiment(seconds=90)
def everybody_goes_down_after_a_disc_node(stage: Stage) -> RestartAfterDiscLoss:
    cluster = stage.cluster
    node_types = read_node_types(cluster)
    (first_disc, *discs), rams = nodes_of_type(cluster, DISC), nodes_of_type(cluster, RAM)
    home = rams[0]
    workload = stage.workload(cluster.declare(EARLY, home=home), quiet_clients=False)
    if not discs:
        stage.expect_loss(LATE, reason="only RAM nodes know the queue")
    workload.prepare()
    workload.publish_some(EARLY, MESSAGES, stream=EARLY)
    cluster.await_messages(EARLY, MESSAGES)
    seen: list[FailedBoot] = []
    needed = discs[-1] if discs else first_disc

    def start_a_ram_node_first() -> None:
        try:
            if home.state() != "running":
                started = clock.now()
                start_in_order((home,))
                seen.append(watch_failing_boot(home, started, failed=NO_PEER_ERROR, remedy=""))
        finally:
            start_in_order((needed, first_disc))
            start_stopped_nodes((home, *rams), needed)

    flush_metadata(first_disc)
    with stage.chaos.inject(killed(cluster, first_disc)):
        cluster.declare(LATE, home=home)
        workload.publish_some(LATE, MESSAGES, stream=LATE)
        cluster.await_messages(LATE, MESSAGES)
        confirmed = {queue: workload.progress()[queue][0] for queue in (EARLY, LATE)}
        others = stopped_whole(cluster, stop=(*rams, *discs), start=(home,))
        title = f"the remaining brokers stopped, and the RAM node {home} started first"
        with stage.chaos.inject(dataclasses.replace(others, title=title, heal=start_a_ram_node_first)):
            pass
    left = {queue: remaining_messages(cluster, queue, home) for queue in (EARLY, LATE)}
    read_back(workload, left)
    return RestartAfterDiscLoss(node_types, seen[0], confirmed, left)


@dataclass(frozen=True)
class LastDiscNode:
    """Observations of attempts to remove the last disc node, and of a join through a RAM node."""

    disc: str
    answers: dict[str, tuple[int, str]]  # command -> exit code and output on the last disc node
    joined: str
    through: str
    types: tuple[dict[str, str], dict[str, str]]  # node types before and after the join
    members: dict[str, frozenset[str]]  # node -> its running peers after the join


@experiment(seconds=60)
def the_last_disc_node_is_asked_to_go_and_a_ram_node_joins_through_another(stage: Stage) -> LastDiscNode:
    cluster = stage.cluster
    disc, (through, joins) = nodes_of_type(cluster, DISC)[0], nodes_of_type(cluster, RAM)[:2]
    before = read_node_types(cluster)

    with stage.chaos.inject(app_stopped(cluster, disc)):
        answers = {" ".join(arguments): _run_rabbitmqctl(disc, *arguments) for arguments in (RESET, CONVERT)}
    cluster.await_rejoined(disc, within=seconds(60))
    with stage.chaos.inject(left_by_reset(cluster, stage.links, joins, through=disc, node_type=RAM)):
        join_by_hand(stage.links, joins, through=through, node_type=RAM)
        cluster.await_rejoined(joins, within=seconds(60))
        grow_replicas(joins, disc)
        after, members = read_node_types(cluster), {str(node): node.running_peers() for node in cluster.nodes}
    return LastDiscNode(str(disc), answers, str(joins), str(through), (before, after), members)


def _run_rabbitmqctl(node: Node, *arguments: str) -> tuple[int, str]:
    result = node.containers.exec(node.service, "rabbitmqctl", *arguments)
    return result.code, f"{result.out} {result.err}".strip()
