"""Creates users that a broker treats as it treats the stack's own, and whose password the run knows.

A login depends on the user's permission in the vhost, on its limit of connections, and on whether ``loopback_users``
has its name. A stand-in gets all three from the running brokers. The real users stay as they are, because a health
check, a shovel or the application may log in meanwhile.
"""

from __future__ import annotations

import base64
import contextlib
import json
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import NamedTuple
from urllib.parse import quote

from pytest_rmqha.model.queues.queue import describe
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.scenarios.user_queues.declared_queues import TIMEOUT, delete, unwrap_binary
from pytest_rmqha.stack.cluster import Node
from pytest_rmqha.stack.node import format_erlang_bytes

STAND_IN = "rmqha-stand-in"
MAX_CONNECTIONS = "max-connections"

LIST_LOCAL_USERS = (
    "base64:encode(iolist_to_binary(rabbit_json:encode("
    "[User || User <- application:get_env(rabbit, loopback_users, []), is_binary(User)]"
    ")))."
)
"""Erlang that prints base64-encoded JSON, such as ``["guest"]``. A name that is not a binary matches no user."""
CHANGE_LOCAL_USERS = (
    "application:set_env(rabbit, loopback_users, application:get_env(rabbit, loopback_users, []) {operator} [{names}])."
)
"""Erlang that adds names with ``++``, and removes them with ``--``. A broker reads the list at each login."""


class Login(NamedTuple):
    user: str
    vhost: str

    def __str__(self) -> str:
        return describe("user", self.vhost, self.user)


def read_local_users(node: Node) -> set[str]:
    """Return the users that this broker admits only from its own host."""
    return set(json.loads(base64.b64decode(unwrap_binary(node.evaluate(LIST_LOCAL_USERS)))))


def read_connection_limits(stage: Stage, section: str, *, name: str, limits: str) -> dict[str, int]:
    """Return the limit of each entry of the API's section that has one. ``name`` and ``limits`` are its fields."""
    entries = stage.cluster.any_answering().api.get(section, TIMEOUT)
    limited = [entry for entry in entries if MAX_CONNECTIONS in (entry.get(limits) or {})]
    return {entry[name]: entry[limits][MAX_CONNECTIONS] for entry in limited}


@contextlib.contextmanager
def create_stand_in(stage: Stage, name: str, password: str) -> Iterator[None]:
    """Create a user for the block. Its permissions and limits are deleted with it."""
    __tracebackhide__ = True
    try:
        stage.cluster.any_answering().api.put_user(name, password)
        yield
    finally:
        delete(stage, "users", name)


@contextlib.contextmanager
def imitate_logins(
    stage: Stage, logins: Sequence[Login], local_users: Mapping[Node, Collection[str]], limits: Mapping[str, int]
) -> Iterator[dict[str, str]]:
    """Yield the name of each user's stand-in. They have the load client's password, and no right but to log in."""
    api = stage.cluster.any_answering().api
    users = dict.fromkeys(login.user for login in logins)
    stand_ins = {user: f"{STAND_IN}-login-{number}" for number, user in enumerate(users)}
    with contextlib.ExitStack() as cleanup:
        for user, stand_in in stand_ins.items():
            cleanup.enter_context(create_stand_in(stage, stand_in, stage.stack.load_password))
            if user in limits:
                api.ask("PUT", f"user-limits/{stand_in}/{MAX_CONNECTIONS}", {"value": limits[user]}, TIMEOUT)
        for login in logins:
            path = f"permissions/{quote(login.vhost, safe='')}/{stand_ins[login.user]}"
            api.ask("PUT", path, {"configure": "^$", "write": "^$", "read": "^$"}, TIMEOUT)
        for node, own_users in local_users.items():
            if names := [stand_in for user, stand_in in stand_ins.items() if user in own_users]:
                cleanup.callback(_change_local_users, node, "--", names)
                _change_local_users(node, "++", names)
        yield stand_ins


def _change_local_users(node: Node, operator: str, names: Sequence[str]) -> None:
    binaries = ", ".join(f"<<{format_erlang_bytes(name)}>>" for name in names)
    node.evaluate(CHANGE_LOCAL_USERS.format(operator=operator, names=binaries))
