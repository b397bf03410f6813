"""Connects a scenario's clients to the stack, for the ``Stage``."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence

from pytest_rmqha.base.waiting import Budget, await_match, matches_in_time, seconds
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.scenarios.leased_stack import LeasedStack
from pytest_rmqha.stack.cluster import Cluster, Node
from pytest_rmqha.workload.workload import Access, Workload

LOAD_USER = "rmqha-load"
MAX_PLACED = 20
"""The number of publishers after which ``place_publishers`` gives up."""
SAMPLES_PER_BROKER = 3


def build_access(stack: LeasedStack, cluster: Cluster, host: str | None) -> Access:
    """Return how the load client connects: through the entry point, or directly to another ``host``."""
    services = cluster.nodes[0].services
    front = _format_entry_point(stack.front, cluster)
    is_direct = bool(host) and host != front
    endpoint = services.amqp if is_direct else services.front
    return Access(
        host=host or front,
        user=LOAD_USER,
        password=stack.load_password,
        vhost=cluster.vhost,
        port=endpoint.port,
        tls=endpoint.tls,
        direct=services.amqp,
    )


def _format_entry_point(front: str, cluster: Cluster) -> str:
    """Return the entry point's addresses, separated by commas, in a form that differs from any broker's address.

    If a proxy shares a broker's host, "10.0.0.1" means the broker's own port. The proxy is then written as
    "10.0.0.1,10.0.0.1", which leads to the same host.
    """
    if cluster.nodes[0].services.amqp_at_vip and any(node.address == front for node in cluster.nodes):
        return f"{front},{front}"
    return front


def choose_sample_size(stack: LeasedStack) -> int:
    """Return how many clients show each broker's share.

    With ``leastconn``, each proxy gives its first clients to the idle brokers, whatever their weight. The sample
    therefore grows with the proxies, or those clients alone would look like a share.
    """
    has_proxies = stack.cluster.nodes[0].services.amqp_at_vip is not None
    proxies = len(stack.front.split(",")) if has_proxies else 1
    return SAMPLES_PER_BROKER * len(stack.cluster.nodes) * proxies


def sample_clients(
    cluster: Cluster, workload: Workload, size: int, down: Sequence[Node], within: Budget | float
) -> Counter[Node]:
    """Connect idle clients, count them by broker, and close them. The brokers that are ``down`` are not asked."""
    roles = [f"sample.{number}" for number in range(size)]

    def are_connected() -> bool:
        states = workload.status()["roles"]
        return all(states[role]["connected"] for role in roles)

    workload.open()
    try:
        for role in roles:
            workload.idle(role)
        matches_in_time(are_connected, bool, what="a sample of clients to connect", within=within, every=0.05)
        brokers = cluster.clients(excluded=down)
    finally:
        workload.wire.ask("reset", within=30)
    return Counter(cluster.node(brokers[role]) for role in roles if role in brokers)


def select_serving(cluster: Cluster, sample: Counter[Node]) -> tuple[Node, ...]:
    """Return the brokers with at least half of an even share of the sample. An empty sample excludes none."""
    even_share = sample.total() / len(cluster.nodes)
    return tuple(node for node in cluster.nodes if sample[node] >= even_share / 2)


def place_publishers(
    cluster: Cluster, workload: Workload, queue: str, node: Node, patience: float | None
) -> tuple[str, ...]:
    """Open publishers in batches of one per broker, because the API lists a connection up to 5 s late."""
    batch = len(cluster.nodes)
    for first in range(0, MAX_PLACED, batch):
        streams = [f"elsewhere.{number}" for number in range(first, first + batch)]
        for stream in streams:
            workload.publish(queue, stream=stream, rate=20, window=100, patience=patience)
        brokers = _await_connections(cluster, streams, excluded=node)
        placed = tuple(stream for stream in streams if brokers[stream] == node.name)
        if placed:
            return placed
    return ()


def _await_connections(cluster: Cluster, streams: Sequence[str], *, excluded: Node) -> Mapping[str, str]:
    """Return the broker of each client, once the API lists these streams. The ``excluded`` node is not asked."""
    return await_match(
        lambda: cluster.clients(excluded=(excluded,)),
        lambda brokers: all(stream in brokers for stream in streams),
        what=f"the connections of {', '.join(streams)} in the API",
        within=seconds(10),
        every=0.1,
        ignore=(ToolFailed,),
    )
