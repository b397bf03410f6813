"""The expected behaviour of a partitioned node, by release series, partition handling strategy and size of its side."""

from __future__ import annotations

from enum import StrEnum

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.model.releases.series import NOTES_4_3, PARTITIONS, Expectation, Series

STRATEGIES = ("ignore", "pause_minority", "pause_if_all_down", "autoheal")
POSITIONS = ("minority", "half", "majority")
NO_PAUSE_ON_KHEPRI = "https://www.rabbitmq.com/docs/metadata-store"


class PartitionOutcome(StrEnum):
    SPLITS = "splits"  # each side serves with its own leaders, also after the heal, until a restart
    PAUSES = "pauses"  # closes its listeners, and resumes automatically after the heal
    SERVES = "serves"  # keeps serving as part of the surviving side
    SERVES_UNTIL_HEALED = "serves_until_healed"  # then the losing side restarts and loses its writes
    WITHOUT_MAJORITY = "without_majority"  # stays up, but quorum queues and metadata changes are blocked
    PARTIAL_BECOMES_FULL = "partial_becomes_full"  # the strategy then applies to the full partition


def expect_partition(line: Series, strategy: str, position: str, *, sees_listed: bool = True) -> Expectation:
    """Return what a node does once it has detected a full partition (a silent one after the net tick time).

    ``position`` is its side's share of the cluster: a minority, half or a majority. ``sees_listed`` says whether a node
    listed in ``pause_if_all_down`` is up on its side. No strategy protects against a suspended node.
    """
    _validate(strategy, position)
    if not line.has_partition_strategies:
        return _expect_on_khepri(line, strategy, position)
    if strategy == "ignore":
        return Expectation(PartitionOutcome.SPLITS, "ignore: no node reacts to the partition", PARTITIONS)
    if strategy == "autoheal":
        reason = (
            "autoheal acts when the partition ends; the side with the most client connections wins, "
            "then the one with the most nodes"
        )
        return Expectation(PartitionOutcome.SERVES_UNTIL_HEALED, reason, PARTITIONS)
    if strategy == "pause_minority":
        if position == "majority":
            return Expectation(PartitionOutcome.SERVES, "pause_minority: its side has a majority", PARTITIONS)
        return Expectation(PartitionOutcome.PAUSES, "pause_minority: its side has no majority", PARTITIONS)
    if sees_listed:
        return Expectation(PartitionOutcome.SERVES, "pause_if_all_down: a listed node is up on its side", PARTITIONS)
    return Expectation(PartitionOutcome.PAUSES, "pause_if_all_down: no listed node can be reached", PARTITIONS)


def expect_partial_partition(line: Series, strategy: str) -> Expectation:
    """Return what two nodes do when they cannot reach each other but can both reach the rest."""
    _validate(strategy, "minority")
    if not line.has_partition_strategies:
        reason = f"{line}: each of the two nodes still reaches a majority; leaders may move"
        return Expectation(PartitionOutcome.SERVES, reason, NO_PAUSE_ON_KHEPRI)
    if strategy == "pause_minority":
        reason = "pause_minority: both nodes pause; the others keep running, but may be too few for quorum queues"
        return Expectation(PartitionOutcome.PAUSES, reason, f"{PARTITIONS}; measured on 3.10.8")
    reason = f"{strategy}: a partial partition is turned into a full one"
    return Expectation(PartitionOutcome.PARTIAL_BECOMES_FULL, reason, PARTITIONS)


def _expect_on_khepri(series: Series, strategy: str, position: str) -> Expectation:
    source = NO_PAUSE_ON_KHEPRI if len(series.stores) > 1 else NOTES_4_3
    if position == "majority":
        reason = f"{series}: {strategy} has no effect, and its side has the majority"
        return Expectation(PartitionOutcome.SERVES, reason, source)
    reason = f"{series}: {strategy} has no effect; its side keeps its listeners open but has no majority"
    if strategy == "pause_minority" and series.withholds_confirms_in_minority:
        reason += "; confirms are withheld for classic queues too (inferred, not yet verified)"
    return Expectation(PartitionOutcome.WITHOUT_MAJORITY, reason, source)


def _validate(strategy: str, position: str) -> None:
    if strategy not in STRATEGIES:
        raise UserInputError("cluster_partition_handling", strategy, ", ".join(STRATEGIES), "correct rabbitmq.conf")
    if position not in POSITIONS:
        raise UserInputError("position in the partition", position, ", ".join(POSITIONS), "name the node's own side")
