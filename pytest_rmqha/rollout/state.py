"""Reads the state that a configuration gives a running stack, and compares it with the state after a fresh boot."""

from __future__ import annotations

import contextlib
import json
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from pytest_rmqha.balancers import Balancer
from pytest_rmqha.cluster import Cluster
from pytest_rmqha.config.rabbitmq.definitions import matches_queue
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.node import Node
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
"""The value of a parameter or a setting may hold credentials."""
LOGIN = "the login with default_user and default_pass"
CHECK_LOGIN = (
    "Context = (catch rabbit_prelaunch:get_context()), "
    "Read = fun(Key) -> rabbit_data_coercion:to_binary(case Context of "
    "#{var_origins := #{Key := environment}} -> maps:get(Key, Context); _ -> application:get_env(rabbit, Key, guest) end) end, "
    "element(1, rabbit_access_control:check_user_pass_login(Read(default_user), Read(default_pass)))."
)
"""A broker applies ``default_user`` and ``default_pass``, or the variables that override them, on its first boot only."""

# Other applications, such as mnesia and amqp_client, change their environment as they run, and so does dist_auto_connect.
# A string may be a secret, so only numbers and atoms leave the broker; anything else is replaced by its hash.
LIST_SETTINGS = (
    'Own = [A || {A, _, _} <- application:which_applications(), lists:prefix("rabbit", atom_to_list(A))], '
    "Apps = Own ++ [kernel, ra, aten, osiris, syslog, sysmon_handler], "
    "All = [{A, K, V} || A <- Apps, {K, V} <- application:get_all_env(A), K =/= dist_auto_connect] "
    "++ [{plugins, A, running} || A <- rabbit_plugins:active()] "
    "++ [{erlang, K, erlang:system_info(K)} || K <- [process_limit, port_limit, atom_limit, schedulers]], "
    '[case (is_number(V) or is_atom(V)) and (re:run(atom_to_list(K), "pass|secret|token|key|cookie") =:= nomatch) of '
    "true -> {A, K, shown, V}; false -> {A, K, hashed, erlang:phash2(V, 1 bsl 32)} end || {A, K, V} <- All]."
)
SETTING = re.compile(r"\{(\w+),\s*([^,\s]+),\s*(shown|hashed),\s*([^}]+)\}")


@dataclass(frozen=True)
class StateDifference:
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


@dataclass(frozen=True)
class StateComparison:
    """The descriptions of what was compared with a fresh boot, and the result.

    ``varying`` are settings that differ on every boot, and ``unread`` the brokers whose settings could not be read.
    """

    changed: tuple[str, ...]
    same_settings: tuple[str, ...]
    same_objects: tuple[str, ...]
    differences: tuple[StateDifference, ...]
    varying: tuple[str, ...]
    unread: tuple[str, ...]


def read_state(cluster: Cluster, balancers: Sequence[Balancer]) -> State:
    node = cluster.any_answering()
    state = dict(list_definitions(node.api.definitions()))
    if node.evaluate(CHECK_LOGIN).strip() == "ok":
        state[LOGIN] = {}
    for broker in cluster.nodes:
        with contextlib.suppress(ToolFailed):  # only the comparison depends on them, and it reports their absence
            state |= read_settings(broker)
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
                attributes = {key: value for key, value in entry.items() if key != "password_hash"}
                yield template.format_map(entry) + suffix, {**attributes, "section": section}


def compare_states(
    before: State,
    wanted: State,
    found: State,
    *,
    restarted: Collection[str] = (),
    temporary: Collection[str] = (),
    restored: State | None = None,
) -> StateComparison:
    """Compare ``found`` with ``wanted``, the state after a fresh boot of the files that replaced those of ``before``.

    Settings are compared on the ``restarted`` brokers. ``temporary`` objects may be missing. ``restored`` is the state after
    a return to the files of ``before``, which tells a wrong setting from one that differs on every boot.
    """
    states = before, wanted, found
    readable = set(restarted).intersection(*({one.get("broker") for one in state.values()} for state in states))
    entries = {**before, **wanted}
    settings = {name for name, entry in entries.items() if entry.get("broker") in readable}
    objects = {
        name for name, one in entries.items() if "broker" not in one and (name in found or name not in temporary)
    }
    boots = (*states, restored or before)
    varying = {name for name in settings if len({str(state.get(name)) for state in boots}) == len(boots)}
    names = sorted((settings | objects) - varying)
    changed = {name for name in names if before.get(name) != wanted.get(name)}
    # A restart may fill in the defaults of an unchanged object, so it only has to exist.
    differing = (
        n for n in names if found.get(n) != wanted.get(n) and (n in changed or n in settings or n not in found)
    )
    return StateComparison(
        changed=tuple(sorted(changed)),
        same_settings=tuple(sorted(settings - varying - changed)),
        same_objects=tuple(sorted(objects - changed)),
        differences=tuple(StateDifference(name, found.get(name), wanted.get(name)) for name in differing),
        varying=tuple(sorted(varying)),
        unread=tuple(sorted({*restarted} - readable)),
    )


def find_temporary(states: Sequence[State], age: float, deleted: Collection[tuple[str, str]] = ()) -> set[str]:
    """Return the objects that a broker may remove by itself within ``age`` seconds, and the ``deleted`` queues."""
    entries = [(name, one) for state in states for name, one in state.items() if "section" in one]
    operator = (one for _, one in entries if one.get("component") == "operator_policy")
    policies = [one for _, one in entries if one["section"] == "policies"]
    policies += [{**one, **one["value"]} for one in operator if isinstance(one["value"], dict)]

    def is_due(milliseconds: object) -> bool:
        return isinstance(milliseconds, int) and milliseconds <= age * 1000

    expiring = [policy for policy in policies if is_due(policy["definition"].get("expires"))]

    def is_temporary(one: Entry) -> bool:
        if one.get("component") == "shovel" and isinstance(value := one["value"], dict):
            return bool(value.get("src-delete-after", value.get("delete-after", "never")) != "never")
        if one["section"] == "queues" and (
            (one["vhost"], one["name"]) in deleted
            or is_due((one.get("arguments") or {}).get("x-expires"))
            or any(matches_queue(policy, one) for policy in expiring)
        ):
            return True
        return bool(one.get("auto_delete") or not one.get("durable", True))

    def list_ends(binding: Entry) -> set[str]:
        ends = ("exchanges", binding["source"]), (f"{binding['destination_type']}s", binding["destination"])
        return {NAMES[section].format(name=name, vhost=binding["vhost"]) for section, name in ends}

    names = {name for name, one in entries if is_temporary(one)}
    return names | {name for name, one in entries if one["section"] == "bindings" and list_ends(one) & names}


def _format(value: object) -> str:
    return truncate(json.dumps(value, sort_keys=True, ensure_ascii=False), 200)


def read_settings(node: Node) -> dict[str, dict[str, Any]]:
    """Return the environments of a broker's applications, its plugins and its runtime's limits.

    They are keyed by their description, which names the broker: each is compared only with itself.
    """
    return {
        f"setting {application}.{key} of {node}": {
            "broker": node.service,
            "running value" if form == "shown" else "value": int(value) if value.isdigit() else value,
        }
        for application, key, form, value in SETTING.findall(node.evaluate(LIST_SETTINGS))
    }
