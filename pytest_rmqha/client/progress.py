"""Reports the workload's progress once a second. This feeds the status line and never a verdict."""

from __future__ import annotations

import threading
from collections.abc import Callable

from .ledger import Ledger
from .wire import event

EVERY = 1.0


def count_totals(ledger: Ledger) -> tuple[int, int]:
    """Return (confirmed, delivered), summed over all streams."""
    streams = list(ledger.streams.values())
    return sum(s.counts["confirmed"] for s in streams), sum(s.counts["delivered"] for s in streams)


def start(ledger: Callable[[], Ledger]) -> None:
    """Start reporting in a daemon thread. ``ledger`` returns the current ledger; nothing is reported while it is empty."""
    done = threading.Event()

    def report() -> None:
        while not done.wait(EVERY):
            if ledger().streams:
                confirmed, delivered = count_totals(ledger())
                event("load", "load", confirmed=confirmed, delivered=delivered)

    threading.Thread(target=report, name="progress", daemon=True).start()
