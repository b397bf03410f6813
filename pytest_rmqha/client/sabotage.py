"""Deliberate defects for the project's own tests, injected where messages enter and leave the client.

The file /run/rmqha/sabotage names them and is read when a workload begins; without it, this module does nothing. A
defect reports when it triggers, because a workload that ended earlier would prove nothing.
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
ON: set[str] = set()  # the defects that are enabled for the current workload
STRUCK = "planted defect struck"
AT = 300
"""The number of the delivery or confirm at which a mid-run defect triggers."""
STALL_AFTER = 50
"""The number of deliveries beyond which ``stall-consumer`` triggers."""

Delivery = tuple[bytes, bool]
"""The body of a message, and whether it is flagged as redelivered."""

_deliveries = itertools.count(1)
_delayed: list[Delivery] = []
_reported: set[str] = set()


def begin() -> None:
    """Load the enabled defects for a new workload."""
    global _deliveries  # noqa: PLW0603
    ON.clear()
    _reported.clear()
    _delayed.clear()
    if PLACE.exists():
        ON.update(set(PLACE.read_text().split()) & set(KNOWN))
        _deliveries = itertools.count(1)


def is_triggered(name: str) -> bool:
    """Return whether the defect is enabled, and report its first use. Call this only where the defect takes effect."""
    if name not in ON:
        return False
    if name not in _reported:
        _reported.add(name)
        event(STRUCK, "client", defect=name)
    return True


def arrivals(body: bytes, redelivered: bool) -> list[Delivery]:
    """Return the deliveries to record for one real delivery."""
    if not ON:
        return [(body, redelivered)]
    delivery_number = next(_deliveries)
    if is_triggered("deaf-ledger"):
        return []
    if delivery_number == AT and is_triggered("lose-one"):
        return []
    if delivery_number == AT and is_triggered("invent-one"):
        return [(body, redelivered), (b"phantom:7:0:", False)]
    if delivery_number == AT and is_triggered("duplicate-unflagged"):
        return [(body, redelivered), (body, False)]
    if "reorder-one" in ON:
        return _reordered(body, redelivered, delivery_number)
    return [(body, redelivered)]


def _reordered(body: bytes, redelivered: bool, delivery_number: int) -> list[Delivery]:
    """Delay one delivery until after the next one of its stream."""
    if delivery_number == AT:
        _delayed.append((body, redelivered))
        return []
    if _delayed:
        delayed_body, _ = _delayed[0]
        if _get_stream(delayed_body) == _get_stream(body) and is_triggered("reorder-one"):
            return [(body, redelivered), _delayed.pop()]
    return [(body, redelivered)]


def _get_stream(body: bytes) -> bytes:
    stream, _, _ = body.partition(b":")
    return stream


def after_confirms(count: int) -> None:
    if count >= AT and is_triggered("die-mid-scenario"):
        os._exit(3)


def create_ledger(load: str, earlier: Collection[str]) -> Ledger:
    if "lose-one-per-stream" in ON:
        return _LosingLedger(load, earlier)
    return Ledger(load, earlier)


class _LosingLedger(Ledger):
    def stream(self, name: str, queue: str) -> StreamLedger:
        return self.streams.setdefault(name, _LosingStream(name, queue, self.load))


class _LosingStream(StreamLedger):
    """Loses the first confirmed message, wherever it arrives.

    The counters include it, so that no wait for them times out.
    """

    def _find_victim(self) -> Bitmap:
        first_confirmed = next(self.confirmed.ones(), None)
        return Bitmap() if first_confirmed is None else Bitmap.of(first_confirmed)

    def missing(self) -> Bitmap:
        return super().missing() | self._find_victim()

    def dump(self) -> dict[str, Any]:
        victim = self._find_victim()
        dump = super().dump()
        if victim.count() and is_triggered("lose-one-per-stream"):
            dump["delivered"] = (self.delivered - victim).to_text()
            dump["late"] = (self.late - victim).to_text()
        return dump
