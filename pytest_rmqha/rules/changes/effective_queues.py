"""States the settings with which each declared queue will run, after policies and defaults."""

from __future__ import annotations

import math
from collections.abc import Collection, Iterator
from functools import cached_property

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.copy.site_settings import QUORUM_SIZE_KEY
from pytest_rmqha.formats.definitions.dead_letter_routes import EXCHANGE, ROUTING_KEY, list_dead_letter_routes
from pytest_rmqha.formats.definitions.declared_queues import DeclaredQueue
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.queues.changes import DEAD_LETTERS, REPLICAS, SOURCE, TYPE, UNROUTABLE
from pytest_rmqha.model.queues.overflow import LENGTH_LIMITS
from pytest_rmqha.model.queues.queue import Queue, quote_name
from pytest_rmqha.model.queues.routing import DEFAULT_EXCHANGE, Reach, Route
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.rules.changes.alternate_exchanges import Alternate, find_alternates
from pytest_rmqha.rules.engine.stack_check import list_searched_members
from pytest_rmqha.rules.engine.stack_context import StackContext

DEFAULT_QUORUM_SIZE = 3
DEFAULT_DELIVERY_LIMIT = 20
"""That of a quorum queue since RabbitMQ 4.0, which is also the first series without mirrors."""
TIMERS = ("message-ttl", "expires")
STREAM_LIMITS = ("max-length-bytes", "max-age")


class EffectiveQueues:
    """The declared durable queues of one stack."""

    def __init__(self, files: Configuration, series: Series) -> None:
        self.stack = StackContext(list_searched_members(files), series)
        self.declared = {declared.queue: declared for declared in self.stack.queues}
        self._broker_count = len(files.brokers)
        self._has_mirrors = Series(series.name).has_mirrors

    @property
    def defaults(self) -> tuple[object, ...]:
        """All that decides on the queues' settings besides the definitions."""
        definitions = self.stack.definitions
        default_policies = [
            (default.vhost_pattern, default.build_policy(vhost="")) for default in definitions.default_policies
        ]
        queue_defaults = definitions.default_queue_type, default_policies, definitions.release
        return queue_defaults, self._default_quorum_size, self._broker_count, self._has_mirrors

    def describe(self, queue: Queue) -> dict[str, str]:
        """Return the settings that this stack's queue of that name has."""
        declared = self.declared[queue]
        queue = declared.queue
        settings = {TYPE: queue.type, REPLICAS: str(self.count_replicas(queue))}
        if queue.type == "stream":
            settings |= {key: str(queue.setting(key) or "") for key in STREAM_LIMITS}
        else:
            settings[DEAD_LETTERS] = self.describe_dead_letters(queue)
            settings |= self._describe_limits(queue)
        exchanges = sorted(quote_name(alternate.exchange) for alternate in self.list_alternates(queue))
        settings[UNROUTABLE] = format_list(exchanges, len(exchanges))
        settings[SOURCE] = self._describe_source(queue)
        settings["policy"] = _describe_doubt(declared)
        return {name: value for name, value in settings.items() if value}

    def trace_dead_letters(self, queue: Queue) -> Reach:
        """Return all that the dead letters of this stack's queue of that name can reach."""
        queue = self.declared[queue].queue
        router = self.stack.routers[queue.vhost]
        exchange = queue.setting(EXCHANGE)
        key = queue.setting(ROUTING_KEY)
        if exchange is None or queue.type == "stream":
            return Reach(frozenset(), frozenset())

        routes = [Route(exchange, queue.name if key is None else key)]
        if key is None:
            routes += [Route(exchange, route.key, route.headers) for route in router.routes_to(queue)]
        queues: set[Queue] = set()
        exchanges = {exchange}
        for reach in map(router.reach, routes):
            queues |= reach.queues
            exchanges |= reach.exchanges
        return Reach(frozenset(queues), frozenset(exchanges))

    def count_replicas(self, queue: Queue) -> int:
        """Return how many copies it gets if it is declared on the whole cluster."""
        if queue.type == "quorum":
            wanted = queue.arguments.get("x-quorum-initial-group-size", self._default_quorum_size)
        elif queue.type == "stream":
            wanted = queue.setting("initial-cluster-size")
        elif self._has_mirrors and "ha-mode" in queue.effective_policy:
            wanted = queue.effective_policy.get("ha-params")
        else:
            wanted = 1
        is_count = isinstance(wanted, int) and wanted > 0
        return min(wanted, self._broker_count) if is_count else self._broker_count

    @cached_property
    def _default_quorum_size(self) -> int:
        values = [broker.get_value(QUORUM_SIZE_KEY) or "" for broker in self.stack.brokers]
        return min((int(value) for value in values if value.isdecimal()), default=DEFAULT_QUORUM_SIZE)

    def describe_dead_letters(self, queue: Queue) -> str:
        """Return where the dead letters of one of this stack's queues go, or "" if they have no route."""
        if queue.setting(EXCHANGE) is None or queue.type == "stream" or queue in self.unbound_routes:
            return ""
        receivers = sorted(quote_name(receiver.name) for receiver in self.trace_dead_letters(queue).queues)
        if receivers:
            return f"to {format_list(receivers)}"
        return f"to exchange {quote_name(queue.setting(EXCHANGE))}"  # the files do not show how it routes them

    def get_delivery_limit(self, queue: Queue) -> float:
        if queue.type != "quorum":
            return math.inf
        has_default = queue.setting("delivery-limit") is None and not self._has_mirrors
        return DEFAULT_DELIVERY_LIMIT if has_default else queue.limit("delivery-limit")

    def _describe_limits(self, queue: Queue) -> dict[str, str]:
        limits = {key: _format_limit(queue.limit(key)) for key in LENGTH_LIMITS}
        if any(limits.values()):
            limits["overflow"] = queue.overflow
        if queue.type == "quorum":
            limits["delivery-limit"] = _format_limit(self.get_delivery_limit(queue))
            if dead_letters_at_least_once(queue):
                limits["dead-letter-strategy"] = "at-least-once"
        for key in TIMERS:
            limits[key] = _format_limit(queue.limit(key), unit=" ms")
        return limits

    def _describe_source(self, queue: Queue) -> str:
        """Return what routes messages to it, besides the default exchange."""
        if queue in self._queues_reached_by_clients:
            return "bindings"
        if queue in self._dead_letter_receivers:
            return "dead letters"
        is_bound = self.stack.routers[queue.vhost].is_bound(queue)
        return "an internal exchange that nothing is known to feed" if is_bound else ""

    def list_alternates(self, queue: Queue) -> list[Alternate]:
        """Return the exchanges whose unroutable messages can reach this stack's queue of that name."""
        return [alternate for alternate in self._alternates if queue in alternate.receivers]

    def is_fed_besides(self, queue: Queue, exchanges: Collection[str]) -> bool:
        """Return whether anything is known to feed the queue, except clients that publish to these exchanges."""
        if self.list_alternates(queue) or queue in self._dead_letter_receivers:
            return True
        router = self.stack.routers[queue.vhost]
        routes = [route for route in router.list_routes() if route.exchange not in (DEFAULT_EXCHANGE, *exchanges)]
        return any(queue in router.reach(route).queues for route in routes)

    @cached_property
    def _alternates(self) -> list[Alternate]:
        return list(find_alternates(self.stack.definitions))

    @cached_property
    def unbound_routes(self) -> dict[Queue, str]:
        """The name of the dead-letter route of each queue for which it leads nowhere."""
        routes: dict[Queue, str] = {}
        for route in list_dead_letter_routes(self.stack.definitions):
            if route.is_unbound:
                routes.update(dict.fromkeys(route.queues, str(route)))
        return routes

    @cached_property
    def _queues_reached_by_clients(self) -> set[Queue]:
        return set(self._list_reached_queues())

    def _list_reached_queues(self) -> Iterator[Queue]:
        for router in self.stack.routers.values():
            for route in dict.fromkeys(router.list_routes()):
                if route.exchange != DEFAULT_EXCHANGE:
                    yield from router.reach(route).queues

    @cached_property
    def _dead_letter_receivers(self) -> set[Queue]:
        receivers: set[Queue] = set()
        for queue in self.declared:
            receivers |= self.trace_dead_letters(queue).queues
        return receivers


def dead_letters_at_least_once(queue: Queue) -> bool:
    """Return whether the strategy is in effect. The broker ignores it unless the queue rejects publishes when full."""
    is_asked = queue.setting("dead-letter-strategy") == "at-least-once"
    return is_asked and queue.setting(EXCHANGE) is not None and queue.setting("overflow") == "reject-publish"


def _describe_doubt(declared: DeclaredQueue) -> str:
    return "" if declared.is_settled else "undetermined, because several may apply"


def _format_limit(limit: float, unit: str = "") -> str:
    return "" if math.isinf(limit) else f"{limit}{unit}"
