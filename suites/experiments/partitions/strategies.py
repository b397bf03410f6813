"""Partition handling strategies other than ``pause_minority``.

With ``ignore`` the sides stay split until one is restarted. With ``autoheal`` the side with fewer clients restarts, so
the experiment adds clients to the intended winner. With ``pause_if_all_down`` and one listed broker, the healthy
majority pauses when that broker dies.
"""

from __future__ import annotations

import dataclasses
from dataclasses import dataclass

from experiments.partitions.cuts import paused_brokers, pin_a_publisher, pinned_counts
from experiments.probes.polling import poll_until
from pytest_rmqha.cluster import Cluster, Node
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.faults.network import isolated
from pytest_rmqha.faults.node import killed
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import await_match, seconds
from pytest_rmqha.workload.history import Stream

REPORTED_WITHIN = seconds(30)
MORE = 200
WINNER_CLIENTS = 20


@dataclass(frozen=True)
class Split:
    """Observations of a partition under ``ignore``."""

    sides: Healed
    still_split: dict[str, frozenset[str]]  # node -> the partitions that it reported between heal and restart


@experiment(seconds=90)
def both_sides_go_on(stage: Stage) -> Split:
    cluster = stage.cluster
    keeper, cut_off, _ = cluster.nodes
    cut = isolated(cluster, stage.links, cut_off)
    partitions: dict[str, frozenset[str]] = {}

    def heal_and_restart_one_side() -> None:
        cut.heal()
        partitions.update(_await_partition_reported(cluster))
        cut_off.stop_app()
        cut_off.start_app()

    fault = dataclasses.replace(cut, title=f"{cut}, then restarted", heal=heal_and_restart_one_side)
    sides = confirm_on_both_sides(stage, fault, loser=cut_off, winner=keeper)
    return Split(sides, partitions)


def _await_partition_reported(cluster: Cluster) -> dict[str, frozenset[str]]:
    def partitions() -> dict[str, frozenset[str]]:
        views = {str(node): node.view().get(node.name, {}) for node in cluster.nodes}
        return {node: frozenset(map(str, view.get("partitions") or ())) for node, view in views.items()}

    return poll_until(
        partitions,
        lambda split: all(split.values()),
        what="every broker to report the partition",
        within=REPORTED_WITHIN,
        every=0.5,
        ignore=(ToolFailed,),
    )


@dataclass(frozen=True)
class Healed:
    """Observations of a partition in which both sides kept serving."""

    new_leader: str
    confirmed_while_cut: int  # by the losing side, while the other side also had a leader for the queue
    pinned: Stream


@experiment(seconds=90)
def the_broker_cut_off_loses(stage: Stage) -> Healed:
    keeper, cut_off, _ = stage.cluster.nodes
    fault = isolated(stage.cluster, stage.links, cut_off)
    return confirm_on_both_sides(stage, fault, loser=cut_off, winner=keeper)


@experiment(seconds=90)
def the_broker_cut_off_wins(stage: Stage) -> Healed:
    keeper, cut_off, _ = stage.cluster.nodes
    fault = isolated(stage.cluster, stage.links, cut_off)
    return confirm_on_both_sides(stage, fault, loser=keeper, winner=cut_off)


def confirm_on_both_sides(stage: Stage, cut: Fault, *, loser: Node, winner: Node) -> Healed:
    """Keep publishing to a queue on ``loser`` after the side of ``winner`` has promoted its own leader."""
    queue, load = stage.replicated("ha.pinned", home=loser), stage.replicated("ha.load", home=winner)
    workload = stage.workload(load)
    # The balancer may route the standard publisher to either side.
    stage.expect_loss("pinned", workload.stream_of(load), reason="the losing side of the partition confirms them")

    with workload.running():
        for number in range(WINNER_CLIENTS):
            workload.publish(load, stream=f"with.the.winner.{number}", host=winner.address, rate=5, window=100)
        pin_a_publisher(workload, "pinned", queue, loser)
        with stage.chaos.inject(cut):
            new_leader = _await_leader_on_side(loser, queue, winner, stage.cluster)
            before = pinned_counts(workload)[1]
            await_match(
                lambda: pinned_counts(workload)[1],
                lambda confirmed: confirmed >= before + MORE,
                what=f"{MORE} confirms from the losing side",
                within=seconds(15),
            )
            confirmed = pinned_counts(workload)[1] - before
        workload.stop(stream="pinned", within=22)
        workload.consume(queue, role="c.pinned")
    pinned = next(stream for stream in workload.history.streams if stream.name == "pinned")
    return Healed(new_leader, confirmed, pinned)


def _await_leader_on_side(loser: Node, queue: str, side: Node, cluster: Cluster) -> str:
    """Wait until ``side`` reports a leader other than ``loser``, and return it."""
    return await_match(
        lambda: str(side.api.queue(cluster.vhost, queue)["node"]),
        lambda name: name != loser.name,
        what=f"a leader of {queue} other than {loser} in the view of {side}",
        within=seconds(15),
        ignore=(ToolFailed, KeyError),
    )


@dataclass(frozen=True)
class Paused:
    """The service names of the killed broker, the other brokers, and those that refused clients."""

    victim: str
    others: frozenset[str]
    refusing: frozenset[str]


@experiment(seconds=80)
def the_only_listed_broker_is_killed(stage: Stage) -> Paused:
    cluster = stage.cluster
    *others, listed = cluster.nodes

    with stage.chaos.inject(killed(cluster, listed)):
        paused = poll_until(
            lambda: paused_brokers(stage),
            lambda nodes: len(nodes) == len(cluster.nodes),
            what="every broker to pause",
            within=seconds(20),
        )
    return Paused(str(listed), frozenset(map(str, others)), paused)
