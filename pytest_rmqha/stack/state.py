"""Reads the state that a configuration gives a running stack: its definitions, settings and proxied servers."""

from __future__ import annotations

import contextlib
import json
import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from pytest_rmqha.base.waiting import truncate
from pytest_rmqha.errors import ToolFailed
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
        description += f" and {format_value(entry['arguments'])}"
    return description


def _belongs_to_harness(section: str, entry: Entry) -> bool:
    vhost: str = entry["name"] if section == "vhosts" else entry.get("vhost", "")
    user: str = entry["name"] if section == "users" else entry.get("user", "")
    return vhost.startswith(VHOST_PREFIX) or user.startswith("rmqha-")


def format_value(value: object) -> str:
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
