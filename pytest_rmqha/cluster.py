"""Queries and waits on the running cluster: queue leaders, replicas and client connections."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import Any, TypeVar

from pytest_rmqha import dialling
from pytest_rmqha.checkers.notes import format_count
from pytest_rmqha.errors import HarnessError, InvariantNotUpheld, ToolFailed
from pytest_rmqha.node import Node, count_unacknowledged, has_no_partitions_or_alarms, list_connections
from pytest_rmqha.replicas import Replicas
from pytest_rmqha.timeline import Timeline
from pytest_rmqha.waiting import Budget, await_match, format_value, seconds, with_grace

__all__ = ["Cluster", "Node"]

T = TypeVar("T")
# BusyBox's grep -F may stop reading a line at its first NUL byte.
FIND_RA_NAME = r"""cat "$2"/*/names.dets | tr '\0' '\n' | grep -qaF -e "$1" """
VOLATILE = (
    "rabbit_version", "rabbitmq_version", "product_name", "product_version", "rabbitmq_definition_format",
    # From 4.0 on, these depend on the exporting node: an unnamed cluster is named after it.
    "original_cluster_name", "explanation",
)  # fmt: skip


@dataclass(frozen=True)
class Cluster:
    """All brokers of the run. ``vhost`` is the current scenario's private vhost."""

    nodes: tuple[Node, ...]
    timeline: Timeline = field(repr=False, compare=False)
    vhost: str = "/"

    def node(self, name: str) -> Node:
        """Return the node with this service name, host name or Erlang node name."""
        for node in self.nodes:
            if name in (node.service, node.hostname, node.name):
                return node
        raise ToolFailed(f"no broker is named {name}; the brokers are {format_value(self.nodes)}")

    def others(self, *excluded: Node) -> tuple[Node, ...]:
        return tuple(n for n in self.nodes if n not in excluded)

    def any_answering(self, excluded: Sequence[Node] = ()) -> Node:
        for node in self.others(*excluded):
            if node.answers():
                return node
        raise ToolFailed(f"no broker's management API responds (tried {format_value(self.others(*excluded))})")

    def replicas(self, queue: str, via: Node | None = None) -> Replicas:
        return Replicas.of((via or self.any_answering()).api.queue(self.vhost, queue))

    def leader_of(self, queue: str) -> Node:
        leader = self.replicas(queue).leader
        if leader is None:
            raise ToolFailed(f"queue {queue} has no leader")
        return self.node(leader)

    def await_leader(self, queue: str, *, other_than: Node, within: Budget) -> Node:
        """Wait until another node reports a running queue leader that is not ``other_than``."""

        def find_leader() -> str | None:
            via = self.any_answering(excluded=(other_than,))
            replicas = self.replicas(queue, via)
            leader = replicas.leader if replicas.state == "running" else None
            return leader if leader is None or leader in via.running_peers() else None

        leader = self._await(
            find_leader,
            lambda leader: leader not in (None, other_than.name),
            what=f"a leader of {queue} other than {other_than}",
            within=with_grace(within),
            every=0.1,
            error=InvariantNotUpheld,
        )
        self.timeline.add("leader", queue, str(leader))
        assert leader is not None
        return self.node(leader)

    def await_synced(self, queue: str, *, copies: int, within: Budget = seconds(30)) -> Replicas:
        """Wait until at least ``copies`` replicas, including the leader, exist and all are synchronised."""
        return self._await(
            lambda: self.replicas(queue),
            lambda r: len(r.in_sync) >= copies and r.in_sync >= r.members,
            what=f"{format_count(copies, 'synchronised replica')} of queue {queue}",
            within=within,
        )

    def await_rejoined(self, node: Node, *, within: Budget = seconds(60)) -> None:
        """Wait until every node, including ``node`` itself, sees all nodes running."""
        expected = frozenset(n.name for n in self.nodes)
        self._await(
            lambda: {str(n): n.running_peers() for n in self.nodes},
            lambda views: all(view == expected for view in views.values()),
            what=f"{node} to rejoin the cluster",
            within=within,
            ignore=(ToolFailed,),
        )

    def await_members(self, queue: str, *wanted: Node, within: Budget = seconds(20)) -> None:
        """Wait until each node in ``wanted`` has a replica of the queue, synchronised or not."""
        names, what = {node.name for node in wanted}, f"a replica of {queue} on {format_value(wanted)}"
        self._await(lambda: self.replicas(queue).members, lambda members: names <= members, what=what, within=within)

    def depth(self, queue: str, via: Node | None = None) -> int:
        """Return the number of ready messages, as the queue itself reports it. Raise ToolFailed if it does not."""
        return (via or self.any_answering()).api.counts(self.vhost, queue)[0]

    def holds_messages(self, queues: Sequence[str]) -> bool:
        """Return whether these queues have ready messages, or any channel in the vhost has unacknowledged ones.

        This queries the queues and channels (0.2 s), because the statistics lag. A failed query counts as True.
        """
        try:
            has_ready = any(self.depth(queue) for queue in queues)
            return has_ready or count_unacknowledged(self.any_answering().evaluate, self.vhost) > 0
        except HarnessError:
            return True

    def await_messages(self, queue: str, count: int, *, via: Node | None = None, within: Budget = seconds(15)) -> None:
        """Wait until the queue has exactly ``count`` messages, including unacknowledged ones."""

        def count_messages() -> int:
            ready = self.depth(queue, via)
            statistics = {} if ready == count else (via or self.any_answering()).api.queue(self.vhost, queue)
            has_unacked = int(statistics.get("messages_unacknowledged") or 0) > 0
            return int(statistics["messages"]) if has_unacked else ready

        what = f"{format_count(count, 'message')} in {queue}"
        self._await(count_messages, lambda n: n == count, what=what, within=within)

    def settled_messages(self, queue: str, via: Node) -> int:
        """Return the queue's depth, waiting for a newly promoted or started queue to respond."""
        what = f"the message count of {queue}"
        return self._await(
            lambda: self.depth(queue, via), lambda _: True, what=what, within=seconds(30), ignore=(ToolFailed,)
        )

    def count_remaining(self, queue: str, via: Node) -> int | None:
        """Return the queue's message count, or None if it does not exist. An unresponsive queue is waited for."""
        known = {str(one["name"]) for one in via.api.queues(self.vhost)}
        return self.settled_messages(queue, via) if queue in known else None

    def await_written(self, queue: str, vhost: str = "") -> None:
        """Wait until every broker has its metadata on disk, and the quorum queue's name in Ra's ``names.dets``.

        A member that is killed earlier restarts empty (docs/known-behaviour.md).
        """

        def await_on(node: Node) -> None:
            node.flush_metadata()
            folder = "".join(node.evaluate("application:get_env(ra, data_dir).").split('"')[1:2])
            await_match(
                lambda: node.try_run("sh", "-c", FIND_RA_NAME, "sh", f"{vhost or self.vhost}_{queue}", folder).code,
                lambda code: code == 0,
                what=f"the name of {queue} in {folder} of {node}",
                within=seconds(15),
            )

        self.at_once(await_on)

    def find_paused(self) -> frozenset[str]:
        """Return the brokers whose AMQP port is closed, as under ``pause_minority``. A slow broker's port stays open."""
        return frozenset(str(n) for n in self.nodes if dialling.probe(n.address, n.services.amqp.port) != "open")

    def is_without_partitions_and_alarms(self) -> bool:
        """Query the brokers directly (0.2 s), because the management API lags by some seconds after a boot."""
        return has_no_partitions_or_alarms(self.any_answering().evaluate)

    def clients(self, *, excluded: Sequence[Node] = ()) -> Mapping[str, str]:
        """Map connection names to nodes. This queries Erlang (0.2 s), because the management API lags by up to 5 s."""
        return list_connections(self.any_answering(excluded).evaluate)

    def tick_time(self) -> float:
        """Return the longest ``net_ticktime``. Every node detects a silent peer within 1.25 times this value."""
        with ThreadPoolExecutor(max_workers=len(self.nodes)) as pool:
            return float(max(pool.map(lambda node: node.tick_time(), self.nodes)))

    def policy(self, name: str, pattern: str, **definition: Any) -> None:
        """Set a policy in the scenario's vhost. Write ``_`` for ``-`` in keys, as in ``ha_mode="all"``."""
        keys = {key.replace("_", "-"): value for key, value in definition.items()}
        self.any_answering().api.put_policy(self.vhost, name, pattern, keys)

    def delete_vhosts(self, beginning: str) -> None:
        api = self.any_answering().api
        for vhost in api.get("vhosts", 15):
            if str(vhost["name"]).startswith(beginning):
                api.delete_vhost(str(vhost["name"]))

    def declare(self, queue: str, *, home: Node | None = None, durable: bool = True, **arguments: Any) -> str:
        """Declare a queue in the scenario's vhost and return its name.

        ``home`` chooses the leader's node, overriding any ``queue_master_locator`` or ``queue_leader_locator``.
        """
        via = home or self.any_answering()
        keys = {key.replace("_", "-"): value for key, value in arguments.items()}
        if home is not None and keys.get("x-queue-type", "classic") == "classic":
            keys[via.line.home_argument] = "client-local"
        elif home is not None and keys.get("x-queue-type") == "quorum":
            keys["x-queue-leader-locator"] = "client-local"
        via.api.put_queue(self.vhost, queue, keys, durable=durable, node=home.name if home else None)
        if home is not None:
            what = f"the leader of {queue} to be on {home}"
            self._await(lambda: self.replicas(queue).leader, lambda at: at == home.name, what=what, within=seconds(10))
        return queue

    def definitions_digest(self, node: Node) -> str:
        """Return the SHA-256 of a node's exported definitions, ignoring version fields and the order of lists."""
        export = {k: v for k, v in node.api.definitions().items() if k not in VOLATILE}
        ordered = {k: sorted(v, key=_to_json) if isinstance(v, list) else v for k, v in export.items()}
        return hashlib.sha256(_to_json(ordered).encode()).hexdigest()

    def _await(
        self, ask: Callable[[], T], matches: Callable[[T], bool], *, what: str, within: Budget, **options: Any
    ) -> T:
        options.setdefault("ignore", (ToolFailed, KeyError))
        with self.timeline.waiting(what):
            return await_match(ask, matches, what=what, within=within, **options)

    def at_once(self, verb: Callable[[Node], object], nodes: Sequence[Node] | None = None) -> None:
        """Apply ``verb`` to ``nodes`` (default: all) in parallel, and raise the first error once all have finished."""
        with ThreadPoolExecutor(max_workers=max(1, len(self.nodes))) as pool:
            for done in [pool.submit(verb, node) for node in (self.nodes if nodes is None else nodes)]:
                done.result()


def _to_json(value: object) -> str:
    return json.dumps(value, sort_keys=True)
