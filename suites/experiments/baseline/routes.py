"""Publish one message on each of the user's routes through each broker.

The management API publishes on a channel of the broker that is asked, as a mandatory message, and waits for the confirm.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from urllib.parse import quote

from experiments.workloads.user_queues import TIMEOUT, delete, read_inventory, user_queues
from pytest_rmqha.adapters.management import NoAnswer
from pytest_rmqha.checkers.notes import NOT_TESTED, TESTED, Note
from pytest_rmqha.cluster import Node
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.experiment import experiment
from pytest_rmqha.lease import Stage
from pytest_rmqha.queues.plan import Inventory, build_routers
from pytest_rmqha.queues.queue import describe
from pytest_rmqha.queues.routing import BUILT_IN, Route, Router

MAX_ROUTES = 300
ROUTED, RETURNED = "routed", "returned as unroutable"
QUEUE_IS_FULL = "Check queue limits"


@dataclass(frozen=True)
class RouteResult:
    """What became of one route's messages. ``answers`` maps each broker to ``ROUTED``, ``RETURNED`` or its error."""

    vhost: str
    route: Route
    router: Router
    answers: Mapping[str, str]

    @property
    def is_routed(self) -> bool:
        return {*self.answers.values()} == {ROUTED}

    @property
    def failures(self) -> dict[str, str]:
        """Return the brokers that failed, with their answers. A plugin or a queue's expiry can explain a returned message."""
        reach = self.router.reach(self.route)
        is_built_in = all(self.router.exchanges[name]["type"] in BUILT_IN for name in reach.exchanges)
        is_lasting = any(not (queue.auto_delete or queue.setting("expires")) for queue in reach.queues)
        must_route = is_built_in and is_lasting and ROUTED in self.answers.values()
        allowed = (ROUTED,) if must_route else (ROUTED, RETURNED)
        return {broker: answer for broker, answer in self.answers.items() if answer not in allowed}

    def __str__(self) -> str:
        return f'{describe("exchange", self.vhost, self.route.exchange or "amq.default")} with key "{self.route.key}"'


@dataclass(frozen=True)
class Routes:
    """``missing_types`` maps a broker to the types of the user's exchanges that only other brokers have."""

    results: tuple[RouteResult, ...]
    missing_types: Mapping[str, Sequence[str]]
    notes: tuple[Note, ...]


@experiment(seconds=2)
def publish_on_every_route(stage: Stage) -> Routes:
    nodes = stage.cluster.nodes
    with user_queues(stage) as found:
        inventory = read_inventory(stage, found.queues)
        routers = build_routers(inventory)
        routes = _order_routes(routers)
        chosen = routes[:MAX_ROUTES]
        try:
            with ThreadPoolExecutor(len(nodes)) as pool:
                answers = list(pool.map(lambda node: [_publish(node, *route) for route in chosen], nodes))
        finally:
            _purge(stage, inventory)
    results = tuple(
        RouteResult(vhost, route, routers[vhost], dict(zip(map(str, nodes), by_broker, strict=True)))
        for (vhost, route), *by_broker in zip(chosen, *answers, strict=True)
    )
    notes = [*_list_coverage(inventory, results)]
    if omitted := len(routes) - len(chosen):
        notes.append(Note(NOT_TESTED, f"{omitted} of {len(routes)} routes: at most {MAX_ROUTES} are published on"))
    return Routes(results, _find_missing_types(nodes, inventory), tuple(notes))


def _order_routes(routers: Mapping[str, Router]) -> list[tuple[str, Route]]:
    """Return the vhost and route of all routes, with the first of each exchange before any second one."""
    counts: Counter[tuple[str, str]] = Counter()
    ranks = {}
    for vhost, router in routers.items():
        for route in router.list_routes():
            counts[vhost, route.exchange] += 1
            ranks[vhost, route] = counts[vhost, route.exchange]
    return sorted(ranks, key=ranks.__getitem__)


def _publish(node: Node, vhost: str, route: Route) -> str:
    path = f"exchanges/{quote(vhost, safe='')}/{quote(route.exchange or 'amq.default', safe='')}/publish"
    properties = {"delivery_mode": 2, "headers": dict(route.headers)}
    body = {"properties": properties, "routing_key": route.key, "payload": "rmqha", "payload_encoding": "string"}
    try:
        return ROUTED if node.api.ask("POST", path, body, timeout=TIMEOUT)["routed"] else RETURNED
    except KeyError:  # an auto-delete exchange went with its last queue
        return RETURNED
    except NoAnswer:
        raise
    except ToolFailed as error:
        return ROUTED if QUEUE_IS_FULL in str(error) else str(error).rpartition("/publish: ")[2]


def _purge(stage: Stage, inventory: Inventory) -> None:
    """Empty the queues, first those that pass messages on. A later workload would take one for a phantom message."""
    queues = [queue for queue in inventory.queues if queue.type != "stream"]
    sources = [q for q in queues if q.setting("dead-letter-exchange") is not None or q in inventory.consumed]
    for queue in (*sources, *queues):
        delete(stage, "queues", queue.vhost, queue.name, "contents")


def _find_missing_types(nodes: Sequence[Node], inventory: Inventory) -> dict[str, list[str]]:
    """Compare the brokers' exchange types, which also covers the internal exchanges that no route passes through."""
    known = {str(node): {one["name"] for one in node.api.get("overview", TIMEOUT)["exchange_types"]} for node in nodes}
    used = {exchange["type"] for exchange in inventory.exchanges} & set().union(*known.values())
    return {broker: sorted(used - types) for broker, types in known.items() if used - types}


def _list_coverage(inventory: Inventory, results: Sequence[RouteResult]) -> Iterator[Note]:
    passed = {(one.vhost, name) for one in results if one.is_routed for name in one.router.reach(one.route).exchanges}
    sources = {(binding["vhost"], binding["source"]) for binding in inventory.bindings}
    for key in ((exchange["vhost"], exchange["name"]) for exchange in inventory.exchanges if exchange["name"]):
        if key in passed:
            yield Note(TESTED, "routed a message through every broker", (describe("exchange", *key),))
        elif key in sources or not key[1].startswith("amq."):
            yield Note(NOT_TESTED, "routed no test message to a queue on every broker", (describe("exchange", *key),))
