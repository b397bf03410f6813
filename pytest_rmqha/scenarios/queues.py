"""Declares, fills and counts a scenario's queues, for the ``Stage``."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Any

from pytest_rmqha.errors import HarnessError
from pytest_rmqha.model.releases.series import QUORUM_MEMBERS
from pytest_rmqha.stack.cluster import Cluster, Node
from pytest_rmqha.workload.workload import Workload

_ASSUMED_PENDING = 1
"""The message count of a queue that cannot be queried, so that it is never taken for empty."""


def declare_mirrored(
    cluster: Cluster, name: str, home: Node | None, copies: int | None, policy: Mapping[str, Any]
) -> str:
    definition: dict[str, Any] = {
        "ha_mode": "all",
        "ha_sync_mode": "automatic",
        "ha_promote_on_failure": "when-synced",
        "ha_promote_on_shutdown": "when-synced",
        **policy,
    }
    cluster.policy(f"for-{name}", f"^{re.escape(name)}$", **definition)
    cluster.declare(name, home=home)
    if not copies:
        is_on_every_node = definition["ha_mode"] == "all"
        copies = len(cluster.nodes) if is_on_every_node else int(definition.get("ha_params", 1))
    cluster.await_synced(name, copies=copies)
    return name


def declare_quorum(cluster: Cluster, name: str, home: Node | None) -> str:
    brokers = len(cluster.nodes)
    arguments: dict[str, Any] = {}
    if brokers > QUORUM_MEMBERS:  # RabbitMQ's default size would leave some brokers out
        arguments["x_quorum_initial_group_size"] = brokers
    cluster.declare(name, home=home, x_queue_type="quorum", **arguments)
    cluster.await_synced(name, copies=brokers)
    return name


def fill(cluster: Cluster, workload: Workload, queues: Sequence[str], count: int) -> dict[str, int]:
    for queue in queues:
        workload.publish_some(queue, count, stream=queue)
        cluster.await_messages(queue, count)

    confirm_counts = {}
    for queue in queues:
        confirmed, _delivered = workload.progress()[queue]
        confirm_counts[queue] = confirmed
    return confirm_counts


def count_pending(cluster: Cluster, queues: Sequence[str], optional_queues: Sequence[str]) -> int:
    """Count the messages in the queues, including unacknowledged ones. Optional queues need not exist."""
    distinct_queues = dict.fromkeys((*queues, *optional_queues))
    return sum(_count_messages(cluster, queue, must_exist=queue in queues) for queue in distinct_queues)


def _count_messages(cluster: Cluster, queue: str, *, must_exist: bool) -> int:
    try:
        messages = cluster.replicas(queue).messages
    except HarnessError:
        return _ASSUMED_PENDING
    except KeyError:  # there is no such queue
        return _ASSUMED_PENDING if must_exist else 0
    return _ASSUMED_PENDING if messages is None else messages
