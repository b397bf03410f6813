"""Follows a container's output line by line, also across restarts by its restart policy."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Callable, Iterable, Iterator
from datetime import datetime
from typing import Any

from pytest_rmqha.backends.containers.adapters.engine import ENGINE_ERRORS
from pytest_rmqha.backends.containers.adapters.streams import close_stream

MAX_LINE = 65536
STAMP = len("2026-01-31T23:59:59.123456789Z")


class LogFollower:
    """Calls ``on_line`` in a thread of its own. ``error`` is set if that thread has failed, and so missed lines."""

    def __init__(self, container: Any, on_line: Callable[[str], None]) -> None:
        self._container, self._on_line = container, on_line
        self._stop = threading.Event()
        self._newest = ""
        self.error: Exception | None = None
        self._thread = threading.Thread(target=self._follow, name=f"rmqha-log-{container.name}", daemon=True)
        self._thread.start()

    def stop(self) -> None:
        """Stop following. The thread ends with the container."""
        self._stop.set()

    def _follow(self) -> None:
        try:
            while not self._stop.is_set():
                with contextlib.suppress(*ENGINE_ERRORS):
                    self._read_until_exit()
                self._stop.wait(0.3)
        except Exception as error:  # it would otherwise be lost in this thread
            self.error = error

    def _read_until_exit(self) -> None:
        known = self._newest
        since = int(datetime.fromisoformat(f"{known[:19]}+00:00").timestamp()) if known else None
        stream = self._container.logs(stream=True, follow=True, timestamps=True, since=since)
        try:
            for line in split_lines(stream):
                if (stamp := line[:STAMP]) > known:
                    self._newest = max(self._newest, stamp)
                    self._on_line(line[STAMP + 1 :])
        finally:
            close_stream(stream)


def split_lines(chunks: Iterable[bytes]) -> Iterator[str]:
    """Yield the lines of a stream. The rest of a line beyond ``MAX_LINE`` bytes is dropped."""
    pending = b""
    for chunk in chunks:
        *ends, rest = chunk.split(b"\n")
        for end in ends:
            yield (pending + end)[:MAX_LINE].decode(errors="replace").rstrip("\r")
            pending = b""
        pending = (pending + rest)[:MAX_LINE] if len(pending) < MAX_LINE else pending
    if pending:
        yield pending.decode(errors="replace")
