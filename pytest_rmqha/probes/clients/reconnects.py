"""Follows the load's clients through the failure of a broker: which are disconnected, and when they return."""

from __future__ import annotations

import math

from pytest_rmqha.base.timeline import EventKind
from pytest_rmqha.base.waiting import poll_until, seconds, with_grace
from pytest_rmqha.client.events import TIMEOUTS, ClientEventKind
from pytest_rmqha.probes.events import find_injection_time
from pytest_rmqha.scenarios.lookups import find_clients, list_client_events, list_events
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.cluster import Cluster, Node
from pytest_rmqha.workload.workload import Workload

MOVED_WITHIN = seconds(2)


def list_clients_elsewhere(cluster: Cluster, workload: Workload, victim: Node) -> set[str]:
    """Return the workload's clients that are connected to a node other than the victim."""
    nodes_by_client = cluster.clients(excluded=(victim,))
    elsewhere = {client for client, node in nodes_by_client.items() if node != victim.name}
    status = workload.status()
    return elsewhere & {*status["streams"], *status["roles"]}


def await_reconnected_after_kill(stage: Stage, clients: tuple[str, ...]) -> set[str]:
    """Wait for these clients to reconnect, and return all that have connected since the kill."""
    killed_at = find_injection_time(stage.events)
    return poll_until(
        lambda: find_clients(stage.events, ClientEventKind.CONNECTED, since=killed_at),
        lambda reconnected: set(clients) <= reconnected,
        what=f"{', '.join(clients)} to reconnect",
        within=with_grace(seconds(15)),
    )


def find_disconnected(stage: Stage, clients: set[str]) -> tuple[str, ...]:
    """Return those of the clients that were disconnected while the victim was down, except by their own timeout."""
    injected_at = find_injection_time(stage.events)
    healed_at = list_events(stage.events, EventKind.FAULT_HEALED)[0].at
    during = [event for event in list_events(stage.events, EventKind.CLIENT) if injected_at < event.at < healed_at]
    timed_out = {event.subject for event in during if event.text in TIMEOUTS}
    disconnected = {event.subject for event in during if event.text == ClientEventKind.DISCONNECTED} - timed_out
    return tuple(sorted(disconnected & clients))


def await_moved_from_frozen(stage: Stage, clients: tuple[str, ...], since: float) -> set[str]:
    """Return the clients that have reconnected by ``MOVED_WITHIN`` from now."""

    def list_reconnected() -> set[str]:
        return find_clients(stage.events, ClientEventKind.CONNECTED, since=since) & set(clients)

    what = f"clients of the frozen broker ({', '.join(clients)}) to reconnect"
    return poll_until(
        list_reconnected, lambda names: len(names) == len(clients), what=what, within=MOVED_WITHIN, every=0.05
    )


def await_first_events(stage: Stage, kind: str, clients: tuple[str, ...], since: float) -> dict[str, float]:
    """Return when each client first reported the event ``kind`` after ``since``, or infinity on a timeout."""

    def find_first_times() -> dict[str, float]:
        times: dict[str, float] = {}
        for event in list_client_events(stage.events, kind):
            if event.subject in clients and event.at > since:
                times.setdefault(event.subject, event.at)
        return times

    times = poll_until(
        find_first_times,
        lambda times: set(times) == set(clients),
        what=f"{kind} of {', '.join(clients)} after the kill",
        within=seconds(20),
    )
    return {client: times.get(client, math.inf) for client in clients}
