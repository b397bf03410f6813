"""Recovery when the disk of the last broker to stop is lost.

``forget_cluster_node --offline`` on the previous one promotes stopped mirrors and lets it boot first. The lost broker
then rejoins as a new node.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace

from experiments.restart.start_alone import SoloStart, await_clustered, start_timed, watch_solo_start
from pytest_rmqha.testing import (
    Cluster,
    Fault,
    Node,
    ServiceState,
    Stage,
    ToolFailed,
    await_match,
    experiment,
    grow_replicas,
    killed_whole,
    seconds,
    start_in_order,
)

MESSAGES = 100
MIRRORED, PLAIN = "ha.led.by.the.lost", "only.on.the.lost"
WIPE = 'rm -rf "${RABBITMQ_MNESIA_BASE:-/var/lib/rabbitmq/mnesia}"'


@dataclass
class SurvivorState:
    """The state of the survivors after they have forgotten the lost broker."""

    alone: SoloStart = field(default_factory=SoloStart)
    members: dict[str, frozenset[str]] = field(default_factory=dict)
    led_by: str | None = None  # the mirrored queue's new leader
    left: dict[str, int | None] = field(default_factory=dict)  # None if the queue no longer exists


@dataclass(frozen=True, kw_only=True)
class LostDisk:
    """Observations of the recovery from a lost disk."""

    lost: str
    survivors: frozenset[str]
    confirmed: dict[str, int]
    led_before: str | None
    without: SurvivorState
    left_after: dict[str, int | None]  # messages by queue after a new broker has replaced the lost one


@experiment(seconds=90)
def lose_disk_of_last_stopped_node(stage: Stage) -> LostDisk:
    cluster = stage.cluster
    a, b, lost = cluster.nodes
    queues = stage.mirrored(MIRRORED, home=lost), cluster.declare(PLAIN, home=lost)
    workload = stage.workload(*queues, quiet_clients=False)
    workload.prepare()
    stage.expect_loss(PLAIN, reason="their only replica was on the lost disk")
    confirmed = stage.fill_queues(workload, queues, MESSAGES)
    led_before, without = cluster.replicas(MIRRORED).leader, SurvivorState()

    a.flush_metadata()
    b.flush_metadata()
    with stage.chaos.inject(_lose_last_broker(cluster, (a, b), lost, without)):
        pass
    cluster.await_synced(MIRRORED, copies=3)
    left = {queue: cluster.count_remaining(queue, a) for queue in queues}
    workload.read_back(left)
    survivors = frozenset({a.name, b.name})
    return LostDisk(
        lost=lost.name,
        survivors=survivors,
        confirmed=confirmed,
        led_before=led_before,
        without=without,
        left_after=left,
    )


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
        if b.state() != ServiceState.RUNNING:
            b.offline("rabbitmqctl", "forget_cluster_node", "--offline", lost.name)
            seen.alone = watch_solo_start(b, start_timed(b))
        if lost.state() != ServiceState.RUNNING:
            start_in_order((a,))
            await_clustered(survivors, within=seconds(90))
            seen.members = {str(node): frozenset(node.view()) for node in survivors}
            seen.left = {queue: cluster.count_remaining(queue, b) for queue in (MIRRORED, PLAIN)}
            seen.led_by = cluster.replicas(MIRRORED, b).leader
            b.run("rabbitmq-queues", "shrink", lost.name)
            start_in_order((lost,))
        cluster.await_rejoined(lost, within=seconds(90))
        grow_replicas(lost, b)

    title = f"every broker killed one after the other, and the disk of {lost} lost"
    return replace(killed_whole(cluster), title=title, inject=inject, heal=heal)


def _await_seen_down(node: Node, by: tuple[Node, ...]) -> None:
    await_match(
        lambda: [one.running_peers() for one in by],
        lambda views: not any(node.name in view for view in views),
        what=f"the peers of {node} to report it down",
        within=seconds(15),
        ignore=(ToolFailed,),
    )
