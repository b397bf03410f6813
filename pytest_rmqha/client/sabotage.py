"""Deliberate defects for the project's own tests, injected where messages enter and leave the client.

The file /run/rmqha/sabotage names them and is read when a workload begins; without it, this module does nothing. A
defect reports when it triggers, because a workload that ended earlier would prove nothing.
"""

from __future__ import annotations

import itertools
import os
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple

from .events import ClientEventKind
from .ledger import Bitmap, Ledger, StreamLedger
from .wire import event

KNOWN = (
    "never-publish",  # publishers send nothing
    "stall-consumer",  # consumers ignore the deliveries beyond STALL_AFTER
    "lose-one",  # one delivery is not recorded
    "lose-one-per-stream",  # each publisher's first confirmed message is reported as undelivered
    "invent-one",  # a message that was never published is recorded
    "duplicate-unflagged",  # one delivery is recorded twice, without the redelivered flag
    "reorder-one",  # two deliveries are swapped
    "die-mid-scenario",  # the process exits
    "deaf-ledger",  # no delivery is recorded
)
PLACE = Path("/run/rmqha/sabotage")
ON: set[str] = set()  # the defects that are enabled for the current workload
STRUCK = ClientEventKind.DEFECT_STRUCK
AT = 300
"""The number of the delivery or confirm at which a mid-run defect triggers."""
STALL_AFTER = 50
"""The number of deliveries beyond which ``stall-consumer`` triggers."""

CRASH_EXIT_CODE = 3


class RecordedDelivery(NamedTuple):
    """A delivery as it is reported to the ledger."""

    body: bytes
    redelivered: bool


@dataclass
class _DefectState:
    """What the defects have done in the current workload."""

    delivery_numbers: Iterator[int] = field(default_factory=lambda: itertools.count(1))
    delayed: RecordedDelivery | None = None
    reported: set[str] = field(default_factory=set)

    def reset(self) -> None:
        self.delivery_numbers = itertools.count(1)
        self.delayed = None
        self.reported.clear()


_state = _DefectState()


def begin() -> None:
    """Load the enabled defects for a new workload."""
    ON.clear()
    _state.reset()
    if PLACE.exists():
        ON.update(set(PLACE.read_text().split()) & set(KNOWN))


def is_triggered(name: str) -> bool:
    """Return whether the defect is enabled, and report its first use. Call this only where the defect takes effect."""
    if name not in ON:
        return False
    if name not in _state.reported:
        _state.reported.add(name)
        event(STRUCK, "client", defect=name)
    return True


def arrivals(body: bytes, redelivered: bool) -> list[RecordedDelivery]:
    """Return the deliveries to record for one real delivery."""
    delivery = RecordedDelivery(body, redelivered)
    if not ON:
        return [delivery]
    delivery_number = next(_state.delivery_numbers)
    if is_triggered("deaf-ledger"):
        return []
    if delivery_number == AT and is_triggered("lose-one"):
        return []
    if delivery_number == AT and is_triggered("invent-one"):
        return [delivery, RecordedDelivery(b"phantom:7:0:", redelivered=False)]
    if delivery_number == AT and is_triggered("duplicate-unflagged"):
        return [delivery, RecordedDelivery(body, redelivered=False)]
    if "reorder-one" in ON:
        return _reorder(delivery, delivery_number)
    return [delivery]


def _reorder(delivery: RecordedDelivery, delivery_number: int) -> list[RecordedDelivery]:
    """Delay one delivery until after the next one of its stream."""
    if delivery_number == AT:
        _state.delayed = delivery
        return []
    delayed = _state.delayed
    if delayed and _get_stream(delayed.body) == _get_stream(delivery.body) and is_triggered("reorder-one"):
        _state.delayed = None
        return [delivery, delayed]
    return [delivery]


def _get_stream(body: bytes) -> bytes:
    stream, _, _ = body.partition(b":")
    return stream


def after_confirms(count: int) -> None:
    """End the process if that defect is enabled, and a publisher has had enough confirms."""
    if count >= AT and is_triggered("die-mid-scenario"):
        os._exit(CRASH_EXIT_CODE)


def create_ledger(load: str) -> Ledger:
    if "lose-one-per-stream" in ON:
        return _LosingLedger(load)
    return Ledger(load)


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
