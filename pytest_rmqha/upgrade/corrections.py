"""Finds what must be deleted before corrected definitions are imported.

An import neither deletes anything nor alters an existing queue, so by itself it cannot replace a mirrored queue.
"""

from __future__ import annotations

from pytest_rmqha.rollout.state import Entry, State
from pytest_rmqha.upgrade.sources import Sources

Command = tuple[str, ...]


def plan_deletions(old: Sources, new: Sources, state: State) -> dict[str, Command]:
    """Return the command for each queue, policy and parameter that is in the way, by description."""
    commands: dict[str, Command] = {}
    for description, entry in _find_outdated(old, new).items():
        place = ("-p", entry["vhost"])
        if entry["section"] == "queues":
            # Only a classic queue supports --if-empty.
            arguments = state.get(description, entry).get("arguments") or {}
            guard = ("--if-empty",) if arguments.get("x-queue-type", "classic") == "classic" else ()
            commands[description] = ("rabbitmqctl", "delete_queue", *place, *guard, "--", entry["name"])
        elif entry["section"] == "policies":
            commands[description] = ("rabbitmqctl", "clear_policy", *place, "--", entry["name"])
        elif entry.get("component") == "operator_policy":
            commands[description] = ("rabbitmqctl", "clear_operator_policy", *place, "--", entry["name"])
        elif entry["section"] == "parameters":
            commands[description] = ("rabbitmqctl", "clear_parameter", *place, "--", entry["component"], entry["name"])
    return commands


def list_outdated(old: Sources, new: Sources) -> list[str]:
    """Return the objects that the new definitions omit, or change in a way that an import cannot follow."""
    return list(_find_outdated(old, new))


def _find_outdated(old: Sources, new: Sources) -> dict[str, Entry]:
    outdated = {}
    for description, definition in old.definitions.items():
        successor = new.definitions.get(description)
        if successor is None or _get_fixed(successor.attributes) != _get_fixed(definition.attributes):
            outdated[description] = definition.attributes
    return outdated


def _get_fixed(entry: Entry) -> Entry:
    """Return the properties that are fixed when a queue or an exchange is declared."""
    if entry["section"] not in ("queues", "exchanges"):
        return {}
    return {
        "durable": entry.get("durable", True),
        "auto_delete": entry.get("auto_delete", False),
        "arguments": entry["arguments"] or {},
        "type": entry.get("type") if entry["section"] == "exchanges" else None,
    }
