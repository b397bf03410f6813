"""The leader and replicas of a queue, as the management API reports them."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True)
class Replicas:
    """One node's report on a queue. Replicas are identified by Erlang node name."""

    leader: str | None
    members: frozenset[str]
    in_sync: frozenset[str]
    state: str
    messages: int | None

    @staticmethod
    def of(queue: Mapping[str, Any]) -> Replicas:
        """Read an entry of ``/api/queues``."""
        leader = queue.get("leader") or queue.get("node")
        if "members" in queue:  # a quorum queue or a stream
            members = queue["members"]
            in_sync = queue.get("online", [])
        else:
            members = [leader, *queue.get("slave_nodes", [])]
            in_sync = [leader, *queue.get("synchronised_slave_nodes", [])]
        return Replicas(
            leader=leader,
            members=frozenset(name for name in members if name),
            in_sync=frozenset(name for name in in_sync if name),
            state=str(queue.get("state", "running")),
            messages=int(queue["messages"]) if "messages" in queue else None,
        )
