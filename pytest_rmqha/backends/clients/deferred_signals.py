"""Defers SIGINT and SIGTERM while a subprocess starts."""

from __future__ import annotations

import contextlib
import signal
import threading
from collections.abc import Callable, Iterator

SIGNALS = (signal.SIGINT, signal.SIGTERM)


@contextlib.contextmanager
def defer_signals() -> Iterator[Callable[[], None]]:
    """Defer signals until the yielded function is called or the block ends. It has no effect outside the main thread.

    This protects the start of a process: an interrupt inside ``Popen`` would leave it running with an unknown id.
    """
    pending: list[int] = []

    def remember(number: int, _frame: object) -> None:
        pending.append(number)

    previous_handlers = {}
    if threading.current_thread() is threading.main_thread():
        for number in SIGNALS:
            previous_handlers[number] = signal.signal(number, remember)

    def deliver() -> None:
        for number, handler in previous_handlers.items():
            signal.signal(number, handler if handler is not None else signal.SIG_DFL)
        previous_handlers.clear()

        deferred = pending.copy()
        pending.clear()  # a handler may raise, and the end of the block must not deliver the signals again
        for deferred_signal in deferred:
            signal.raise_signal(deferred_signal)

    try:
        yield deliver
    finally:
        deliver()
