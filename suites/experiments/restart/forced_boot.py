"""Recovery when the last broker to stop is unavailable.

``force_boot`` starts an earlier broker, and loses what was declared and confirmed after it stopped. If the last
broker's disk is lost, ``forget_cluster_node --offline`` on the previous one promotes stopped mirrors and lets it boot
first. The lost broker then rejoins as a new node.
"""

from __future__ import annotations

import dataclasses
from dataclasses import dataclass, field

from experiments.probes.stored_state import fill_queues, flush_metadata, read_back, remaining_messages
from experiments.restart.start_alone import SoloStart, watch_solo_start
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
MIRRORED, PLAIN = "ha.led.by.the.lost", "only.on.the.lost"
WIPE = 'rm -rf "${RABBITMQ_MNESIA_BASE:-/var/lib/rabbitmq/mnesia}"'


@dataclass(frozen=True)
class ForcedBoot:
    """Persistent messages by queue before and after a forced boot."""

    alone: SoloStart
    confirmed: dict[str, int]
    knew_before: frozenset[str]  # the other brokers that had the late queue before they stopped
    left: dict[str, int | None]  # None if the queue no longer exists


@experiment(seconds=75)
def the_first_stopped_is_forced_to_boot(stage: Stage) -> ForcedBoot:
    a, b, c = stage.cluster.nodes
    cluster = stage.cluster
    workload = stage.workload(cluster.declare(EARLY, home=a), quiet_clients=False)
    stage.expect_loss(LATE, reason="the broker that is forced to boot does not know the queue")
    workload.prepare()
    workload.publish_some(EARLY, MESSAGES, stream=EARLY)
    cluster.await_messages(EARLY, MESSAGES)
    seen: list[SoloStart] = []

    def force_the_first() -> None:
        try:
            if a.state() != "running":
                a.offline("rabbitmqctl", "force_boot")
                started = clock.now()
                start_in_order((a,))
                seen.append(watch_solo_start(a, started))
        finally:
            start_in_order((c, b, a))

    with stage.chaos.inject(stopped(cluster, a)):
        cluster.declare(LATE, home=c)
        workload.publish_some(LATE, MESSAGES, stream=LATE)
        cluster.await_messages(LATE, MESSAGES)
        knew = frozenset(str(node) for node in (b, c) if remaining_messages(cluster, LATE, node) is not None)
        confirmed = {queue: workload.progress()[queue][0] for queue in (EARLY, LATE)}
        others = stopped_whole(cluster, stop=(b, c), start=(b, c))
        title = f"{b} and {c} stopped as well, {a} forced to boot before they start"
        with stage.chaos.inject(dataclasses.replace(others, title=title, heal=force_the_first)):
            pass
    left = {queue: remaining_messages(cluster, queue, a) for queue in (EARLY, LATE)}
    read_back(workload, left)
    return ForcedBoot(seen[0], confirmed, knew, left)


@dataclass
class SurvivorState:
    """The state of the survivors after they have forgotten the lost broker."""

    alone: SoloStart = field(default_factory=SoloStart)
    members: dict[str, frozenset[str]] = field(default_factory=dict)
    led_by: str | None = None  # the mirrored queue's new leader
    left: dict[str, int | None] = field(default_factory=dict)  # None if the queue no longer exists


@dataclass(frozen=True)
class LostDisk:
    """Observations of the recovery from a lost disk."""

    lost: str
    survivors: frozenset[str]
    confirmed: dict[str, int]
    led_before: str | None
    without: SurvivorState
    left_after: dict[str, int | None]  # messages by queue after a new broker has replaced the lost one


@experiment(seconds=90)
def the_last_broker_that_was_up_is_lost_for_good(stage: Stage) -> LostDisk:
    cluster = stage.cluster
    a, b, lost = cluster.nodes
    queues = stage.mirrored(MIRRORED, home=lost), cluster.declare(PLAIN, home=lost)
    workload = stage.workload(*queues, quiet_clients=False)
    workload.prepare()
    stage.expect_loss(PLAIN, reason="their only replica was on the lost disk")
    confirmed = fill_queues(cluster, workload, queues, MESSAGES)
    led_before, without = cluster.replicas(MIRRORED).leader, SurvivorState()

    flush_metadata(a, b)
    with stage.chaos.inject(_lose_last_broker(cluster, (a, b), lost, without)):
        pass
    cluster.await_synced(MIRRORED, copies=3)
    left = {queue: remaining_messages(cluster, queue, a) for queue in queues}
    read_back(workload, left)
    return LostDisk(lost.name, frozenset({a.name, b.name}), confirmed, led_before, without, left)


def _lose_last_broker(cluster: Cluster, survivors: tuple[Node, Node], lost: Node, seen: SurvivorState) -> Fault:
    """Kill the brokers in turn and wipe the last one's disk.

    The heal follows the operator's procedure, and records the survivors' state in ``seen``.
    """
    a, b = survivors

    def inject() -> None:
        a.kill()
        _await_seen_down(a, by=(b, lost))
        b.kill()
        lost.kill()
        lost.offline("sh", "-c", WIPE)

    def heal() -> None:
        if b.state() != "running":
            b.offline("rabbitmqctl", "forget_cluster_node", "--offline", lost.name)
            started = clock.now()
            start_in_order((b,))
            seen.alone = watch_solo_start(b, started)
        if lost.state() != "running":
            start_in_order((a,))
            seen.members = _await_clustered(survivors)
            seen.left = {queue: remaining_messages(cluster, queue, b) for queue in (MIRRORED, PLAIN)}
            seen.led_by = cluster.replicas(MIRRORED, b).leader
            b.containers.must(b.service, "rabbitmq-queues", "shrink", lost.name)
            start_in_order((lost,))
        cluster.await_rejoined(lost, within=seconds(90))
        grow_replicas(lost, b)

    title = f"every broker killed one after the other, and the disk of {lost} lost"
    return dataclasses.replace(killed_whole(cluster), title=title, inject=inject, heal=heal)


def _await_seen_down(node: Node, by: tuple[Node, ...]) -> None:
    await_match(
        lambda: [one.running_peers() for one in by],
        lambda views: not any(node.name in view for view in views),
        what=f"the peers of {node} to report it down",
        within=seconds(15),
        ignore=(ToolFailed,),
    )


def _await_clustered(survivors: tuple[Node, Node]) -> dict[str, frozenset[str]]:
    """Return each survivor's list of members once both see each other running."""
    names = frozenset(node.name for node in survivors)
    await_match(
        lambda: [node.running_peers() for node in survivors],
        lambda views: all(view == names for view in views),
        what=f"{' and '.join(map(str, survivors))} to form a cluster",
        within=seconds(90),
        ignore=(ToolFailed,),
        error=InvariantNotUpheld,
    )
    return {str(node): frozenset(node.view()) for node in survivors}
