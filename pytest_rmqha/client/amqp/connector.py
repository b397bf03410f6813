"""Connects a tuned client without sitting out an attempt that gets no answer.

A client that waits for its own timeout cannot see the stack recover, so further attempts begin in the meantime. The
unanswered attempt is not cut short. It runs to its end and is recorded, because a hang is a result.
"""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Callable
from concurrent.futures import FIRST_COMPLETED, Future, wait
from typing import Any

from ..meter import Meter
from .connection import HANDSHAKE, Attempt, Client, back_off, close_quietly, make_attempt

OVERLAP_AFTER = 0.8
"""Seconds without an answer after which a client begins another attempt.

It precedes the kernel's second SYN, at 1 s, so that the meter can tell when the client last found the stack down.
"""
STOP_POLL_INTERVAL = 0.05  # seconds


class Connector:
    """Makes the connection attempts of one client, each in a thread of its own. Only the client's thread may call it.

    ``open_connection`` takes pika's parameters, and returns an open connection or raises. ``close_connection`` ends one
    that the client does not need.
    """

    def __init__(
        self,
        client: Client,
        meter: Meter,
        open_connection: Callable[[Any], Any],
        close_connection: Callable[[Any], None] = close_quietly,
        handshake: float = HANDSHAKE,
    ) -> None:
        self._client = client
        self._meter = meter
        self._open_connection = open_connection
        self._close_connection = close_connection
        self._handshake = handshake
        self._threads: list[threading.Thread] = []
        self._latest: Future[Attempt] | None = None
        self._latest_began = 0.0

    def connect(self, should_run: Callable[[], bool]) -> Any:
        """Try until an attempt succeeds, and return its connection. Return None if the client stops first.

        A client's very first attempt is never overlapped, so a stack that is merely slow sees one connection from it.
        """
        unrecorded: list[Future[Attempt]] = []  # oldest first
        tries = 0
        while should_run():
            patience = OVERLAP_AFTER if self._latest else math.inf
            latest = self._begin_attempt()
            unrecorded.append(latest)
            tries += 1
            _await_success(unrecorded, should_run, within=patience)

            while unrecorded and _has_failed(unrecorded[0]):
                self._record(unrecorded.pop(0))
            if any(_has_succeeded(attempt) for attempt in unrecorded):
                return self._keep_first_success(unrecorded)
            if not unrecorded:
                next_attempt_at = latest.result().ended + back_off(tries)
                self._client.stopping.wait(next_attempt_at - time.monotonic())

        for attempt in unrecorded:
            attempt.add_done_callback(self._record_and_close)
        return None

    def probe(self) -> None:
        """Begin an attempt that is only recorded, and return at once."""
        self._begin_attempt().add_done_callback(self._record_and_close)

    def count_pending(self) -> int:
        return sum(thread.is_alive() for thread in self._threads)

    def join(self) -> None:
        """Wait until every attempt has ended and is recorded."""
        for thread in self._threads:
            thread.join()

    def _begin_attempt(self) -> Future[Attempt]:
        role = self._client.name
        if self._latest and not self._latest.done():
            self._meter.record_unanswered_attempt(role, self._latest_began)

        attempt: Future[Attempt] = Future()

        def run() -> None:
            attempt.set_result(make_attempt(self._client.target, role, self._open_connection, self._handshake))

        self._latest = attempt
        self._latest_began = time.monotonic()
        self._threads = [thread for thread in self._threads if thread.is_alive()]
        self._threads.append(threading.Thread(target=run, name=f"{role}.attempt", daemon=True))
        self._threads[-1].start()
        return attempt

    def _keep_first_success(self, attempts: list[Future[Attempt]]) -> Any:
        """Return the connection of the oldest successful attempt, and have the others closed when they open.

        The attempts that began after it are not recorded: a client that had waited would not have made them. So the
        last attempt of a client in the history is always the one whose connection it uses.
        """
        position = next(index for index, attempt in enumerate(attempts) if _has_succeeded(attempt))
        for earlier in attempts[:position]:
            earlier.add_done_callback(self._record_and_close)
        for later in attempts[position + 1 :]:
            later.add_done_callback(self._close)
        self._record(attempts[position])
        return attempts[position].result().connection

    def _record_and_close(self, attempt: Future[Attempt]) -> None:
        self._record(attempt)
        self._close(attempt)

    def _record(self, attempt: Future[Attempt]) -> None:
        attempt.result().record(self._client.name, self._meter)

    def _close(self, attempt: Future[Attempt]) -> None:
        """Close the connection in a thread that nobody waits for, because the broker may freeze at that moment."""
        if _has_succeeded(attempt):
            connection = attempt.result().connection
            threading.Thread(target=self._close_connection, args=(connection,), daemon=True).start()


def _await_success(attempts: list[Future[Attempt]], should_run: Callable[[], bool], within: float) -> None:
    """Wait until one of the attempts has succeeded, all have failed, the time is up, or the client stops."""
    deadline = time.monotonic() + within
    while should_run():
        pending = [attempt for attempt in attempts if not attempt.done()]
        remaining = deadline - time.monotonic()
        if not pending or remaining <= 0 or any(_has_succeeded(attempt) for attempt in attempts):
            return
        wait(pending, timeout=min(remaining, STOP_POLL_INTERVAL), return_when=FIRST_COMPLETED)


def _has_succeeded(attempt: Future[Attempt]) -> bool:
    return attempt.done() and attempt.result().error is None


def _has_failed(attempt: Future[Attempt]) -> bool:
    return attempt.done() and attempt.result().error is not None
