"""Interprets the events that the watchers and the load client record on the timeline."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable

from pytest_rmqha.base.timeline import Event, EventKind
from pytest_rmqha.client.events import DISCONNECTS, TIMEOUTS, ClientEventKind

AUXILIARY_PROXY = re.compile(r"manage?ment|mgmt|stat(istic)?s|admin", re.IGNORECASE)
"""Matches the name of an HAProxy section that the workload does not use, such as ``rabbitmq_management``."""


def find_first(events: Iterable[Event], matches: Callable[[Event], bool]) -> Event | None:
    for event in events:
        if matches(event):
            return event
    return None


def is_client_event(event: Event, *kinds: ClientEventKind) -> bool:
    return event.kind == EventKind.CLIENT and event.text in kinds


def is_cut_off(event: Event) -> bool:
    """Return whether a client noticed that it was no longer served."""
    return is_client_event(event, *DISCONNECTS, *TIMEOUTS)


def is_reconnect(event: Event) -> bool:
    """Return whether a client connected, unless it reported that as its first connection."""
    return is_client_event(event, ClientEventKind.CONNECTED) and event.data.get("again") is not False


def is_first_confirm(event: Event) -> bool:
    return is_client_event(event, ClientEventKind.FIRST_CONFIRM)


def is_first_delivery(event: Event) -> bool:
    return is_client_event(event, ClientEventKind.FIRST_DELIVERY)


def is_peer_down(event: Event) -> bool:
    return event.kind == EventKind.PEER and event.data.get("state") == "down"


def is_peer_up(event: Event) -> bool:
    return event.kind == EventKind.PEER and event.data.get("state") == "up"


def is_vip_taken(event: Event) -> bool:
    return event.kind == EventKind.VIP and bool(event.data.get("held"))


def is_backend_down(event: Event) -> bool:
    """Return whether a server of a proxy that the workload uses went DOWN."""
    return event.kind == EventKind.BACKEND and carries_load(event.subject) and event.data.get("state") == "DOWN"


def carries_load(backend: str) -> bool:
    """Return whether the workload may use this server, judging by the name of its HAProxy section."""
    return not AUXILIARY_PROXY.search(get_proxy(backend))


def get_proxy(backend: str) -> str:
    """Return the HAProxy section of a subject such as ``lb1/section/rmq2``, or "" for ``lb1/rmq2``."""
    _balancer, _, rest = backend.partition("/")
    section, _, _server = rest.rpartition("/")
    return section
