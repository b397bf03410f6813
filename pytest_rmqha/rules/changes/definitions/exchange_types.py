"""Finds the exchanges whose new type sends today's messages to further queues. ``routes`` has those that they miss."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from pytest_rmqha.model.findings.loss import Loss
from pytest_rmqha.model.queues.queue import describe
from pytest_rmqha.model.queues.routing import BUILT_IN, Route, Router
from pytest_rmqha.rules.changes.definitions.defined import Defined, cite
from pytest_rmqha.rules.changes.definitions.routes import CHOOSING_TYPES, describe_message
from pytest_rmqha.rules.changes.subjects import name_all


def compare_exchange_types(old: Defined, new: Defined) -> Iterator[Loss]:
    for (vhost, name), before in old.exchanges.items():
        old_router = old.get_router(vhost)
        new_router = new.get_router(vhost)
        if name not in old_router.exchanges or name not in new_router.exchanges:
            continue
        old_type = old_router.get_routing_type(name)
        new_type = new_router.get_routing_type(name)
        if old_type == new_type or new_type not in BUILT_IN:  # with a plugin's type, every route counts as lost
            continue

        gains = _find_further_queues(name, old.list_traffic(vhost), old_router, new_router)
        if not gains:
            continue
        example = next(iter(gains))
        exchange = describe("exchange", vhost, name)
        queues = name_all(set().union(*gains.values()))
        after = new.exchanges[vhost, name]
        key = "x-delayed-type" if before.entry.get("type") == after.entry.get("type") else "type"
        yield Loss(
            subject=f"type of {exchange}: {old_type} -> {new_type}, with more messages for {queues}",
            text=f"{exchange} routes as {new_type} in place of {old_type}, which sends more messages to {queues}",
            example=f"{describe_message(example)} also arrives in {name_all(gains[example])}",
            before=cite(before, key),
            after=cite(after, key),
        )


def _find_further_queues(exchange: str, traffic: Sequence[Route], old: Router, new: Router) -> dict[Route, set[str]]:
    """Return the existing queues that each message reaches only because of the type, and not of a new binding."""
    with_old_type = _replace_exchange(new, old, exchange)
    chose_one_queue = old.get_routing_type(exchange) in CHOOSING_TYPES
    gains = {}
    for route in traffic:
        if exchange not in old.reach(route).exchanges:
            continue
        queues = new.reach(route).queues
        # A router assumes that an exchange which chooses a binding uses them all.
        is_multiplied = chose_one_queue and len(new.list_matching_bindings(exchange, route)) > 1
        if not is_multiplied:
            queues -= old.reach(route).queues | with_old_type.reach(route).queues
        if names := {queue.name for queue in queues if queue.name in old.queues}:
            gains[route] = names
    return gains


def _replace_exchange(router: Router, source: Router, exchange: str) -> Router:
    """Return the router with this exchange as ``source`` has it."""
    exchanges = router.exchanges | {exchange: source.exchanges[exchange]}
    bindings = [binding for name in router.exchanges for binding in router.list_bindings(name)]
    return Router(router.queues.values(), exchanges.values(), bindings)
