"""Decides whether a channel *hangs*: it makes no progress within the limit, although a new channel is served.

The new channel, a *probe*, is on the same connection, and so on the same broker. While no probe is served, the stack
itself is out of service there. Other checks judge that, so the limit counts from the last such probe.
"""

from __future__ import annotations

from dataclasses import dataclass, field

PUBLISHER = "ordinary publisher"
CONSUMER = "ordinary consumer"
DIRECT_PUBLISHER = "ordinary direct publisher"

CATCH_UP = 5.0
"""The least seconds for which a channel may lag behind a probe, because service may have resumed just before that."""
PROBE_PAUSE = 1.0  # seconds after a probe that was not served


@dataclass
class Stall:
    """One wait of a channel for progress, which began at ``since``. All times are monotonic seconds."""

    since: float
    limit: float
    is_hang: bool = field(default=False, init=False)
    _unserved_at: float | None = field(default=None, init=False)
    _served_at: float | None = field(default=None, init=False)

    @property
    def unserved_until(self) -> float:
        """When a probe was last not served, or 0 if each one was."""
        return self._unserved_at or 0.0

    @property
    def is_probe_served(self) -> bool:
        """Whether the latest probe was served."""
        return self._served_at is not None

    def is_probe_due(self, now: float, *, after: float) -> bool:
        """Return whether to probe now. The first probe is due ``after`` that many seconds."""
        if self.is_hang:
            return False
        if self._served_at is not None:  # a second probe shows that the service has lasted
            counted_from = self._unserved_at or self.since
            return now >= max(counted_from + self.limit, self._served_at + CATCH_UP)
        if self._unserved_at is not None:
            return now >= self._unserved_at + PROBE_PAUSE
        return now >= self.since + after

    def record_served_probe(self, now: float) -> None:
        if self._served_at is None:
            self._served_at = now
        else:
            self.is_hang = True

    def record_unserved_probe(self, now: float) -> None:
        self._unserved_at = now
        self._served_at = None
