"""Finds the queues that stay, and whose dead letters begin to circle by themselves or to return without a delay.

A retry queue is neither: it holds a dead letter for a while, and then returns it to a queue where it waits for a
consumer. It is a loss only if it gets a copy of today's messages, which then arrive twice.
"""

from __future__ import annotations

import math
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator
from enum import StrEnum
from operator import attrgetter

from pytest_rmqha.formats.definitions.dead_letter_routes import EXCHANGE, ROUTING_KEY
from pytest_rmqha.model.findings.loss import Loss, QuotedLine
from pytest_rmqha.model.queues.queue import Queue, quote_name
from pytest_rmqha.model.queues.routing import Route, Router
from pytest_rmqha.rules.changes.definitions.defined import Defined, cite, find_dead_letter_route
from pytest_rmqha.rules.changes.definitions.protections import cite_setting
from pytest_rmqha.rules.changes.definitions.routes import describe_message
from pytest_rmqha.rules.changes.subjects import name_all

TTL = "message-ttl"
SHORTEST_DELAY = 100
"""In milliseconds. A lower TTL is no pause for a consumer, and was probably meant in seconds."""
_BINDING_KEYS = ("vhost", "source", "destination_type", "destination", "routing_key", "arguments")


class _Loop(StrEnum):
    """What dead letters do, worded to continue a sentence about them."""

    CIRCLE = "circle without a consumer"
    RETURN = "return without a delay"


_EXAMPLES = {
    _Loop.CIRCLE: "a message that expires a second time from the same queue is dropped there, or goes round for ever",
    _Loop.RETURN: "a message that a consumer rejects is delivered again at once, and for as long as it is rejected",
}


class _DeadLetters:
    """The ways on which the dead letters of one vhost's queues move on when they expire."""

    def __init__(self, side: Defined, vhost: str) -> None:
        self.router = side.get_router(vhost)
        self._routes: dict[Queue, list[Route]] = defaultdict(list)
        self._expiries: dict[Route, dict[Queue, Route]] = defaultdict(dict)
        for route in side.list_traffic(vhost):
            for queue in sorted(self.router.reach(route).queues, key=attrgetter("name")):
                if onward := find_dead_letter_route(queue, route):
                    self._routes[queue].append(onward)
                    if math.isfinite(queue.limit(TTL)):
                        self._expiries[route][queue] = onward
        self._endless = self._find_endless_routes()

    def find_loops(self) -> Iterator[tuple[Queue, _Loop]]:
        for queue, routes in self._routes.items():
            if not self._endless.isdisjoint(routes):
                yield queue, _Loop.CIRCLE
            if any(queue in self.router.reach(route).queues for route in self._follow_at_once(routes)):
                yield queue, _Loop.RETURN

    def find_duplicates(self) -> Iterator[tuple[Route, Queue, int]]:
        """Yield how often a message arrives in a queue, if more than once. One that collects dead letters may."""
        for route in [route for route in self._expiries if route not in self._endless]:
            direct = self.router.reach(route).queues
            arrivals = Counter(direct)
            for _queue, onward in self.list_expiries(route):
                arrivals.update(self.router.reach(onward).queues)
            for queue, count in arrivals.items():
                has_workers = queue.setting(EXCHANGE) is not None and math.isinf(queue.limit(TTL))
                if count > 1 and (queue in direct or has_workers):
                    yield route, queue, count

    def list_expiries(self, first: Route) -> list[tuple[Queue, Route]]:
        """Return the queues from which the copies of a message expire, each with the route that follows."""
        routes = self._follow([first], lambda _queue, _route: True)
        return [expiry for route in routes for expiry in self._expiries[route].items()]

    def trace(self, queue: Queue, loop: _Loop) -> tuple[list[Queue], list[Route]]:
        """Return the queues that pass the dead letters on in the loop, and the routes between them."""
        if loop is _Loop.CIRCLE:
            routes = self._follow(self._routes[queue], lambda _queue, route: route in self._endless)
        else:
            routes = self._follow_at_once(self._routes[queue])
        passed = [other for route in routes for other, onward in self._expiries[route].items() if onward in routes]
        return list(dict.fromkeys([queue, *passed])), routes

    def _follow_at_once(self, routes: Iterable[Route]) -> list[Route]:
        def is_immediate(queue: Queue | None, route: Route) -> bool:
            types = {self.router.exchanges[name]["type"] for name in self.router.reach(route).exchanges}
            return "x-delayed-message" not in types and (queue is None or queue.limit(TTL) < SHORTEST_DELAY)

        return self._follow(routes, is_immediate)

    def _follow(self, first: Iterable[Route], is_taken: Callable[[Queue | None, Route], bool]) -> list[Route]:
        """Return the routes that a message takes. ``is_taken`` gets the queue from which it expires, if any."""
        routes = [route for route in dict.fromkeys(first) if is_taken(None, route)]
        known = set(routes)
        for route in routes:  # it grows during the loop
            for queue, onward in self._expiries[route].items():
                if onward not in known and is_taken(queue, onward):
                    known.add(onward)
                    routes.append(onward)
        return routes

    def _find_endless_routes(self) -> set[Route]:
        """Return the routes that lead into a circle of expiries, by removing those that come to an end."""
        successors = {route: set(hops.values()) for route, hops in self._expiries.items()}
        predecessors = defaultdict(list)
        for route, following in successors.items():
            for onward in following:
                predecessors[onward].append(route)

        ending = [route for route in predecessors if route not in successors]
        for route in ending:  # it grows during the loop
            for earlier in predecessors[route]:
                successors[earlier].remove(route)
                if not successors[earlier]:
                    ending.append(earlier)
        return successors.keys() - ending


def compare_dead_letter_loops(old: Defined, new: Defined) -> Iterator[Loss]:
    """Yield one loss for all queues of a vhost that get the same kind of loop."""
    vhosts = {queue.vhost for queue in new.revision.queues.declared if queue.setting(EXCHANGE) is not None}
    for vhost in sorted(vhosts & old.vhosts):
        dead_letters = _DeadLetters(new, vhost)
        yield from _compare_duplicates(dead_letters, vhost, old, new)
        old_router = old.get_router(vhost)
        loops = {(queue, loop) for queue, loop in dead_letters.find_loops() if queue.name in old_router.queues}
        if loops:
            loops -= set(_DeadLetters(old, vhost).find_loops())

        circling = {queue for queue, loop in loops if loop is _Loop.CIRCLE}
        returning = {queue for queue, _loop in loops} - circling
        for loop, queues in ((_Loop.CIRCLE, circling), (_Loop.RETURN, returning)):
            if not queues:
                continue
            passed, routes = dead_letters.trace(min(queues, key=str), loop)
            names = f"queue {name_all(queue.name for queue in queues)} in vhost {quote_name(vhost)}"
            others = [queue.name for queue in passed if queue not in queues]
            yield Loss(
                subject=f"dead letters of {names}: {loop}",
                text=f"the dead letters of {names} begin to {loop}"
                + (f", through {name_all(others)}" if others else ""),
                example=_EXAMPLES[loop],
                after=_cite_new_setting(passed, old_router, new) or _cite_new_route(passed, routes, old, new),
            )


def _compare_duplicates(dead_letters: _DeadLetters, vhost: str, old: Defined, new: Defined) -> Iterator[Loss]:
    old_router = old.get_router(vhost)
    duplicates = [duplicate for duplicate in dead_letters.find_duplicates() if duplicate[1].name in old_router.queues]
    if not duplicates:
        return
    traffic = set(old.list_traffic(vhost))
    old_counts = {(route, queue.name): count for route, queue, count in _DeadLetters(old, vhost).find_duplicates()}
    added = [
        (route, queue.name)
        for route, queue, count in duplicates
        if route in traffic and count > old_counts.get((route, queue.name), 1)
    ]
    if not added:
        return

    example = added[0][0]
    expiries = dead_letters.list_expiries(example)
    passed = [queue for queue, _onward in expiries]
    routes = [example, *(onward for _queue, onward in expiries)]
    waiting = name_all({queue.name for queue in passed})
    names = f"queue {name_all({name for _route, name in added})} in vhost {quote_name(vhost)}"
    yield Loss(
        subject=f"messages of {names}: arrive more than once",
        text=f"messages begin to arrive in {names} more than once",
        example=f"{describe_message(example)} arrives again if it expires from {waiting}",
        after=_cite_new_route(passed, routes, old, new) or _cite_new_setting(passed, old_router, new),
    )


def _cite_new_setting(queues: Iterable[Queue], old_router: Router, new: Defined) -> QuotedLine | None:
    for queue in queues:
        former = old_router.queues.get(queue.name)
        for key in (EXCHANGE, ROUTING_KEY, TTL):
            is_changed = former is None or former.setting(key) != queue.setting(key)
            if is_changed and (line := cite_setting(new, new.revision.queues.declared[queue], key)):
                return line
    return None


def _cite_new_route(queues: list[Queue], routes: list[Route], old: Defined, new: Defined) -> QuotedLine | None:
    """Cite a new binding that leads to one of the queues on these routes, or else an exchange's new type."""
    vhost = queues[0].vhost
    router = new.get_router(vhost)
    names = {queue.name for queue in queues}
    exchanges = {name for route in routes for name in router.reach(route).exchanges}
    old_bindings = old.index("bindings", *_BINDING_KEYS)
    for identity, binding in new.index("bindings", *_BINDING_KEYS).items():
        binding_vhost, source, kind, destination, _key, _arguments = identity
        is_on_way = source in exchanges and destination in (names if kind == "queue" else exchanges)
        if binding_vhost == vhost and is_on_way and identity not in old_bindings:
            return cite(binding, "routing_key")
    for name in sorted(exchanges):
        before = old.exchanges.get((vhost, name))
        after = new.exchanges.get((vhost, name))
        if before and after and before.entry.get("type") != after.entry.get("type"):
            return cite(after, "type")
    return None
