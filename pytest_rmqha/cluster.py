"""The brokers as a whole, live: who leads, who is in sync, who is connected where."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import Any, TypeVar

from pytest_rmqha.errors import HarnessError, InvariantNotUpheld, ToolFailed
from pytest_rmqha.node import Node, connected, is_at_peace, unacknowledged
from pytest_rmqha.replicas import Replicas
from pytest_rmqha.timeline import Timeline
from pytest_rmqha.waiting import Budget, await_match, seconds, with_grace

__all__ = ["Cluster", "Node"]

T = TypeVar("T")
VOLATILE = (
    "rabbit_version", "rabbitmq_version", "product_name", "product_version", "rabbitmq_definition_format",
    # From 4.0 on, said of the exporting node: a cluster that nobody has named is called after whoever is asked.
    "original_cluster_name", "explanation",
)  # fmt: skip


@dataclass(frozen=True)
class Cluster:
    """All brokers of the run. ``vhost`` is the one that the current scenario has to itself."""

    nodes: tuple[Node, ...]
    timeline: Timeline = field(repr=False, compare=False)
    vhost: str = "/"

    def node(self, name: str) -> Node:
        """By service, host name or Erlang node name."""
        for node in self.nodes:
            if name in (node.service, node.hostname, node.name):
                return node
        raise ToolFailed(f"no broker is called {name!r}; there are {', '.join(str(n) for n in self.nodes)}")

    def others(self, *excluded: Node) -> tuple[Node, ...]:
        return tuple(n for n in self.nodes if n not in excluded)

    def any_answering(self, excluded: Sequence[Node] = ()) -> Node:
        for node in self.others(*excluded):
            if node.answers():
                return node
        raise ToolFailed(
            f"no broker's management API answers (asked {', '.join(str(n) for n in self.others(*excluded))})"
        )

    def replicas(self, queue: str, via: Node | None = None) -> Replicas:
        return Replicas.of((via or self.any_answering()).api.queue(self.vhost, queue))

    def leader_of(self, queue: str) -> Node:
        leader = self.replicas(queue).leader
        if leader is None:
            raise ToolFailed(f"queue {queue} has no leader now")
        return self.node(leader)

    def await_leader(self, queue: str, *, other_than: Node, within: Budget) -> Node:
        """Wait until another node than ``other_than`` leads the queue, seen from a node that isn't ``other_than``."""

        def ask() -> str | None:
            via = self.any_answering(excluded=(other_than,))
            replicas = self.replicas(queue, via)
            leads = replicas.leader if replicas.state == "running" else None
            return leads if leads is None or leads in via.running_peers() else None

        leader = self._await(
            ask,
            lambda leader: leader not in (None, other_than.name),
            what=f"a leader of {queue} other than {other_than}",
            within=with_grace(within),
            every=0.1,
            ignore=(ToolFailed, KeyError),
            error=InvariantNotUpheld,
        )
        self.timeline.add("leader", queue, str(leader))
        assert leader is not None
        return self.node(leader)

    def await_synced(self, queue: str, *, copies: int, within: Budget = seconds(30)) -> Replicas:
        """Wait until ``copies`` replicas, the leader among them, are in sync."""
        return self._await(
            lambda: self.replicas(queue),
            lambda r: len(r.in_sync) >= copies and r.in_sync >= r.members,
            what=f"{copies} replicas of {queue} in sync",
            within=within,
            ignore=(ToolFailed, KeyError),
        )

    def await_rejoined(self, node: Node, *, within: Budget = seconds(60)) -> None:
        """Wait until every node sees every node running, ``node``'s own view included."""
        everybody = frozenset(n.name for n in self.nodes)
        self._await(
            lambda: [n.running_peers() for n in self.nodes],
            lambda views: all(v == everybody for v in views),
            what=f"{node} back in the view of every node",
            within=within,
            ignore=(ToolFailed,),
        )

    def await_members(self, queue: str, *wanted: Node, within: Budget = seconds(20)) -> None:
        """Wait until each of ``wanted`` has a replica of the queue, in sync or not."""
        names = {node.name for node in wanted}
        self._await(
            lambda: self.replicas(queue).members,
            lambda members: names <= members,
            what=f"replicas of {queue} on {', '.join(map(str, wanted))}",
            within=within,
            ignore=(ToolFailed, KeyError),
        )

    def depth(self, queue: str, via: Node | None = None) -> int:
        """Messages that are ready in the queue now, asked of the queue itself through ``via``; ToolFailed when it does not answer."""
        return (via or self.any_answering()).api.counts(self.vhost, queue)[0]

    def holds_messages(self, queues: Sequence[str]) -> bool:
        """Has the broker anything for consumers of these queues: messages that are ready, or that some session has not acknowledged?

        Asked of the queues and of the channels themselves (0.2 s), not of the statistics. What can't be asked may hold some.
        """
        try:
            return (
                any(self.depth(queue) for queue in queues)
                or unacknowledged(self.any_answering().evaluate, self.vhost) > 0
            )
        except HarnessError:
            return True

    def await_messages(self, queue: str, count: int, *, via: Node | None = None, within: Budget = seconds(15)) -> None:
        """Wait until the queue has exactly ``count`` messages, those that consumers hold unacknowledged included."""

        def ask() -> int:
            ready = self.depth(queue, via)
            told = {} if ready == count else (via or self.any_answering()).api.queue(self.vhost, queue)
            is_held = int(told.get("messages_unacknowledged") or 0) > 0
            return int(told["messages"]) if is_held else ready

        self._await(
            ask,
            lambda n: n == count,
            what=f"{count} messages in {queue}",
            within=within,
            ignore=(ToolFailed, KeyError),
        )

    def settled_messages(self, queue: str, via: Node) -> int:
        """How many messages the queue has once it answers: one that was just promoted or started may take a while."""
        count = self._await(
            lambda: self.depth(queue, via),
            lambda _: True,
            what=f"the count of {queue}",
            within=seconds(30),
            ignore=(ToolFailed,),
        )
        return int(count)

    def is_without_partitions_and_alarms(self) -> bool:
        """Does every broker itself say so now (0.2 s)? The management API tells it some seconds after a boot."""
        return is_at_peace(self.any_answering().evaluate)

    def clients(self, *, excluded: Sequence[Node] = ()) -> Mapping[str, str]:
        """connection name -> Erlang node that it is connected to now; a node that isn't excluded asks all (0.2 s).

        The management API tells of a connection up to 5 s after it is there.
        """
        return connected(self.any_answering(excluded).evaluate)

    def tick_time(self) -> float:
        """The longest of all nodes: with it a silent peer is given up by everybody after 1.25 times that."""
        with ThreadPoolExecutor(max_workers=len(self.nodes)) as pool:
            told: list[float] = list(pool.map(lambda node: node.tick_time(), self.nodes))
        return max(told)

    def policy(self, name: str, pattern: str, **definition: Any) -> None:
        """Set a policy in the scenario's vhost; keys with ``_`` for ``-``: ``ha_mode="all"``."""
        keys = {key.replace("_", "-"): value for key, value in definition.items()}
        self.any_answering().api.put_policy(self.vhost, name, pattern, keys)

    def delete_vhosts(self, beginning: str) -> None:
        """Every vhost whose name begins so, with all its queues, policies and parameters."""
        api = self.any_answering().api
        for vhost in api.get("vhosts", 15):
            if str(vhost["name"]).startswith(beginning):
                api.delete_vhost(str(vhost["name"]))

    def declare(self, queue: str, *, home: Node | None = None, durable: bool = True, **arguments: Any) -> str:
        """Declare a queue in the scenario's vhost, its leader on ``home`` if given; returns its name.

        It asks for its home itself: a configured ``queue_master_locator`` or ``queue_leader_locator`` would put it anywhere.
        """
        via = home or self.any_answering()
        keys = {key.replace("_", "-"): value for key, value in arguments.items()}
        if home is not None and keys.get("x-queue-type", "classic") == "classic":
            keys[via.line.home_argument] = "client-local"
        elif home is not None and keys.get("x-queue-type") == "quorum":
            keys["x-queue-leader-locator"] = "client-local"
        via.api.put_queue(self.vhost, queue, keys, durable=durable, node=home.name if home else None)
        if home is not None:
            self._await(
                lambda: self.replicas(queue).leader,
                lambda leader: leader == home.name,
                what=f"{queue} led by {home}",
                within=seconds(10),
                ignore=(ToolFailed, KeyError),
            )
        return queue

    def definitions_digest(self, node: Node) -> str:
        """SHA-256 of one node's own export without its version fields, lists in a fixed order."""
        export = {k: v for k, v in node.api.definitions().items() if k not in VOLATILE}
        ordered = {k: sorted(v, key=_sort_key) if isinstance(v, list) else v for k, v in export.items()}
        return hashlib.sha256(json.dumps(ordered, sort_keys=True).encode()).hexdigest()

    def _await(self, ask: Callable[[], T], matches: Callable[[T], bool], *, what: str, within: Budget, **how: Any) -> T:
        """Every wait of the cluster's is one for the brokers, and on the timeline."""
        with self.timeline.waiting(what):
            return await_match(ask, matches, what=what, within=within, **how)

    def at_once(self, verb: Callable[[Node], object], nodes: Sequence[Node] | None = None) -> None:
        """Do the same to several nodes (none named: to all) at the same moment, one thread each; the first error is raised
        afterwards.
        """
        with ThreadPoolExecutor(max_workers=max(1, len(self.nodes))) as pool:
            for done in [pool.submit(verb, node) for node in (self.nodes if nodes is None else nodes)]:
                done.result()


def _sort_key(value: object) -> str:
    return json.dumps(value, sort_keys=True)
