"""Finds out what a partition leaves of an exclusive queue, and whether its consumer knows."""

from __future__ import annotations

from dataclasses import dataclass

from pytest_rmqha.base.waiting import matches_in_time, seconds
from pytest_rmqha.client.events import DISCONNECTS
from pytest_rmqha.model.findings.known_risks import SILENTLY_DELETED_QUEUE
from pytest_rmqha.model.findings.notes import CONDITION, Note
from pytest_rmqha.model.releases import EXCLUSIVE_QUEUES_OUTLAST_PARTITIONS
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.probes.events import find_injection_time
from pytest_rmqha.probes.waits import count_delivered
from pytest_rmqha.scenarios.lookups import find_clients
from pytest_rmqha.scenarios.oracle import require
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.cluster import Node
from pytest_rmqha.stack.dead_ends import has_noticed_isolation
from pytest_rmqha.stack.node import NODE_NAME
from pytest_rmqha.workload.workload import Workload

QUEUE = "exclusive"
OWNER = "owner"
MESSAGES = 10
LANDMARK = "declared.during.cut"
"""The metadata store applies changes in order, so a broker that knows this queue knows every earlier deletion."""
NOTICED_WITHIN = seconds(20)
DELIVERED_WITHIN = seconds(5)
ANNOUNCEMENT = "rabbit_node_monitor:notify_node_up()."
MONITORED_BROKERS_QUERY = (
    "{monitors, Monitors} = process_info(whereis(rabbit_node_monitor), monitors), "
    "[Node || {process, {rabbit, Node}} <- Monitors]."
)


@dataclass(frozen=True, kw_only=True)
class ExclusiveConsumer:
    """The state of the consumer and its queue after the partition."""

    has_queue: bool
    is_served: bool  # whether it received the messages that were published then
    was_told: bool  # whether it was cancelled or disconnected

    @property
    def is_stranded(self) -> bool:
        return not self.is_served and not self.was_told

    def list_known_risks(self, series: Series) -> list[Note]:
        """Return the risk of the published bug, if its symptom was observed on a release series that has it."""
        has_bug = EXCLUSIVE_QUEUES_OUTLAST_PARTITIONS.is_missing_from(series.name)
        if has_bug and self.is_stranded and not self.has_queue:
            return [Note(CONDITION, SILENTLY_DELETED_QUEUE)]
        return []


def renew_monitors(stage: Stage, victim: Node) -> None:
    """Have the victim announce itself as it does when it boots, and wait until its peers monitor it.

    Before 4.2, they stop doing so after a partition, and would then leave its queues alone in the next one.
    """
    victim.evaluate(ANNOUNCEMENT)
    peers = stage.cluster.others(victim)
    is_monitored = matches_in_time(
        lambda: [NODE_NAME.findall(peer.evaluate(MONITORED_BROKERS_QUERY)) for peer in peers],
        lambda views: all(victim.name in monitored for monitored in views),
        what=f"the peers of {victim} to monitor it",
        within=NOTICED_WITHIN,
    )
    require(is_monitored, f"the peers of {victim} do not monitor it, so they would not react to its isolation")


def await_majority_alone(stage: Stage, victim: Node) -> None:
    has_noticed = matches_in_time(
        lambda: has_noticed_isolation(stage.cluster, victim),
        bool,
        what=f"both sides to notice that {victim} is isolated",
        within=NOTICED_WITHIN,
    )
    require(has_noticed, f"the brokers did not notice that {victim} was isolated")


def await_caught_up(stage: Stage, victim: Node) -> None:
    has_caught_up = matches_in_time(
        lambda: [queue["name"] for queue in victim.api.queues(stage.cluster.vhost)],
        lambda names: LANDMARK in names,
        what=f"{victim} to learn what it has missed",
        within=NOTICED_WITHIN,
    )
    require(has_caught_up, f"{victim} did not learn of a queue that was declared during its isolation")


def inspect_consumer(stage: Stage, workload: Workload, keeper: Node) -> ExclusiveConsumer:
    """Publish through the ``keeper`` after the partition, and return the state of the queue and its consumer."""
    workload.publish_some(QUEUE, MESSAGES, stream="after", host=keeper.address, timed=False)
    is_served = matches_in_time(
        lambda: count_delivered(workload, "after"),
        lambda delivered: delivered == MESSAGES,
        what="the messages after the partition",
        within=DELIVERED_WITHIN,
    )
    cut_at = find_injection_time(stage.events)
    return ExclusiveConsumer(
        has_queue=any(queue["name"] == QUEUE for queue in keeper.api.queues(stage.cluster.vhost)),
        is_served=is_served,
        was_told=any(OWNER in find_clients(stage.events, kind, since=cut_at) for kind in DISCONNECTS),
    )
