"""Counts the messages that a fault puts *at risk*: confirmed and not yet acknowledged, in a queue that it strikes.

A fault of a broker or its links strikes the queues that this broker leads. A stop of the cluster strikes every queue,
and so does a fault of the entry point, which ends the sessions of their clients.
"""

from __future__ import annotations

import contextlib
from collections.abc import Collection
from functools import partial

from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.errors import HarnessError, NoAnswer
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.stack.cluster import Cluster
from pytest_rmqha.workload.workload import Workload

REPORTED_WITHIN = seconds(10)


def record_at_risk(workload: Workload, cluster: Cluster, proxies: Collection[str], fault: Fault) -> None:
    """Give the workload its count for this fault. What cannot be found out is not counted."""
    if not workload.has_open_messages:
        return
    brokers = {node.name for node in cluster.nodes if node.service in fault.targets}
    strikes_entry_point = not brokers and any(proxy in fault.targets for proxy in proxies)

    with contextlib.suppress(HarnessError):
        if fault.stops_cluster or strikes_entry_point:
            workload.record_at_risk(sum(workload.count_unacknowledged().values()))
        elif brokers:
            struck = _list_led_by(brokers, workload.count_unacknowledged(), cluster)
            counts = workload.count_unacknowledged()  # again, because finding the leaders has taken time
            workload.record_at_risk(sum(counts.get(queue, 0) for queue in struck))


def _list_led_by(
    brokers: Collection[str], queues: Collection[tuple[str, str]], cluster: Cluster
) -> list[tuple[str, str]]:
    if not queues:
        return []
    api = cluster.any_answering().api
    led = []
    for vhost, name in queues:
        ask = partial(api.queue_leader, vhost, name)
        what = f"the leader of {name} before the fault"
        with contextlib.suppress(KeyError):  # the queue has been deleted
            leader = await_match(ask, lambda _leader: True, what=what, within=REPORTED_WITHIN, ignore=(NoAnswer,))
            if leader in brokers:
                led.append((vhost, name))
    return led
