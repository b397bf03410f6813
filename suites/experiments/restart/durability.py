"""Durable and non-durable queues, exchanges and bindings, for comparison across a restart."""

from __future__ import annotations

from pytest_rmqha.cluster import Cluster, Node
from pytest_rmqha.expectations.line import Line

DURABLE, NON_DURABLE = "durable", "nondurable"
KEPT = frozenset({"durable.queue", "durable.exchange", "durable.exchange→durable.queue"})

Objects = frozenset[str]


def kept_by(line: Line) -> Objects:
    """Return the resources that survive a restart: the durable ones and, with Khepri, every exchange."""
    return KEPT | {"nondurable.exchange", "nondurable.exchange→durable.queue"} if line.keeps_every_exchange else KEPT


def declare_both_kinds(cluster: Cluster, home: Node | None = None, non_durable_queue: bool = True) -> None:
    """Declare a durable and a non-durable exchange and queue, and bind each exchange to each queue."""
    via = home or cluster.any_answering()
    queues = (DURABLE, NON_DURABLE) if non_durable_queue else (DURABLE,)
    for kind in queues:
        cluster.declare(f"{kind}.queue", home=home, durable=kind == DURABLE)
    for kind in (DURABLE, NON_DURABLE):
        body = {"type": "direct", "durable": kind == DURABLE}
        via.api.ask("PUT", f"exchanges/{cluster.vhost}/{kind}.exchange", body, timeout=15)
        for queue in queues:
            via.api.put_binding(cluster.vhost, f"{kind}.exchange", f"{queue}.queue", "key")


def objects_of(node: Node, vhost: str) -> Objects:
    """Return those of the resources that the node lists. A binding is written ``exchange→queue``."""
    queues = [str(q["name"]) for q in node.api.queues(vhost)]
    exchanges = [str(e["name"]) for e in node.api.get(f"exchanges/{vhost}")]
    bindings = [f"{b['source']}→{b['destination']}" for b in node.api.get(f"bindings/{vhost}") if b["source"]]
    return frozenset(name for name in (*queues, *exchanges, *bindings) if name.startswith((DURABLE, NON_DURABLE)))
