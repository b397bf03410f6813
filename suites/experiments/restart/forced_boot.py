"""The broker that was stopped first is forced to boot: what it never learned is gone, and with it what was confirmed there.

The brokers die one after the other, and the disk of the last one is lost: the others have to forget it before they boot.

``forget_cluster_node --offline`` on the broker that died before it does that, promotes a stopped mirror in the place of each
leader that is gone, and lets the survivor boot first. The lost broker comes back blank, as a new one.
"""

from __future__ import annotations

import dataclasses
from dataclasses import dataclass, field

from experiments.probes.stored_state import remaining, write_down
from experiments.restart.start_alone import Alone, started_alone
from pytest_rmqha import clock
from pytest_rmqha.cluster import Cluster, Node
from pytest_rmqha.errors import InvariantNotUpheld, ToolFailed
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.cluster import killed_whole, start_in_order, stopped_whole
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.faults.membership import grow_replicas
from pytest_rmqha.faults.node import stopped
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import await_match, seconds

EARLY, LATE = "before.the.stop", "after.the.stop"
MESSAGES = 100


@dataclass(frozen=True)
class Forced:
    """``alone``: how the forced broker came up. ``confirmed`` and ``left``: persistent messages by queue, before and afterwards; None:
    nobody knows the queue any more. ``knew_before``: who of the others had the late queue before they were stopped.
    """

    alone: Alone
    confirmed: dict[str, int]
    knew_before: frozenset[str]
    left: dict[str, int | None]


@experiment(seconds=75)
def the_first_stopped_is_forced_to_boot(stage: Stage) -> Forced:
    a, b, c = stage.cluster.nodes
    cluster = stage.cluster
    workload = stage.workload(cluster.declare(EARLY, home=a), quiet_clients=False)
    workload.prepare()
    workload.publish_some(EARLY, MESSAGES, stream=EARLY)
    cluster.await_messages(EARLY, MESSAGES)
    seen: list[Alone] = []

    def force_the_first() -> None:
        try:
            if a.state() != "running":
                a.offline("rabbitmqctl", "force_boot")
                started = clock.now()
                start_in_order((a,))
                seen.append(started_alone(a, started))
        finally:
            start_in_order((c, b, a))

    with stage.chaos.inject(stopped(cluster, a)):
        cluster.declare(LATE, home=c)
        workload.publish_some(LATE, MESSAGES, stream=LATE)
        cluster.await_messages(LATE, MESSAGES)
        knew = frozenset(str(node) for node in (b, c) if remaining(cluster, LATE, node) is not None)
        confirmed = {queue: workload.progress()[queue][0] for queue in (EARLY, LATE)}
        others = stopped_whole(cluster, stop=(b, c), start=(b, c))
        title = f"{b} and {c} stopped as well, {a} forced to boot before they start"
        with stage.chaos.inject(dataclasses.replace(others, title=title, heal=force_the_first)):
            pass
    return Forced(seen[0], confirmed, knew, {queue: remaining(cluster, queue, a) for queue in (EARLY, LATE)})


MIRRORED, PLAIN = "ha.led.by.the.lost", "only.on.the.lost"

WIPE = 'rm -rf "${RABBITMQ_MNESIA_BASE:-/var/lib/rabbitmq/mnesia}"'


@dataclass
class Without:
    """``alone``: how the survivor came up that had forgotten the lost broker. ``members``: whom the survivors knew then. ``led_by`` and
    ``left``: the mirrored queue's new leader, and persistent messages by queue; None: nobody knows the queue any more.
    """

    alone: Alone = field(default_factory=Alone)
    members: dict[str, frozenset[str]] = field(default_factory=dict)
    led_by: str | None = None
    left: dict[str, int | None] = field(default_factory=dict)


@dataclass(frozen=True)
class LostForGood:
    """``without``: as the survivors were by themselves. ``left_after``: messages by queue once a blank broker had taken the place."""

    lost: str
    survivors: frozenset[str]
    confirmed: dict[str, int]
    led_before: str | None
    without: Without
    left_after: dict[str, int | None]


@experiment(seconds=90)
def the_last_broker_that_was_up_is_lost_for_good(stage: Stage) -> LostForGood:
    cluster = stage.cluster
    a, b, lost = cluster.nodes
    queues = stage.mirrored(MIRRORED, home=lost), cluster.declare(PLAIN, home=lost)
    workload = stage.workload(*queues, quiet_clients=False)
    workload.prepare()
    for queue in queues:
        workload.publish_some(queue, MESSAGES, stream=queue)
        cluster.await_messages(queue, MESSAGES)
    confirmed = {queue: workload.progress()[queue][0] for queue in queues}
    led_before, without = cluster.replicas(MIRRORED).leader, Without()

    write_down(a, b)
    with stage.chaos.inject(_lost(cluster, (a, b), lost, without)):
        pass
    cluster.await_synced(MIRRORED, copies=3)
    left = {queue: remaining(cluster, queue, a) for queue in queues}
    return LostForGood(lost.name, frozenset({a.name, b.name}), confirmed, led_before, without, left)


def _lost(cluster: Cluster, survivors: tuple[Node, Node], lost: Node, seen: Without) -> Fault:
    """Healed as its operator does it; what the survivors have by themselves is noted in ``seen`` on the way."""
    a, b = survivors

    def inject() -> None:
        a.kill()
        _await_missed(a, by=(b, lost))
        b.kill()
        lost.kill()
        lost.offline("sh", "-c", WIPE)

    def heal() -> None:
        if b.state() != "running":
            b.offline("rabbitmqctl", "forget_cluster_node", "--offline", lost.name)
            started = clock.now()
            start_in_order((b,))
            seen.alone = started_alone(b, started)
        if lost.state() != "running":
            start_in_order((a,))
            seen.members = _await_together(survivors)
            seen.left = {queue: remaining(cluster, queue, b) for queue in (MIRRORED, PLAIN)}
            seen.led_by = cluster.replicas(MIRRORED, b).leader
            b.containers.must(b.service, "rabbitmq-queues", "shrink", lost.name)
            start_in_order((lost,))
        cluster.await_rejoined(lost, within=seconds(90))
        grow_replicas(lost, b)

    title = f"every broker killed one after the other, and the disk of {lost} lost"
    return dataclasses.replace(killed_whole(cluster), title=title, inject=inject, heal=heal)


def _await_missed(node: Node, by: tuple[Node, ...]) -> None:
    await_match(
        lambda: [one.running_peers() for one in by],
        lambda views: not any(node.name in view for view in views),
        what=f"{node} missed by its peers",
        within=seconds(15),
        ignore=(ToolFailed,),
    )


def _await_together(survivors: tuple[Node, Node]) -> dict[str, frozenset[str]]:
    """Whom each knows, once both run and see each other."""
    names = frozenset(node.name for node in survivors)
    await_match(
        lambda: [node.running_peers() for node in survivors],
        lambda views: all(view == names for view in views),
        what=f"{' and '.join(map(str, survivors))} together",
        within=seconds(90),
        ignore=(ToolFailed,),
        error=InvariantNotUpheld,
    )
    return {str(node): frozenset(node.view()) for node in survivors}
