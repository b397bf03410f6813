"""Runs the blocking steps of a fault in a thread, so that an event loop can go on meanwhile."""

from __future__ import annotations

import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor


class Background:
    """One thread, which runs its steps in order. It starts with the first step."""

    def __init__(self) -> None:
        self.is_closed = False
        self._executor: ThreadPoolExecutor | None = None
        self._thread: threading.Thread | None = None

    @property
    def is_current_thread(self) -> bool:
        return threading.current_thread() is self._thread

    async def run(self, step: Callable[[], object]) -> None:
        """Run the step to its end, even if the task is cancelled. Then raise its error, or else that cancellation.

        After ``close``, the step runs in the calling thread.
        """
        import asyncio  # slow to import, and loaded already wherever this runs

        if self.is_closed:
            step()
            return
        if self._executor is None:
            self._executor = ThreadPoolExecutor(1, thread_name_prefix="rmqha-faults", initializer=self._note_thread)

        outcome = asyncio.wrap_future(self._executor.submit(step))
        cancellation = None
        while not outcome.done():
            try:
                await asyncio.wait([outcome])  # unlike a plain await, this does not pass a cancellation on
            except asyncio.CancelledError as error:
                cancellation = error
        outcome.result()
        if cancellation is not None:
            raise cancellation

    def _note_thread(self) -> None:
        self._thread = threading.current_thread()

    def finish(self) -> None:
        """Block until the steps so far have ended, and end the thread. A later step starts another."""
        if self._executor is not None:
            self._executor.shutdown()
            self._executor = None

    def close(self) -> None:
        self.is_closed = True
        self.finish()
