"""Draws the status line from a thread: redrawn in place on a terminal, and printed periodically elsewhere."""

from __future__ import annotations

import contextlib
import os
import threading
from collections.abc import Callable, Generator, Iterator, Mapping
from datetime import UTC, datetime

import pytest

from pytest_rmqha.base.clock import now
from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.plugin.output.status import Status, cut
from pytest_rmqha.plugin.stash import RUN, read_optional_ini

REDRAW_INTERVAL = 0.5
HEARTBEAT = 30.0  # seconds between two lines if the output is not a terminal
RELAY_INTERVAL = 1.0
THREAD_STOP_TIMEOUT = 2
DEFAULT_COLUMNS = 80

# ANSI escape sequences. The status is drawn below pytest's current line, so that pytest can continue that line.
MAKE_ROOM = "\x1bD\x1b[A"  # scroll by one line if necessary, keeping the cursor position
SAVE_CURSOR = "\x1b7"
RESTORE_CURSOR = "\x1b8"
ERASE_REST_OF_LINE = "\x1b[K"
DRAW = MAKE_ROOM + SAVE_CURSOR + "\r\n{}" + ERASE_REST_OF_LINE + RESTORE_CURSOR
WIPE = "\x1b[J"  # erase from the cursor to the end of the screen


def is_terminal(fd: int, config: pytest.Config, environment: Mapping[str, str]) -> bool:
    """Return whether the line can be redrawn in place, which it cannot if tests or logging write to the terminal."""
    if config.getoption("capture", "fd") == "no":
        return False
    if config.getoption("log_cli_level", None) or read_optional_ini(config, "log_cli"):
        return False
    is_dumb = environment.get("TERM", "dumb") in ("", "dumb")
    is_ci = environment.get("CI", "") not in ("", "0", "false")
    return os.isatty(fd) and not is_dumb and not is_ci


class Display:
    """A plugin that shows ``status`` while a test runs. The caller keeps ownership of ``fd``.

    ``whole_lines`` says that the other output never leaves a line unfinished, as pytest's dots do.
    """

    def __init__(
        self, status: Status, fd: int | None, *, terminal: bool, every: float | None = None, whole_lines: bool = False
    ) -> None:
        self._has_whole_lines = whole_lines
        self.status = status
        self._fd = fd  # None if there is nothing to write to, as after ``stop``
        self._is_terminal = terminal
        self._interval = every or (REDRAW_INTERVAL if terminal else HEARTBEAT)
        self._lock = threading.Lock()
        self._show_depth = 0  # the number of blocks that allow drawing
        self._hide_depth = 0  # the number of blocks that forbid it, which take precedence
        self._is_drawn = False
        self._at_line_start = False
        self._stopped = threading.Event()
        self._thread = threading.Thread(target=self._show_periodically, name="rmqha-display", daemon=True)

    def start(self) -> None:
        self._thread.start()

    def stop(self) -> None:
        self._stopped.set()
        if self._thread.is_alive():
            self._thread.join(timeout=THREAD_STOP_TIMEOUT)
        with self._lock:
            self._wipe()
            self._fd = None

    def _show_periodically(self) -> None:
        due = now() + self._interval
        while not self._stopped.wait(min(self._interval, REDRAW_INTERVAL)):
            if now() < due:
                continue
            was_shown = self._show()
            if was_shown:  # otherwise it stays due, and is tried again soon
                due = now() + self._interval

    def _show(self) -> bool:
        """Draw the status; return False if it must not be shown at the moment."""
        width = self._count_columns() - 1 if self._is_terminal else None  # a full line would wrap
        line = clean(self.status.line(width))
        with self._lock:
            may_draw = self._show_depth > 0 and self._hide_depth <= 0
            if not may_draw or self._fd is None:
                return False
            if width is not None:
                self._write(DRAW.format(cut(line, excess=len(line) - width)))
                self._is_drawn = True
            else:
                self._write_heartbeat(line)
        return True

    def _write_heartbeat(self, line: str) -> None:
        """Print the status as a log line. It starts with a newline if the reporter's current line is unfinished."""
        begin = "" if self._at_line_start or self._has_whole_lines else "\n"
        self._at_line_start = True
        self._write(f"{begin}rmqha {datetime.now(UTC):%H:%M:%S}Z {line}\n")

    def _count_columns(self) -> int:
        fd = self._fd  # read once, because ``stop`` may clear it from another thread
        if fd is None:
            return DEFAULT_COLUMNS
        try:
            return os.get_terminal_size(fd).columns or DEFAULT_COLUMNS
        except OSError:
            return DEFAULT_COLUMNS

    def _write(self, text: str) -> None:
        """Write to the output, if there is one. The caller holds the lock."""
        if self._fd is None:
            return
        with contextlib.suppress(OSError):
            os.write(self._fd, text.encode(errors="replace"))

    @contextlib.contextmanager
    def showing(self) -> Iterator[None]:
        """Allow drawing during the block, and erase the status line afterwards."""
        with self._lock:
            self._show_depth += 1
            self._at_line_start = False
        try:
            yield
        finally:
            with self._lock:
                self._show_depth -= 1
                self._wipe()

    @contextlib.contextmanager
    def hidden(self) -> Iterator[None]:
        """Erase the status line, and prevent drawing during the block."""
        self._hide()
        try:
            yield
        finally:
            self._unhide()

    def _hide(self) -> None:
        with self._lock:
            self._hide_depth += 1
            self._wipe()

    def _unhide(self) -> None:
        with self._lock:
            self._hide_depth -= 1
            self._at_line_start = False

    def _wipe(self) -> None:
        if self._is_drawn:
            self._write(WIPE)
        self._is_drawn = False

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> Generator[None, object, object]:
        self.status.begin(item.nodeid)
        try:
            return (yield)
        finally:
            is_deselected = any(test.nodeid == item.nodeid for test in item.config.stash[RUN].deselected)
            self.status.end(item.nodeid, is_deselected=is_deselected)

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_setup(self) -> Generator[None, object, object]:
        """Draw only during the phases of a test, because pytest prints its results between them."""
        with self.showing():
            return (yield)

    pytest_runtest_call = pytest_runtest_teardown = pytest_runtest_setup

    pytest_enter_pdb = _hide  # the debugger uses the terminal
    pytest_leave_pdb = _unhide


class WorkersDisplay(Display):
    """The display of a controller, which runs no test. It is shown except while a result is printed."""

    def start(self) -> None:
        self._show_depth += 1
        super().start()

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_logstart(self) -> Generator[None, None, None]:
        with self.hidden():
            return (yield)

    pytest_runtest_logreport = pytest_runtest_logfinish = pytest_runtest_logstart


class StatusSender(Display):
    """Sends a worker's status to the controller."""

    def __init__(self, status: Status, send: Callable[[str, float], None]) -> None:
        super().__init__(status, fd=None, terminal=False, every=RELAY_INTERVAL)
        self._send = send

    def _show(self) -> bool:
        self._send(clean(self.status.line(with_left=False)), self.status.left())
        return True
