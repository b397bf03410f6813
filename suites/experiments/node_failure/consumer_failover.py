"""Consumers of a mirrored queue whose leader is killed: automatic acknowledgement and ``x-cancel-on-ha-failover``.

For automatic acknowledgement the leader is frozen briefly before the kill, so that the mirrors and the consumer have
processed everything that it sent.
"""

from __future__ import annotations

from dataclasses import dataclass

from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.node import frozen, killed
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import await_match, seconds
from pytest_rmqha.workload.history import History, Stream
from pytest_rmqha.workload.workload import Workload

QUEUE, FIRST, NEXT = "ha.auto-acked", "acknowledges by itself", "takes the rest"
BACKLOG, BODY, FLOWING = 12_000, 4_000, 1_500
"""The backlog outlasts the broker. After ``FLOWING`` deliveries, the mirrors are informed of each further one."""
ASKS, DOES_NOT = "asks", "does.not.ask"


@dataclass(frozen=True)
class AutoAcked:
    """The auto-acknowledged stream after the new leader has delivered everything that it had."""

    stream: Stream
    taken: int  # messages that the consumer had received when the broker froze


@experiment(seconds=45)
def the_leader_is_killed_under_automatic_acknowledgement(stage: Stage) -> AutoAcked:
    cluster = stage.cluster
    _, victim, *_ = cluster.nodes
    workload = stage.workload(stage.mirrored(QUEUE, home=victim), quiet_clients=False)
    stage.expect_loss(QUEUE, reason="they are acknowledged automatically")
    workload.prepare()
    workload.publish_some(QUEUE, BACKLOG, stream=QUEUE, body=BODY, within=seconds(60))
    workload.consume(QUEUE, role=FIRST, host=victim.address, ack=False, reconnect=False)
    await_match(
        lambda: _delivered(workload),
        lambda count: count >= FLOWING,
        what=f"{FLOWING} deliveries from {QUEUE}",
        within=seconds(15),
        every=0.02,
    )

    with stage.chaos.inject(frozen(cluster, victim)):
        taken = _delivered(workload)
        with stage.chaos.inject(killed(cluster, victim)):
            cluster.await_leader(QUEUE, other_than=victim, within=seconds(15))
            workload.consume(QUEUE, role=NEXT)
            cluster.await_messages(QUEUE, 0, within=seconds(60))
    return AutoAcked(next(s for s in workload.collect().streams if s.name == QUEUE), taken)


def _delivered(workload: Workload) -> int:
    return workload.progress().get(QUEUE, (0, 0))[1]


@dataclass(frozen=True)
class CancelNotifications:
    """Observations of consumers with and without ``x-cancel-on-ha-failover``."""

    history: History
    cancelled: dict[str, int]  # role -> cancellations by the broker after the kill
    served_again: bool  # whether the notified consumer resubscribed and received messages


@experiment(seconds=40)
def the_master_of_two_consumers_is_killed(stage: Stage) -> CancelNotifications:
    keeper, victim, _ = stage.cluster.nodes
    queue = stage.replicated("ha.load", home=victim)
    workload = stage.workload(queue)

    with workload.running(consume=False):
        for role, asks in ((ASKS, True), (DOES_NOT, False)):
            workload.consume(queue, role=role, host=keeper.address, arguments={"x-cancel-on-ha-failover": asks})
        _await_delivered(stage)
        with stage.chaos.inject(killed(stage.cluster, victim)):
            injected_at = next(e.at for e in stage.events if e.kind == "fault.injected")
            stage.cluster.await_leader(queue, other_than=victim, within=seconds(15))
            workload.await_progress(within=seconds(15))
    events = [e for e in stage.events if e.kind == "client" and e.at > injected_at]
    return CancelNotifications(
        workload.history,
        {role: sum(e.subject == role and e.text == "cancelled" for e in events) for role in (ASKS, DOES_NOT)},
        any(e.subject == ASKS and e.text == "first_delivery" for e in events),
    )


def _await_delivered(stage: Stage) -> None:
    await_match(
        lambda: {e.subject for e in stage.events if e.text == "first_delivery"},
        lambda roles: roles >= {ASKS, DOES_NOT},
        what="a message for each of the two consumers",
        within=seconds(15),
    )
