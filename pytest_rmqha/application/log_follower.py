"""Follows a container's output line by line, also across restarts by its restart policy."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Callable, Iterable, Iterator
from datetime import datetime
from typing import Any

from pytest_rmqha.backends.containers.docker.engine import ENGINE_ERRORS
from pytest_rmqha.backends.containers.docker.streams import close_stream

MAX_LINE = 65536
STAMP_LENGTH = len("2026-01-31T23:59:59.123456789Z")
WHOLE_SECONDS_LENGTH = len("2026-01-31T23:59:59")
RETRY_INTERVAL = 0.3  # seconds


class LogFollower:
    """Calls ``on_line`` in a thread of its own. ``error`` is set if that thread has failed, and so missed lines."""

    def __init__(self, container: Any, on_line: Callable[[str], None]) -> None:
        self._container = container
        self._on_line = on_line
        self._stop = threading.Event()
        self._newest_stamp = ""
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
                self._stop.wait(RETRY_INTERVAL)
        except Exception as error:  # it would otherwise be lost in this thread
            self.error = error

    def _read_until_exit(self) -> None:
        """Pass on the new lines. The engine resumes at a whole second, so it repeats some of the old ones."""
        resume_after = self._newest_stamp
        since = None
        if resume_after:
            whole_second = datetime.fromisoformat(resume_after[:WHOLE_SECONDS_LENGTH] + "+00:00")
            since = int(whole_second.timestamp())

        stream = self._container.logs(stream=True, follow=True, timestamps=True, since=since)
        try:
            for line in split_lines(stream):
                stamp = line[:STAMP_LENGTH]
                if stamp > resume_after:
                    self._newest_stamp = max(self._newest_stamp, stamp)
                    self._on_line(line[STAMP_LENGTH + 1 :])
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
        if len(pending) < MAX_LINE:
            pending = (pending + rest)[:MAX_LINE]
    if pending:
        yield pending.decode(errors="replace")
