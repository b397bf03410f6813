"""Queries and waits on the running cluster: queue leaders, replicas and client connections."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import Any, TypeVar

from pytest_rmqha.base import dialling
from pytest_rmqha.base.dialling import PortState
from pytest_rmqha.base.timeline import EventKind, Timeline
from pytest_rmqha.base.waiting import Budget, await_match, format_value, seconds, with_grace
from pytest_rmqha.errors import HarnessError, InvariantNotUpheld, ToolFailed
from pytest_rmqha.model.findings.notes import format_count
from pytest_rmqha.model.releases.series import QUORUM_MEMBERS
from pytest_rmqha.model.replicas import Replicas
from pytest_rmqha.stack.node import (
    Node,
    count_checked_out,
    count_unacknowledged,
    has_no_partitions_or_alarms,
    list_connections,
)

__all__ = ["Cluster", "Node"]

T = TypeVar("T")
# Looks for the name $1 in Ra's registries under the folder $2.
# BusyBox's grep -F may stop reading a line at its first NUL byte.
FIND_RA_NAME = r"""cat "$2"/*/names.dets | tr '\0' '\n' | grep -qaF -e "$1" """
QUORUM_SIZE_ARGUMENT = "x-quorum-initial-group-size"
# The keys of exported definitions that may differ between the nodes of a healthy cluster.
VOLATILE_KEYS = (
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
    quorum_size: int = QUORUM_MEMBERS
    """The number of members that the brokers' settings guarantee a quorum queue which states no size."""

    def __repr__(self) -> str:
        brokers = ", ".join(map(str, self.nodes))
        return f"<Cluster of {brokers}, vhost {self.vhost}>"

    def node(self, name: str) -> Node:
        """Return the node with this service name, host name or Erlang node name."""
        for node in self.nodes:
            if name in (node.service, node.hostname, node.name):
                return node
        raise ToolFailed(f"no broker is named {name}; the brokers are {format_value(self.nodes)}")

    def others(self, *excluded: Node) -> tuple[Node, ...]:
        return tuple(node for node in self.nodes if node not in excluded)

    def any_answering(self, excluded: Sequence[Node] = ()) -> Node:
        """Return the first node whose management API responds, or raise ToolFailed."""
        for node in self.others(*excluded):
            if node.answers():
                return node
        raise ToolFailed(f"no broker's management API responds (tried {format_value(self.others(*excluded))})")

    def replicas(self, queue: str, via: Node | None = None) -> Replicas:
        """Return the queue's leader and replicas, as ``via`` or any responding node reports them."""
        node = via or self.any_answering()
        return Replicas.of(node.api.queue(self.vhost, queue))

    def leader_of(self, queue: str) -> Node:
        leader = self.replicas(queue).leader
        if leader is None:
            raise ToolFailed(f"queue {queue} has no leader")
        return self.node(leader)

    def await_leader(self, queue: str, *, other_than: Node, within: Budget | float) -> Node:
        """Wait until another node reports a running queue leader that is not ``other_than``."""

        def find_leader() -> str | None:
            via = self.any_answering(excluded=(other_than,))
            replicas = self.replicas(queue, via)
            if replicas.state != "running" or replicas.leader is None:
                return None
            return replicas.leader if replicas.leader in via.running_peers() else None

        leader = self._await(
            find_leader,
            lambda leader: leader not in (None, other_than.name),
            what=f"a leader of {queue} other than {other_than}",
            within=with_grace(within),
            every=0.1,
            error=InvariantNotUpheld,
        )
        self.timeline.add(EventKind.LEADER, queue, str(leader))
        assert leader is not None
        return self.node(leader)

    def await_synced(self, queue: str, *, copies: int, within: Budget | float = seconds(30)) -> Replicas:
        """Wait until at least ``copies`` replicas, including the leader, exist and all are synchronised."""
        return self._await(
            lambda: self.replicas(queue),
            lambda replicas: len(replicas.in_sync) >= copies and replicas.in_sync >= replicas.members,
            what=f"{format_count(copies, 'synchronised replica')} of queue {queue}",
            within=within,
        )

    def await_rejoined(self, node: Node, *, within: Budget | float = seconds(60)) -> None:
        """Wait until every node, including ``node`` itself, sees all nodes running."""
        expected = frozenset(member.name for member in self.nodes)
        self._await(
            lambda: {str(member): member.running_peers() for member in self.nodes},
            lambda views: all(view == expected for view in views.values()),
            what=f"{node} to rejoin the cluster",
            within=within,
            ignore=(ToolFailed,),
        )

    def await_members(self, queue: str, *wanted: Node, within: Budget | float = seconds(20)) -> None:
        """Wait until each node in ``wanted`` has a replica of the queue, synchronised or not."""
        names = {node.name for node in wanted}
        what = f"a replica of {queue} on {format_value(wanted)}"
        self._await(lambda: self.replicas(queue).members, lambda members: names <= members, what=what, within=within)

    def depth(self, queue: str, via: Node | None = None) -> int:
        """Return the number of ready messages, as the queue itself reports it. Raise ToolFailed if it does not."""
        node = via or self.any_answering()
        ready, _consumers = node.api.counts(self.vhost, queue)
        return ready

    def holds_messages(self, queues: Sequence[str]) -> bool:
        """Return whether these queues have messages, or any channel in the vhost has unacknowledged ones.

        This queries the queues and channels (0.2 s each), because the statistics lag. A failed query counts as True.
        """
        try:
            if any(self.depth(queue) for queue in queues):
                return True
            evaluate = self.any_answering().evaluate
            if count_unacknowledged(evaluate, self.vhost):
                return True
            return any(count_checked_out(evaluate, self.vhost, queue) for queue in queues)
        except HarnessError:
            return True

    def await_messages(
        self, queue: str, count: int, *, via: Node | None = None, within: Budget | float = seconds(15)
    ) -> None:
        """Wait until the queue has exactly ``count`` messages, including unacknowledged ones."""

        def count_messages() -> int:
            # The queue itself reports only ready messages. The statistics have the others too, but they lag.
            ready = self.depth(queue, via)
            if ready == count:
                return ready
            node = via or self.any_answering()
            statistics = node.api.queue(self.vhost, queue)
            has_unacked = int(statistics.get("messages_unacknowledged") or 0) > 0
            return int(statistics["messages"]) if has_unacked else ready

        what = f"{format_count(count, 'message')} in {queue}"
        self._await(count_messages, lambda messages: messages == count, what=what, within=within)

    def settled_messages(self, queue: str, via: Node) -> int:
        """Return the queue's depth, waiting for a newly promoted or started queue to respond."""
        what = f"the message count of {queue}"
        return self._await(
            lambda: self.depth(queue, via), lambda _: True, what=what, within=seconds(30), ignore=(ToolFailed,)
        )

    def count_remaining(self, queue: str, via: Node) -> int | None:
        """Return the queue's message count, or None if it does not exist. An unresponsive queue is waited for."""
        existing = {str(entry["name"]) for entry in via.api.queues(self.vhost)}
        return self.settled_messages(queue, via) if queue in existing else None

    def await_written(self, queue: str, vhost: str = "") -> None:
        """Wait until every broker has its metadata on disk, and each member of the quorum queue its name in Ra.

        A member that is killed earlier restarts empty (docs/known-behaviour.md).
        """
        self.await_all_written([queue], vhost)

    def await_all_written(self, queues: Sequence[str], vhost: str = "") -> None:
        """Wait like ``await_written`` for any number of quorum queues."""
        vhost = vhost or self.vhost
        members = {queue: self._await_members(vhost, queue) for queue in queues}

        def await_on(node: Node) -> None:
            node.flush_metadata()
            own_queues = [queue for queue in queues if node.name in members[queue]]
            folder = _read_ra_folder(node) if own_queues else ""
            for queue in own_queues:
                _await_ra_name(node, folder, vhost, queue)

        self.at_once(await_on)

    def _await_members(self, vhost: str, queue: str) -> frozenset[str]:
        return self._await(
            lambda: Replicas.of(self.any_answering().api.queue(vhost, queue)).members,
            bool,
            what=f"the members of {queue}",
            within=seconds(15),
        )

    def find_paused(self) -> frozenset[str]:
        """Return the brokers whose AMQP port is closed, as under ``pause_minority``. A slow broker's stays open."""
        return frozenset(
            str(node) for node in self.nodes if dialling.probe(node.address, node.services.amqp.port) != PortState.OPEN
        )

    def is_without_partitions_and_alarms(self) -> bool:
        """Query the brokers directly (0.2 s), because the management API lags by some seconds after a boot."""
        return has_no_partitions_or_alarms(self.any_answering().evaluate)

    def clients(self, *, excluded: Sequence[Node] = ()) -> Mapping[str, str]:
        """Map connection names to nodes. This queries Erlang (0.2 s), because the management API lags by up to 5 s."""
        return list_connections(self.any_answering(excluded).evaluate)

    def broker_of(self, connection_name: str, *, within: Budget | float = seconds(10)) -> Node:
        """Wait for a connection with this ``connection_name`` among its client properties, and return its broker."""
        what = f"a connection with the connection_name {connection_name}"
        brokers = self._await(self.clients, lambda brokers: connection_name in brokers, what=what, within=within)
        return self.node(brokers[connection_name])

    def tick_time(self) -> float:
        """Return the longest ``net_ticktime``. Every node detects a silent peer within 1.25 times this value."""
        with ThreadPoolExecutor(max_workers=len(self.nodes)) as pool:
            return float(max(pool.map(lambda node: node.tick_time(), self.nodes)))

    def policy(self, name: str, pattern: str, **definition: Any) -> None:
        """Set a policy in the scenario's vhost. Write ``_`` for ``-`` in keys, as in ``ha_mode="all"``."""
        self.any_answering().api.put_policy(self.vhost, name, pattern, _hyphenate_keys(definition))

    def delete_vhosts(self, beginning: str) -> None:
        """Delete every vhost whose name starts with ``beginning``."""
        api = self.any_answering().api
        for vhost in api.get("vhosts", timeout=15):
            if str(vhost["name"]).startswith(beginning):
                api.delete_vhost(str(vhost["name"]))

    def declare(self, queue: str, *, home: Node | None = None, durable: bool = True, **arguments: Any) -> str:
        """Declare a queue in the scenario's vhost and return its name.

        ``home`` chooses the leader's node, overriding any ``queue_master_locator`` or ``queue_leader_locator``.
        A quorum queue gets RabbitMQ's default of three members even if the brokers' settings ask for fewer.
        """
        arguments = _hyphenate_keys(arguments)
        queue_type = arguments.get("x-queue-type", "classic")
        # The size is stated only where it must be, because a client that declares the queue again has to repeat it.
        if queue_type == "quorum" and self.quorum_size < QUORUM_MEMBERS:
            arguments.setdefault(QUORUM_SIZE_ARGUMENT, QUORUM_MEMBERS)
        if home is None:
            self.any_answering().api.put_queue(self.vhost, queue, arguments, durable=durable, node=None)
            return queue

        if queue_type == "classic":
            arguments[home.series.home_argument] = "client-local"
        elif queue_type == "quorum":
            arguments["x-queue-leader-locator"] = "client-local"
        home.api.put_queue(self.vhost, queue, arguments, durable=durable, node=home.name)

        self._await(
            lambda: self.replicas(queue).leader,
            lambda leader: leader == home.name,
            what=f"the leader of {queue} to be on {home}",
            within=seconds(10),
        )
        return queue

    def definitions_digest(self, node: Node) -> str:
        """Return the SHA-256 of a node's exported definitions, ignoring version fields and the order of lists."""
        comparable = {}
        for key, value in node.api.definitions().items():
            if key not in VOLATILE_KEYS:
                comparable[key] = sorted(value, key=_to_json) if isinstance(value, list) else value
        return hashlib.sha256(_to_json(comparable).encode()).hexdigest()

    def _await(
        self, ask: Callable[[], T], matches: Callable[[T], bool], *, what: str, within: Budget | float, **options: Any
    ) -> T:
        """Poll until ``matches`` accepts the answer, and record the wait. By default, a failed query is retried."""
        options.setdefault("ignore", (ToolFailed, KeyError))
        with self.timeline.waiting(what):
            return await_match(ask, matches, what=what, within=within, **options)

    def at_once(self, verb: Callable[[Node], object], nodes: Sequence[Node] | None = None) -> None:
        """Apply ``verb`` to ``nodes`` (default: all) in parallel, and raise the first error once all have finished."""
        if nodes is None:
            nodes = self.nodes
        with ThreadPoolExecutor(max_workers=max(1, len(self.nodes))) as pool:
            futures = [pool.submit(verb, node) for node in nodes]
            for future in futures:
                future.result()


def format_ra_name(vhost: str, queue: str) -> str:
    """Return the name under which Ra knows a quorum queue. RabbitMQ escapes the default vhost, and no other."""
    return f"%2F_{queue}" if vhost == "/" else f"{vhost}_{queue}"


def _await_ra_name(node: Node, folder: str, vhost: str, queue: str) -> None:
    await_match(
        lambda: node.try_run("sh", "-c", FIND_RA_NAME, "sh", format_ra_name(vhost, queue), folder).code,
        lambda code: code == 0,
        what=f"the name of {queue} in {folder} of {node}",
        within=seconds(15),
    )


def _read_ra_folder(node: Node) -> str:
    """Return the folder in which the node keeps its quorum queues, or an empty string if it names none."""
    output = node.evaluate("application:get_env(ra, data_dir).")  # {ok,"/var/lib/rabbitmq/mnesia/rabbit@a/quorum"}
    parts = output.split('"')
    return parts[1] if len(parts) > 1 else ""


def _hyphenate_keys(keywords: Mapping[str, Any]) -> dict[str, Any]:
    return {key.replace("_", "-"): value for key, value in keywords.items()}


def _to_json(value: object) -> str:
    return json.dumps(value, sort_keys=True)
