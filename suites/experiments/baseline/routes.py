"""Publish one message on each of the user's routes through each broker.

The management API publishes on a channel of the broker that is asked, as a mandatory message, and waits for the confirm.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from urllib.parse import quote

from experiments.workloads.user_queues import TIMEOUT, delete, list_shovels
from pytest_rmqha.config.diagnosis.suspects import locate
from pytest_rmqha.config.source.config_file import ConfigFile, find_file
from pytest_rmqha.errors import NoAnswer
from pytest_rmqha.node import count_unacknowledged
from pytest_rmqha.queues.plan import Inventory, build_routers
from pytest_rmqha.queues.queue import describe
from pytest_rmqha.queues.routing import BUILT_IN, Route, Router
from pytest_rmqha.testing import (
    NOT_TESTED,
    TESTED,
    Count,
    Diagnosis,
    LeasedStack,
    Location,
    Node,
    Note,
    Outcome,
    Stage,
    ToolFailed,
    Verdict,
    check,
    format_count,
    format_list,
    matches_in_time,
    seconds,
)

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


def publish_on_routes(stage: Stage, inventory: Inventory) -> tuple[list[RouteResult], list[Note]]:
    """Publish on each route through every broker, then empty the queues. The notes say which exchanges that covered."""
    nodes, routers = stage.cluster.nodes, build_routers(inventory)
    routes = _order_routes(routers)
    chosen = routes[:MAX_ROUTES]
    try:
        with ThreadPoolExecutor(len(nodes)) as pool:
            answers = list(pool.map(lambda node: [_publish(node, *route) for route in chosen], nodes))
    finally:
        _purge(stage, inventory)
    results = [
        RouteResult(vhost, route, routers[vhost], dict(zip(map(str, nodes), by_broker, strict=True)))
        for (vhost, route), *by_broker in zip(chosen, *answers, strict=True)
    ]
    notes = [*_list_coverage(inventory, results)]
    if omitted := len(routes) - len(chosen):
        notes.append(Note(NOT_TESTED, f"{omitted} of {len(routes)} routes: at most {MAX_ROUTES} are published on"))
    return results, notes


def is_unroutable(stage: Stage, inventory: Inventory, vhost: str, route: Route) -> bool:
    """Return whether a broker returns a message on this route."""
    if _publish(stage.cluster.any_answering(), vhost, route) == RETURNED:
        return True
    _purge(stage, inventory)
    return False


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
    for queue in sources:
        delete(stage, "queues", queue.vhost, queue.name, "contents")
    _await_shovels(stage, inventory)
    for queue in queues:
        delete(stage, "queues", queue.vhost, queue.name, "contents")


def _await_shovels(stage: Stage, inventory: Inventory) -> None:
    """Wait until the shovels have passed on the messages that they hold, which a purge does not remove."""
    vhosts = {shovel.source_vhost or "" for shovel in list_shovels(stage, inventory.parameters) if shovel.is_internal}
    matches_in_time(
        lambda: sum(count_unacknowledged(stage.cluster.any_answering().evaluate, vhost) for vhost in vhosts),
        lambda held: held == 0,
        what="the shovels to pass on their messages",
        within=seconds(10),
        ignore=(ToolFailed,),
    )


def find_missing_types(nodes: Sequence[Node], inventory: Inventory) -> dict[str, list[str]]:
    """Return the exchange types in use that each broker lacks. This also covers internal exchanges without a route."""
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


def check_routes(results: Sequence[RouteResult]) -> Verdict:
    name = "every_broker_routes_alike"
    failed = [one for one in results if one.failures]
    differing = [one for one in failed if len(one.failures) < len(one.answers)]
    found = [
        f"{one} failed through {' and '.join(one.failures)}: {next(iter(one.failures.values()))}"
        for one in differing or failed
    ]
    if failed and not differing:  # the test message may be at fault
        return Verdict(Outcome.UNDECIDED, name, format_list(found, 3, "; "))
    if not any(one.is_routed for one in results) and not failed:
        return Verdict(Outcome.UNDECIDED, name, "no test message was routed to a queue through every broker")
    reason = format_list(found, 3, "; ") or f"no broker failed on {format_count(len(results), 'route')}"
    return check(name, not found, reason, count=Count(len(found), "routes"))


def check_exchange_types(missing: Mapping[str, Sequence[str]], stack: LeasedStack) -> Verdict:
    found = [f"{broker} lacks the exchange type {format_list(types)}" for broker, types in missing.items()]
    reason = "; ".join(found) or "every broker has the type of every exchange"
    files = (find_file(stack.config_files[broker], "enabled_plugins") for broker in missing)
    diagnosis = Diagnosis(tuple(_locate_plugins(file) for file in files if file))
    return check("every_broker_has_the_exchange_types", not found, reason, diagnosis)


def _locate_plugins(file: ConfigFile) -> Location:
    number, text = next(((number, text) for number, text in file.bare_lines if "[" in text), (0, ""))
    why = "a broker cannot route through an exchange whose plugin it has not enabled"
    return locate(file, number, text.strip(), why, "Enable the same plugins on every broker.")
