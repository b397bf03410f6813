"""Finds the exchanges that pass their unroutable messages on, whether an argument or a policy tells them to."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from pytest_rmqha.formats.definitions.declared_queues import get_object, match_policies, resolve_routers
from pytest_rmqha.formats.definitions.definitions import Definitions, Entry, get_priority
from pytest_rmqha.model.queues.queue import Queue
from pytest_rmqha.model.queues.routing import UNBOUND_KEY, Route

KEY = "alternate-exchange"


@dataclass(frozen=True)
class Alternate:
    """An exchange that has an alternate exchange, and the queues at which a message with an unknown key then ends."""

    exchange: str
    target: str
    receivers: frozenset[Queue]
    policies: Sequence[Entry]
    """All that match the exchange."""


def find_alternates(definitions: Definitions) -> Iterator[Alternate]:
    routers = resolve_routers(definitions)
    policies = [policy for policy in definitions.policies if policy.get("apply-to", "all") in ("all", "exchanges")]
    policies_by_exchange = match_policies(policies, {vhost: set(router.exchanges) for vhost, router in routers.items()})
    for vhost, router in routers.items():
        for name, exchange in router.exchanges.items():
            matching = policies_by_exchange[vhost, name]
            policy: Entry = max(matching, key=get_priority, default={})
            target = get_object(exchange, "arguments").get(KEY) or get_object(policy, "definition").get(KEY)
            if target and isinstance(target, str) and target != name:
                receivers = router.reach(Route(target, UNBOUND_KEY)).queues
                yield Alternate(exchange=name, target=target, receivers=receivers, policies=matching)
