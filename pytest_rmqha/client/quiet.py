"""The clients that move no messages: an idle connection, and a prober that measures what a new client experiences."""

from __future__ import annotations

import contextlib
import threading
import time

from .connection import Client, ConnectionTarget, back_off, close_quietly, format_error, open_blocking
from .events import ClientEventKind
from .meter import Meter
from .watchdog import Watchdog
from .wire import event

IDLE_POLL_INTERVAL = 0.3  # seconds
MIN_PROBE_PAUSE = 0.05  # seconds


class Idle(Client):
    """A connection without traffic that reports when it is closed.

    Only heartbeats, keepalive probes and resets reveal a fault.
    """

    def __init__(self, role: str, target: ConnectionTarget, meter: Meter) -> None:
        super().__init__(role, target)
        self.meter = meter
        self.connected = False
        self._was_connected = False
        self._failures = 0  # since it was last connected

    def run(self) -> None:
        while self._should_run():
            self._run_connection()
            self.stopping.wait(back_off(self._failures))

    def _run_connection(self) -> None:
        """Connect, and stay connected until the client stops or the connection fails."""
        try:
            connection = open_blocking(self.target, self.name, self.meter)
            watchdog = Watchdog(connection, self.name, self.meter)
        except Exception:  # retry whatever the cause
            self._failures += 1
            return

        self._failures = 0
        self.connected = True
        try:
            event(ClientEventKind.CONNECTED, self.name, again=self._was_connected)
            self._was_connected = True
            while self._should_run():
                connection.process_data_events(time_limit=IDLE_POLL_INTERVAL)
            connection.close()
        except Exception as error:
            event(ClientEventKind.DISCONNECTED, self.name, reason=format_error(error))
            self._failures += 1
        watchdog.stop()
        self.connected = False


class Prober(Client):
    """Opens and closes a connection at regular intervals, and records each attempt in the meter.

    Closing happens in a separate thread, so that a broker freezing at that moment cannot block the next attempts.
    """

    def __init__(self, role: str, target: ConnectionTarget, meter: Meter, every: float, timeout: float) -> None:
        super().__init__(role, target)
        self.meter = meter
        self.every = every
        self.timeout = timeout

    def run(self) -> None:
        while self._should_run():
            began = time.monotonic()
            with contextlib.suppress(Exception):  # the meter has recorded the failure
                connection = open_blocking(self.target, self.name, self.meter, handshake=self.timeout)
                threading.Thread(target=close_quietly, args=(connection,), daemon=True).start()
            elapsed = time.monotonic() - began
            self.stopping.wait(max(MIN_PROBE_PAUSE, self.every - elapsed))
