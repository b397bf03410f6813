"""The prober, which repeatedly measures what a newly started client would experience."""

from __future__ import annotations

import contextlib
import threading
import time

from .connection import Target, close_quietly, open_blocking
from .consumer import LONGEST
from .meter import Meter


class Prober(threading.Thread):
    """Opens and closes a connection at regular intervals, and records each attempt in the meter.

    Closing happens in a separate thread, so that a broker freezing at that moment cannot block the next attempts.
    """

    def __init__(self, role: str, target: Target, meter: Meter, every: float, timeout: float) -> None:
        super().__init__(name=role, daemon=True)
        self.target, self.meter, self.every, self.timeout = target, meter, every, timeout
        self.stopping = threading.Event()

    def run(self) -> None:
        until = time.monotonic() + LONGEST
        while not self.stopping.is_set() and time.monotonic() < until:
            began = time.monotonic()
            with contextlib.suppress(Exception):
                connection = open_blocking(self.target, self.name, self.meter, handshake=self.timeout)
                threading.Thread(target=close_quietly, args=(connection,), daemon=True).start()
            self.stopping.wait(max(0.05, self.every - (time.monotonic() - began)))

    def stop(self) -> None:
        self.stopping.set()
