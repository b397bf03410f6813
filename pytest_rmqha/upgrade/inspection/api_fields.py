"""Reads the names of the fields in those answers of the management API that monitoring tools poll."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.stack.node import Node

TIMEOUT = 10  # seconds
RESOURCES: dict[str, tuple[str, ...]] = {
    "overview": ("queue_totals.messages",),
    "nodes": ("mem_used", "mem_limit"),
    "vhosts": ("messages", "recv_oct"),
    "queues": ("messages", "memory"),
    "exchanges": (),
    "connections": ("recv_oct", "channels"),
    "channels": ("prefetch_count", "reductions"),
    "consumers": (),
}
"""Each resource, with the fields which show that an object's statistics have arrived."""
NESTED = ("object_totals", "queue_totals", "churn_rates")
"""The fields whose own fields are compared. The keys in most others are data, such as a queue's arguments."""
OCCASIONAL = (
    "message_stats",
    "idle_since",
    "head_message_timestamp",
    "single_active_consumer_",
    "exclusive_consumer_",
    "policy",
    "operator_policy",
)
"""The beginnings of fields that come and go with the traffic, or with a policy that the upgrade may remove."""
RATE_SUFFIX = "_details"

Fields = dict[str, set[str]]
"""The fields by source, such as "/api/nodes". A source has none if it could not be read, or has no statistics yet."""


def read_fields(node: Node, own_vhost: str) -> Fields:
    """Return the fields that any object has. Each type of queue is a source of its own."""
    fields: Fields = {}
    for resource, statistics in RESOURCES.items():
        path = f"/api/{resource}"
        entries = _read_lasting_entries(node, resource, own_vhost)
        if not entries:
            fields[path] = set()
        for entry in entries:
            source = f"{path} ({entry['type']})" if resource == "queues" else path
            names = _list_names(entry)
            fields.setdefault(source, set())
            if names.issuperset(statistics):
                fields[source] |= names
    return fields


def _read_lasting_entries(node: Node, resource: str, own_vhost: str) -> list[Mapping[str, Any]]:
    """Return the objects that exist throughout the upgrade. The user's clients may come and go."""
    try:
        answer = node.api.get(resource, TIMEOUT) or []
    except ToolFailed:
        return []
    entries = answer if isinstance(answer, list) else [answer]
    if resource == "queues":
        return [entry for entry in entries if "type" in entry and entry.get("durable") and not entry.get("exclusive")]
    return [entry for entry in entries if entry.get("vhost", own_vhost) == own_vhost]


def _list_names(entry: Mapping[str, Any]) -> set[str]:
    names = set(entry)
    for parent in NESTED:
        names.update(f"{parent}.{name}" for name in entry.get(parent) or ())
    return {name for name in names if not name.startswith(OCCASIONAL) and not name.endswith(RATE_SUFFIX)}
