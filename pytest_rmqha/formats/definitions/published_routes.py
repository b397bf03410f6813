"""Lists the messages that clients can publish under some definitions, with the queues that get them."""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache

from pytest_rmqha.formats.definitions.declared_queues import get_name, resolve_queues, route_to_queues
from pytest_rmqha.formats.definitions.definitions import Definitions
from pytest_rmqha.model.queues.queue import Queue
from pytest_rmqha.model.queues.routing import Router
from pytest_rmqha.model.queues.witnesses import Witness, list_witnesses


def list_published_routes(definitions: Definitions) -> list[Witness]:
    """Return messages that cover every binding and alternate exchange, each with the queues that it reaches."""
    witnesses: list[Witness] = []
    for vhost, router in resolve_client_routers(definitions).items():
        witnesses += list_witnesses(vhost, router)
    return witnesses


@lru_cache(maxsize=4)
def resolve_client_routers(definitions: Definitions) -> Mapping[str, Router]:
    """Return the routing table of each vhost for all queues that clients know by name, the transient ones too."""
    queues = {get_name(declared.entry): declared.queue for declared in resolve_queues(definitions)}
    for entry in definitions.list_entries("queues"):
        vhost, name = get_name(entry)
        if (vhost, name) not in queues and not name.startswith("amq."):
            queues[vhost, name] = Queue.from_api({"vhost": vhost, "name": name})
    return route_to_queues(definitions, list(queues.values()))
