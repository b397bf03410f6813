"""Publishes one message on each of the user's routes through each broker.

The management API publishes a mandatory message on a channel of the broker that is asked, and waits for the confirm.

A route fails if only some brokers answer with an error, or if one returns a message that must be routed.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from operator import itemgetter
from typing import TypeVar
from urllib.parse import quote

from pytest_rmqha.base.text.location import Diagnosis, Location
from pytest_rmqha.base.waiting import matches_in_time, seconds
from pytest_rmqha.errors import NoAnswer, ToolFailed
from pytest_rmqha.formats.config_file import ConfigFile, find_file
from pytest_rmqha.formats.findings import locate
from pytest_rmqha.model.findings.notes import NOT_TESTED, TESTED, Note, format_count, format_list
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.model.queues.plan import Inventory, build_routers
from pytest_rmqha.model.queues.queue import describe
from pytest_rmqha.model.queues.routing import BUILT_IN, Route, Router
from pytest_rmqha.scenarios.checks import Count, check
from pytest_rmqha.scenarios.leased_stack import LeasedStack
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.scenarios.user_queues.declared_queues import TIMEOUT, delete, list_shovels
from pytest_rmqha.stack.cluster import Node
from pytest_rmqha.stack.node import count_unacknowledged

MAX_ROUTES = 300
ROUTED = "routed"
RETURNED = "returned as unroutable"
UNTRIED = "a broker returned the test message, as a plugin's exchange or a route without a lasting queue may"
QUEUE_IS_FULL = "Check queue limits"  # the API's error for a message that was routed, and then rejected

T = TypeVar("T")


@dataclass(frozen=True)
class RouteResult:
    """What became of one route's messages. ``answers`` maps each broker to ``ROUTED``, ``RETURNED`` or its error."""

    vhost: str
    route: Route
    router: Router
    answers: Mapping[str, str]

    @property
    def is_routed(self) -> bool:
        return set(self.answers.values()) == {ROUTED}

    @property
    def is_untried(self) -> bool:
        """Whether a broker returned the message, and may have been right to. That shows nothing about the route."""
        return not self.is_routed and not self.failures

    @property
    def failures(self) -> dict[str, str]:
        """Return the brokers that failed, with their answers."""
        allowed = (ROUTED,) if self._must_be_routed() else (ROUTED, RETURNED)
        return {broker: answer for broker, answer in self.answers.items() if answer not in allowed}

    def _must_be_routed(self) -> bool:
        """Return whether nothing would explain why a broker returned the message.

        A plugin's exchange may route by rules of its own, and a temporary queue may have been deleted meanwhile.
        """
        reach = self.router.reach(self.route)
        uses_plugin = any(self.router.exchanges[name]["type"] not in BUILT_IN for name in reach.exchanges)
        has_only_temporary_queues = all(queue.auto_delete or queue.setting("expires") for queue in reach.queues)
        return not uses_plugin and not has_only_temporary_queues

    @property
    def is_refused_everywhere(self) -> bool:
        """Whether every broker answered with an error, so that the test message may be at fault."""
        return all(answer not in (ROUTED, RETURNED) for answer in self.answers.values())

    def __str__(self) -> str:
        exchange = describe("exchange", self.vhost, self.route.exchange or "amq.default")
        return f'{exchange} with key "{self.route.key}"'


def publish_on_routes(stage: Stage, inventory: Inventory) -> tuple[list[RouteResult], list[Note]]:
    """Publish on each route through every broker, then empty the queues. The notes list the exchanges covered."""
    nodes = stage.cluster.nodes
    routers = build_routers(inventory)
    routes = _order_routes(routers)
    chosen = routes[:MAX_ROUTES]

    def publish_through(node: Node) -> list[str]:
        return [_publish(node, vhost, route) for vhost, route in chosen]

    try:
        with ThreadPoolExecutor(len(nodes)) as pool:
            answers_by_node = list(pool.map(publish_through, nodes))
    finally:
        purge(stage, inventory)

    results = []
    for index, (vhost, route) in enumerate(chosen):
        by_broker = {str(node): answers[index] for node, answers in zip(nodes, answers_by_node, strict=True)}
        results.append(RouteResult(vhost=vhost, route=route, router=routers[vhost], answers=by_broker))

    notes = list(_list_coverage(inventory, results))
    untried = tuple(str(result) for result in results if result.is_untried)
    if untried:
        notes.append(Note(NOT_TESTED, f"{len(untried)} of {len(routes)} routes: {UNTRIED}", untried))
    omitted = len(routes) - len(chosen)
    if omitted:
        notes.append(Note(NOT_TESTED, f"{omitted} of {len(routes)} routes: at most {MAX_ROUTES} are published on"))
    return results, notes


def count_routes(inventory: Inventory) -> int:
    return len(_order_routes(build_routers(inventory)))


def is_unroutable(stage: Stage, inventory: Inventory, vhost: str, route: Route) -> bool:
    """Return whether a broker returns a message on this route."""
    if _publish(stage.cluster.any_answering(), vhost, route) == RETURNED:
        return True
    purge(stage, inventory)
    return False


def _order_routes(routers: Mapping[str, Router]) -> list[tuple[str, Route]]:
    """Return the vhost and route of all routes, with the first of each exchange before any second one.

    The first ``MAX_ROUTES`` then cover as many exchanges as possible.
    """
    routes = []
    for vhost, router in routers.items():
        routes += [(vhost, route) for route in router.list_routes()]
    return interleave(routes, lambda vhost_and_route: (vhost_and_route[0], vhost_and_route[1].exchange))


def interleave(items: Iterable[T], get_group: Callable[[T], Hashable]) -> list[T]:
    """Return the first item of each group, then the second of each, and so on."""
    counts: Counter[Hashable] = Counter()
    ranked = []
    for item in items:
        group = get_group(item)
        counts[group] += 1
        ranked.append((counts[group], item))
    ranked.sort(key=itemgetter(0))
    return [item for _rank, item in ranked]


def _publish(node: Node, vhost: str, route: Route) -> str:
    """Publish one message through the node. Return ``ROUTED``, ``RETURNED`` or the broker's error."""
    exchange = route.exchange or "amq.default"
    path = f"exchanges/{quote(vhost, safe='')}/{quote(exchange, safe='')}/publish"
    properties = {"delivery_mode": 2, "headers": dict(route.headers)}
    body = {"properties": properties, "routing_key": route.key, "payload": "rmqha", "payload_encoding": "string"}
    try:
        answer = node.api.ask("POST", path, body, timeout=TIMEOUT)
        return ROUTED if answer["routed"] else RETURNED
    except KeyError:  # an auto-delete exchange went with its last queue
        return RETURNED
    except NoAnswer:
        raise
    except ToolFailed as error:
        if QUEUE_IS_FULL in str(error):
            return ROUTED
        _request, _, reason = str(error).rpartition("/publish: ")
        return reason


def purge(stage: Stage, inventory: Inventory) -> None:
    """Empty the queues, first those that pass messages on. A later workload would take one for a phantom message."""
    queues = [queue for queue in inventory.queues if queue.type != "stream"]
    for queue in queues:
        if queue.setting("dead-letter-exchange") is not None or queue in inventory.consumed:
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
    """Return the exchange types in use that each broker lacks. This covers internal exchanges without a route."""
    types_by_broker = {}
    known_types: set[str] = set()
    for node in nodes:
        overview = node.api.get("overview", TIMEOUT)
        types = {exchange_type["name"] for exchange_type in overview["exchange_types"]}
        types_by_broker[str(node)] = types
        known_types |= types

    used = {exchange["type"] for exchange in inventory.exchanges} & known_types
    return {broker: sorted(used - types) for broker, types in types_by_broker.items() if used - types}


def _list_coverage(inventory: Inventory, results: Sequence[RouteResult]) -> Iterator[Note]:
    """Yield a note for each exchange, except for the default one and for built-in ones without bindings."""
    tested = set()
    for result in results:
        if result.is_routed:
            for name in result.router.reach(result.route).exchanges:
                tested.add((result.vhost, name))

    bound = {(binding["vhost"], binding["source"]) for binding in inventory.bindings}
    for exchange in inventory.exchanges:
        vhost = exchange["vhost"]
        name = exchange["name"]
        if not name:
            continue
        subject = describe("exchange", vhost, name)
        if (vhost, name) in tested:
            yield Note(TESTED, "routed a message through every broker", (subject,))
        elif (vhost, name) in bound or not name.startswith("amq."):
            yield Note(NOT_TESTED, "routed no test message to a queue on every broker", (subject,))


def check_routes(results: Sequence[RouteResult], route_count: int = 0) -> Verdict:
    """Check that each route that could be tried works. ``route_count`` includes those that were not published on."""
    name = "every_broker_routes_alike"
    failed = [result for result in results if result.failures]
    broken = [result for result in failed if not result.is_refused_everywhere]
    count = Count(len(broken), "routes")
    if broken:
        reason = _describe_failures(broken)
        return check(name, False, reason, count=count, severity=Severity.OUTAGE).about(broken)
    if failed:
        return Verdict(Outcome.UNDECIDED, name, _describe_failures(failed))
    working_count = sum(result.is_routed for result in results)
    if not working_count:
        return Verdict(Outcome.UNDECIDED, name, "no test message was routed to a queue through every broker")

    reason = f"{format_count(working_count, 'route')} worked through every broker"
    untried_count = max(route_count, len(results)) - working_count
    if untried_count:
        reason += f"; {format_count(untried_count, 'route')} could not be tried"
    return check(name, True, reason, count=count)


def _describe_failures(results: Sequence[RouteResult]) -> str:
    descriptions = []
    for result in results:
        brokers = " and ".join(result.failures)
        first_error = next(iter(result.failures.values()))
        descriptions.append(f"{result} failed through {brokers}: {first_error}")
    return format_list(descriptions, separator="; ")


def check_exchange_types(missing: Mapping[str, Sequence[str]], stack: LeasedStack) -> Verdict:
    """Check that no broker lacks an exchange type. ``missing`` is the result of ``find_missing_types``."""
    problems = [f"{broker} lacks the exchange type {format_list(types)}" for broker, types in missing.items()]
    reason = "; ".join(problems) or "every broker has the type of every exchange"

    locations = []
    for broker in missing:
        plugins_file = find_file(stack.config_files[broker], "enabled_plugins")
        if plugins_file:
            locations.append(_locate_plugins(plugins_file))
    diagnosis = Diagnosis(tuple(locations))
    subjects = []
    for broker, types in missing.items():
        subjects += [f"{exchange_type} on {broker}" for exchange_type in types]
    return check("every_broker_has_the_exchange_types", not problems, reason, diagnosis).about(subjects)


def _locate_plugins(file: ConfigFile) -> Location:
    """Return the line on which the list of plugins begins, or else the file itself."""
    why = "a broker cannot route through an exchange whose plugin it has not enabled"
    fix = "Enable the same plugins on every broker."
    for number, text in file.bare_lines:
        if "[" in text:
            return locate(file, number, text.strip(), why, fix)
    return locate(file, 0, "", why, fix)
