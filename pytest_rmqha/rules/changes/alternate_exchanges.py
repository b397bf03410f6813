"""Finds the exchanges that pass their unroutable messages on, whether an argument or a policy tells them to."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from pytest_rmqha.formats.definitions.declared_queues import match_exchange_policies, resolve_routers
from pytest_rmqha.formats.definitions.definitions import Definitions, Entry
from pytest_rmqha.model.queues.queue import Queue
from pytest_rmqha.model.queues.routing import UNBOUND_KEY, Route


@dataclass(frozen=True)
class Alternate:
    """An exchange that has an alternate exchange, and the queues at which a message with an unknown key then ends."""

    exchange: str
    target: str
    receivers: frozenset[Queue]
    policies: Sequence[Entry]
    """All that match the exchange."""


def find_alternates(definitions: Definitions) -> Iterator[Alternate]:
    for vhost, router in resolve_routers(definitions).items():
        targets = {}
        for name in router.exchanges:
            if target := router.get_alternate(name):
                targets[name] = target
        policies = match_exchange_policies(definitions, [(vhost, name) for name in targets])
        for name, target in targets.items():
            if target != name:
                receivers = router.reach(Route(target, UNBOUND_KEY)).queues
                yield Alternate(exchange=name, target=target, receivers=receivers, policies=policies[vhost, name])
