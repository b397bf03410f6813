"""Keeps a run to its own users and virtual hosts, and tells which foreign messages a fault could destroy."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Mapping
from typing import Any

from pytest_rmqha.adapters.management import JSON, Management
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.queues.queue import Queue
from pytest_rmqha.replicas import Replicas
from pytest_rmqha.steady import VHOST_PREFIX

LONGEST_ABSENCE = 900
"""The seconds for which a fault may keep consumers away: a reboot and the start of the programs, at their limits."""
OWN_USER = r"rmqha-(?:admin|load|during\.\d+)"
OWN_PATH = re.compile(rf"users/{OWN_USER}|(?:parameters/[\w-]+|(?!users/|parameters/)[a-z-]+)/rmqha\.[^/]+(?:/.*)?")


def is_own_user(name: str) -> bool:
    return re.fullmatch(OWN_USER, name) is not None


class RestrictedManagement(Management):
    """An API client that only reads outside the run's own objects. Its user has no permissions in other vhosts either."""

    record: Callable[[str], None]
    """Receives each request that creates or deletes a user or a virtual host."""

    def ask(self, method: str, path: str, body: JSON = None, timeout: float | None = None) -> JSON:
        __tracebackhide__ = True
        if method != "GET" and (not OWN_PATH.fullmatch(path) or ".." in path.split("/")):  # the client resolves ".."
            raise ToolFailed(f"{method} {path} was not sent: on servers, a run changes only its own objects")
        if method != "GET" and path.startswith(("users/", "vhosts/")):
            self.record(f"{method} {self.base}/{path}")
        return super().ask(method, path, body, timeout)

    def counts(self, vhost: str, queue: str) -> tuple[int, int]:
        """Read a foreign queue's statistics. The exact count would fetch a message."""
        if vhost.startswith(VHOST_PREFIX):
            return super().counts(vhost, queue)
        found = self.queue(vhost, queue)
        if found.get("state") not in ("running", "idle", "flow"):
            raise ToolFailed(f"queue {queue} in vhost {vhost} is in the state {found.get('state', 'unknown')}")
        return int(found.get("messages_ready", 0)), int(found.get("consumers", 0))


def explain_danger(queue: Mapping[str, Any], nodes: Collection[str], *, is_in_use: bool = False) -> str:
    """Return why a fault that disconnects clients and stops these nodes could destroy the queue's messages, or "".

    A queue that ``is_in_use`` may get messages at any moment, so it does not help that it was empty.
    """
    replicas = Replicas.of(queue)
    if is_in_use and Queue.from_api(queue).limit("expires") < LONGEST_ABSENCE * 1000:
        return "expires while its consumers are away"
    if queue.get("type", "classic") != "classic" or (replicas.messages == 0 and not is_in_use):
        return ""
    if queue.get("exclusive") or queue.get("auto_delete"):
        return "is deleted when its clients disconnect"
    if replicas.members.isdisjoint(nodes):
        return ""
    if len(replicas.members) > 1:
        # Mirrors can be promoted without their messages after a second failure, or in a partial partition.
        return "" if len(nodes) == 1 and replicas.in_sync == replicas.members else "depends on its mirrors"
    if not queue.get("durable"):
        return "is transient"
    if is_in_use:
        return "may get transient messages"
    return "" if queue.get("messages_persistent", -1) == replicas.messages else "has transient messages"
