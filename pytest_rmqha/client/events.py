"""The vocabulary of the events that clients report. Timelines store the values, so they cannot be renamed."""

from __future__ import annotations

from enum import Enum


class ClientEventKind(str, Enum):  # noqa: UP042 (Python 3.10 has no StrEnum)
    """What a client reported. On the timeline, the value is the ``text`` of its event."""

    CONNECTED = "connected"
    DISCONNECTED = "disconnected"
    CANCELLED = "cancelled"
    BLOCKED = "blocked"
    UNBLOCKED = "unblocked"
    FIRST_CONFIRM = "first_confirm"
    FIRST_DELIVERY = "first_delivery"
    CONFIRM_TIMEOUT = "confirm_timeout"
    DELIVERY_TIMEOUT = "delivery_timeout"
    PATH_TIMEOUT = "path_timeout"
    """The peer's host has acknowledged nothing for too long."""
    LOAD = "load"
    """The totals of all workloads, for the status line. It is not put on the timeline."""
    DEFECT_STRUCK = "planted defect struck"

    def __str__(self) -> str:
        return self.value


DISCONNECTS = (ClientEventKind.DISCONNECTED, ClientEventKind.CANCELLED)
TIMEOUTS = (ClientEventKind.CONFIRM_TIMEOUT, ClientEventKind.DELIVERY_TIMEOUT)
