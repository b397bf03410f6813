"""Finds the shovels and the federation links that no longer move the messages of something that stays."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from pytest_rmqha.formats.definitions.declared_queues import (
    get_name,
    get_object,
    match_exchange_policies,
    resolve_queues,
)
from pytest_rmqha.formats.definitions.definitions import Entry, get_priority
from pytest_rmqha.model.findings.loss import Loss
from pytest_rmqha.model.queues.queue import describe, quote_name
from pytest_rmqha.model.queues.shovel import URI
from pytest_rmqha.rules.changes.definitions.defined import Defined, cite
from pytest_rmqha.rules.changes.subjects import make_digest, name_all

_SHOVEL_ENDS = ("src-queue", "src-exchange", "src-address", "dest-queue", "dest-exchange", "dest-address")
_SHOVEL_KEYS = ("src-exchange-key", "dest-exchange-key")
_FEDERATION_KEYS = ("federation-upstream", "federation-upstream-set")
_Federated = tuple[str, str, str]
"""The kind, the vhost and the name of a queue or an exchange."""


def compare_links(old: Defined, new: Defined) -> Iterator[Loss]:
    yield from _compare_shovels(old, new)
    if old.index_parameters("federation-upstream"):
        yield from _compare_federation(old, new)


def _compare_shovels(old: Defined, new: Defined) -> Iterator[Loss]:
    new_shovels = new.index_parameters("shovel")
    kept = {make_digest(_describe_ends(shovel.entry)) for shovel in new_shovels.values()}
    retired = {name for _vhost, name in (old.queues.keys() | old.exchanges.keys()) - {*new.queues, *new.exchanges}}
    for (vhost, name), before in old.index_parameters("shovel").items():
        ends = _describe_ends(before.entry)
        is_retired = any(ends[key] in retired for key in _SHOVEL_ENDS) or vhost in old.vhosts - new.vhosts
        if is_retired or make_digest(ends) in kept:
            continue

        shovel = describe("shovel", vhost, name)
        source = next(filter(None, (ends[key] for key in _SHOVEL_ENDS)), "its source")
        example = f"a message from {quote_name(source)} no longer arrives where it does today"
        after = new_shovels.get((vhost, name))
        if after is None:
            yield Loss(
                subject=f"{shovel}: removed", text=f"{shovel} is removed", example=example, before=cite(before, "name")
            )
            continue
        new_ends = _describe_ends(after.entry)
        key = next(key for key in ends if ends[key] != new_ends[key])
        yield Loss(
            subject=f"{shovel}: other ends [{make_digest(new_ends)}]",
            text=f"{shovel} gets another {key}",
            example=example,
            before=cite(before, key, shows_value=False),
            after=cite(after, key, shows_value=False),
        )


def _describe_ends(shovel: Entry) -> dict[str, str]:
    """Return what decides which messages a shovel moves, and where to. A broker may get another address."""
    settings = get_object(shovel, "value")
    ends = {key: str(settings.get(key) or "") for key in (*_SHOVEL_ENDS, *_SHOVEL_KEYS)}
    return ends | {key: _name_vhosts(settings.get(key)) for key in ("src-uri", "dest-uri")}


def _name_vhosts(uris: object) -> str:
    matches = [URI.fullmatch(str(uri)) for uri in (uris if isinstance(uris, list) else [uris])]
    return name_all((match["vhost"] or "%2f").replace("%2F", "%2f") for match in matches if match)


def _compare_federation(old: Defined, new: Defined) -> Iterator[Loss]:
    old_links = list_federated(old)
    new_links = list_federated(new)
    old_upstreams = old.index_parameters("federation-upstream")
    new_upstreams = new.index_parameters("federation-upstream")
    new_names = {(vhost, _get_uri(upstream.entry)): name for (vhost, name), upstream in new_upstreams.items()}
    for (vhost, name), upstream in old_upstreams.items():
        successor = name if (vhost, name) in new_upstreams else new_names.get((vhost, _get_uri(upstream.entry)), "")
        federated = old_links.get((vhost, name), {})
        lost = [each for each in federated if each not in new_links.get((vhost, successor), {}) and _stays(each, new)]
        description = describe("federation upstream", vhost, name)
        if lost:
            names = name_all(object_name for _kind, _vhost, object_name in lost)
            kind, _vhost, first = lost[0]
            policy = old.policies[get_name(federated[lost[0]])]
            successor_policy = new.policies.get(get_name(policy.entry))
            yield Loss(
                subject=f"{description}: {names}",
                text=f"{description} no longer feeds {names}",
                example=f"a message that is published upstream no longer reaches {kind} {quote_name(first)}",
                before=cite(policy if successor else upstream, "name"),
                after=cite(successor_policy, "name") if successor and successor_policy else None,
            )
        elif not successor and not federated and _has_federation_policy(old, vhost) and vhost in new.vhosts:
            yield Loss(
                subject=f"{description}: removed",
                text=f"{description} is removed, and no longer feeds the queues and exchanges that clients declare",
                before=cite(upstream, "name"),
            )


def _get_uri(upstream: Entry) -> str:
    return str(get_object(upstream, "value").get("uri"))


def _stays(federated: _Federated, new: Defined) -> bool:
    kind, vhost, name = federated
    return (vhost, name) in (new.queues if kind == "queue" else new.exchanges)


def _has_federation_policy(side: Defined, vhost: str) -> bool:
    policies = [policy for (policy_vhost, _name), policy in side.policies.items() if policy_vhost == vhost]
    return any(key in policy.settings for policy in policies for key in _FEDERATION_KEYS)


def list_federated(side: Defined) -> Mapping[tuple[str, str], Mapping[_Federated, Entry]]:
    """Return for each upstream the queues and exchanges that it feeds, with their policies."""
    policies: dict[_Federated, Entry] = {}
    for declared in resolve_queues(side.definitions):
        policies["queue", declared.queue.vhost, declared.queue.name] = declared.policy
    exchanges = [get_name(exchange.entry) for exchange in side.exchanges.values()]
    for (vhost, name), matching in match_exchange_policies(side.definitions, exchanges).items():
        policies["exchange", vhost, name] = max(matching, key=get_priority)

    sets = _list_upstream_sets(side)
    links: dict[tuple[str, str], dict[_Federated, Entry]] = {}
    for federated, policy in policies.items():
        _kind, vhost, _name = federated
        definition = get_object(policy, "definition")
        named = {str(definition.get("federation-upstream"))}
        named |= sets.get((vhost, str(definition.get("federation-upstream-set"))), set())
        for upstream in named & sets.get((vhost, "all"), set()):
            links.setdefault((vhost, upstream), {})[federated] = policy
    return links


def _list_upstream_sets(side: Defined) -> dict[tuple[str, str], set[str]]:
    sets: dict[tuple[str, str], set[str]] = {}
    for (vhost, name), upstream_set in side.index_parameters("federation-upstream-set").items():
        members = upstream_set.entry.get("value")
        if isinstance(members, list):
            sets[vhost, name] = {str(member.get("upstream")) for member in members if isinstance(member, dict)}
    for vhost, name in side.index_parameters("federation-upstream"):
        sets.setdefault((vhost, "all"), set()).add(name)
    return sets
