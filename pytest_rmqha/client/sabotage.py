"""Deliberate defects for the project's own tests, injected where messages enter and leave the client.

The file /run/rmqha/sabotage names them and is read when a workload begins; without it, this module does nothing. A defect
reports when it triggers, because a workload that ended earlier would prove nothing.
"""

from __future__ import annotations

import itertools
import os
from collections.abc import Collection
from pathlib import Path
from typing import Any

from .ledger import Bitmap, Ledger, StreamLedger
from .wire import event

KNOWN = (
    "never-publish",
    "stall-consumer",
    "lose-one",
    "lose-one-per-stream",
    "invent-one",
    "duplicate-unflagged",
    "reorder-one",
    "die-mid-scenario",
    "deaf-ledger",
)
PLACE = Path("/run/rmqha/sabotage")
ON: set[str] = set()
STRUCK = "planted defect struck"
AT = 300
"""The number of the delivery or confirm at which a mid-run defect triggers."""


def begin() -> None:
    """Load the enabled defects for a new workload."""
    global _deliveries  # noqa: PLW0603
    ON.clear()
    _reported.clear()
    _delayed.clear()
    if PLACE.exists():
        ON.update(set(PLACE.read_text().split()) & set(KNOWN))
        _deliveries = itertools.count(1)


_deliveries = itertools.count(1)
_delayed: list[tuple[bytes, bool]] = []
_reported: set[str] = set()


def is_triggered(name: str) -> bool:
    """Return whether the defect is enabled, and report its first use. Call this only where the defect takes effect."""
    if name not in ON:
        return False
    if name not in _reported:
        _reported.add(name)
        event(STRUCK, "client", defect=name)
    return True


def arrivals(body: bytes, redelivered: bool) -> list[tuple[bytes, bool]]:
    """Return the deliveries to record for one real delivery."""
    if not ON:
        return [(body, redelivered)]
    seen = next(_deliveries)
    if is_triggered("deaf-ledger"):
        return []
    if seen == AT and is_triggered("lose-one"):
        return []
    if seen == AT and is_triggered("invent-one"):
        return [(body, redelivered), (b"phantom:7:0:", False)]
    if seen == AT and is_triggered("duplicate-unflagged"):
        return [(body, redelivered), (body, False)]
    if "reorder-one" in ON:
        return _reordered(body, redelivered, seen)
    return [(body, redelivered)]


def _reordered(body: bytes, redelivered: bool, seen: int) -> list[tuple[bytes, bool]]:
    """Delay one delivery until after the next one of its stream."""
    if seen == AT:
        _delayed.append((body, redelivered))
        return []
    if _delayed and _delayed[0][0].split(b":", 1)[0] == body.split(b":", 1)[0] and is_triggered("reorder-one"):
        return [(body, redelivered), _delayed.pop()]
    return [(body, redelivered)]


def after_confirms(count: int) -> None:
    if count >= AT and is_triggered("die-mid-scenario"):
        os._exit(3)


def create_ledger(load: str, earlier: Collection[str]) -> Ledger:
    return (_LosingLedger if "lose-one-per-stream" in ON else Ledger)(load, earlier)


class _LosingLedger(Ledger):
    def stream(self, name: str, queue: str) -> StreamLedger:
        return self.streams.setdefault(name, _LosingStream(name, queue, self.load))


class _LosingStream(StreamLedger):
    """Loses the first confirmed message, wherever it arrives. The counters include it, so that no wait for them times out."""

    def _find_victim(self) -> Bitmap:
        return Bitmap.of(*itertools.islice(self.confirmed.ones(), 1))

    def missing(self) -> Bitmap:
        return super().missing() | self._find_victim()

    def dump(self) -> dict[str, Any]:
        victim = self._find_victim()
        if not victim.count() or not is_triggered("lose-one-per-stream"):
            return super().dump()
        return super().dump() | {name: (getattr(self, name) - victim).to_text() for name in ("delivered", "late")}
