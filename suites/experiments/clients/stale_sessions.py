"""The VIP moves away from a running HAProxy, which leaves stale sessions on the brokers."""

from __future__ import annotations

import contextlib
import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from experiments.balancers.failover import await_takeover
from experiments.workloads.short_heartbeats import HEARTBEAT, short_heartbeat_load
from pytest_rmqha import clock
from pytest_rmqha.errors import BudgetSpent, ToolFailed
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.vip import keepalived_stopped
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import Budget, await_match, seconds
from pytest_rmqha.workload.history import History

COUNTED_WITHIN = seconds(10)
STABLE_FOR = HEARTBEAT  # seconds in which every client detects the move
# Two missed heartbeats, the check that detects them, and the time that the count must then be stable.
GONE_WITHIN = seconds(3 * HEARTBEAT + 10 + STABLE_FOR)


@dataclass(frozen=True)
class StaleSessions:
    """Subscription counts, as reported by the brokers, around a VIP move."""

    history: History
    consumers: int  # consumers in the workload
    before: int  # subscriptions before the fault
    again: tuple[str, ...]  # consumers that reconnected
    most: int  # subscriptions after the fault, including stale ones
    at_last: int  # subscriptions once stable, or on a timeout
    gone_after: float  # seconds from the fault until the count was back to normal, or infinity


@experiment(seconds=43)
def the_vip_leaves_consumers_behind(stage: Stage) -> StaleSessions:
    holder = stage.vip.holder()
    workload = short_heartbeat_load(stage)

    with workload.running():
        consumers = len(workload.queues) + 1  # one per queue, plus the one that holds messages
        before = _await_more_than(stage, workload.queues, more_than=consumers - 1)
        with stage.chaos.inject(keepalived_stopped(holder, stage.vip)):
            injected_at = next(e.at for e in stage.events if e.kind == "fault.injected")
            if await_takeover(stage, stage.vip.other(holder)):
                workload.await_progress(within=seconds(15))
            most = _await_more_than(stage, workload.queues, more_than=before)
            at_last = _await_stable_count(stage, workload.queues, before)
            gone_after = clock.now() - injected_at if at_last == before else math.inf
        workload.await_progress(within=seconds(15))
    back = {e.subject for e in stage.events if e.kind == "client" and e.text == "connected" and e.at > injected_at}
    again = tuple(sorted(name for name in back if name.startswith("c.")))
    return StaleSessions(workload.history, consumers, before, again, most, at_last, gone_after)


def _count_subscriptions(stage: Stage, queues: Sequence[str]) -> int:
    api = stage.cluster.any_answering().api
    return sum(api.consumers(stage.cluster.vhost, queue) for queue in queues)


def _await_more_than(stage: Stage, queues: Sequence[str], more_than: int) -> int:
    return _poll_count(stage, queues, lambda count: count > more_than, COUNTED_WITHIN)


def _await_stable_count(stage: Stage, queues: Sequence[str], wanted: int) -> int:
    """Wait for the count to stay at ``wanted``: a stale and a missing consumer can briefly cancel each other out."""
    since: list[float] = []

    def has_settled(count: int) -> bool:
        if count != wanted:
            since.clear()
        elif not since:
            since.append(clock.now())
        return bool(since) and clock.now() - since[0] >= STABLE_FOR

    return _poll_count(stage, queues, has_settled, GONE_WITHIN)


def _poll_count(stage: Stage, queues: Sequence[str], wanted: Callable[[int], bool], within: Budget) -> int:
    """Return the first count that satisfies ``wanted``, the last one on a timeout, or 0 if no broker answered."""
    seen = [0]

    def poll() -> int:
        seen.append(_count_subscriptions(stage, queues))
        return seen[-1]

    with contextlib.suppress(BudgetSpent):
        await_match(
            poll,
            wanted,
            what="the expected number of subscriptions",
            within=within,
            every=0.5,
            ignore=(ToolFailed, KeyError),
        )
    return seen[-1]
