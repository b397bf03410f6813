"""Compares the resources that the definitions declare with those that exist on each node."""

from __future__ import annotations

import functools
import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from pytest_rmqha.checkers.observed import format_names
from pytest_rmqha.checkers.verdict import judge
from pytest_rmqha.formats.config_file import ConfigFile, Export
from pytest_rmqha.formats.definitions.definitions import find_entry_line, read_definitions
from pytest_rmqha.model.findings.notes import format_count, format_list
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.queues.queue import LossyQueues
from pytest_rmqha.scenarios.checks import Count, Diagnoser, check
from pytest_rmqha.scenarios.leased_stack import LeasedStack
from pytest_rmqha.scenarios.user_queues.declared_queues import self_deleting_queues
from pytest_rmqha.stack.cluster import Node

HARNESS_USERS = ("rmqha-admin", "rmqha-load")
DEFAULT_USER = "guest"
# The fields that are compared, by section. The first one locates an entry in its file.
KEYS: Mapping[str, tuple[str, ...]] = {
    "vhosts": ("name",),
    "users": ("name",),
    "permissions": ("user", "vhost"),
    "policies": ("name", "vhost", "pattern", "apply-to"),
    "queues": ("name", "vhost", "durable"),
    "exchanges": ("name", "vhost", "type"),
    "bindings": ("source", "destination", "vhost", "routing_key"),
}


class DeclaredEntry(NamedTuple):
    """An entry of a definitions file, and its section, such as ``queues``."""

    file: ConfigFile
    section: str
    entry: Mapping[str, Any]


@dataclass(frozen=True)
class DeclaredResources:
    """The declared resources and the cluster membership, as the nodes report them."""

    declared: int
    missing: tuple[str, ...]  # one message per resource and node, with the location of the declaration
    permitted_users: frozenset[str]  # the configuration's users that have permissions in some vhost
    members: Mapping[str, frozenset[str]]  # node -> its running peers
    declares_users: bool
    missing_names: tuple[str, ...] = ()  # the same resources, without node and location


def inspect_resources(stack: LeasedStack, lossy: Sequence[LossyQueues] = ()) -> DeclaredResources:
    """Ask every node for its resources and its peers."""
    cluster = stack.cluster
    files = stack.configuration.definitions
    expected = list(expected_entries(files, lossy, stack.deleted_queues))
    missing = []
    missing_names = []
    for node in cluster.nodes:
        for name, place in find_missing(node, expected):
            missing.append(f"{name} ({place}) on {node}")
            missing_names.append(name)

    export = cluster.nodes[0].api.definitions()
    permitted_users = frozenset(permission["user"] for permission in export["permissions"])
    return DeclaredResources(
        declared=len(expected),
        missing=tuple(missing),
        missing_names=tuple(missing_names),
        permitted_users=permitted_users - {*HARNESS_USERS, DEFAULT_USER},
        members={str(node): node.running_peers() for node in cluster.nodes},
        declares_users=any(section == "users" and entry.get("name") != DEFAULT_USER for _, section, entry in expected),
    )


def judge_resources(resources: DeclaredResources, diagnose: Diagnoser) -> None:
    """Fail unless the cluster is complete, every node has the declared resources, and a user can log in."""
    members = resources.members
    largest = max(members.values(), key=len)
    isolated = [node for node, peers in members.items() if peers != largest or len(peers) < len(members)]
    sizes = format_names({node: len(peers) for node, peers in members.items()})
    judge(
        check(
            "members_are_whole",
            not isolated,
            f"cluster members seen by each node: {sizes}; each must see all",
            severity=Severity.INCONSISTENCY,
        )
    )

    if resources.declared:
        missing = resources.missing
        objects = format_count(resources.declared, "object")
        finding = f"missing: {format_list(missing, separator='; ')}" if missing else "none is missing"
        reason = f"the definitions declare {objects}, required on every node; {finding}"
        count = Count(len(missing), "objects")
        judge(
            check(
                "declared_things_are_there",
                not missing,
                reason,
                diagnose(Symptom.LOST_DECLARATIONS),
                count,
                severity=Severity.RISK,
            ).about(resources.missing_names)
        )

    if resources.declares_users:
        users = format_count(len(resources.permitted_users), "configured user")
        reason = f"{users} with permissions in a vhost; at least 1 is required"
        judge(
            check(
                "somebody_can_log_in",
                resources.permitted_users,
                reason,
                diagnose(Symptom.LOGINS),
                severity=Severity.OUTAGE,
            )
        )


def expected_entries(
    files: Sequence[ConfigFile], lossy: Sequence[LossyQueues], deleted: Iterable[tuple[str, str]] = ()
) -> Iterator[DeclaredEntry]:
    """Yield the entries that must always exist.

    Self-deleting, lossy and ``deleted`` resources need not, and neither do their bindings.
    """
    entries = list(_read_entries(files))
    optional = {("queues", vhost, name) for vhost, name in self_deleting_queues(files).union(deleted)}
    for file, section, entry in entries:
        vhost = str(entry.get("vhost"))
        name = str(entry.get("name"))
        # An export lists whatever clients had declared at that moment; they declare it again when they reconnect.
        is_transient = entry.get("auto_delete") or (isinstance(file, Export) and entry.get("durable") is False)
        is_lossy = section == "queues" and any(pattern.matches(vhost, name) for pattern in lossy)
        if is_transient or is_lossy:
            optional.add((section, vhost, name))

    for declared in entries:
        if declared.section in KEYS and optional.isdisjoint(_list_dependencies(declared)):
            yield declared


def _read_entries(files: Sequence[ConfigFile]) -> Iterator[DeclaredEntry]:
    for file in files:
        for section, entries in read_definitions(file).items():
            for entry in entries:
                yield DeclaredEntry(file, section, entry)


def _list_dependencies(declared: DeclaredEntry) -> list[tuple[str, Any, Any]]:
    """Return the section, vhost and name of the entry itself and, in case it is a binding, of both its ends."""
    entry = declared.entry
    vhost = entry.get("vhost")
    destination_section = f"{entry.get('destination_type')}s"
    return [
        (declared.section, vhost, entry.get("name")),
        ("exchanges", vhost, entry.get("source")),
        (destination_section, vhost, entry.get("destination")),
    ]


def find_missing(node: Node, expected: Iterable[DeclaredEntry]) -> Iterator[tuple[str, str]]:
    """Yield the name and place of each expected entry that the node lacks. Only the fields that it states count."""
    export = {**node.api.definitions(), "queues": node.api.queues()}

    @functools.cache
    def list_existing(section: str, keys: tuple[str, ...]) -> set[str]:
        return {_serialise_fields(entry, keys) for entry in export.get(section, ())}

    for file, section, entry in expected:
        keys = tuple(key for key in KEYS[section] if key in entry)
        if _serialise_fields(entry, keys) not in list_existing(section, keys):
            fields = ", ".join(f"{key} {entry[key]}" for key in keys)
            line = find_entry_line(file, section, entry, KEYS[section][0])
            yield f"{section}: {fields}", file.where(line)


def _serialise_fields(entry: Mapping[str, Any], keys: Sequence[str]) -> str:
    return json.dumps([entry.get(key) for key in keys])
