"""Keeps a run to its own users and virtual hosts."""

from __future__ import annotations

import re
from collections.abc import Callable

from pytest_rmqha.adapters.management import JSON, Management
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.steady import VHOST_PREFIX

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
