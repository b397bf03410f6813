"""Derives routing keys from bindings, and finds the queues that a message can reach.

This decides where to publish and where to look. Whether a message was kept is decided by finding it.
"""

from __future__ import annotations

import math
from collections import defaultdict, deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from pytest_rmqha.model.queues.queue import Queue
from pytest_rmqha.model.queues.topics import TopicTree

Entry = Mapping[str, Any]
BUILT_IN = ("direct", "topic", "fanout", "headers")
WILDCARDS = frozenset({"*", "#"})
DEFAULT_EXCHANGE = ""
ANY_WORD = "rmqha"  # takes the place of a wildcard in a routing key
UNBOUND_KEY = "rmqha-unbound"  # a routing key that no binding names
MAX_CYCLE = 50  # the most queues through which a cycle of dead letters is followed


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


@dataclass(frozen=True)
class _QueueArrival:
    """A message that enters a queue on ``route``, ``at`` seconds after it was published."""

    queue: Queue
    route: Route
    at: float


class Router:
    """The routing table of one vhost. Exchanges and bindings are entries as in a definitions file."""

    def __init__(self, queues: Iterable[Queue], exchanges: Iterable[Entry], bindings: Iterable[Entry]) -> None:
        self.queues = {queue.name: queue for queue in queues}
        self.exchanges = {exchange["name"]: exchange for exchange in exchanges}
        self._by_source: dict[str, list[Entry]] = defaultdict(list)
        self._by_destination: dict[tuple[str, str], list[Entry]] = defaultdict(list)
        # Bindings are looked up by their key, their pattern or a header. Only the others are tried one by one.
        self._exact_bindings: dict[tuple[str, str], list[Entry]] = defaultdict(list)
        self._topic_bindings: dict[str, TopicTree[Entry]] = defaultdict(TopicTree)
        self._header_bindings: dict[tuple[str, tuple[str, Any]], list[Entry]] = defaultdict(list)
        self._other_bindings: dict[str, list[Entry]] = defaultdict(list)
        self._reach_cache: dict[tuple[Route, str], Reach] = {}
        for binding in bindings:
            self._index_binding(binding)

    def _index_binding(self, binding: Entry) -> None:
        source = binding["source"]
        if source == DEFAULT_EXCHANGE or source not in self.exchanges:
            return
        self._by_source[source].append(binding)
        self._by_destination[binding["destination_type"], binding["destination"]].append(binding)
        if self._is_exact(binding):
            self._exact_bindings[source, binding["routing_key"]].append(binding)
        elif self.get_routing_type(source) == "topic":
            self._topic_bindings[source].add(binding["routing_key"], binding)
        elif self.get_routing_type(source) == "headers" and _has_only_plain_headers(binding):
            buckets = [self._header_bindings[source, header] for header in list_required_headers(binding)]
            for bucket in buckets if matches_any_header(binding) else [min(buckets, key=len)]:
                bucket.append(binding)
        else:
            self._other_bindings[source].append(binding)

    def list_bindings(self, exchange: str) -> Sequence[Entry]:
        return self._by_source[exchange]

    def get_alternate(self, exchange: str) -> str | None:
        """Return the exchange that gets the messages which this one cannot route."""
        return _get_arguments(self.exchanges[exchange]).get("alternate-exchange")

    def get_routing_type(self, exchange: str) -> str:
        """Return the type by whose rules the exchange routes. One that delays messages names it in an argument."""
        entry = self.exchanges[exchange]
        if entry["type"] == "x-delayed-message":
            return str(_get_arguments(entry).get("x-delayed-type"))
        return str(entry["type"])

    def is_bound(self, queue: Queue) -> bool:
        return bool(self._by_destination["queue", queue.name])

    def has_bindings(self, exchange: str) -> bool:
        return bool(self._by_source[exchange])

    def routes_to(self, queue: Queue) -> Iterator[Route]:
        """Yield a route for each binding that leads to the queue from an exchange that clients may publish to."""
        for binding in self._by_destination["queue", queue.name]:
            route = self._choose_route(queue, binding)
            if route is not None:
                yield route

    def list_routes(self) -> list[Route]:
        """Return a route for each binding, alternate exchange and unbound exchange, and for the default exchange."""
        routes: list[Route] = []
        for queue in self.queues.values():
            routes.extend(self.routes_to(queue))

        for name, exchange in self.exchanges.items():
            if name == DEFAULT_EXCHANGE or exchange.get("internal"):
                continue
            routes.extend(self._make_example(binding) for binding in self._by_source[name])
            is_unused = not self._by_source[name] and not name.startswith("amq.")
            if is_unused or "alternate-exchange" in _get_arguments(exchange):
                routes.append(Route(name, UNBOUND_KEY))

        if self.queues:
            any_queue = min(self.queues)
            routes.append(Route(DEFAULT_EXCHANGE, any_queue))
        return list(dict.fromkeys(routes))

    def reach(self, route: Route) -> Reach:
        """Route a message. An exchange type from a plugin is assumed to use all of its bindings."""
        key = route, repr(route.headers)  # Python takes a header with 1 for one with true
        if key not in self._reach_cache:
            self._reach_cache[key] = self._trace(route)
        return self._reach_cache[key]

    def dead_letters_by_published_key(self, queue: Queue) -> bool:
        """Return whether the key that a message was published with decides where it is dead-lettered to."""
        exchange = queue.setting("dead-letter-exchange")
        if exchange is None:
            return False
        can_route = exchange == DEFAULT_EXCHANGE or self.has_bindings(exchange)
        return can_route and queue.setting("dead-letter-routing-key") is None

    def depends_on_chosen_key(self, queue: Queue, route: Route) -> bool:
        """Return whether the queue's bindings also accept keys that its dead-letter exchange does not route.

        An example is a queue bound with ``order.*`` whose dead-letter exchange routes only ``order.paid``.
        """
        if not self.dead_letter_hops(queue, route):
            return False
        examples = (self._make_example(binding) for binding in self._by_destination["queue", queue.name])
        return not all(self.dead_letter_hops(queue, example) for example in examples)

    def dead_letter_hops(self, queue: Queue, route: Route) -> dict[Queue, Route]:
        """Return the other durable queues that get this one's dead letters, each with the message's new route."""
        onward = get_dead_letter_route(queue, route)
        if onward is None:
            return {}
        receivers = sorted(self.reach(onward).queues - {queue}, key=str)
        return {other: onward for other in receivers if other.durable}

    def dead_letter_queues(self, queue: Queue, route: Route) -> tuple[Queue, ...]:
        """Return every queue that a message can be moved to, over any number of hops."""
        visited = [(queue, route)]
        pending = deque(visited)
        while pending:
            current_queue, current_route = pending.popleft()
            for hop in self.dead_letter_hops(current_queue, current_route).items():
                if hop not in visited:
                    visited.append(hop)
                    pending.append(hop)

        receivers = [receiver for receiver, _route in visited if receiver != queue]
        return tuple(dict.fromkeys(receivers))

    def expires_in_cycle(self, queue: Queue, route: Route) -> bool:
        """Return whether an unconsumed message expires back into the queue, and no queue on its way keeps a copy."""
        returns = False
        visited = {queue}
        pending = [(queue, route)]
        while pending and len(visited) <= MAX_CYCLE:
            current, current_route = pending.pop()
            if math.isinf(current.limit("message-ttl")):
                return False
            onward = get_dead_letter_route(current, current_route)
            if onward is None:
                continue
            receivers = self.reach(onward).queues
            if len(receivers) > MAX_CYCLE:
                return False
            returns = returns or queue in receivers
            pending += [(receiver, onward) for receiver in receivers - visited]
            visited |= receivers
        return returns and not pending

    def retention(self, queue: Queue, route: Route, horizon: float) -> float:
        """Return the seconds for which timers leave an unconsumed message in some queue, at most ``horizon``.

        For example, a TTL of 10 s and a dead-letter queue with a TTL of 30 s keep a message for 40 s.
        An expiring queue dead-letters nothing, and the broker drops a message that expires back into an earlier queue.
        """
        longest = 0.0
        arrivals = deque([_QueueArrival(queue, route, at=0.0)])
        visited = {queue}
        while arrivals:
            arrival = arrivals.popleft()
            queue_deleted_at = arrival.queue.limit("expires") / 1000
            message_expired_at = arrival.at + arrival.queue.limit("message-ttl") / 1000
            longest = max(longest, min(queue_deleted_at, message_expired_at))
            if message_expired_at >= min(queue_deleted_at, horizon):
                continue
            for next_queue, next_route in self.dead_letter_hops(arrival.queue, arrival.route).items():
                if next_queue not in visited:
                    visited.add(next_queue)
                    arrivals.append(_QueueArrival(next_queue, next_route, at=message_expired_at))
        return min(longest, horizon)

    def _trace(self, route: Route) -> Reach:
        """Follow a message through bindings and alternate exchanges."""
        queue_names: set[str] = set()
        if not route.exchange:  # the default exchange routes to the queue that the key names
            queue_names.add(route.key)

        passed: set[str] = set()
        pending = [route.exchange]
        while pending:
            exchange = pending.pop()
            if not exchange or exchange in passed or exchange not in self.exchanges:
                continue
            passed.add(exchange)

            bindings = self.list_matching_bindings(exchange, route)
            if not bindings and (alternate := self.get_alternate(exchange)):
                pending.append(alternate)
            for binding in bindings:
                if binding["destination_type"] == "queue":
                    queue_names.add(binding["destination"])
                elif binding["destination_type"] == "exchange":
                    pending.append(binding["destination"])

        queues = frozenset(self.queues[name] for name in queue_names if name in self.queues)
        return Reach(queues, frozenset(passed))

    def list_matching_bindings(self, exchange: str, route: Route) -> list[Entry]:
        """Return the bindings of one exchange that take the message on."""
        candidates = list(self._other_bindings[exchange])
        for header in route.headers:
            candidates += self._header_bindings.get((exchange, header), [])
        if self.get_routing_type(exchange) == "headers":
            return [binding for binding in candidates if _matches_headers(binding, route)]
        exact = self._exact_bindings.get((exchange, route.key), [])
        return exact + self._topic_bindings[exchange].find(route.key) + candidates

    def _choose_route(self, queue: Queue, binding: Entry) -> Route | None:
        """Return a route on which a client can reach the queue through this binding, if there is one."""
        fallback = None
        for route in self._list_candidates(queue, binding):
            if not self.accepts_publishes(route.exchange) or queue not in self.reach(route).queues:
                continue
            # A wildcard leaves the key to the application: assume one that its dead-letter exchange routes.
            if not self.dead_letters_by_published_key(queue) or self.dead_letter_hops(queue, route):
                return route
            if fallback is None:
                fallback = route
        return fallback

    def _list_candidates(self, queue: Queue, binding: Entry) -> Iterator[Route]:
        """Yield routes that may match the binding, beginning with those through an exchange further upstream."""
        direct = self._make_example(binding)
        upstream_bindings = self._by_destination["exchange", binding["source"]]
        upstream_routes = [self._make_example(upstream) for upstream in upstream_bindings]

        # Through two exchanges, one key must match both bindings. Try this binding's key, then the upstream one's.
        for route in upstream_routes:
            yield replace(direct, exchange=route.exchange)
        yield from upstream_routes
        yield direct

        # If the binding accepts several keys, also try those that the dead-letter exchange routes.
        if self.dead_letters_by_published_key(queue) and not self._is_exact(binding):
            for onward in self._list_examples(queue.setting("dead-letter-exchange")):
                yield Route(direct.exchange, onward.key, onward.headers + direct.headers)

    def _list_examples(self, exchange: str) -> Iterator[Route]:
        """Return a route for each binding of an exchange. The default exchange has one to every queue."""
        if not exchange:
            return (Route(DEFAULT_EXCHANGE, name) for name in self.queues)
        return (self._make_example(binding) for binding in self._by_source[exchange])

    def _make_example(self, binding: Entry) -> Route:
        """Return a route that the binding matches."""
        key = binding["routing_key"]
        kind = self.get_routing_type(binding["source"])
        if kind == "topic":
            key = ".".join(ANY_WORD if word in WILDCARDS else word for word in key.split("."))
        headers = list_required_headers(binding) if kind == "headers" else []
        return Route(binding["source"], key, tuple(headers))

    def accepts_publishes(self, name: str) -> bool:
        return self.exchanges[name]["type"] in BUILT_IN and not self.exchanges[name].get("internal")

    def _is_exact(self, binding: Entry) -> bool:
        """Return whether the binding matches exactly one routing key."""
        kind = self.get_routing_type(binding["source"])
        if kind == "topic":
            return WILDCARDS.isdisjoint(binding["routing_key"].split("."))
        return kind == "direct"


def get_dead_letter_route(queue: Queue, route: Route) -> Route | None:
    exchange = queue.setting("dead-letter-exchange")
    key = queue.setting("dead-letter-routing-key")
    if exchange is None:
        return None
    return replace(route, exchange=exchange, key=route.key if key is None else key)


def _get_arguments(entry: Entry) -> Entry:
    return entry.get("arguments") or {}


def _get_required_headers(binding: Entry) -> dict[str, Any]:
    """Return the headers that a binding compares. Those named ``x-…`` count only with an x-match of ``…-with-x``."""
    arguments = dict(_get_arguments(binding))
    with_x = str(arguments.pop("x-match", "")).endswith("-with-x")
    return {key: value for key, value in arguments.items() if with_x or not key.startswith("x-")}


def list_required_headers(binding: Entry) -> list[tuple[str, Any]]:
    """Return those of the headers that a binding compares which a test message can carry."""
    return [(name, value) for name, value in _get_required_headers(binding).items() if isinstance(value, str | int)]


def _has_only_plain_headers(binding: Entry) -> bool:
    return 0 < len(list_required_headers(binding)) == len(_get_required_headers(binding))


def matches_any_header(binding: Entry) -> bool:
    return str(_get_arguments(binding).get("x-match")).startswith("any")


def _matches_headers(binding: Entry, route: Route) -> bool:
    headers = dict(route.headers)
    required = _get_required_headers(binding).items()
    matches = [name in headers and _is_same_value(headers[name], value) for name, value in required]
    return any(matches) if matches_any_header(binding) else all(matches)


def _is_same_value(first: object, second: object) -> bool:
    """Compare as the broker does, for which 1 is not true."""
    return first == second and type(first) is type(second)
