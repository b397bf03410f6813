"""Waits until a rebalance has spread the leaders of quorum queues."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from pytest_rmqha.base.timeline import EventKind
from pytest_rmqha.base.waiting import poll_until, seconds
from pytest_rmqha.faults.maintenance import rebalance
from pytest_rmqha.scenarios.stage import Stage


def await_spread(stage: Stage, queues: Sequence[str]) -> Mapping[str, str | None]:
    """Return the leader of each queue, once they are spread or the wait has ended."""
    cluster = stage.cluster

    def read_or_repeat() -> Mapping[str, str | None]:
        """Repeat the command if needed: it tries each queue once, and under load another member may be elected."""
        leaders = {queue: cluster.replicas(queue).leader for queue in queues}
        if not is_spread(leaders):
            stage.timeline.add(
                EventKind.NOTE, "rebalance", "the leaders are not spread yet, so the command is repeated"
            )
            rebalance(cluster)
        return leaders

    return poll_until(read_or_repeat, is_spread, what="one leader on each broker", within=seconds(20), every=1)


def is_spread(leaders: Mapping[str, str | None]) -> bool:
    """Return whether every queue has a leader on a broker of its own."""
    return len(set(leaders.values()) - {None}) == len(leaders)
