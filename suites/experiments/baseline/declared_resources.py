"""Everything that the judged files declare, and what of it each node has: names, and the properties that a restart tests."""

from __future__ import annotations

import functools
import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from pytest_rmqha.cluster import Cluster, Node
from pytest_rmqha.config.diagnosis.queue_settings import policies_in
from pytest_rmqha.config.rabbitmq.definitions import definitions_of, line_of, reaches
from pytest_rmqha.config.source.config_file import ConfigFile, Export
from pytest_rmqha.queues.queue import LossyQueues

Declared = tuple[ConfigFile, str, Mapping[str, Any]]
"""File, section and entry."""
OURS = ("rmqha-admin", "rmqha-load")
DEFAULT_USER = "guest"
NAMED: Mapping[str, tuple[str, ...]] = {
    "vhosts": ("name",),
    "users": ("name",),
    "permissions": ("user", "vhost"),
    "policies": ("name", "vhost", "pattern", "apply-to"),
    "queues": ("name", "vhost", "durable"),
    "exchanges": ("name", "vhost", "type"),
    "bindings": ("source", "destination", "vhost", "routing_key"),
}


@dataclass(frozen=True)
class Whole:
    """``missing``: sentences, per node, with the place of what is missing in the file that declares it.

    ``able``: users of theirs with permissions somewhere. ``members``: node -> its peers.
    """

    declared: int
    missing: tuple[str, ...]
    able: frozenset[str]
    members: Mapping[str, frozenset[str]]
    declares_users: bool


def looked_at(stack: Any, lossy: Sequence[LossyQueues] = ()) -> Whole:
    cluster: Cluster = stack.cluster
    files = stack.configuration.definitions
    expected = [*expected_entries(files, lossy)]
    missing = [f"{thing} on {node}" for node in cluster.nodes for thing in missing_on(node, expected)]
    export = cluster.nodes[0].api.definitions()
    return Whole(
        len(expected),
        tuple(missing),
        frozenset({p["user"] for p in export["permissions"]} - {*OURS, DEFAULT_USER}),
        {str(node): node.running_peers() for node in cluster.nodes},
        any(section == "users" and entry.get("name") != DEFAULT_USER for _, section, entry in expected),
    )


def self_deleting_queues(files: Sequence[ConfigFile]) -> set[tuple[str, str]]:
    """Return vhost and name of the declared queues that the broker deletes when they are unused. G12 judges those."""
    expiring = [policy for file in files for _, _, policy in policies_in(file) if "expires" in policy["definition"]]
    return {
        (queue.get("vhost"), queue.get("name"))
        for file in files
        for queue in definitions_of(file).get("queues", ())
        if queue.get("auto_delete")
        or "x-expires" in (queue.get("arguments") or {})
        or any(reaches(policy, queue) for policy in expiring)
    }


def expected_entries(files: Sequence[ConfigFile], lossy: Sequence[LossyQueues]) -> Iterator[Declared]:
    """Yield what has to exist at all times: everything but what deletes itself or may be lost, and the bindings of that."""
    entries = [(file, name, one) for file in files for name, its in definitions_of(file).items() for one in its]
    optional = {("queues", *key) for key in self_deleting_queues(files)}
    for file, section, entry in entries:
        key = str(entry.get("vhost")), str(entry.get("name"))
        # An export lists whatever clients had declared at that moment; they declare it again when they reconnect.
        is_transient = entry.get("auto_delete") or (isinstance(file, Export) and entry.get("durable") is False)
        if is_transient or (section == "queues" and any(one.matches(*key) for one in lossy)):
            optional.add((section, *key))
    for file, section, entry in entries:
        ends = ((section, "name"), ("exchanges", "source"), (f"{entry.get('destination_type')}s", "destination"))
        if section in NAMED and not any((its, entry.get("vhost"), entry.get(key)) in optional for its, key in ends):
            yield file, section, entry


def missing_on(node: Node, expected: Iterable[Declared]) -> Iterator[str]:
    export = {**node.api.definitions(), "queues": node.api.queues()}

    @functools.cache
    def existing(section: str, keys: tuple[str, ...]) -> set[str]:
        return {json.dumps([one.get(key) for key in keys]) for one in export.get(section, ())}

    for file, section, entry in expected:
        stated = {key: entry[key] for key in NAMED[section] if key in entry}
        if json.dumps([*stated.values()]) not in existing(section, tuple(stated)):
            what = ", ".join(f"{key} {value}" for key, value in stated.items())
            yield f"{section}: {what} ({file.where(line_of(file, section, entry, NAMED[section][0]))})"
