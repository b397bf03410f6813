"""Lists messages that together show what a routing table does: a change that takes a route away misroutes one of them.

A binding with a wildcard or with ``x-match: any`` gets several, so that a narrower binding misses at least one.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import islice

from pytest_rmqha.model.queues.queue import Queue
from pytest_rmqha.model.queues.routing import (
    ANY_WORD,
    BUILT_IN,
    DEFAULT_EXCHANGE,
    UNBOUND_KEY,
    Entry,
    Route,
    Router,
    list_required_headers,
    matches_any_header,
)
from pytest_rmqha.model.queues.topics import ANY_WORDS, ONE_WORD, split_words

WORD_COUNTS = (0, 1, 2, 3, 8)
"""How many words take the place of a ``#``."""
MAX_HOPS = 6
"""The most bindings between exchanges, and alternate exchanges, through which a key is carried upstream."""
MAX_CARRIED = 100_000
"""How many keys are carried upstream in one vhost. Many exchanges that feed one with many bindings share them."""
MIN_CARRIED = 20


@dataclass(frozen=True, kw_only=True)
class Witness:
    """A message that a client can publish, and the queues that get it."""

    vhost: str
    route: Route
    queues: frozenset[Queue]
    passes_plugin: bool
    """Whether it passes a plugin's exchange, which may delay it, or choose among the queues."""


def list_witnesses(vhost: str, router: Router) -> Iterator[Witness]:
    """Yield those that reach a queue. The default exchange has none, because it reaches each queue by its name."""
    for exchange, routes in _RouteMaker(router).make_routes().items():
        if router.exchanges[exchange].get("internal"):
            continue
        for route in routes:
            reach = router.reach(route)
            passes_plugin = any(router.exchanges[name]["type"] not in BUILT_IN for name in reach.exchanges)
            if reach.queues:
                yield Witness(vhost=vhost, route=route, queues=reach.queues, passes_plugin=passes_plugin)


class _RouteMaker:
    """Makes the routes of each exchange from its own bindings, and from those of the exchanges that it feeds."""

    def __init__(self, router: Router) -> None:
        self._router = router
        self._names = [name for name in router.exchanges if name != DEFAULT_EXCHANGE]
        self._links: list[Entry] = []
        for name in self._names:
            bindings = router.list_bindings(name)
            self._links += [binding for binding in bindings if binding["destination_type"] == "exchange"]
        self._alternates = {name: alternate for name in self._names if (alternate := router.get_alternate(name))}
        self._share = max(MIN_CARRIED, MAX_CARRIED // max(1, len(self._links) + len(self._alternates)))

    def make_routes(self) -> dict[str, dict[Route, None]]:
        routes = {name: dict.fromkeys(self._list_own_routes(name)) for name in self._names}
        latest = {name: list(own_routes) for name, own_routes in routes.items()}
        for _hop in range(MAX_HOPS):
            carried = list(self._carry_upstream(latest))
            latest = {}
            for route in carried:
                if route not in routes[route.exchange]:
                    routes[route.exchange][route] = None
                    latest.setdefault(route.exchange, []).append(route)
        return routes

    def _list_own_routes(self, exchange: str) -> Iterator[Route]:
        for binding in self._router.list_bindings(exchange):
            yield from self._list_examples(binding)

    def _list_examples(self, binding: Entry) -> list[Route]:
        exchange = binding["source"]
        key = binding["routing_key"]
        kind = self._router.get_routing_type(exchange)
        if kind == "direct":
            return [Route(exchange, key)]
        if kind == "topic":
            keys = [_fill_wildcards(key, count) for count in WORD_COUNTS]
            keys.sort(key=lambda filled: not filled)  # the empty key is the worst example
            return [Route(exchange, filled) for filled in dict.fromkeys(keys)]
        if kind == "headers":
            headers = list_required_headers(binding)
            alternatives = [(header,) for header in headers] if matches_any_header(binding) else [tuple(headers)]
            return [Route(exchange, UNBOUND_KEY, alternative) for alternative in alternatives]
        return [Route(exchange, UNBOUND_KEY)]

    def _carry_upstream(self, routes: dict[str, list[Route]]) -> Iterator[Route]:
        for exchange, alternate in self._alternates.items():
            for onward in islice(routes.get(alternate, ()), self._share):
                yield Route(exchange, onward.key, onward.headers)
        for link in self._links:
            kind = self._router.get_routing_type(link["source"])
            examples = self._list_examples(link)
            for onward in islice(routes.get(link["destination"], ()), self._share):
                if kind != "direct":
                    yield Route(link["source"], onward.key, onward.headers)
                yield from _combine(examples, onward, compares_keys=kind in ("direct", "topic"))


def _fill_wildcards(pattern: str, word_count: int) -> str:
    words = []
    for word in split_words(pattern):
        if word == ANY_WORDS:
            words += [ANY_WORD] * word_count
        else:
            words.append(ANY_WORD if word == ONE_WORD else word)
    return ".".join(words)


def _combine(examples: list[Route], onward: Route, *, compares_keys: bool) -> Iterator[Route]:
    """Yield routes that suit both a binding between two exchanges, and a route of the second one."""
    for example in examples:
        headers = tuple((dict(example.headers) | dict(onward.headers)).items())
        key = _merge_keys(example.key, onward.key) if compares_keys else onward.key
        yield Route(example.exchange, key, headers)


def _merge_keys(first: str, second: str) -> str:
    """Fill the first key's free words from the second: ``order.rmqha`` and ``rmqha.eu`` give ``order.eu``."""
    first_words = split_words(first)
    second_words = split_words(second)
    if len(first_words) != len(second_words) or second == UNBOUND_KEY:
        return first
    pairs = zip(first_words, second_words, strict=True)
    return ".".join(other if word == ANY_WORD else word for word, other in pairs)
