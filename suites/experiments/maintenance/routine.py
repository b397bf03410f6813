"""Routine maintenance under load: a rolling restart, maintenance mode, and the rebalancing of queue leaders."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from experiments.maintenance.rolling_upgrade import await_healthy, await_quorum_without
from experiments.probes.entry_point import count_vip_moves, find_holder
from experiments.probes.polling import poll_until
from experiments.workloads.placement import load_led_by
from pytest_rmqha import dialling
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.maintenance import drained, rebalance, rebalanced
from pytest_rmqha.faults.node import stopped
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import seconds
from pytest_rmqha.workload.history import History

BACKLOG, MESSAGES = "ha.backlog", 500
DIRECT = "direct"


@dataclass(frozen=True)
class RollingRestart:
    """Observations of a rolling restart."""

    history: History
    holders: tuple[str, str]  # of the VIP, at the start and at the end; empty without a VIP
    vip_moves: int


@experiment(seconds=55)
def every_broker_is_restarted_in_turn(stage: Stage) -> RollingRestart:
    """Restart each broker once the stack is healthy. A backlog stays queued throughout, so every replica must catch up."""
    cluster, holder = stage.cluster, find_holder(stage)
    workload = load_led_by(stage, cluster.nodes[0])
    stage.replicated(BACKLOG, home=cluster.nodes[0])
    workload.prepare()
    workload.publish_some(BACKLOG, MESSAGES, stream=BACKLOG)

    with workload.running():
        for node in cluster.nodes:
            await_quorum_without(stage, node)
            with stage.chaos.inject(stopped(cluster, node)):
                workload.await_progress(within=seconds(30))
            await_healthy(stage)
        workload.consume(BACKLOG)
    return RollingRestart(workload.history, (holder, find_holder(stage)), count_vip_moves(stage))


@dataclass(frozen=True)
class Drain:
    """Observations of a broker in maintenance mode."""

    history: History  # without the waits of the publisher that can only connect to that broker
    broker: str
    port: str  # the result of dialling its AMQP port: open, refused or silent
    clients: tuple[str, ...]  # the connections that it kept


@experiment(seconds=15)
def a_broker_is_drained_and_revived(stage: Stage) -> Drain:
    """Drain the leader's broker. Only quorum queues must move: maintenance mode leaves mirrored leaders in place."""
    cluster, node = stage.cluster, stage.cluster.nodes[-1]
    workload = load_led_by(stage, node)

    def list_clients() -> tuple[str, ...]:
        return tuple(name for name, at in cluster.clients(excluded=(node,)).items() if at == node.name)

    with workload.running():
        workload.publish("quorum.load", stream=DIRECT, host=node.address, rate=20, window=100)
        workload.await_progress(within=seconds(10), streams=[DIRECT])
        with stage.chaos.inject(drained(node)):
            cluster.await_leader("quorum.load", other_than=node, within=seconds(15))
            clients = poll_until(
                list_clients, lambda names: not names, what=f"{node} to close its connections", within=seconds(10)
            )
            port = dialling.probe(node.address, node.services.amqp.port)
            if port != "open":  # otherwise a consumer may have reconnected to it, and the checks name the cause
                workload.await_progress(within=seconds(20))
        workload.await_progress(within=seconds(20), streams=[DIRECT])
        await_healthy(stage)
    return Drain(workload.history.without_waits_of(DIRECT), str(node), port, clients)


@dataclass(frozen=True)
class Rebalance:
    """Observations of a rebalance of as many queues as there are brokers."""

    history: History
    leaders: Mapping[str, str | None]  # by queue, afterwards


def is_spread(leaders: Mapping[str, str | None]) -> bool:
    """Return whether every queue has a leader on a broker of its own."""
    return len(set(leaders.values()) - {None}) == len(leaders)


@experiment(seconds=10)
def the_leaders_of_one_broker_are_rebalanced(stage: Stage) -> Rebalance:
    cluster = stage.cluster
    queues = [stage.quorum(f"quorum.{number}", home=cluster.nodes[0]) for number in range(len(cluster.nodes))]
    workload = stage.workload(*queues, rate=50)

    def read_or_repeat() -> dict[str, str | None]:
        """Repeat the command if needed: it tries each queue once, and under load another member may win the election."""
        leaders = {queue: cluster.replicas(queue).leader for queue in queues}
        if not is_spread(leaders):
            stage.timeline.add("note", "rebalance", "the leaders are not spread yet, so the command is repeated")
            rebalance(cluster)
        return leaders

    with workload.running(), stage.chaos.inject(rebalanced(cluster, queues)):
        leaders = poll_until(read_or_repeat, is_spread, what="one leader on each broker", within=seconds(20), every=1)
    return Rebalance(workload.history, leaders)
