"""Finds out whether a resource alarm blocks the publishers of every broker."""

from __future__ import annotations

from pytest_rmqha.base.waiting import await_match, poll_until, seconds
from pytest_rmqha.client.events import ClientEventKind
from pytest_rmqha.errors import InvariantNotUpheld, NoVerdict
from pytest_rmqha.probes.waits import await_stable, count_confirms
from pytest_rmqha.scenarios.lookups import find_clients, list_client_events
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.cluster import Node
from pytest_rmqha.workload.workload import Workload

QUIET_PERIOD = 1.5  # seconds without a confirm after which no message is in flight


def publish_on_each_broker(stage: Stage, workload: Workload, queue: str, prefix: str) -> dict[str, Node]:
    """Connect a publisher directly to each broker, because one alarm must block them all. Return them by stream."""
    brokers = {f"{prefix}.{node}": node for node in stage.cluster.nodes}
    for stream, node in brokers.items():
        workload.publish(queue, stream=stream, host=node.address, rate=20, window=100)
    return brokers


def await_all_notified(stage: Stage, method: str, publishers: set[str], since: float) -> float:
    """Wait for every publisher to receive ``connection.<method>``, or fail. Return when the last one did."""

    def read_times() -> dict[str, float]:
        events = list_client_events(stage.events, method, since=since)
        return {event.subject: event.at for event in events if event.subject in publishers}

    what = f"every publisher to be {method}"
    times = await_match(read_times, publishers.issubset, what=what, within=seconds(15), error=InvariantNotUpheld)
    return max(times.values())


def await_last_confirm(workload: Workload) -> int:
    """Return the confirm count once it is stable, so that messages in flight are included."""
    what = f"{QUIET_PERIOD:g} s without a new confirm"
    return await_stable(
        lambda: count_confirms(workload), QUIET_PERIOD, what=what, within=seconds(15), error=InvariantNotUpheld
    )


def find_unblocked(stage: Stage, workload: Workload, name: str) -> tuple[str, ...]:
    """Connect a new publisher directly to each broker. Return the brokers that do not send ``connection.blocked``."""
    brokers = publish_on_each_broker(stage, workload, workload.queue, name)

    def list_idle() -> list[str]:
        streams = workload.status()["streams"]
        return [stream for stream in brokers if not streams[stream]["attempted"]]

    def list_unblocked() -> tuple[str, ...]:
        blocked = find_clients(stage.events, ClientEventKind.BLOCKED)
        return tuple(str(node) for stream, node in brokers.items() if stream not in blocked)

    what = "every broker to block a new publisher"
    with stage.timeline.waiting(what):
        # A broker blocks only connections that publish.
        await_match(list_idle, lambda idle: not idle, what="a first publish", within=seconds(20), error=NoVerdict)
        return poll_until(list_unblocked, lambda unblocked: not unblocked, what=what, within=seconds(10))
