"""An in-memory management API. Import it from ``tests.support.doubles.fakes``."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import unquote

from pytest_rmqha.backends.clients.queue_depth import QueueTimeout
from pytest_rmqha.errors import PortRefused, ToolFailed


@dataclass
class Objects:
    """The vhosts and queues created through the API, which all nodes of a cluster share."""

    vhosts: set[str] = field(default_factory=lambda: {"/"})
    queues: list[dict[str, Any]] = field(default_factory=list)


class FakeApi:
    """The management API of one node. Tests control and inspect it through these attributes:

    - ``mute``: requests get no response.
    - ``refuses``: connections are refused.
    - ``seen``: the state of each cluster member, as this node reports it.
    - ``found``: queues that the test supplies, in addition to those in ``objects``.
    - ``wrote``: every write request, in order.
    """

    def __init__(self, peers: Sequence[str], objects: Objects | None = None) -> None:
        self.mute = False
        self.refuses = False
        self.objects = objects or Objects()
        self.seen: dict[str, dict[str, Any]] = {
            name: {"name": name, "running": True, "partitions": [], "mem_alarm": False, "disk_free_alarm": False}
            for name in peers
        }
        self.found: list[dict[str, Any]] = []
        self.exported: dict[str, Any] = {"users": [], "queues": []}
        self.wrote: list[tuple[Any, ...]] = []
        self.cluster_name = "rabbit@fake"
        self.connected: list[dict[str, Any]] = []
        self.version = "3.10.8"
        self.erlang = "25.2.3"

    def _require_reachable(self) -> None:
        if self.refuses:
            raise PortRefused("refused")
        if self.mute:
            raise ToolFailed("no answer")

    def nodes(self) -> Sequence[Mapping[str, Any]]:
        self._require_reachable()
        return list(self.seen.values())

    def consumers(self, vhost: str, queue: str) -> int:
        return int(self.queue(vhost, queue).get("consumers", 0))

    def queue_leader(self, vhost: str, name: str) -> str | None:
        queue = self.queue(vhost, name)
        return queue.get("leader") or queue.get("node")

    def queue(self, vhost: str, name: str) -> Mapping[str, Any]:
        self._require_reachable()
        for queue in self.queues():
            if (queue["vhost"], queue["name"]) == (vhost, name):
                return queue
        raise KeyError(name)

    def queues(self, vhost: str | None = None) -> Sequence[Mapping[str, Any]]:
        self._require_reachable()
        queues = [*self.found, *self.objects.queues]
        if vhost is None:
            return queues
        in_vhost = [queue for queue in queues if queue["vhost"] == vhost]
        if not in_vhost and vhost not in self.objects.vhosts:
            raise KeyError(vhost)
        return in_vhost

    def counts(self, vhost: str, queue: str) -> tuple[int, int]:
        try:
            payload = self.queue(vhost, queue)
        except KeyError as error:
            raise ToolFailed(f"no queue {queue}") from error
        if payload.get("mute"):
            raise QueueTimeout(f"queue {queue} did not respond")
        ready = payload.get("messages_ready", payload.get("messages") or 0)
        return int(ready), int(payload.get("consumers", 0))

    def raft_states(self, vhost: str, queue: str) -> Mapping[str, str]:
        """Return the queue's ``raft`` entry. Without one, raise KeyError, as for an older release series."""
        return self.queue(vhost, queue)["raft"]  # type: ignore[no-any-return]

    def definitions(self) -> Mapping[str, Any]:
        self._require_reachable()
        return {**self.exported, "vhosts": [{"name": name} for name in sorted(self.objects.vhosts)]}

    def get(self, path: str, timeout: float | None = None) -> Any:
        self._require_reachable()
        kind, _, name = path.partition("/")
        if path == "vhosts":
            return [{"name": vhost} for vhost in sorted(self.objects.vhosts)]
        if kind == "vhosts" and unquote(name) not in self.objects.vhosts:
            raise KeyError(path)
        if path == "overview":
            return {"rabbitmq_version": self.version, "erlang_version": self.erlang, "listeners": []}
        if path == "connections":
            return self.connected
        return {"name": unquote(name) or self.cluster_name}

    def ask(self, method: str, path: str, body: Any = None, timeout: float | None = None) -> Any:
        self._require_reachable()
        return None

    def _write(self, *request: Any) -> None:
        self._require_reachable()
        self.wrote.append(request)

    def put_vhost(self, vhost: str) -> None:
        self._write("put vhost", vhost)
        self.objects.vhosts.add(vhost)

    def delete_vhost(self, vhost: str) -> None:
        self._write("delete vhost", vhost)
        self.objects.vhosts.discard(vhost)
        self.objects.queues[:] = [queue for queue in self.objects.queues if queue["vhost"] != vhost]

    def put_permissions(self, vhost: str, user: str) -> None:
        self._write("permissions", vhost, user)

    def put_user(self, user: str, password: str, tags: str = "") -> None:
        self._write("user", user)

    def put_policy(
        self, vhost: str, name: str, pattern: str, definition: Mapping[str, Any], apply_to: str = "queues"
    ) -> None:
        self._write("policy", vhost, name, pattern, dict(definition))

    def put_queue(
        self, vhost: str, name: str, arguments: Mapping[str, Any], durable: bool = True, node: str | None = None
    ) -> None:
        self._write("queue", vhost, name, dict(arguments), node)
        existing = {queue["name"]: queue for queue in self.queues(vhost)}
        requested = {"durable": durable, "arguments": dict(arguments)}
        if name not in existing:
            home = node or next(iter(self.seen))
            state = {"type": arguments.get("x-queue-type", "classic"), "leader": home, "node": home, "state": "running"}
            if state["type"] == "quorum":
                state |= {"members": list(self.seen), "online": list(self.seen)}
            self.objects.queues.append({"name": name, "vhost": vhost, **requested, **state})
        elif any(existing[name].get(key, value) != value for key, value in requested.items()):
            raise ToolFailed(f"inequivalent arguments for queue {name}")

    def put_exchange(self, vhost: str, name: str, kind: str = "direct") -> None:
        if kind not in ("direct", "fanout", "topic", "headers"):
            raise ToolFailed(f"invalid exchange type {kind}")
        self._write("exchange", vhost, name)

    def put_binding(self, vhost: str, exchange: str, queue: str, key: str) -> None:
        self._write("binding", vhost, exchange, queue, key)

    def queue_action(self, vhost: str, name: str, action: str) -> None:
        if action not in ("sync", "cancel_sync"):
            raise ToolFailed(f"unknown action {action}")
        self.queue(vhost, name)
        self._write("action", vhost, name, action)
