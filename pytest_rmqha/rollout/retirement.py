"""Decides which of the objects that an import leaves behind can wait to be deleted by hand.

An object that the new files lack may stay for a while, unless it changes the behaviour of those that they keep.
"""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.definitions.declared_queues import resolve_routers
from pytest_rmqha.formats.definitions.definitions import Definitions
from pytest_rmqha.formats.definitions.leftovers import CLASSIC_ONLY_KEY
from pytest_rmqha.model.queues.plan import MESSAGE_MOVERS
from pytest_rmqha.model.queues.queue import Queue
from pytest_rmqha.model.queues.routing import BUILT_IN, Router
from pytest_rmqha.rollout.state_differences import StateDifference
from pytest_rmqha.stack.state import LOGIN, NAMES, Entry, State

RETIRABLE = ("vhosts", "users", "exchanges", "queues")
"""An object of these sections affects others only through bindings and permissions, which are judged separately."""


def list_retired(differences: Sequence[StateDifference], found: State, wanted: State) -> list[str]:
    """Return the objects that may remain although a fresh boot lacks them, with all that a user or vhost owns."""
    remaining: dict[str, Entry] = {}
    for difference in differences:
        if difference.found is not None and difference.expected is None:
            remaining[difference.name] = difference.found
    has_retired_user = any(entry.get("section") == "users" for entry in remaining.values())
    found_routers = _build_routers(found)
    wanted_routers = _build_routers(wanted)

    retired = []
    for name, entry in remaining.items():
        section = entry.get("section")
        vhost = NAMES["vhosts"].format(name=entry.get("vhost"))
        user = NAMES["users"].format(name=entry.get("user"))
        if entry.get("component") in MESSAGE_MOVERS:  # from a retired vhost, too, it can drain a queue that stays
            may_stay = False
        elif vhost in remaining or user in remaining or (name == LOGIN and has_retired_user):
            may_stay = True
        elif section == "bindings":
            may_stay = not _disturbs_exchange(entry, found_routers[entry["vhost"]], wanted_routers.get(entry["vhost"]))
        elif section == "policies":
            may_stay = _is_without_effect(entry, wanted)
        else:
            may_stay = section in RETIRABLE
        if may_stay:
            retired.append(name)
    return retired


def _build_routers(state: State) -> Mapping[str, Router]:
    export = defaultdict(list)
    for entry in state.values():
        if "section" in entry:
            export[entry["section"]].append(entry)
    name = "export.json"
    file = ConfigFile(name=name, origin=Path(name), target=name, content=json.dumps(export).encode(), mode=0o600)
    return resolve_routers(Definitions((file,), default_queue_type=None))


def _disturbs_exchange(binding: Entry, found: Router, wanted: Router | None) -> bool:
    """Return whether a leftover binding harms the messages that the new files route through its exchange."""
    source = binding["source"]
    if wanted is None or source not in wanted.exchanges:
        return False
    if wanted.get_routing_type(source) not in BUILT_IN:  # a plugin's exchange may divide its messages among the queues
        return True

    # A queue that stays gets what it gets today. A retired one loses its consumers, whichever keys lead to it.
    retired_queues = [queue for queue in _follow(binding, found) if queue.name not in wanted.queues]
    if retired_queues and wanted.get_alternate(source) is not None:  # it takes what the alternate exchange should get
        return True
    # One full queue that rejects a message fails the publish for all of them.
    return wanted.has_bindings(source) and any(queue.rejects_publishes for queue in retired_queues)


def _follow(binding: Entry, router: Router) -> Iterator[Queue]:
    """Yield the queues that the binding leads to with any key, also through other exchanges."""
    pending = [binding]
    visited = set()
    while pending:
        current = pending.pop()
        destination = current["destination"]
        if current["destination_type"] == "queue":
            if destination in router.queues:
                yield router.queues[destination]
        elif destination not in visited:
            visited.add(destination)
            pending += router.list_bindings(destination)


def _is_without_effect(policy: Entry, wanted: State) -> bool:
    """Return whether a policy had only keys that this release has dropped, such as ``ha-mode``, and outranks none."""
    if policy.get("definition") != CLASSIC_ONLY_KEY:
        return False
    policies = [entry for entry in wanted.values() if entry.get("section") == "policies"]
    return all(other["priority"] > policy["priority"] for other in policies if other["vhost"] == policy["vhost"])
