"""Recovers a cluster when the disk of the last broker to stop is lost.

``forget_cluster_node --offline`` on the previous one promotes stopped mirrors and lets it boot first. The lost broker
then rejoins as a new node.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace

from pytest_rmqha.probes.brokers.start_alone import SoloStart, await_clustered, start_timed, watch_solo_start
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
MIRRORED = "ha.led.by.the.lost"
PLAIN = "only.on.the.lost"
# Deletes a broker's data directory.
WIPE = 'rm -rf "${RABBITMQ_MNESIA_BASE:-/var/lib/rabbitmq/mnesia}"'


@dataclass
class SurvivorState:
    """The state of the survivors after they have forgotten the lost broker."""

    alone: SoloStart = field(default_factory=SoloStart)  # the boot of the first one to start
    members: dict[str, frozenset[str]] = field(default_factory=dict)  # the cluster's members, by survivor
    led_by: str | None = None  # the mirrored queue's new leader
    left: dict[str, int | None] = field(default_factory=dict)  # messages by queue; None if it no longer exists


@dataclass(frozen=True, kw_only=True)
class LostDisk:
    """Observations of the recovery from a lost disk."""

    lost: str  # the node whose disk was lost
    survivors: frozenset[str]
    confirmed: dict[str, int]  # messages by queue
    led_before: str | None  # the mirrored queue's first leader
    survivor_state: SurvivorState  # before the lost broker was replaced
    left_after: dict[str, int | None]  # messages by queue after a new broker has replaced the lost one


def _lose_last_broker(cluster: Cluster, survivors: tuple[Node, Node], lost: Node, state: SurvivorState) -> Fault:
    """Kill the brokers in turn and wipe the last one's disk.

    The heal follows the operator's procedure, and records the survivors' state in ``state``.
    """
    first, second = survivors

    def inject() -> None:
        first.kill()
        _await_seen_down(first, by=(second, lost))
        second.kill()
        lost.kill()
        lost.offline("sh", "-c", WIPE)

    def record_survivors() -> None:
        state.members = {str(node): frozenset(node.view()) for node in survivors}
        state.left = {queue: cluster.count_remaining(queue, second) for queue in (MIRRORED, PLAIN)}
        state.led_by = cluster.replicas(MIRRORED, second).leader

    def heal() -> None:
        # Each step is skipped if its broker already runs, so that the heal can be repeated.
        if second.state() != ServiceState.RUNNING:
            second.offline("rabbitmqctl", "forget_cluster_node", "--offline", lost.name)
            started_at = start_timed(second)
            state.alone = watch_solo_start(second, started_at)

        if lost.state() != ServiceState.RUNNING:
            start_in_order((first,))
            await_clustered(survivors, within=seconds(90))
            record_survivors()
            second.run("rabbitmq-queues", "shrink", lost.name)
            start_in_order((lost,))

        cluster.await_rejoined(lost, within=seconds(90))
        grow_replicas(lost, second)

    title = f"every broker killed one after the other, and the disk of {lost} lost"
    return replace(killed_whole(cluster), title=title, inject=inject, heal=heal)


@experiment(seconds=90, faults=[_lose_last_broker, killed_whole])
def lose_disk_of_last_stopped_node(stage: Stage) -> LostDisk:
    """Fill a mirrored and an unreplicated queue on one broker, lose its disk, and count what is left."""
    cluster = stage.cluster
    first, second, lost = cluster.nodes
    queues = stage.mirrored(MIRRORED, home=lost), cluster.declare(PLAIN, home=lost)
    workload = stage.workload(*queues, quiet_clients=False)
    workload.prepare()
    stage.expect_loss(PLAIN, reason="they were in an unreplicated queue on the lost disk")
    confirmed = stage.fill_queues(workload, queues, MESSAGES)
    led_before = cluster.replicas(MIRRORED).leader
    survivor_state = SurvivorState()

    first.flush_metadata()
    second.flush_metadata()
    with stage.chaos.inject(_lose_last_broker(cluster, (first, second), lost, survivor_state)):
        pass  # the heal is the recovery under test
    cluster.await_synced(MIRRORED, copies=3)
    left = {queue: cluster.count_remaining(queue, first) for queue in queues}
    workload.read_back(left)
    survivors = frozenset({first.name, second.name})
    return LostDisk(
        lost=lost.name,
        survivors=survivors,
        confirmed=confirmed,
        led_before=led_before,
        survivor_state=survivor_state,
        left_after=left,
    )


def _await_seen_down(node: Node, by: tuple[Node, ...]) -> None:
    await_match(
        lambda: [peer.running_peers() for peer in by],
        lambda views: not any(node.name in view for view in views),
        what=f"the peers of {node} to report it down",
        within=seconds(15),
        ignore=(ToolFailed,),
    )
