"""The clients that move no messages: an idle connection, and a prober that measures what a new client experiences."""

from __future__ import annotations

import pika

from ..events import ClientEventKind
from ..meter import Meter
from ..wire import event
from .connection import Client, ConnectionTarget, back_off, format_error
from .connector import Connector
from .watchdog import Watchdog

IDLE_POLL_INTERVAL = 0.3  # seconds
MIN_PROBE_INTERVAL = 0.05  # seconds
MOST_PENDING_PROBES = 16  # by default, 10 begin before the first times out


class Idle(Client):
    """A connection without traffic that reports when it is closed.

    Only heartbeats, keepalive probes and resets reveal a fault.
    """

    def __init__(self, role: str, target: ConnectionTarget, meter: Meter) -> None:
        super().__init__(role, target)
        self.meter = meter
        self.connected = False
        self._was_connected = False
        self._connector = Connector(self, meter, pika.BlockingConnection)

    def run(self) -> None:
        while connection := self._connector.connect(self._should_run):
            self._use_connection(connection)
            self.stopping.wait(back_off(0))
        self._connector.join()

    def _use_connection(self, connection: pika.BlockingConnection) -> None:
        """Stay connected until the client stops or the connection fails."""
        watchdog = Watchdog(connection, self.name, self.meter)
        self.connected = True
        try:
            event(ClientEventKind.CONNECTED, self.name, again=self._was_connected)
            self._was_connected = True
            while self._should_run():
                connection.process_data_events(time_limit=IDLE_POLL_INTERVAL)
            connection.close()
        except Exception as error:
            event(ClientEventKind.DISCONNECTED, self.name, reason=format_error(error))
        watchdog.stop()
        self.connected = False


class Prober(Client):
    """Opens and closes a connection at regular intervals, and records each attempt in the meter.

    It waits neither for an attempt to end nor for a connection to close, so a fault does not change its rate.
    """

    def __init__(self, role: str, target: ConnectionTarget, meter: Meter, every: float, timeout: float) -> None:
        super().__init__(role, target)
        self.every = max(every, MIN_PROBE_INTERVAL)
        self._connector = Connector(self, meter, pika.BlockingConnection, handshake=timeout)

    def run(self) -> None:
        while self._should_run():
            if self._connector.count_pending() < MOST_PENDING_PROBES:
                self._connector.probe()
            self.stopping.wait(self.every)
        self._connector.join()
