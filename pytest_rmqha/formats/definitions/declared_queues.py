"""Works out from the definitions how the broker will run each declared queue: its type, its policies and its routes."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import lru_cache
from itertools import product
from typing import Any, NamedTuple

from pytest_rmqha.base.user_patterns import is_checked, select_names
from pytest_rmqha.formats.definitions.definitions import (
    DEFAULT_SOURCE,
    Definitions,
    Entry,
    get_default_type,
    get_priority,
    get_queue_type,
)
from pytest_rmqha.formats.rabbitmq.default_policies import DefaultPolicy
from pytest_rmqha.model.queues.effective import (
    IMPORT_USES_DEFAULT_TYPE,
    KEYS_CHECKED_AT_DECLARATION,
    get_unsupported_keys,
    has_effect,
    has_reached,
    merge_policies,
    uses_brokers_default_type,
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
    voided: tuple[Entry, ...]
    """The policies that would apply, if they had no key that the queue's type does not support."""
    operator_policy: str
    default_policy: DefaultPolicy | None
    """The settings from which the operator policy comes, unless the definitions have it."""
    is_settled: bool
    may_lack_mirror: bool
    possible_queues: tuple[Queue, ...]
    """The queue under each choice of a policy and an operator policy that the broker may make."""


def get_name(entry: Entry) -> EntryName:
    return str(entry.get("vhost")), str(entry.get("name", UNNAMED))


def get_object(entry: Entry, key: str) -> Entry:
    value = entry.get(key)
    return value if isinstance(value, dict) else {}


@lru_cache(maxsize=8)
def resolve_queues(definitions: Definitions) -> list[DeclaredQueue]:
    """Return the durable queues that are meant to outlive a connection."""
    uses_default_type = has_reached(definitions.release, IMPORT_USES_DEFAULT_TYPE)
    return resolve_entries(definitions, definitions.list_entries("queues"), uses_default_type=uses_default_type)


def resolve_entries(
    definitions: Definitions, queue_entries: Sequence[Entry], *, uses_default_type: bool = True
) -> list[DeclaredQueue]:
    """Return the durable ones of these queues, under the definitions' policies and defaults."""
    vhost_types = {str(vhost.get("name")): get_default_type(vhost) for vhost in definitions.list_entries("vhosts")}
    brokers_type = definitions.default_queue_type if uses_brokers_default_type(definitions.release) else None
    entries = {get_name(entry): entry for entry in queue_entries}
    names_by_vhost = _group_by_vhost(entries)
    policies = match_policies(definitions.policies, names_by_vhost)
    operator_policies = match_policies(definitions.list_operator_policies(names_by_vhost), names_by_vhost)

    queues = []
    for (vhost, name), entry in entries.items():
        if entry.get("durable") is False or entry.get("exclusive") or name.startswith("amq."):
            continue
        # The broker ignores a default type that does not support auto_delete.
        if entry.get("auto_delete") is True or not uses_default_type:
            queue_type = choose_type(get_queue_type(entry))
        else:
            queue_type = choose_type(get_queue_type(entry), vhost_types.get(vhost), brokers_type)
        matching = policies[vhost, name]
        queues.append(_resolve_queue(entry, queue_type, matching, operator_policies[vhost, name], definitions.release))
    return queues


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


def choose_type(*candidates: object) -> str:
    """Return the first type that is set. Erlang terms name it by its module, such as ``rabbit_quorum_queue``."""
    for candidate in candidates:
        if candidate and candidate != "undefined":
            return str(candidate).removeprefix("rabbit_").removesuffix("_queue")
    return "classic"


def _resolve_queue(
    entry: Entry, queue_type: str, policies: Sequence[Entry], operator_policies: Sequence[Entry], release: str
) -> DeclaredQueue:
    choice = _choose_policies(policies, queue_type, release)
    operator_choice = _choose_policies(operator_policies, queue_type, release)
    pairs = list(product(choice.possible, operator_choice.possible))
    outcomes = [_merge(policy, operator_policy) for policy, operator_policy in pairs]
    policy, operator_policy = pairs[0]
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
    queue = Queue.from_api(reported, release)
    possible_queues = [queue]
    for (rival, _), outcome in zip(pairs[1:], outcomes[1:], strict=True):
        possible_queues.append(replace(queue, policy=str(rival.get("name") or ""), effective_policy=outcome))
    are_matches_certain = all(map(_is_match_certain, (*choice.possible, *operator_choice.possible)))
    return DeclaredQueue(
        queue=queue,
        entry=entry,
        policy=policy,
        candidates=tuple(filter(None, choice.possible)),
        outranked=tuple(choice.outranked),
        voided=tuple(choice.voided),
        operator_policy=str(operator_policy.get("name", "")),
        default_policy=_get_default_source(operator_policy),
        is_settled=are_matches_certain and _have_same_effect(outcomes, queue),
        may_lack_mirror=not all(map(_gives_mirror, outcomes)),
        possible_queues=tuple(possible_queues),
    )


def _gives_mirror(keys: Entry) -> bool:
    mode = keys.get("ha-mode")
    return mode == "all" or (mode is not None and keys.get("ha-params") != 1)


class _Choice(NamedTuple):
    """What becomes of the policies that match a queue. The broker applies one that is ``possible``; {} is none."""

    possible: list[Entry]
    outranked: list[Entry]
    voided: list[Entry]


def _choose_policies(policies: Sequence[Entry], queue_type: str, release: str) -> _Choice:
    targets = ("all", "queues", _POLICY_TARGETS.get(queue_type))
    unsupported_keys = get_unsupported_keys(queue_type, release)
    covering = [policy for policy in policies if policy.get("apply-to", "all") in targets]
    supported = [policy for policy in covering if unsupported_keys.isdisjoint(get_object(policy, "definition"))]
    possible = _select_highest(supported)
    voided = [policy for policy in _select_highest(covering) if policy not in supported]
    outranked = [policy for policy in supported if policy not in possible]
    if has_reached(release, KEYS_CHECKED_AT_DECLARATION):
        return _Choice(possible or [{}], outranked, voided)
    return _Choice((possible or [{}]) + voided, outranked, voided)


def _select_highest(policies: Sequence[Entry]) -> list[Entry]:
    highest = max(map(get_priority, policies), default=0)
    return [policy for policy in policies if get_priority(policy) == highest]


def _get_default_source(policy: Entry) -> DefaultPolicy | None:
    source = policy.get(DEFAULT_SOURCE)
    return source if isinstance(source, DefaultPolicy) else None


def _is_match_certain(policy: Entry) -> bool:
    default = _get_default_source(policy)
    if default and not (default.is_on_every_broker and is_checked(default.vhost_pattern)):
        return False
    return is_checked(str(policy.get("pattern", "")))


def _have_same_effect(outcomes: Sequence[Entry], queue: Queue) -> bool:
    effects = []
    for outcome in outcomes:
        effects.append({key: value for key, value in outcome.items() if has_effect(key, queue.type, queue.release)})
    return all(effect == effects[0] for effect in effects)


def _merge(policy: Entry, operator_policy: Entry) -> Entry:
    merged = merge_policies(get_object(policy, "definition"), get_object(operator_policy, "definition"))
    if isinstance(merged.get("ha-params"), list):  # the nodes that hold a copy
        merged["ha-params"] = len(merged["ha-params"])
    return _select_scalars(merged)


def _select_scalars(settings: Entry) -> dict[str, Any]:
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
        arguments = _select_scalars(get_object(policy, "definition")) | _select_scalars(
            get_object(exchange, "arguments")
        )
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
            complete.append({**fields, "arguments": get_object(entry, "arguments")})
    return complete
