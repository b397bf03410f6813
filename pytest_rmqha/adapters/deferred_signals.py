"""Defers SIGINT and SIGTERM while a subprocess or a container does the work."""

from __future__ import annotations

import contextlib
import signal
import threading
from collections.abc import Callable, Iterator
from types import FrameType
from typing import Any, Self

SIGNALS = (signal.SIGINT, signal.SIGTERM)


class SignalRecorder:
    """A context manager that records signals in ``seen``, in order. It has no effect outside the main thread."""

    def __init__(self) -> None:
        self.seen: list[signal.Signals] = []
        self._previous_handlers: dict[signal.Signals, Any] = {}

    def __enter__(self) -> Self:
        if threading.current_thread() is threading.main_thread():
            self._previous_handlers = {number: signal.signal(number, self._record) for number in SIGNALS}
        return self

    def __exit__(self, *_: object) -> None:
        for number, handler in self._previous_handlers.items():
            signal.signal(number, handler if handler is not None else signal.SIG_DFL)
        self._previous_handlers = {}

    def raise_if_seen(self) -> None:
        """Raise KeyboardInterrupt with the name of the first signal, if one has arrived."""
        if self.seen:
            raise KeyboardInterrupt(self.seen[0].name)

    def _record(self, number: int, _frame: FrameType | None) -> None:
        self.seen.append(signal.Signals(number))


@contextlib.contextmanager
def defer_signals() -> Iterator[Callable[[], None]]:
    """Defer signals until the yielded function is called or the block ends.

    This protects the start of a process: an interrupt inside ``Popen`` would leave it running with an unknown id.
    """
    recorder = SignalRecorder()

    def deliver() -> None:
        recorder.__exit__()
        seen, recorder.seen = recorder.seen, []
        for number in seen:
            signal.raise_signal(number)

    with recorder:
        try:
            yield deliver
        finally:
            deliver()
