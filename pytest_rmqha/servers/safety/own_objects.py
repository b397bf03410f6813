"""Keeps a run to its own users and virtual hosts."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

from pytest_rmqha.backends.clients.management import JSON, Management
from pytest_rmqha.backends.common.accounts import ADMIN
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.stack.steady import VHOST_PREFIX

OWN_USER = r"rmqha-(?:admin|load|during\.\d+)"
"""Matches the users that a run creates, such as ``rmqha-load`` and ``rmqha-during.2``."""
RUN_TAG = "rmqha-run"
"""Every user that a run creates has this tag. A name alone does not prove whose a user is."""
_OWN_VHOST = r"rmqha\.[^/]+"  # rmqha.1
_PARAMETER_COLLECTION = r"parameters/[\w-]+"  # parameters/shovel
_OTHER_COLLECTION = r"(?!users/|parameters/)[a-z-]+"  # queues; after the two excluded words comes no vhost
OWN_PATH = re.compile(rf"users/{OWN_USER}|(?:{_PARAMETER_COLLECTION}|{_OTHER_COLLECTION})/{_OWN_VHOST}(?:/.*)?")
"""Matches the API path of a run's user, or of anything in one of its virtual hosts.

Examples are ``users/rmqha-load``, ``queues/rmqha.1/orders`` and ``parameters/shovel/rmqha.1/move``.
"""


def is_own_user(name: str) -> bool:
    return re.fullmatch(OWN_USER, name) is not None


@dataclass(frozen=True)
class BrokerObjects:
    vhosts: list[str]
    users: list[str]

    def describe(self) -> list[str]:
        users = [f"the user {user}" for user in self.users]
        return users + [f"the virtual host {vhost}" for vhost in self.vhosts]


def find_created(facts: Mapping[str, Any]) -> BrokerObjects:
    """Return what a run has created on a broker, which gives the creator of a virtual host permissions in it."""
    users = [user for user in facts["users"] if is_own_user(user) and RUN_TAG in facts["user_tags"][user]]
    vhosts = facts["admin_vhosts"] if ADMIN in users else []
    return BrokerObjects([vhost for vhost in vhosts if vhost.startswith(VHOST_PREFIX)], users)


def find_namesakes(facts: Mapping[str, Any]) -> BrokerObjects:
    """Return the objects that are named like those of a run, but lack its mark."""
    created = find_created(facts)
    vhosts = [vhost for vhost in facts["vhosts"] if vhost.startswith(VHOST_PREFIX) and vhost not in created.vhosts]
    users = [user for user in facts["users"] if is_own_user(user) and user not in created.users]
    return BrokerObjects(vhosts, users)


class RestrictedManagement(Management):
    """An API client that changes only the run's own objects. Its user has no permissions in other vhosts either."""

    record: Callable[[str], None]
    """Receives each request that creates or deletes a user or a virtual host."""

    def ask(self, method: str, path: str, body: JSON = None, timeout: float | None = None) -> JSON:
        __tracebackhide__ = True
        if method != "GET":
            has_parent_step = ".." in path.split("/")  # the HTTP client would resolve it
            if has_parent_step or not OWN_PATH.fullmatch(path):
                raise ToolFailed(f"{method} {path} was not sent: on servers, a run changes only its own objects")
            if path.startswith(("users/", "vhosts/")):
                self.record(f"{method} {self.base}/{path}")
        return super().ask(method, path, body, timeout)

    def put_user(self, user: str, password: str, tags: str = "") -> None:
        __tracebackhide__ = True
        super().put_user(user, password, f"{tags},{RUN_TAG}" if tags else RUN_TAG)

    def counts(self, vhost: str, queue: str) -> tuple[int, int]:
        """Return the numbers of ready messages and of consumers.

        For a foreign queue they come from the statistics, because the exact count would fetch a message.
        """
        if vhost.startswith(VHOST_PREFIX):
            return super().counts(vhost, queue)
        statistics = self.queue(vhost, queue)
        state = statistics.get("state", "unknown")
        if state not in ("running", "idle", "flow"):
            raise ToolFailed(f"queue {queue} in vhost {vhost} is in the state {state}")
        return int(statistics.get("messages_ready", 0)), int(statistics.get("consumers", 0))
