"""Finds the shovels that begin to republish today's messages to their own source. RabbitMQ ends no such loop."""

from __future__ import annotations

from collections.abc import Collection, Iterator

from pytest_rmqha.formats.definitions.declared_queues import get_object
from pytest_rmqha.model.findings.loss import Loss
from pytest_rmqha.model.queues.queue import Queue, describe
from pytest_rmqha.model.queues.routing import DEFAULT_EXCHANGE, Entry, Route, Router
from pytest_rmqha.rules.changes.definitions.consumers import SHOVEL, list_own_hosts, list_vhosts
from pytest_rmqha.rules.changes.definitions.defined import Defined, cite
from pytest_rmqha.rules.changes.definitions.routes import describe_message
from pytest_rmqha.rules.changes.revision import Revision

_TEMPORARY_QUEUE = "amq.gen-shovel"


def find_shovel_loops(deployed: Revision, tested: Revision) -> Iterator[Loss]:
    old = Defined(deployed)
    new = Defined(tested)
    hosts = list_own_hosts(deployed.files) | list_own_hosts(tested.files)
    old_shovels = old.index_parameters(SHOVEL)
    for (vhost, name), shovel in new.index_parameters(SHOVEL).items():
        route = _find_looping_route(get_object(shovel.entry, "value"), new, old, hosts)
        former = old_shovels.get((vhost, name))
        if route is None or (former and _find_looping_route(get_object(former.entry, "value"), old, old, hosts)):
            continue
        label = describe(SHOVEL, vhost, name)
        yield Loss(
            subject=f"{label}: republishes to its own source",
            text=f"{label} begins to republish messages to its own source",
            example=f"{describe_message(route)} goes round for ever, and fills each queue on its way",
            after=cite(shovel, "name"),
        )


def _find_looping_route(settings: Entry, side: Defined, deployed: Defined, hosts: Collection[str]) -> Route | None:
    """Return one of today's messages that the shovel takes, and takes again once it has republished it."""
    has_destination = "dest-queue" in settings or "dest-exchange" in settings
    if not has_destination or settings.get("src-delete-after", settings.get("delete-after", "never")) != "never":
        return None
    destinations = list_vhosts(settings.get("dest-uri"), hosts)
    for vhost in list_vhosts(settings.get("src-uri"), hosts):
        if vhost not in destinations:
            continue
        router = side.get_router(vhost)
        if "src-exchange" in settings:
            router = _bind_temporary_queue(router, vhost, settings)
        source = router.queues.get(str(settings.get("src-queue", _TEMPORARY_QUEUE)))
        for route in deployed.list_traffic(vhost):
            if source in router.reach(route).queues and source in router.reach(_forward(route, settings)).queues:
                return route
    return None


def _bind_temporary_queue(router: Router, vhost: str, settings: Entry) -> Router:
    """Return the router with the queue through which a shovel reads an exchange."""
    queue = Queue.from_api({"vhost": vhost, "name": _TEMPORARY_QUEUE})
    binding = {
        "source": str(settings["src-exchange"]),
        "destination": queue.name,
        "destination_type": "queue",
        "routing_key": str(settings.get("src-exchange-key", "")),
        "arguments": {},
    }
    bindings = [each for name in router.exchanges for each in router.list_bindings(name)]
    return Router([*router.queues.values(), queue], router.exchanges.values(), [*bindings, binding])


def _forward(route: Route, settings: Entry) -> Route:
    if "dest-queue" in settings:
        return Route(DEFAULT_EXCHANGE, str(settings["dest-queue"]))
    return Route(str(settings["dest-exchange"]), str(settings.get("dest-exchange-key", route.key)), route.headers)
