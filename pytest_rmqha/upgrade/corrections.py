"""Plans the way from the deployed definitions to the corrected ones.

An import neither deletes anything nor alters an existing queue, so by itself it cannot replace a mirrored queue.
Only what differs is imported: the files may be older than the cluster, or have substitutes for its passwords.
"""

from __future__ import annotations

import json
import re
from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from pytest_rmqha.formats.definitions.definitions import get_queue_type
from pytest_rmqha.model.queues.queue import describe
from pytest_rmqha.stack.state import GENERATED, Entry
from pytest_rmqha.upgrade.sources import Sources

SECTIONS_WITHOUT_SECRETS = ("vhosts", "policies", "exchanges", "queues", "bindings")
COMPONENTS_WITHOUT_SECRETS = ("operator_policy", "vhost-limits")


@dataclass(frozen=True)
class Replacement:
    """A queue that is deleted, and the definition of the queue that gets its messages, if there is one."""

    vhost: str
    name: str
    successor: Entry | None

    @property
    def description(self) -> str:
        return describe("queue", self.vhost, self.name)

    def __str__(self) -> str:
        if self.successor is None:
            return f"{self.description} is deleted, and must have run empty"
        queue_type = get_queue_type(self.successor) or "new"
        return f"{self.description} becomes the {queue_type} queue {self.successor['name']}"


@dataclass
class Corrections:
    """The changes to the definitions, by the way in which they are made."""

    imports: dict[str, list[Entry]] = field(default_factory=dict)
    """The new and changed entries of each section."""
    replacements: list[Replacement] = field(default_factory=list)
    removed_parameters: list[tuple[str, str, str]] = field(default_factory=list)
    """The component, vhost and name of each. A broker stores a policy as a parameter too."""
    left_to_operator: list[str] = field(default_factory=list)
    """The new and changed entries that hold secrets or depend on them, and so must not be in a script."""
    not_made: list[str] = field(default_factory=list)
    """The objects that are never deleted, such as vhosts, exchanges and streams."""


def plan_corrections(old: Sources, new: Sources, queue_types: Mapping[str, str]) -> Corrections:
    """Compare the definitions. ``queue_types`` has the type of each existing queue, by its description."""
    corrections = Corrections()
    outdated = find_outdated(old, new, queue_types)
    queues = {
        description: entry
        for description, entry in outdated.items()
        if entry["section"] == "queues" and queue_types.get(description) != "stream"
    }
    successors = _find_successors(list(queues), old, new)
    for description, entry in outdated.items():
        if description in queues:
            corrections.replacements.append(Replacement(entry["vhost"], entry["name"], successors.get(description)))
        elif entry["section"] in ("policies", "parameters"):
            corrections.removed_parameters.append((entry.get("component", "policy"), entry["vhost"], entry["name"]))
        elif _get_bound_queue(entry) not in queues or _get_bound_queue(entry) in new.definitions:
            corrections.not_made.append(description)

    not_made = set(corrections.not_made)
    for description, definition in new.definitions.items():
        entry = definition.attributes
        previous = old.definitions.get(description)
        is_unchanged = previous is not None and previous.attributes == entry and _get_bound_queue(entry) not in queues
        if is_unchanged or description in not_made or entry.get("name") in GENERATED:
            continue
        if definition.section in SECTIONS_WITHOUT_SECRETS or entry.get("component") in COMPONENTS_WITHOUT_SECRETS:
            corrections.imports.setdefault(definition.section, []).append(definition.entry)
        else:
            corrections.left_to_operator.append(description)
    return corrections


def _get_bound_queue(entry: Entry) -> str | None:
    """Return the description of the queue to which the entry leads, if it is such a binding."""
    if entry["section"] == "bindings" and entry["destination_type"] == "queue":
        return describe("queue", entry["vhost"], entry["destination"])
    return None


def _find_successors(outdated: Sequence[str], old: Sources, new: Sources) -> dict[str, Entry]:
    """Return the queue that takes the place of each outdated one, as far as only one is possible.

    That is the queue of the same name, or else a new one with the same bindings. Without any bindings, its name must
    contain the old name.
    """
    old_routes = _index_routes(old)
    new_routes = _index_routes(new)
    dead_letter_keys = _list_dead_letter_keys(new)
    added = defaultdict(list)
    for description, definition in new.definitions.items():
        if definition.section == "queues" and description not in old.definitions:
            added[definition.attributes["vhost"], frozenset(new_routes[description])].append(description)

    def has_derived_name(candidate: str, old_name: str) -> bool:
        name = new.definitions[candidate].entry["name"]
        as_whole_words = rf"(?<![^\W_]){re.escape(old_name)}(?![^\W_])"  # log in log.quorum, but not in catalog
        return bool(re.search(as_whole_words, name)) and name not in dead_letter_keys

    chosen = {}
    for description in outdated:
        queue = old.definitions[description].attributes
        candidates = added[queue["vhost"], frozenset(old_routes[description])]
        if description in new.definitions:
            candidates = [description]
        elif not old_routes[description] or len(candidates) > 1:
            candidates = [candidate for candidate in candidates if has_derived_name(candidate, queue["name"])]
        if len(candidates) == 1:
            chosen[description] = candidates[0]

    claims = Counter(chosen.values())
    return {
        queue: new.definitions[successor].attributes for queue, successor in chosen.items() if claims[successor] == 1
    }


def _index_routes(sources: Sources) -> defaultdict[str, set[str]]:
    """Return the bindings of each queue, without its name."""
    routes = defaultdict(set)
    for definition in sources.definitions.values():
        entry = definition.attributes
        if queue := _get_bound_queue(entry):
            routes[queue].add(json.dumps([entry["source"], entry["routing_key"], entry["arguments"]], sort_keys=True))
    return routes


def _list_dead_letter_keys(sources: Sources) -> set[str | None]:
    keys = set()
    for definition in sources.definitions.values():
        keys.add((definition.entry.get("arguments") or {}).get("x-dead-letter-routing-key"))
        keys.add((definition.entry.get("definition") or {}).get("dead-letter-routing-key"))
    return keys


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
