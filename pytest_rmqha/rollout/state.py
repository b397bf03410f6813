"""Reads the state that a configuration gives a running stack, and finds the parts of a change that did not apply."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from pytest_rmqha.balancers import Balancer
from pytest_rmqha.cluster import Cluster
from pytest_rmqha.steady import VHOST_PREFIX
from pytest_rmqha.waiting import truncate

Entry = Mapping[str, Any]
State = Mapping[str, Entry]
"""The attributes of everything in the stack, by its description."""

NAMES = {
    "vhosts": "vhost {name}",
    "users": "user {name}",
    "permissions": "the permission of user {user} in vhost {vhost}",
    "topic_permissions": "the permission of user {user} on topic exchange {exchange} in vhost {vhost}",
    "parameters": "{component} parameter {name} in vhost {vhost}",
    "global_parameters": "global parameter {name}",
    "policies": "policy {name} in vhost {vhost}",
    "exchanges": "exchange {name} in vhost {vhost}",
    "queues": "queue {name} in vhost {vhost}",
    "bindings": 'the binding of {destination_type} {destination} to {source} with key "{routing_key}" in vhost {vhost}',
}
GENERATED = ("internal_cluster_id", "imported_definition_hash_value")
"""These global parameters differ between two boots of the same files, as do salted password hashes."""
WITHHELD = ("value",)
"""The value of a parameter may hold credentials."""
LOGIN = "the login with default_user and default_pass"
CHECK_LOGIN = (
    "Context = (catch rabbit_prelaunch:get_context()), "
    "Read = fun(Key) -> rabbit_data_coercion:to_binary(case Context of "
    "#{var_origins := #{Key := environment}} -> maps:get(Key, Context); _ -> application:get_env(rabbit, Key, guest) end) end, "
    "element(1, rabbit_access_control:check_user_pass_login(Read(default_user), Read(default_pass)))."
)
"""A broker applies ``default_user`` and ``default_pass``, or the variables that override them, on its first boot only."""


@dataclass(frozen=True)
class Difference:
    """Something that is not as after a fresh boot. ``found`` or ``expected`` is None where it does not exist."""

    name: str
    found: Entry | None
    expected: Entry | None

    def __str__(self) -> str:
        if self.found is None or self.expected is None:
            return f"{self.name} {'is missing' if self.found is None else 'still exists'}"
        keys = sorted(key for key in {*self.found, *self.expected} if self.found.get(key) != self.expected.get(key))
        values = (
            f"another {key}"
            if key in WITHHELD
            else f"{key} {_format(self.found.get(key))} instead of {_format(self.expected.get(key))}"
            for key in keys
        )
        return f"{self.name} has {', '.join(values)}"


def read_state(cluster: Cluster, balancers: Sequence[Balancer]) -> State:
    node = cluster.any_answering()
    state = dict(list_definitions(node.api.definitions()))
    if node.evaluate(CHECK_LOGIN).strip() == "ok":
        state[LOGIN] = {}
    for balancer in balancers:
        servers = balancer.page.addresses().items()
        state |= {f"server {name} of HAProxy on {balancer}": {"address": address} for name, address in servers}
    return state


def list_definitions(export: Mapping[str, Any]) -> Iterator[tuple[str, Entry]]:
    """Yield the entries of a definitions export, without those of the harness."""
    for section, template in NAMES.items():
        for entry in export.get(section) or ():
            vhost = entry["name"] if section == "vhosts" else entry.get("vhost", "")
            user = entry["name"] if section == "users" else entry.get("user", "")
            if not (vhost.startswith(VHOST_PREFIX) or user.startswith("rmqha-") or entry.get("name") in GENERATED):
                suffix = f" and {_format(entry['arguments'])}" if section == "bindings" and entry["arguments"] else ""
                yield template.format_map(entry) + suffix, {k: v for k, v in entry.items() if k != "password_hash"}


def find_unapplied(before: State, wanted: State, found: State) -> list[Difference]:
    """Compare ``found`` with ``wanted`` wherever the change from ``before`` makes a difference.

    Anything else may come and go while the stack runs, as an expiring queue does. The default login is always compared,
    because each fresh boot accepts its own password.
    """
    changed = sorted(name for name in {*before, *wanted} if name == LOGIN or before.get(name) != wanted.get(name))
    return [Difference(n, found.get(n), wanted.get(n)) for n in changed if found.get(n) != wanted.get(n)]


def _format(value: object) -> str:
    return truncate(json.dumps(value, sort_keys=True, ensure_ascii=False), 200)
