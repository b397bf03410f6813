"""The cost of partition handling strategies other than ``pause_minority``."""

from __future__ import annotations

import dataclasses

import pytest

from pytest_rmqha.probes.brokers.split import await_leader_on_side, await_partition_reported
from pytest_rmqha.probes.waits import await_counter
from pytest_rmqha.testing import (
    Fault,
    Node,
    Stage,
    Stream,
    check,
    find_stream,
    format_groups,
    format_names,
    isolated,
    judge,
    killed,
    loss_is_seen,
    poll_until,
    require,
    scenario,
    seconds,
)

pytestmark = [
    pytest.mark.rmq_requires("three_nodes", "mirrors", "links"),
    pytest.mark.rmq_profile("weekly"),
]

LOSER_CONFIRMS = 200  # confirms that the losing side must give while the queue has two leaders
WINNER_CLIENTS = 20


def confirm_on_both_sides(stage: Stage, cut: Fault, *, loser: Node, winner: Node) -> Stream:
    """Keep publishing to a queue on ``loser`` after the side of ``winner`` has promoted its own leader.

    Return that publisher's messages. The winner gets more clients, because ``autoheal`` restarts the side with fewer.
    """
    pinned_queue = stage.replicated("ha.pinned", home=loser)
    load_queue = stage.replicated("ha.load", home=winner)
    workload = stage.workload(load_queue)
    # The balancer may route the standard publisher to either side.
    stage.expect_loss("pinned", workload.stream_of(load_queue), reason="the losing side of the partition confirms them")

    with workload.running():
        for number in range(WINNER_CLIENTS):
            workload.publish(load_queue, stream=f"with.the.winner.{number}", host=winner.address, rate=5, window=100)
        workload.pin_publisher(loser, pinned_queue)
        with stage.chaos.inject(cut):
            new_leader = await_leader_on_side(loser, pinned_queue, winner, stage.cluster)
            _, confirmed_before = workload.count_messages()
            what = f"{LOSER_CONFIRMS} confirms from the losing side"
            await_counter(
                workload, "pinned", "confirmed", confirmed_before + LOSER_CONFIRMS, what=what, within=seconds(15)
            )
            _, confirmed_after = workload.count_messages()
        workload.stop(stream="pinned", within=22)
        workload.consume(pinned_queue, role="c.pinned")

    require(
        confirmed_after != confirmed_before, f"the losing side confirmed nothing while {new_leader} also led the queue"
    )
    return find_stream(workload.history, "pinned")


@scenario(
    "P1",
    kind="demonstration",
    title="with ignore, the cluster stays split until one side restarts and loses its data",
    situation="one broker isolated (ignore)",
    expects="ignore",
    traits=["cuts_network"],
    variant="ignore",
    seconds=90,
    faults=[isolated],
)
def test_ignore_strategy_stays_partitioned_and_restart_loses_messages(rmq_stage):
    """A mirrored queue's leader has its peer connections closed, and keeps confirming while a mirror is promoted.
    The split must outlast the cut, and ``stop_app`` and ``start_app`` on that node must lose confirmed messages."""
    keeper, cut_off, _ = rmq_stage.cluster.nodes
    cut = isolated(rmq_stage.cluster, rmq_stage.links, cut_off)
    partitions = {}

    def heal_and_restart_one_side() -> None:
        cut.heal()
        partitions.update(await_partition_reported(rmq_stage.cluster))
        cut_off.stop_app()
        cut_off.start_app()

    fault = dataclasses.replace(cut, title=f"{cut}, then restarted", heal=heal_and_restart_one_side)
    pinned = confirm_on_both_sides(rmq_stage, fault, loser=cut_off, winner=keeper)

    split = {node: sorted(peers) for node, peers in partitions.items()}
    reason = f"each node must still report a partition after the links are restored: {format_groups(split)}"
    is_still_split = bool(split) and all(split.values())
    judge(check("cluster_stays_partitioned", is_still_split, reason), loss_is_seen(pinned, at_least=1))


@scenario(
    "P4",
    kind="demonstration",
    title="autoheal discards messages that the losing side confirmed",
    situation="one broker isolated (autoheal)",
    expects="autoheal",
    traits=["cuts_network"],
    variant="autoheal",
    seconds=90,
    faults=[isolated],
)
def test_autoheal_drops_what_the_losing_side_had_confirmed(rmq_stage):
    """A mirrored queue's leader has its peer connections closed, and keeps confirming while a mirror is promoted.
    The other two nodes have more clients, so ``autoheal`` restarts the isolated one when the links are restored."""
    keeper, cut_off, _ = rmq_stage.cluster.nodes
    cut = isolated(rmq_stage.cluster, rmq_stage.links, cut_off)

    pinned = confirm_on_both_sides(rmq_stage, cut, loser=cut_off, winner=keeper)

    judge(loss_is_seen(pinned, at_least=1))


@scenario(
    "P5",
    kind="demonstration",
    title="autoheal lets a single broker win if it has the most clients",
    situation="busiest broker isolated (autoheal)",
    expects="autoheal",
    traits=["cuts_network"],
    variant="autoheal",
    seconds=90,
    faults=[isolated],
)
def test_autoheal_lets_a_single_broker_win_that_has_most_clients(rmq_stage):
    """The node with most clients has its peer connections closed, and promotes its mirror of a queue led elsewhere.
    When the links are restored, ``autoheal`` restarts the other two, which must lose messages that they confirmed."""
    keeper, cut_off, _ = rmq_stage.cluster.nodes
    cut = isolated(rmq_stage.cluster, rmq_stage.links, cut_off)

    pinned = confirm_on_both_sides(rmq_stage, cut, loser=keeper, winner=cut_off)

    judge(loss_is_seen(pinned, at_least=1))


@scenario(
    "P6",
    kind="demonstration",
    title="pause_if_all_down pauses healthy brokers when the only listed node is killed",
    situation="only pause_if_all_down node killed",
    traits=["kills_broker"],
    variant="pause-if-all-down",
    seconds=80,
    faults=[killed],
)
def test_two_healthy_brokers_pause_when_the_only_listed_one_dies(rmq_stage):
    """``pause_if_all_down`` lists only the last broker, which gets SIGKILL."""
    cluster = rmq_stage.cluster
    *others, listed = cluster.nodes

    with rmq_stage.chaos.inject(killed(cluster, listed)):
        paused = poll_until(
            cluster.find_paused,
            lambda nodes: len(nodes) == len(cluster.nodes),
            what="every broker to pause",
            within=seconds(20),
        )

    healthy = {str(node) for node in others}
    reason = f"{format_names(healthy)} must pause without {listed}; paused: {format_names(paused)}"
    judge(check("the_majority_pauses", healthy <= paused, reason))
