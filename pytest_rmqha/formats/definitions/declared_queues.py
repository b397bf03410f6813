"""Works out from the definitions how the broker will run each declared queue: its type, its policies and its routes."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import lru_cache

from pytest_rmqha.base.user_patterns import is_checked, select_names
from pytest_rmqha.formats.definitions.definitions import (
    Definitions,
    Entry,
    get_default_type,
    get_priority,
    get_queue_type,
)
from pytest_rmqha.model.queues.plan import Inventory, build_routers
from pytest_rmqha.model.queues.queue import EFFECTIVE_POLICY, Queue
from pytest_rmqha.model.queues.routing import Router

_POLICY_TARGETS = {"classic": "classic_queues", "quorum": "quorum_queues", "stream": "streams"}
_PREDECLARED_EXCHANGES = {
    "amq.direct": "direct",
    "amq.fanout": "fanout",
    "amq.topic": "topic",
    "amq.headers": "headers",
    "amq.match": "headers",
}
_BINDING_KEYS = ("vhost", "source", "destination", "destination_type", "routing_key")

UNNAMED = "(unnamed)"
EntryName = tuple[str, str]
"""The vhost and the name of an entry."""


@dataclass(frozen=True)
class DeclaredQueue:
    """A durable queue. If its policy is not ``is_settled``, the broker may apply another one than ``queue`` has."""

    queue: Queue
    entry: Entry
    policy: Entry
    """Empty if none applies."""
    candidates: tuple[Entry, ...]
    """All policies with the highest priority."""
    outranked: tuple[Entry, ...]
    """The other policies that match the queue and suit its type."""
    operator_policy: str
    is_settled: bool
    may_lack_mirror: bool
    possible_queues: tuple[Queue, ...]
    """The queue under each of the ``candidates``."""


def get_name(entry: Entry) -> EntryName:
    return str(entry.get("vhost")), str(entry.get("name", UNNAMED))


def get_object(entry: Entry, key: str) -> Entry:
    value = entry.get(key)
    return value if isinstance(value, dict) else {}


@lru_cache(maxsize=8)
def resolve_queues(definitions: Definitions) -> list[DeclaredQueue]:
    """Return the durable queues that are meant to outlive a connection."""
    return resolve_entries(definitions, definitions.list_entries("queues"))


def resolve_entries(definitions: Definitions, queue_entries: Sequence[Entry]) -> list[DeclaredQueue]:
    """Return the durable ones of these queues, under the definitions' policies and defaults."""
    vhost_types = {str(vhost.get("name")): get_default_type(vhost) for vhost in definitions.list_entries("vhosts")}
    entries = {get_name(entry): entry for entry in queue_entries}
    names_by_vhost = _group_by_vhost(entries)
    policies = match_policies(definitions.policies, names_by_vhost)
    operator_policies = match_policies(_list_operator_policies(definitions), names_by_vhost)

    queues = []
    for (vhost, name), entry in entries.items():
        if entry.get("durable") is False or entry.get("exclusive") or name.startswith("amq."):
            continue
        if entry.get("auto_delete") is True:  # the broker ignores a default type that does not support this
            queue_type = _choose_type(get_queue_type(entry))
        else:
            queue_type = _choose_type(get_queue_type(entry), vhost_types.get(vhost), definitions.default_queue_type)
        queues.append(_resolve_queue(entry, queue_type, policies[vhost, name], operator_policies[vhost, name]))
    return queues


def _list_operator_policies(definitions: Definitions) -> list[Entry]:
    entries = [entry for entry in definitions.list_entries("parameters") if entry.get("component") == "operator_policy"]
    return [{**entry, **get_object(entry, "value")} for entry in entries]


def group_queue_names(definitions: Definitions) -> dict[str, set[str]]:
    return _group_by_vhost(map(get_name, definitions.list_entries("queues")))


def _group_by_vhost(names: Iterable[EntryName]) -> dict[str, set[str]]:
    names_by_vhost: dict[str, set[str]] = {}
    for vhost, name in names:
        names_by_vhost.setdefault(vhost, set()).add(name)
    return names_by_vhost


def match_policies(policies: list[Entry], names_by_vhost: dict[str, set[str]]) -> defaultdict[EntryName, list[Entry]]:
    """Return the policies that match each queue, in their order. An unchecked pattern is assumed to match."""
    by_queue = defaultdict(list)
    for policy in policies:
        vhost = str(policy.get("vhost"))
        names = names_by_vhost.get(vhost, set())
        matching = select_names(str(policy.get("pattern", "")), names)
        for name in names if matching is None else matching:
            by_queue[vhost, name].append(policy)
    return by_queue


def _choose_type(*candidates: object) -> str:
    """Return the first type that is set. Erlang terms name it by its module, such as ``rabbit_quorum_queue``."""
    for candidate in candidates:
        if candidate and candidate != "undefined":
            return str(candidate).removeprefix("rabbit_").removesuffix("_queue")
    return "classic"


def _resolve_queue(
    entry: Entry, queue_type: str, policies: Sequence[Entry], operator_policies: Sequence[Entry]
) -> DeclaredQueue:
    candidates = _select_highest(policies, queue_type)
    operator_candidates = _select_highest(operator_policies, queue_type)
    policy = candidates[0] if candidates else {}
    operator_policy = operator_candidates[0] if operator_candidates else {}
    operator_keys = get_object(operator_policy, "definition")
    outcomes = [_merge(get_object(candidate, "definition"), operator_keys) for candidate in candidates or [policy]]
    vhost, name = get_name(entry)
    reported = {
        "vhost": vhost,
        "name": name,
        "type": queue_type,
        "durable": True,
        "auto_delete": entry.get("auto_delete"),
        "arguments": _select_scalars(get_object(entry, "arguments")),
        "policy": policy.get("name"),
        EFFECTIVE_POLICY: outcomes[0],
    }
    queue = Queue.from_api(reported)
    possible_queues = [queue]
    for rival, outcome in zip(candidates[1:], outcomes[1:], strict=True):
        possible_queues.append(replace(queue, policy=str(rival.get("name") or ""), effective_policy=outcome))
    return DeclaredQueue(
        queue=queue,
        entry=entry,
        policy=policy,
        candidates=tuple(candidates),
        outranked=tuple(other for other in policies if _suits_type(other, queue_type) and other not in candidates),
        operator_policy=str(operator_policy.get("name", "")),
        is_settled=_is_settled(candidates) and _is_settled(operator_candidates),
        may_lack_mirror=not all(map(_gives_mirror, outcomes)),
        possible_queues=tuple(possible_queues),
    )


def _gives_mirror(keys: Entry) -> bool:
    mode = keys.get("ha-mode")
    return mode == "all" or (mode is not None and keys.get("ha-params") != 1)


def _select_highest(policies: Sequence[Entry], queue_type: str) -> list[Entry]:
    """Return the applicable policies with the highest priority. The broker applies any one of them."""
    applicable = [policy for policy in policies if _suits_type(policy, queue_type)]
    highest = max(map(get_priority, applicable), default=0)
    return [policy for policy in applicable if get_priority(policy) == highest]


def _suits_type(policy: Entry, queue_type: str) -> bool:
    if queue_type != "classic" and "ha-mode" in get_object(policy, "definition"):
        return False  # the broker passes over a policy with a key that the type does not support
    return policy.get("apply-to", "all") in ("all", "queues", _POLICY_TARGETS.get(queue_type))


def _is_settled(candidates: Sequence[Entry]) -> bool:
    if not all(is_checked(str(policy.get("pattern", ""))) for policy in candidates):
        return False
    return all(policy.get("definition") == candidates[0].get("definition") for policy in candidates)


def _merge(definition: Entry, operator_definition: Entry) -> Entry:
    """Return the effective keys. Of two limits the lower one applies, and of two numbers of copies the higher one."""
    merged = dict(definition)
    for key, value in operator_definition.items():
        if isinstance(value, int) and isinstance(merged.get(key), int):
            has_unlimited = min(value, merged[key]) < 0  # a negative delivery-limit yields (rabbit_policies.erl)
            choose = max if key == "ha-params" or has_unlimited else min
            merged[key] = choose(value, merged[key])
        else:
            merged[key] = value
    if isinstance(merged.get("ha-params"), list):  # the nodes that hold a copy
        merged["ha-params"] = len(merged["ha-params"])
    return _select_scalars(merged)


def _select_scalars(settings: Entry) -> Entry:
    """Leave out the malformed values, which no broker has validated yet."""
    scalars = {}
    for key, value in settings.items():
        is_name = key.endswith(("-exchange", "-routing-key"))
        if isinstance(value, str) or (isinstance(value, int) and not is_name):
            scalars[key] = value
    return scalars


@lru_cache(maxsize=8)
def resolve_routers(definitions: Definitions) -> Mapping[str, Router]:
    """Return the routing table of each vhost for its durable queues."""
    return route_to_queues(definitions, [declared.queue for declared in resolve_queues(definitions)])


def route_to_queues(definitions: Definitions, queues: Sequence[Queue]) -> Mapping[str, Router]:
    """Return the routing table of each vhost for these queues."""
    return build_routers(build_inventory(definitions, queues))


def build_inventory(definitions: Definitions, queues: Sequence[Queue]) -> Inventory:
    """Return the queues with the exchanges and bindings of the definitions, without the malformed entries."""
    bindings = _select_complete(definitions.list_entries("bindings"), _BINDING_KEYS)
    exchanges = _select_complete(definitions.list_entries("exchanges"), ("vhost", "name", "type"))
    for vhost in {binding["vhost"] for binding in bindings}:
        exchanges += [{"vhost": vhost, "name": name, "type": kind} for name, kind in _PREDECLARED_EXCHANGES.items()]

    policies = match_exchange_policies(definitions, map(get_name, exchanges))
    for index, exchange in enumerate(exchanges):
        policy: Entry = max(policies[get_name(exchange)], key=get_priority, default={})
        arguments = {**_select_scalars(get_object(policy, "definition")), **get_object(exchange, "arguments")}
        exchanges[index] = {**exchange, "arguments": arguments}
    return Inventory(queues, exchanges, bindings)


def match_exchange_policies(
    definitions: Definitions, exchanges: Iterable[EntryName]
) -> defaultdict[EntryName, list[Entry]]:
    """Return the policies that match each of these exchanges."""
    policies = [policy for policy in definitions.policies if policy.get("apply-to", "all") in ("all", "exchanges")]
    return match_policies(policies, _group_by_vhost(exchanges))


def _select_complete(entries: Sequence[Entry], keys: Sequence[str]) -> list[Entry]:
    complete: list[Entry] = []
    for entry in entries:
        if all(isinstance(entry.get(key), str) for key in keys):
            fields = {key: entry[key] for key in (*keys, "internal") if key in entry}
            complete.append({**fields, "arguments": _select_scalars(get_object(entry, "arguments"))})
    return complete
