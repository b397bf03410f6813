"""Derives routing keys from bindings, and finds the queues that a message can reach.

This decides where to publish and where to look. Whether a message was kept is decided by finding it.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from pytest_rmqha.queues.queue import Queue

Entry = Mapping[str, Any]
BUILT_IN = ("direct", "topic", "fanout", "headers")
WILDCARDS = frozenset({"*", "#"})
ANY_WORD = "rmqha"
UNBOUND_KEY = "rmqha-unbound"


@dataclass(frozen=True)
class Route:
    """How a message is published. The default exchange has an empty name."""

    exchange: str
    key: str
    headers: tuple[tuple[str, Any], ...] = ()


@dataclass(frozen=True)
class Reach:
    """The queues at which a route ends, and the exchanges on the way."""

    queues: frozenset[Queue]
    exchanges: frozenset[str]


class Router:
    """The routing table of one vhost. Exchanges and bindings are entries as in a definitions file."""

    def __init__(self, queues: Iterable[Queue], exchanges: Iterable[Entry], bindings: Iterable[Entry]) -> None:
        self.queues = {queue.name: queue for queue in queues}
        self.exchanges = {exchange["name"]: exchange for exchange in exchanges}
        self._from: dict[str, list[Entry]] = defaultdict(list)
        self._to: dict[tuple[str, str], list[Entry]] = defaultdict(list)
        self._by_key: dict[tuple[str, str | None], list[Entry]] = defaultdict(list)
        self._reach: dict[Route, Reach] = {}
        for binding in bindings:
            if binding["source"] and binding["source"] in self.exchanges:
                self._from[binding["source"]].append(binding)
                self._to[binding["destination_type"], binding["destination"]].append(binding)
                self._by_key[binding["source"], binding["routing_key"] if self._is_exact(binding) else None].append(
                    binding
                )

    def is_bound(self, queue: Queue) -> bool:
        return bool(self._to["queue", queue.name])

    def has_bindings(self, exchange: str) -> bool:
        return bool(self._from[exchange])

    def routes_to(self, queue: Queue) -> Iterator[Route]:
        """Yield a route for each binding that leads to the queue from an exchange that clients may publish to."""
        for binding in self._to["queue", queue.name]:
            fallback = None
            for route in self._candidates(queue, binding):
                if self._accepts_publishes(route.exchange) and queue in self.reach(route).queues:
                    # A wildcard leaves the key to the application: assume one that its dead-letter exchange routes.
                    if not self.dead_letters_by_published_key(queue) or self.dead_letter_hops(queue, route):
                        fallback = route
                        break
                    fallback = fallback or route
            if fallback is not None:
                yield fallback

    def list_routes(self) -> list[Route]:
        """Return a route for each binding, alternate exchange and unbound exchange, and one through the default exchange."""
        routes = [route for queue in self.queues.values() for route in self.routes_to(queue)]
        for name, exchange in self.exchanges.items():
            if name and not exchange.get("internal"):
                routes += map(self._example, self._from[name])
                is_unused = not self._from[name] and not name.startswith("amq.")
                if is_unused or "alternate-exchange" in (exchange.get("arguments") or {}):
                    routes.append(Route(name, UNBOUND_KEY))
        return [*dict.fromkeys(routes), *(Route("", name) for name in sorted(self.queues)[:1])]

    def reach(self, route: Route) -> Reach:
        """Route a message. An exchange type from a plugin is assumed to use all of its bindings."""
        if route not in self._reach:
            names = set() if route.exchange else {route.key}
            passed: set[str] = set()
            pending = [route.exchange]
            while pending:
                name = pending.pop()
                if not name or name in passed or name not in self.exchanges:
                    continue
                passed.add(name)
                matching = [
                    *self._by_key[name, route.key],
                    *(b for b in self._by_key[name, None] if self._matches(b, route)),
                ]
                names |= {b["destination"] for b in matching if b["destination_type"] == "queue"}
                pending += [b["destination"] for b in matching if b["destination_type"] == "exchange"]
                if not matching:
                    pending.append((self.exchanges[name].get("arguments") or {}).get("alternate-exchange", ""))
            self._reach[route] = Reach(frozenset(self.queues[n] for n in names if n in self.queues), frozenset(passed))
        return self._reach[route]

    def dead_letters_by_published_key(self, queue: Queue) -> bool:
        """Return whether the key that a message was published with decides where it is dead-lettered to."""
        exchange = queue.setting("dead-letter-exchange")
        is_usable = exchange == "" or (exchange is not None and self.has_bindings(exchange))
        return is_usable and queue.setting("dead-letter-routing-key") is None

    def depends_on_chosen_key(self, queue: Queue, route: Route) -> bool:
        """Return whether the queue's bindings also accept keys that its dead-letter exchange does not route."""
        examples = map(self._example, self._to["queue", queue.name])
        return bool(self.dead_letter_hops(queue, route)) and not all(
            self.dead_letter_hops(queue, one) for one in examples
        )

    def dead_letter_hops(self, queue: Queue, route: Route) -> dict[Queue, Route]:
        """Return the other durable queues that get what this one dead-letters, each with the route that the message then has."""
        exchange, key = queue.setting("dead-letter-exchange"), queue.setting("dead-letter-routing-key")
        if exchange is None:
            return {}
        onward = replace(route, exchange=exchange, key=route.key if key is None else key)
        return {other: onward for other in sorted(self.reach(onward).queues - {queue}, key=str) if other.durable}

    def dead_letter_queues(self, queue: Queue, route: Route) -> tuple[Queue, ...]:
        """Return every queue that a message can be moved to, over any number of hops."""
        visited = [(queue, route)]
        for step in visited:
            visited += [hop for hop in self.dead_letter_hops(*step).items() if hop not in visited]
        return tuple(dict.fromkeys(other for other, _ in visited if other != queue))

    def retention(self, queue: Queue, route: Route, horizon: float) -> float:
        """Return the seconds for which timers leave an unconsumed message in some queue, at most ``horizon``.

        An expiring queue dead-letters nothing, and the broker drops a message that expires back into an earlier queue.
        """
        longest, arrivals, visited = 0.0, [(queue, route, 0.0)], {queue}
        for current, current_route, arrived in arrivals:
            deleted, expired = current.limit("expires") / 1000, arrived + current.limit("message-ttl") / 1000
            longest = max(longest, min(deleted, expired))
            if expired < min(deleted, horizon):
                hops = self.dead_letter_hops(current, current_route)
                arrivals += [(other, onward, expired) for other, onward in hops.items() if other not in visited]
                visited |= hops.keys()
        return min(longest, horizon)

    def _candidates(self, queue: Queue, binding: Entry) -> Iterator[Route]:
        own = self._example(binding)
        upstream = [self._example(one) for one in self._to["exchange", binding["source"]]]
        yield from (replace(own, exchange=one.exchange) for one in upstream)
        yield from upstream
        yield own
        if self.dead_letters_by_published_key(queue) and not self._is_exact(binding):
            exchange = queue.setting("dead-letter-exchange")
            onward = map(self._example, self._from[exchange]) if exchange else (Route("", name) for name in self.queues)
            yield from (Route(own.exchange, one.key, (*one.headers, *own.headers)) for one in onward)

    def _example(self, binding: Entry) -> Route:
        key, kind = binding["routing_key"], self._type(binding)
        if kind == "topic":
            key = ".".join(ANY_WORD if word in WILDCARDS else word for word in key.split("."))
        headers = _required_headers(binding).items() if kind == "headers" else ()
        return Route(binding["source"], key, tuple((k, v) for k, v in headers if isinstance(v, str | int)))

    def _accepts_publishes(self, name: str) -> bool:
        return self.exchanges[name]["type"] in BUILT_IN and not self.exchanges[name].get("internal")

    def _type(self, binding: Entry) -> str:
        return str(self.exchanges[binding["source"]]["type"])

    def _is_exact(self, binding: Entry) -> bool:
        kind = self._type(binding)
        return kind == "direct" or (kind == "topic" and not WILDCARDS & {*binding["routing_key"].split(".")})

    def _matches(self, binding: Entry, route: Route) -> bool:
        if self._type(binding) == "topic":
            return _matches_topic(binding["routing_key"].split("."), route.key.split(".") if route.key else [])
        if self._type(binding) == "headers":
            test = any if str((binding.get("arguments") or {}).get("x-match")).startswith("any") else all
            return test(header in route.headers for header in _required_headers(binding).items())
        return True


def _required_headers(binding: Entry) -> dict[str, Any]:
    arguments = dict(binding.get("arguments") or {})
    with_x = str(arguments.pop("x-match", "")).endswith("-with-x")
    return {key: value for key, value in arguments.items() if with_x or not key.startswith("x-")}


def _matches_topic(pattern: Sequence[str], words: Sequence[str]) -> bool:
    positions = {0}
    for part in pattern:
        if part == "#":
            positions = {*range(min(positions), len(words) + 1)}
        else:
            positions = {at + 1 for at in positions if at < len(words) and part in ("*", words[at])}
        if not positions:
            return False
    return len(words) in positions
