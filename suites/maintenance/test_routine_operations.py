"""Planned maintenance: routine operations on the brokers under load."""

from collections.abc import Mapping, Sequence

import pytest

from pytest_rmqha.probes.brokers.rolling_restart import await_healthy, await_quorum_without
from pytest_rmqha.probes.queues.rebalance import await_spread, is_spread
from pytest_rmqha.testing import (
    BROKER_KILL,
    PortState,
    Verdict,
    check,
    check_vip_stays,
    count_confirmed,
    dialling,
    drained,
    format_names,
    judge,
    poll_until,
    rebalanced,
    require_confirmed,
    scenario,
    seconds,
    stopped,
)

pytestmark = [
    pytest.mark.rmq_requires("majority", "quorum"),
    pytest.mark.rmq_profile("nightly"),
]


BACKLOG = "ha.backlog"
MESSAGES = 500
DIRECT = "direct"  # a publisher that connects to the drained broker itself


@scenario(
    "R1",
    title="a rolling restart under load loses no messages",
    situation="brokers restarted one by one",
    requires=["all_disc"],
    seconds=55,
    faults=[stopped],
)
def test_a_rolling_restart_loses_nothing(rmq_stage):
    """Each broker in turn gets SIGTERM and is started again, once the stack is healthy. The VIP must not move.
    A backlog stays queued, so every replica must catch up."""
    cluster = rmq_stage.cluster
    holder = rmq_stage.find_vip_holder()
    workload = rmq_stage.workload_led_by(cluster.nodes[0])
    rmq_stage.replicated(BACKLOG, home=cluster.nodes[0])
    workload.prepare()
    workload.publish_some(BACKLOG, MESSAGES, stream=BACKLOG)

    with workload.running():
        for node in cluster.nodes:
            await_quorum_without(rmq_stage, node)
            with rmq_stage.chaos.inject(stopped(cluster, node)):
                workload.await_progress(within=seconds(30))
            await_healthy(rmq_stage)
        workload.consume(BACKLOG)
    vip_verdicts = check_vip_stays((holder, rmq_stage.find_vip_holder()), rmq_stage.count_vip_moves())

    require_confirmed(count_confirmed(workload.history, BACKLOG), MESSAGES)
    rmq_stage.verify_service(workload.history)
    if vip_verdicts:
        judge(*vip_verdicts)


@scenario(
    "R4",
    title="a drained broker hands over its clients and quorum queue leaders, and serves again when revived",
    situation="broker drained and revived",
    seconds=15,
    faults=[drained],
)
def test_drained_broker_hands_over_clients_and_leaders(rmq_stage):
    """The leaders' broker enters maintenance mode. Only quorum queues must move: mirrored leaders stay in place."""
    cluster = rmq_stage.cluster
    node = cluster.nodes[-1]
    workload = rmq_stage.workload_led_by(node)

    def list_clients() -> tuple[str, ...]:
        return tuple(client for client, broker in cluster.clients(excluded=(node,)).items() if broker == node.name)

    with workload.running():
        workload.publish("quorum.load", stream=DIRECT, host=node.address, rate=20, window=100)
        workload.await_progress(within=seconds(10), streams=[DIRECT])
        with rmq_stage.chaos.inject(drained(node)):
            cluster.await_leader("quorum.load", other_than=node, within=seconds(15))
            what = f"{node} to close its connections"
            clients = poll_until(list_clients, lambda names: not names, what=what, within=seconds(10))
            port = dialling.probe(node.address, node.services.amqp.port)
            if port != PortState.OPEN:  # otherwise a consumer may have reconnected to it, and the checks name the cause
                workload.await_progress(within=seconds(20))
        workload.await_progress(within=seconds(20), streams=[DIRECT])
        await_healthy(rmq_stage)

    judge(*check_drain(str(node), port, clients))
    # The direct publisher can connect to no other broker, so its waits are no outage.
    rmq_stage.verify_service(workload.history.without_waits_of(DIRECT), situation=BROKER_KILL)


def check_drain(broker: str, port: str, clients: Sequence[str]) -> tuple[Verdict, Verdict]:
    refuses = f"the AMQP port of the drained {broker} must refuse connections; a connection attempt was {port}"
    closes = f"the drained {broker} must close every client connection; left: {format_names(clients)}"
    return (
        check("a_drained_broker_refuses_clients", port == PortState.REFUSED, refuses, timed=port == PortState.SILENT),
        check("a_drained_broker_closes_its_connections", not clients, closes, timed=True),
    )


@scenario(
    "R6",
    title="a rebalance under load spreads the quorum queue leaders without message loss",
    situation="queue leaders rebalanced",
    seconds=10,
    faults=[rebalanced],
)
def test_a_rebalance_spreads_the_leaders_and_loses_nothing(rmq_stage):
    """One node leads a quorum queue per broker. ``rabbitmq-queues rebalance`` under load must leave one on each."""
    cluster = rmq_stage.cluster
    queues = [rmq_stage.quorum(f"quorum.{number}", home=cluster.nodes[0]) for number in range(len(cluster.nodes))]
    workload = rmq_stage.workload(*queues, rate=50)

    with workload.running(), rmq_stage.chaos.inject(rebalanced(cluster, queues)):
        leaders = await_spread(rmq_stage, queues)

    judge(check_spread(leaders))
    rmq_stage.verify_service(workload.history, situation=BROKER_KILL)


def check_spread(leaders: Mapping[str, str | None]) -> Verdict:
    listed = format_names({queue: leader or "no leader" for queue, leader in leaders.items()})
    reason = f"each broker must lead one queue; leaders: {listed}"
    return check("the_leaders_are_spread", is_spread(leaders), reason, timed=True)
