"""Reads the state that a configuration gives a running stack: its definitions, settings and proxied servers."""

from __future__ import annotations

import contextlib
import json
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from pytest_rmqha.base.waiting import truncate
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.formats.definitions.definitions import matches_queue
from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.stack.cluster import Cluster
from pytest_rmqha.stack.node import Node
from pytest_rmqha.stack.steady import VHOST_PREFIX

Entry = Mapping[str, Any]
State = Mapping[str, Entry]
"""The attributes of everything in the stack, by its description.

There are two kinds of entry. A *setting* belongs to the broker in its attribute ``broker``. Everything else is an
*object*; one from the definitions names their ``section``:

    "setting rabbit.heartbeat of rmq1": {"broker": "rmq1", "key": "heartbeat", "running value": 60, ...}
    "queue orders in vhost shop": {"section": "queues", "durable": True, ...}
"""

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
"""The description of an entry in each section of a definitions export."""
GENERATED = ("internal_cluster_id", "imported_definition_hash_value")
"""These global parameters differ between two boots of the same files, as do salted password hashes."""
HIDDEN_VALUE = "value"
"""Messages never show this attribute of a parameter or a setting, because it may hold credentials."""
SHOWN_VALUE = "running value"
"""The attribute of a setting whose value is safe to show."""
LOGIN = "the login with default_user and default_pass"

# Reads default_user and default_pass, preferring the environment variables that override them, and logs in with them
# inside the broker. Prints "ok" on success.
CHECK_LOGIN = (
    "Context = (catch rabbit_prelaunch:get_context()), "
    "Read = fun(Key) -> rabbit_data_coercion:to_binary(case Context of "
    "#{var_origins := #{Key := environment}} -> maps:get(Key, Context); "
    "_ -> application:get_env(rabbit, Key, guest) end) end, "
    "element(1, rabbit_access_control:check_user_pass_login(Read(default_user), Read(default_pass)))."
)
"""A broker applies these settings on its first boot only, so a restart does not make a new login work."""

# Lists a broker's settings. A is an application, K a key and V its value.
LIST_SETTINGS = (
    # Choose the applications. Others, such as mnesia and amqp_client, change their environment as they run.
    'Own = [A || {A, _, _} <- application:which_applications(), lists:prefix("rabbit", atom_to_list(A))], '
    "Apps = Own ++ [kernel, ra, aten, osiris, syslog, sysmon_handler], "
    # Collect their settings, except dist_auto_connect, which changes too.
    "All = [{A, K, V} || A <- Apps, {K, V} <- application:get_all_env(A), K =/= dist_auto_connect] "
    # Add the running plugins and the runtime's limits.
    "++ [{plugins, A, running} || A <- rabbit_plugins:active()] "
    "++ [{erlang, K, erlang:system_info(K)} || K <- [process_limit, port_limit, atom_limit, schedulers]], "
    # No secret may leave the broker: show only numbers and atoms under harmless keys, and hash the rest.
    "[case (is_number(V) or is_atom(V)) "
    'and (re:run(atom_to_list(K), "pass|secret|token|key|cookie") =:= nomatch) of '
    "true -> {A, K, shown, V}; "
    "false -> {A, K, hashed, erlang:phash2(V, 1 bsl 32)} "
    "end || {A, K, V} <- All]."
)
# {rabbit,heartbeat,shown,60}
SETTING = re.compile(r"\{(\w+),\s*([^,\s]+),\s*(shown|hashed),\s*([^}]+)\}")


@dataclass(frozen=True)
class StateDifference:
    """Something that is not as after a fresh boot. ``found`` or ``expected`` is None where it does not exist."""

    name: str
    found: Entry | None
    expected: Entry | None

    def __str__(self) -> str:
        if self.found is None:
            return f"{self.name} is missing"
        if self.expected is None:
            return f"{self.name} still exists"

        details = []
        for key in sorted({*self.found, *self.expected}):
            actual = self.found.get(key)
            expected = self.expected.get(key)
            if actual == expected:
                continue
            if key == HIDDEN_VALUE:
                details.append(f"another {key}")
            else:
                details.append(f"{key} {_format(actual)} instead of {_format(expected)}")
        return f"{self.name} has {', '.join(details)}"


def read_state(cluster: Cluster, balancers: Sequence[Balancer]) -> State:
    """Read the definitions, whether the default login works, each broker's settings and each HAProxy's servers."""
    node = cluster.any_answering()
    state = dict(list_definitions(node.api.definitions()))
    if node.evaluate(CHECK_LOGIN).strip() == "ok":
        state[LOGIN] = {}  # the entry exists only if the login works
    for broker in cluster.nodes:
        with contextlib.suppress(ToolFailed):  # only the comparison depends on them, and it reports their absence
            state |= read_settings(broker)
    for balancer in balancers:
        for name, address in balancer.page.addresses().items():
            state[f"server {name} of HAProxy on {balancer}"] = {"address": address}
    return state


def list_definitions(export: Mapping[str, Any]) -> Iterator[tuple[str, Entry]]:
    """Yield the entries of a definitions export, without those of the harness."""
    for section in NAMES:
        for entry in export.get(section) or ():
            if _belongs_to_harness(section, entry) or entry.get("name") in GENERATED:
                continue
            attributes = {key: value for key, value in entry.items() if key != "password_hash"}
            yield describe_entry(section, entry), {**attributes, "section": section}


def omit_harness(export: Mapping[str, Any]) -> dict[str, Any]:
    """Return a definitions export without the entries of the harness."""
    remaining = dict(export)
    for section in NAMES:
        remaining[section] = [entry for entry in export.get(section) or () if not _belongs_to_harness(section, entry)]
    return remaining


def describe_entry(section: str, entry: Entry) -> str:
    """Return the key under which a ``State`` has this entry of the definitions."""
    description = NAMES[section].format_map(entry)
    if section == "bindings" and entry["arguments"]:
        description += f" and {_format(entry['arguments'])}"
    return description


def _belongs_to_harness(section: str, entry: Entry) -> bool:
    vhost: str = entry["name"] if section == "vhosts" else entry.get("vhost", "")
    user: str = entry["name"] if section == "users" else entry.get("user", "")
    return vhost.startswith(VHOST_PREFIX) or user.startswith("rmqha-")


def list_differences(names: Collection[str], found: State, wanted: State) -> Iterator[StateDifference]:
    """Yield a difference for each of the named entries that is not the same in both states."""
    for name in sorted(names):
        if found.get(name) != wanted.get(name):
            yield StateDifference(name, found.get(name), wanted.get(name))


def find_temporary(states: Sequence[State], age: float, deleted: Collection[tuple[str, str]] = ()) -> set[str]:
    """Return the objects that a broker may remove by itself within ``age`` seconds, and the ``deleted`` queues."""
    objects = []
    for state in states:
        objects += [(name, entry) for name, entry in state.items() if "section" in entry]
    policies = _list_policies([entry for _, entry in objects])
    expiring_policies = [policy for policy in policies if _is_due(policy["definition"].get("expires"), age)]

    def is_removed_queue(entry: Entry) -> bool:
        if entry["section"] != "queues":
            return False
        arguments = entry.get("arguments") or {}
        return (
            (entry["vhost"], entry["name"]) in deleted
            or _is_due(arguments.get("x-expires"), age)
            or any(matches_queue(policy, entry) for policy in expiring_policies)
        )

    temporary = {name for name, entry in objects if is_removed_queue(entry) or _deletes_itself(entry)}
    # A binding disappears with either of its ends.
    bindings = [(name, entry) for name, entry in objects if entry["section"] == "bindings"]
    temporary_bindings = {name for name, binding in bindings if list_ends(binding) & temporary}
    return temporary | temporary_bindings


def _list_policies(entries: Sequence[Entry]) -> list[Entry]:
    """Return the policies, and in the same form the operator policies, which are exported as parameters."""
    policies = [entry for entry in entries if entry["section"] == "policies"]
    for entry in entries:
        if entry.get("component") == "operator_policy" and isinstance(entry["value"], dict):
            policies.append({**entry, **entry["value"]})
    return policies


def _is_due(milliseconds: object, age: float) -> bool:
    """Return whether an expiry is set, and runs out within ``age`` seconds."""
    return isinstance(milliseconds, int) and milliseconds <= age * 1000


def _deletes_itself(entry: Entry) -> bool:
    if entry.get("component") == "shovel" and isinstance(entry["value"], dict):
        settings = entry["value"]
        delete_after = settings.get("src-delete-after", settings.get("delete-after", "never"))
        return bool(delete_after != "never")
    return bool(entry.get("auto_delete") or not entry.get("durable", True))


def list_ends(binding: Entry) -> set[str]:
    """Return the descriptions of a binding's source and destination."""
    destination_section = binding["destination_type"] + "s"
    return {
        NAMES["exchanges"].format(name=binding["source"], vhost=binding["vhost"]),
        NAMES[destination_section].format(name=binding["destination"], vhost=binding["vhost"]),
    }


def _format(value: object) -> str:
    return truncate(json.dumps(value, sort_keys=True, ensure_ascii=False), 200)


def read_settings(node: Node) -> dict[str, dict[str, Any]]:
    """Return the environments of a broker's applications, its plugins and its runtime's limits.

    They are keyed by their description, which names the broker: each is compared only with itself.
    """
    settings = {}
    for application, key, form, text in SETTING.findall(node.evaluate(LIST_SETTINGS)):
        attribute = SHOWN_VALUE if form == "shown" else HIDDEN_VALUE
        value = int(text) if text.isdigit() else text
        entry = {"broker": node.service, "application": application, "key": key, attribute: value}
        settings[f"setting {application}.{key} of {node}"] = entry
    return settings
