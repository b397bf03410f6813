"""Comparison of the resources that the definitions declare with those that exist on each node."""

from __future__ import annotations

import functools
import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from pytest_rmqha.checkers.observed import observed
from pytest_rmqha.config.diagnosis.queue_settings import iter_policies
from pytest_rmqha.config.rabbitmq.definitions import find_entry_line, matches_queue, read_definitions
from pytest_rmqha.config.source.config_file import ConfigFile, Export
from pytest_rmqha.queues.queue import LossyQueues
from pytest_rmqha.testing import (
    Count,
    Diagnoser,
    LeasedStack,
    Node,
    Symptom,
    check,
    format_count,
    format_list,
    format_names,
    judge,
)

Declared = tuple[ConfigFile, str, Mapping[str, Any]]  # file, section and entry
HARNESS_USERS = ("rmqha-admin", "rmqha-load")
DEFAULT_USER = "guest"
KEYS: Mapping[str, tuple[str, ...]] = {
    "vhosts": ("name",),
    "users": ("name",),
    "permissions": ("user", "vhost"),
    "policies": ("name", "vhost", "pattern", "apply-to"),
    "queues": ("name", "vhost", "durable"),
    "exchanges": ("name", "vhost", "type"),
    "bindings": ("source", "destination", "vhost", "routing_key"),
}


@dataclass(frozen=True)
class DeclaredResources:
    """The declared resources and the cluster membership, as the nodes report them."""

    declared: int
    missing: tuple[str, ...]  # one message per resource and node, with the location of the declaration
    permitted_users: frozenset[str]  # the configuration's users that have permissions in some vhost
    members: Mapping[str, frozenset[str]]  # node -> its running peers
    declares_users: bool


def inspect_resources(stack: LeasedStack, lossy: Sequence[LossyQueues] = ()) -> DeclaredResources:
    cluster, files = stack.cluster, stack.configuration.definitions
    expected = [*expected_entries(files, lossy, stack.deleted_queues)]
    missing = [f"{resource} on {node}" for node in cluster.nodes for resource in missing_on(node, expected)]
    export = cluster.nodes[0].api.definitions()
    return DeclaredResources(
        declared=len(expected),
        missing=tuple(missing),
        permitted_users=frozenset({p["user"] for p in export["permissions"]} - {*HARNESS_USERS, DEFAULT_USER}),
        members={str(node): node.running_peers() for node in cluster.nodes},
        declares_users=any(section == "users" and entry.get("name") != DEFAULT_USER for _, section, entry in expected),
    )


def judge_resources(seen: DeclaredResources, diagnose: Diagnoser) -> None:
    largest = max(seen.members.values(), key=len)
    isolated = [node for node, peers in seen.members.items() if peers != largest or len(peers) < len(seen.members)]
    missing = seen.missing
    sizes = format_names({node: len(peers) for node, peers in seen.members.items()})
    judge(observed("members_are_whole", not isolated, f"cluster members seen by each node: {sizes}; each must see all"))
    if seen.declared:
        found = f"missing: {format_list(missing, 3, '; ')}" if missing else "none is missing"
        reason = f"the definitions declare {format_count(seen.declared, 'object')}, required on every node; {found}"
        count = Count(len(missing), "objects")
        judge(check("declared_things_are_there", not missing, reason, diagnose(Symptom.DECLARED_THINGS), count))
    if seen.declares_users:
        found = f"{format_count(len(seen.permitted_users), 'configured user')} with permissions in a vhost; at least 1 is required"
        judge(check("somebody_can_log_in", seen.permitted_users, found, diagnose(Symptom.LOGINS)))


def self_deleting_queues(files: Sequence[ConfigFile]) -> set[tuple[Any, Any]]:
    """Return the vhost and name of each declared queue that the broker deletes when unused. G12 judges those."""
    expiring = [policy for file in files for _, _, policy in iter_policies(file) if "expires" in policy["definition"]]
    return {
        (queue.get("vhost"), queue.get("name"))
        for file in files
        for queue in read_definitions(file).get("queues", ())
        if queue.get("auto_delete")
        or "x-expires" in (queue.get("arguments") or {})
        or any(matches_queue(policy, queue) for policy in expiring)
    }


def expected_entries(
    files: Sequence[ConfigFile], lossy: Sequence[LossyQueues], deleted: Iterable[tuple[str, str]] = ()
) -> Iterator[Declared]:
    """Yield the entries that must always exist: all but self-deleting, lossy and ``deleted`` ones, and their bindings."""
    entries = [(file, name, one) for file in files for name, group in read_definitions(file).items() for one in group]
    optional = {("queues", *key) for key in (*self_deleting_queues(files), *deleted)}
    for file, section, entry in entries:
        key = str(entry.get("vhost")), str(entry.get("name"))
        # An export lists whatever clients had declared at that moment; they declare it again when they reconnect.
        is_transient = entry.get("auto_delete") or (isinstance(file, Export) and entry.get("durable") is False)
        if is_transient or (section == "queues" and any(one.matches(*key) for one in lossy)):
            optional.add((section, *key))
    for file, section, entry in entries:
        ends = ((section, "name"), ("exchanges", "source"), (f"{entry.get('destination_type')}s", "destination"))
        if section in KEYS and not any((end, entry.get("vhost"), entry.get(key)) in optional for end, key in ends):
            yield file, section, entry


def missing_on(node: Node, expected: Iterable[Declared]) -> Iterator[str]:
    export = {**node.api.definitions(), "queues": node.api.queues()}

    @functools.cache
    def existing(section: str, keys: tuple[str, ...]) -> set[str]:
        return {json.dumps([one.get(key) for key in keys]) for one in export.get(section, ())}

    for file, section, entry in expected:
        declared = {key: entry[key] for key in KEYS[section] if key in entry}
        if json.dumps([*declared.values()]) not in existing(section, tuple(declared)):
            what = ", ".join(f"{key} {value}" for key, value in declared.items())
            yield f"{section}: {what} ({file.where(find_entry_line(file, section, entry, KEYS[section][0]))})"
