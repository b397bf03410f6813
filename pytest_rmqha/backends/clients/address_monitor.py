"""Reports when a host's IPv4 addresses change, so that they need not be polled quickly."""

from __future__ import annotations

import contextlib
import socket
import threading
from collections.abc import Callable

from pytest_rmqha.backends.clients.frames import FramedSocket, receive_frame

# 1. Wait for a line of input, because output that precedes it could be lost.
# 2. In the background, end the monitor once the input closes.
# 3. Become the monitor, so that the output ends if it does.
SCRIPT = """\
read -r _; exec 3<&0
(read -r _ <&3; kill $$) >/dev/null 2>&1 &
exec ip -4 -o monitor address
"""
COMMAND = ("sh", "-c", SCRIPT)


class AddressMonitor:
    """Calls ``on_change`` after each change, and when it ends. ``connection`` carries the streams of ``COMMAND``."""

    def __init__(self, connection: FramedSocket, on_change: Callable[[], None]) -> None:
        self.is_running = True
        self._connection = connection
        self._on_change = on_change
        self._reader = threading.Thread(target=self._read, name="rmqha-address-monitor", daemon=True)
        self._reader.start()

    def _read(self) -> None:
        try:
            with contextlib.suppress(OSError, EOFError):
                self._connection.settimeout(None)
                self._connection.sendall(b"\n")
                while True:
                    receive_frame(self._connection)
                    self._on_change()
        finally:
            self.is_running = False
            self._on_change()

    def close(self) -> None:
        with contextlib.suppress(OSError):
            self._connection.shutdown(socket.SHUT_RDWR)
        self._reader.join(timeout=2)
        self._connection.close()
