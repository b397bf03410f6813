"""Finds what must be deleted before corrected definitions are imported.

An import neither deletes anything nor alters an existing queue, so by itself it cannot replace a mirrored queue.
"""

from __future__ import annotations

from collections.abc import Mapping

from pytest_rmqha.procedures.rollout.state import Entry
from pytest_rmqha.procedures.upgrade.sources import Sources


def find_outdated(old: Sources, new: Sources, queue_types: Mapping[str, str]) -> dict[str, Entry]:
    """Return the objects that the new definitions omit, or change in a way that an import cannot follow.

    ``queue_types`` has the type of each existing queue. Like the result, it is keyed by description.
    """
    outdated = {}
    for description, definition in old.definitions.items():
        entry = definition.attributes
        successor = new.definitions.get(description)
        queue_type = queue_types.get(description)
        if successor is None or _get_fixed(successor.attributes, queue_type) != _get_fixed(entry, queue_type):
            outdated[description] = entry
    return outdated


def _get_fixed(entry: Entry, queue_type: str | None) -> Entry:
    """Return the properties that are fixed when a queue or an exchange is declared."""
    if entry["section"] not in ("queues", "exchanges"):
        return {}
    arguments = dict(entry["arguments"] or {})
    # Stating the type that a queue has by default changes nothing.
    kind = arguments.pop("x-queue-type", queue_type) if entry["section"] == "queues" else entry.get("type")
    return {
        "type": kind,
        "durable": entry.get("durable", True),
        "auto_delete": entry.get("auto_delete", False),
        "arguments": arguments,
    }


def plan_deletion(entry: Entry, queue_type: str | None) -> tuple[str, ...] | None:
    """Return the command that deletes a queue, a policy or a parameter. There is none for other objects."""
    place = ("-p", entry["vhost"])
    if entry["section"] == "queues":
        guard = ("--if-empty",) if queue_type == "classic" else ()  # the other types do not support it
        return ("rabbitmqctl", "delete_queue", *place, *guard, "--", entry["name"])
    if entry["section"] == "policies":
        return ("rabbitmqctl", "clear_policy", *place, "--", entry["name"])
    if entry.get("component") == "operator_policy":
        return ("rabbitmqctl", "clear_operator_policy", *place, "--", entry["name"])
    if entry["section"] == "parameters":
        return ("rabbitmqctl", "clear_parameter", *place, "--", entry["component"], entry["name"])
    return None
