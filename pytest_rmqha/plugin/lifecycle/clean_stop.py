"""Handles Ctrl-C and SIGTERM alike, so that teardown runs and reports are written. By default SIGTERM kills pytest.

While a stack is running, a signal is deferred to the next safe point (a poll of ``await_match``), for at most
``GRACE`` seconds. A KeyboardInterrupt raised just as a lock is acquired leaves it locked. That happened in one of four
interrupts, with the lock of the Docker connection pool, and made the teardown hang.

A forked child gets the previous handlers back, because it has no stack to remove.
"""

from __future__ import annotations

import functools
import os
import signal
import sys
import threading
from collections.abc import Callable
from types import FrameType
from typing import Any

import pytest

from pytest_rmqha.base import waiting

GRACE = 3.0
SIGNALS = (signal.SIGTERM, signal.SIGINT)


class CleanStop:
    """The signal handler of a session. ``install`` and ``restore`` do nothing outside the main thread.

    - The first signal, or the deadline, raises KeyboardInterrupt. If ``defers`` is set, the next ``check`` raises it.
    - If no ``check`` comes within the grace period, a timer signals the main thread, which then raises it at once.
    - A later SIGTERM only prints a message, so that the teardown finishes.
    - A later Ctrl-C raises KeyboardInterrupt again, which aborts the teardown.

    The end of the grace period and a later Ctrl-C also set ``is_impatient``.
    """

    def __init__(self, grace: float = GRACE) -> None:
        self.signal_count = 0
        self.defers = False  # whether the first signal waits for a safe point
        self._grace = grace
        self._previous_handlers: dict[int, Any] = {}
        self._deferred_reason: str | None = None  # the message of the deferred interrupt
        self._is_grace_over = False  # if so, the next signal raises the deferred interrupt
        self._accepts_requests = True
        self._deadline: threading.Timer | None = None
        self._on_stop: Callable[[str], None] = lambda _: None
        self.ended_by = ""  # the reason that was passed to ``request``; empty after a real signal
        self.is_impatient = False  # the teardown should not wait for the workers

    def install(self) -> None:
        """Handle both signals, unless they are ignored, as SIGINT is in a shell's background job."""
        if threading.current_thread() is not threading.main_thread():
            return
        _watch_forks()
        _installed.add(self)
        for number in SIGNALS:
            handler = signal.getsignal(number)
            if handler is not signal.SIG_IGN and handler != self._handle_signal:
                self._previous_handlers[number] = signal.signal(number, self._handle_signal)
        waiting.set_interrupt_check(self.check)

    def stand_by(self) -> None:
        """Give the signals back for the duration of another's test, and raise a deferred interrupt.

        Only a SIGTERM that would kill the process is still handled, because that would leave the stack behind.
        """
        self.defers = False
        for number, previous in list(self._previous_handlers.items()):
            if number != signal.SIGTERM or previous is not signal.SIG_DFL:
                self._give_back(number)
        self.check()

    def restore(self) -> None:
        if threading.current_thread() is not threading.main_thread():
            return
        self.forget_deadline()
        self.give_back_signals()

    def give_back_signals(self) -> None:
        for number in list(self._previous_handlers):
            self._give_back(number)
        _installed.discard(self)
        waiting.set_interrupt_check(None)

    def _give_back(self, number: int) -> None:
        """Restore the previous handler, unless other code has replaced ours in the meantime."""
        previous = self._previous_handlers.pop(number)
        if signal.getsignal(number) == self._handle_signal:
            signal.signal(number, previous if previous is not None else signal.SIG_DFL)

    def end_after(self, minutes: float) -> None:
        """Interrupt the session after this time and set ``ended_by``. Call ``install`` first."""
        if signal.SIGTERM in self._previous_handlers:
            reason = f"the deadline of {minutes:g} minutes (--rmq-deadline) has passed"
            self._deadline = threading.Timer(minutes * 60, self.request, (reason,))
            self._deadline.daemon = True
            self._deadline.start()

    def forget_deadline(self) -> None:
        """Cancel the deadline, so that it cannot interrupt the teardown."""
        if self._deadline is not None:
            self._deadline.cancel()

    def delegate(self, on_stop: Callable[[str], None], grace: float) -> None:
        """Pass the first interrupt to ``on_stop``, and defer it until the next ``check``, or for ``grace`` seconds."""
        self.defers = True
        self._on_stop = on_stop
        self._grace = grace

    def request(self, reason: str) -> None:
        """Interrupt the session from any thread and set ``ended_by``, unless it has been interrupted already."""
        if self.signal_count == 0 and self._accepts_requests:
            self.ended_by = reason
            _signal_main_thread()

    def ignore_requests(self) -> None:
        """Let no ``request`` interrupt any more, even one that is under way. Call this in the main thread."""
        self._accepts_requests = False
        if self.ended_by:
            self._deferred_reason = None

    def check(self) -> None:
        """Raise a deferred interrupt. Call this at safe points; it does nothing outside the main thread."""
        if self._deferred_reason is not None and threading.current_thread() is threading.main_thread():
            self._raise_deferred()

    def _raise_deferred(self) -> None:
        reason = self._deferred_reason
        self._deferred_reason = None
        self._is_grace_over = False
        raise KeyboardInterrupt(reason)

    def _handle_signal(self, number: int, _frame: FrameType | None) -> None:
        is_requested = bool(self.ended_by) and number == signal.SIGTERM
        if is_requested and not self._accepts_requests:
            return

        reason = self.ended_by or signal.Signals(number).name
        if self._is_grace_over and self._deferred_reason is not None:  # the signal comes from _end_grace
            self._raise_deferred()

        self.signal_count += 1
        is_first = self.signal_count == 1
        if is_first and self.defers:
            self._defer(reason)
        elif is_first or number == signal.SIGINT:
            self._deferred_reason = None
            self.is_impatient = not is_first
            raise KeyboardInterrupt(reason)
        else:
            print(f"rmqha: {reason} again: already cleaning up", file=sys.stderr)

    def _defer(self, reason: str) -> None:
        """Keep the interrupt for the next safe point, and start the grace period."""
        self._deferred_reason = reason
        timer = threading.Timer(self._grace, self._end_grace)
        timer.daemon = True
        timer.start()
        self._on_stop(reason)

    def _end_grace(self) -> None:
        """Interrupt the main thread, because it has not reached a safe point within the grace period."""
        if self._deferred_reason is not None:
            self._is_grace_over = True
            self.is_impatient = True
            _signal_main_thread()


_installed: set[CleanStop] = set()
_forking_thread = threading.local()


@functools.cache
def _watch_forks() -> None:
    """Register the hooks once. Python cannot remove them, so they do nothing unless a handler is installed."""
    if hasattr(os, "register_at_fork"):
        os.register_at_fork(before=_block_signals, after_in_parent=_unblock_signals, after_in_child=_reset_child)


def _block_signals() -> None:
    """Hold signals back during a fork. Python would drop one that reaches the child before ``_reset_child``."""
    _forking_thread.mask = signal.pthread_sigmask(signal.SIG_BLOCK, SIGNALS) if _installed else None


def _unblock_signals() -> None:
    mask = getattr(_forking_thread, "mask", None)
    if mask is not None:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def _reset_child() -> None:
    for stop in list(_installed):
        stop.give_back_signals()
    _unblock_signals()


def _signal_main_thread() -> None:
    signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGTERM)


CLEAN_STOP: pytest.StashKey[CleanStop] = pytest.StashKey()
