"""Follows a message through exchanges and shovels, across vhosts.

If a shovel moves messages from the queue ``outbox`` to an exchange that routes them to ``billing`` and ``audit``, a
message has two *trails*: one that ends in each of these queues.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from pytest_rmqha.model.queues.plan import Inventory, build_routers
from pytest_rmqha.model.queues.queue import Queue
from pytest_rmqha.model.queues.routing import DEFAULT_EXCHANGE, WILDCARDS, Entry, Route, Router
from pytest_rmqha.model.queues.shovel import Shovel


@dataclass(frozen=True)
class Trail:
    """The path of one copy of a message. ``vhost`` and ``route`` are those with which it was last published."""

    vhost: str
    route: Route
    shovels: tuple[Shovel, ...] = ()
    """The shovels that it has passed, in order."""
    sources: tuple[Queue, ...] = ()
    """The queues from which they took it."""
    end: Queue | None = None
    """The queue in which it stays, or None if it is routed to no queue."""
    is_cycle: bool = False
    """Whether it returns to a shovel that it has passed."""

    @property
    def queues(self) -> tuple[Queue, ...]:
        return (*self.sources, self.end) if self.end else self.sources

    def ends_in_queue_named(self, name: str) -> bool:
        """Return whether the copy stays in a queue of this name, in any vhost."""
        return self.end is not None and self.end.name == name


class ShovelNetwork:
    """The routing tables of all vhosts, joined by the shovels that have both ends in the cluster."""

    def __init__(self, inventory: Inventory, shovels: Sequence[Shovel]) -> None:
        self.sources: dict[Shovel, Queue] = {}  # the queue that each shovel reads
        self.readers: dict[Queue, list[Shovel]] = defaultdict(list)  # the shovels that read each queue
        self._temporary: set[Queue] = set()  # the sources of the shovels that read from an exchange
        self._bindings = list(inventory.bindings)
        self._register_sources(shovels, inventory.queues)

        extended = replace(inventory, queues=[*inventory.queues, *self._temporary], bindings=self._bindings)
        # A shovel may lead to an empty vhost, which routes nothing.
        self.routers = defaultdict(lambda: Router(queues=(), exchanges=(), bindings=()), build_routers(extended))

    def _register_sources(self, shovels: Sequence[Shovel], queues: Sequence[Queue]) -> None:
        """Record the queue that each shovel reads. One that reads from an exchange gets a temporary queue."""
        queues_by_name = {(queue.vhost, queue.name): queue for queue in queues}
        for shovel in shovels:
            if not shovel.is_internal:
                continue
            source: Queue | None
            if shovel.source_queue is None and shovel.source_exchange:
                source = self._add_temporary_queue(shovel)
            else:
                source = queues_by_name.get((shovel.source_vhost or "", shovel.source_queue or ""))
            if source:
                self.sources[shovel] = source
                self.readers[source].append(shovel)

    def _add_temporary_queue(self, shovel: Shovel) -> Queue:
        """Stand in for the exclusive queue that a shovel binds to its src-exchange."""
        queue = Queue.from_api({"vhost": shovel.source_vhost, "name": f"amq.{shovel}"})
        self._temporary.add(queue)
        self._bindings.append(
            {
                "vhost": queue.vhost,
                "source": shovel.source_exchange,
                "destination": queue.name,
                "destination_type": "queue",
                "routing_key": shovel.source_key,
            }
        )
        return queue

    def follow(self, vhost: str, route: Route) -> Iterator[Trail]:
        """Yield the trail of every copy of a message that is published on this route."""
        return self._complete_trail(Trail(vhost, route))

    def _complete_trail(self, trail: Trail) -> Iterator[Trail]:
        """Yield every way in which an unfinished trail can end."""
        queues = self.routers[trail.vhost].reach(trail.route).queues
        if not queues:
            yield trail
        for queue in sorted(queues, key=str):
            if not self.readers[queue]:
                yield replace(trail, end=queue)
            for shovel in self.readers[queue]:
                if shovel in trail.shovels:
                    yield replace(trail, is_cycle=True)
                    return
                yield from self._complete_trail(self._extend_trail(trail, queue, shovel))

    def _extend_trail(self, trail: Trail, source: Queue, shovel: Shovel) -> Trail:
        """Return the trail after the shovel has taken the copy from ``source`` and republished it."""
        sources = trail.sources if source in self._temporary else (*trail.sources, source)
        return Trail(
            vhost=shovel.destination_vhost or "",
            route=shovel.forward(trail.route),
            shovels=(*trail.shovels, shovel),
            sources=sources,
        )

    def list_routes(self, shovel: Shovel) -> list[Route]:
        """Return routes to the shovel's source. Where a binding leaves the key open, try the destination's keys."""
        source = self.sources[shovel]
        router = self.routers[source.vhost]
        routes = list(router.routes_to(source))
        if shovel.key is None:
            exchanges = sorted({route.exchange for route in routes})
            routes.extend(self._try_destination_keys(shovel, exchanges))

        # A shovel republishes with the message's own exchange and key, unless it sets both. If it does not, publishing
        # straight to the source changes where the message goes next, so that is the last resort.
        replaces_route = shovel.exchange is not None and shovel.key is not None
        if source not in self._temporary and (replaces_route or not routes):
            routes.append(Route(DEFAULT_EXCHANGE, source.name))
        return list(dict.fromkeys(routes))

    def _try_destination_keys(self, shovel: Shovel, exchanges: Sequence[str]) -> Iterator[Route]:
        """Yield the routes from these exchanges to the shovel's source that use a key of its destination."""
        source = self.sources[shovel]
        router = self.routers[source.vhost]
        for onward in self.routers[shovel.destination_vhost or ""].list_routes():
            for exchange in exchanges:
                route = replace(onward, exchange=exchange)
                if shovel.forward(route) == onward and source in router.reach(route).queues:
                    yield route

    def list_exchange_types(self, vhost: str, route: Route) -> set[str]:
        """Return the types of the exchanges that a message passes within one vhost."""
        router = self.routers[vhost]
        return {router.exchanges[name]["type"] for name in router.reach(route).exchanges}

    def is_bound_with_key(self, queue: Queue, key: str) -> bool:
        """Return whether a direct or topic exchange is bound to the queue with exactly this key."""
        has_wildcard = not WILDCARDS.isdisjoint(key.split("."))
        if has_wildcard:
            return False
        bindings = self._list_bindings_to(queue)
        return any(binding["routing_key"] == key and self._routes_by_key(binding) for binding in bindings)

    def _list_bindings_to(self, queue: Queue) -> Iterator[Entry]:
        """Yield the queue's bindings, except the implicit one from the default exchange."""
        for binding in self._bindings:
            destination = (binding["vhost"], binding["destination_type"], binding["destination"])
            if destination == (queue.vhost, "queue", queue.name) and binding["source"] != DEFAULT_EXCHANGE:
                yield binding

    def _routes_by_key(self, binding: Entry) -> bool:
        exchange = self.routers[binding["vhost"]].exchanges.get(binding["source"], {})
        return exchange.get("type") in ("direct", "topic")
