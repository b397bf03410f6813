"""Finds where the declared queues send their dead letters, and whether a binding takes them on to a queue."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping
from dataclasses import dataclass, replace
from functools import lru_cache

from pytest_rmqha.formats.definitions.declared_queues import (
    EntryName,
    get_object,
    match_policies,
    resolve_queues,
    resolve_routers,
)
from pytest_rmqha.formats.definitions.definitions import Definitions
from pytest_rmqha.model.queues.queue import Queue, describe, quote_name
from pytest_rmqha.model.queues.routing import Route, Router

EXCHANGE = "dead-letter-exchange"
ROUTING_KEY = "dead-letter-routing-key"


@dataclass(frozen=True, kw_only=True)
class DeadLetterRoute:
    """An exchange and a key. Without a ``key``, a message keeps the one with which it was published."""

    vhost: str
    exchange: str
    key: str | None
    queues: tuple[Queue, ...]
    """The queues whose dead letters take it."""
    is_unbound: bool
    """Whether the definitions give it no way to a queue."""

    def __str__(self) -> str:
        exchange = describe("exchange", self.vhost, self.exchange or "amq.default")
        return exchange if self.key is None else f"key {quote_name(self.key)} of {exchange}"

    @property
    def names(self) -> list[str]:
        """The names by which it is recognised after a change, which may replace either the route or its queues."""
        queues = [str(queue) for queue in self.queues if queue.type != "stream"]  # a stream has no dead letters
        return queues if self.key is None else [str(self), *queues]  # without a key, it depends on the queue


@lru_cache(maxsize=8)
def list_dead_letter_routes(definitions: Definitions) -> list[DeadLetterRoute]:
    """Return the routes. One without a key is listed twice if it is bound for only some of its queues."""
    routers = resolve_routers(definitions)
    alternating = _find_alternating_exchanges(definitions, routers)
    queues_by_route: dict[DeadLetterRoute, list[Queue]] = defaultdict(list)
    for declared in resolve_queues(definitions):
        queue = declared.queue
        if queue.setting(EXCHANGE) is not None:
            route = DeadLetterRoute(
                vhost=queue.vhost,
                exchange=queue.setting(EXCHANGE),
                key=queue.setting(ROUTING_KEY),
                queues=(),
                is_unbound=_is_unbound(queue, routers[queue.vhost], alternating),
            )
            queues_by_route[route].append(queue)
    return [replace(route, queues=tuple(queues)) for route, queues in queues_by_route.items()]


def list_bound_names(definitions: Definitions) -> list[str]:
    """Return the ``names`` of all routes that lead to a queue."""
    names = []
    for route in list_dead_letter_routes(definitions):
        if not route.is_unbound:
            names += route.names
    return sorted(set(names))


@lru_cache(maxsize=8)
def judge_published_keys(definitions: Definitions) -> Mapping[Queue, Mapping[str, bool]]:
    """Return the queues whose dead letters keep their keys, and for each key that leads there whether it is routed."""
    routers = resolve_routers(definitions)
    alternating = _find_alternating_exchanges(definitions, routers)
    keys_by_queue = {}
    for declared in resolve_queues(definitions):
        queue = declared.queue
        router = routers[queue.vhost]
        if queue.setting(EXCHANGE) is not None and queue.setting(ROUTING_KEY) is None:
            keys = [route.key for route in router.routes_to(queue)]
            keys_by_queue[queue] = {key: _may_route(queue, key, router, alternating) for key in keys}
    return keys_by_queue


def _find_alternating_exchanges(definitions: Definitions, routers: Mapping[str, Router]) -> set[EntryName]:
    """Return those that a policy may give an alternate exchange. A router knows only those that arguments give one."""
    policies = [policy for policy in definitions.policies if "alternate-exchange" in get_object(policy, "definition")]
    return set(match_policies(policies, {vhost: set(router.exchanges) for vhost, router in routers.items()}))


def _is_unbound(queue: Queue, router: Router, alternating: set[EntryName]) -> bool:
    key = queue.setting(ROUTING_KEY)
    keys = [key]
    if key is None:
        published_keys = [route.key for route in router.routes_to(queue)]
        if not published_keys and router.dead_letters_by_published_key(queue):
            return False  # the files do not show the publishers' keys
        keys = [*published_keys, queue.name]

    return not any(_may_route(queue, key, router, alternating) for key in keys)


def _may_route(queue: Queue, key: str, router: Router, alternating: set[EntryName]) -> bool:
    """Return whether a dead letter of the queue that has this key can reach a queue."""
    reach = router.reach(Route(queue.setting(EXCHANGE), key))
    has_alternate = any((queue.vhost, name) in alternating for name in reach.exchanges)
    passed = [name for name in reach.exchanges if router.has_bindings(name)]
    routes_by_headers = any(router.exchanges[name]["type"] == "headers" for name in passed)
    return bool(reach.queues) or has_alternate or routes_by_headers
