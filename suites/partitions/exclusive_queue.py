"""Isolates the broker of an exclusive queue, and finds out what its consumer has been left with afterwards."""

from __future__ import annotations

from dataclasses import dataclass

from pytest_rmqha.probes.events import find_injection_time
from pytest_rmqha.probes.waits import await_connected, await_delivered, count_delivered
from pytest_rmqha.testing import (
    CONDITION,
    Node,
    Note,
    Series,
    Stage,
    experiment,
    find_clients,
    isolated,
    matches_in_time,
    require,
    seconds,
    watch_for,
)
from pytest_rmqha.testing.checks import EXCLUSIVE_QUEUES_OUTLAST_PARTITIONS, SILENTLY_DELETED_QUEUE
from pytest_rmqha.testing.stack import DISCONNECTS, NODE_NAME, has_noticed_isolation

QUEUE = "exclusive"
OWNER = "owner"
MESSAGES = 10
LANDMARK = "declared.during.cut"
"""The metadata store applies changes in order, so a broker that knows this queue knows every earlier deletion."""
REACTION = 6  # seconds; the majority may first have to elect a leader of the metadata store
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


@experiment(seconds=14, faults=[isolated])
def isolate_exclusive_queue(stage: Stage) -> ExclusiveConsumer:
    keeper, victim, *_ = stage.cluster.nodes
    renew_monitors(stage, victim)
    workload = stage.workload()
    workload.prepare()
    workload.consume(QUEUE, role=OWNER, host=victim.address, owns_queue=True, reconnect=False, timed=False)
    await_connected(workload, OWNER)
    workload.publish_some(QUEUE, MESSAGES, stream="before", host=keeper.address, timed=False)
    await_delivered(workload, "before", MESSAGES, what="the messages before the partition", within=DELIVERED_WITHIN)

    with stage.chaos.inject(isolated(stage.cluster, stage.links, victim)):
        _await_majority_alone(stage, victim)
        watch_for(REACTION, "the majority's reaction to the lost broker")
        stage.cluster.declare(LANDMARK, home=keeper)
    _await_caught_up(stage, victim)

    workload.publish_some(QUEUE, MESSAGES, stream="after", host=keeper.address, timed=False)
    is_served = matches_in_time(
        lambda: count_delivered(workload, "after"),
        lambda delivered: delivered == MESSAGES,
        what="the messages after the partition",
        within=DELIVERED_WITHIN,
    )
    cut_at = find_injection_time(stage.events)
    consumer = ExclusiveConsumer(
        has_queue=any(queue["name"] == QUEUE for queue in keeper.api.queues(stage.cluster.vhost)),
        is_served=is_served,
        was_told=any(OWNER in find_clients(stage.events, kind, since=cut_at) for kind in DISCONNECTS),
    )
    workload.collect()
    return consumer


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


def _await_majority_alone(stage: Stage, victim: Node) -> None:
    has_noticed = matches_in_time(
        lambda: has_noticed_isolation(stage.cluster, victim),
        bool,
        what=f"both sides to notice that {victim} is isolated",
        within=NOTICED_WITHIN,
    )
    require(has_noticed, f"the brokers did not notice that {victim} was isolated")


def _await_caught_up(stage: Stage, victim: Node) -> None:
    has_caught_up = matches_in_time(
        lambda: [queue["name"] for queue in victim.api.queues(stage.cluster.vhost)],
        lambda names: LANDMARK in names,
        what=f"{victim} to learn what it has missed",
        within=NOTICED_WITHIN,
    )
    require(has_caught_up, f"{victim} did not learn of a queue that was declared during its isolation")
