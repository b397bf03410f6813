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
    seen: list[int] = []
    numbers = SIGNALS if threading.current_thread() is threading.main_thread() else ()
    previous = {number: signal.signal(number, lambda arrived, _frame: seen.append(arrived)) for number in numbers}

    def deliver() -> None:
        nonlocal previous, seen
        for number, handler in previous.items():
            signal.signal(number, handler if handler is not None else signal.SIG_DFL)
        previous = {}
        deferred, seen = seen, []
        for arrived in deferred:
            signal.raise_signal(arrived)

    try:
        yield deliver
    finally:
        deliver()
