"""Placement of queues and clients on a given broker."""

from __future__ import annotations

from pytest_rmqha.cluster import Cluster, Node
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import await_match, seconds
from pytest_rmqha.workload.workload import Workload

MAX_CONNECTIONS = 20


def load_led_by(stage: Stage, home: Node, **options: float) -> Workload:
    """Return the standard load: a replicated and a quorum queue, both led by ``home``."""
    return stage.workload(stage.replicated("ha.load", home=home), stage.quorum("quorum.load", home=home), **options)


def place_publishers(
    node: Node, queue: str, workload: Workload, cluster: Cluster, *, patience: float | None = None
) -> tuple[str, ...]:
    """Open publishers through the entry point until some are routed to ``node``. Return those, or () if none is.

    ``patience`` is their confirm timeout in seconds (None: the client's default). The API lists a connection up to 5 s
    late, so they are opened in batches of one per broker.
    """
    batch = len(cluster.nodes)
    for first in range(0, MAX_CONNECTIONS, batch):
        streams = [f"elsewhere.{number}" for number in range(first, first + batch)]
        for stream in streams:
            workload.publish(queue, stream=stream, rate=20, window=100, patience=patience)
        seen = await_match(
            lambda: cluster.clients(excluded=(node,)),
            lambda where, streams=streams: where.keys() >= {*streams},
            what=f"the connections of {', '.join(streams)} in the API",
            within=seconds(10),
            every=0.1,
            ignore=(ToolFailed,),
        )
        if placed := tuple(stream for stream in streams if seen[stream] == node.name):
            return placed
    return ()
