"""Lists the brokers' objects that are not durable and not a run's. Their bindings disappear with them."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence

from pytest_rmqha.backends.clients.http import percent_encode
from pytest_rmqha.model.queues.queue import Queue
from pytest_rmqha.servers.collect.survey import Evaluate, query_broker
from pytest_rmqha.servers.safety.affected import Affected
from pytest_rmqha.servers.safety.footprint.foreign_queues import Entry
from pytest_rmqha.stack.steady import VHOST_PREFIX

# In an exchange's record, element 2 is the name and element 4 says whether it is durable.
EXCHANGES = """
[
  [Vhost, Name]
  || Exchange <- rabbit_exchange:list(),
     element(4, Exchange) =/= true,
     {resource, Vhost, exchange, Name} <- [element(2, Exchange)]
]
"""
"""Erlang that lists the virtual host and the name of each exchange that is not durable."""


def read_transient_exchanges(evaluate: Evaluate) -> list[tuple[str, str]]:
    """Return the virtual host and the name of each. They last only as long as one broker keeps running."""
    return [(vhost, name) for vhost, name in query_broker(evaluate, EXCHANGES) if not vhost.startswith(VHOST_PREFIX)]


def name_exchange(vhost: str, name: str) -> Affected:
    return _name_object("exchange", vhost, name)


def list_transient_queues(queues: Sequence[Entry], nodes: Collection[str]) -> Iterator[Affected]:
    """Yield the queues that are lost with these nodes, even if empty. An exclusive queue belongs to its connection."""
    for entry in queues:
        queue = Queue.from_api(entry)
        members = queue.replicas.members
        is_lost = members <= set(nodes)  # a queue whose node is unknown may be on any
        if is_lost and not queue.durable and not entry.get("exclusive"):
            yield _name_object("queue", queue.vhost, queue.name)


def _name_object(kind: str, vhost: str, name: str) -> Affected:
    """Encode the names as the management API does, so that two objects never share one consent."""
    return Affected(f"{kind}:{percent_encode(vhost)}/{percent_encode(name)}", "is not durable, so it is lost")
