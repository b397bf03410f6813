"""The load that an agreement states."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True)
class Load:
    """A level of load: messages per second, bytes per message, messages that wait in queues, and idle connections."""

    rate: int = 150
    message_size: int = 64
    backlog: int = 0
    connections: int = 0
