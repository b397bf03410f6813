"""Displays the live status line: redrawn in place on a terminal, and printed periodically elsewhere."""

from __future__ import annotations

import contextlib
import os
import sys
import threading
from collections.abc import Callable, Generator, Iterator, Mapping, Sequence
from datetime import UTC, datetime

import pytest

from pytest_rmqha.clock import now
from pytest_rmqha.masking.known import clean
from pytest_rmqha.runs.estimates import Estimates
from pytest_rmqha.session.experiments import group_by_experiment
from pytest_rmqha.session.markers import MARKS
from pytest_rmqha.session.output.causes import CausePrinter
from pytest_rmqha.session.output.status import MessageRates, PlannedTest, Status, WorkerProgress, WorkersStatus
from pytest_rmqha.timeline import Timeline

REDRAW_INTERVAL = 0.5
HEARTBEAT = 30.0  # seconds between two lines if the output is not a terminal
RELAY_INTERVAL = 1.0
DEFAULT_COLUMNS = 80
QUIET = -1  # the verbosity of -q
NO_FD = -1

# ANSI escape sequences. The status is drawn below pytest's current line, so that pytest can continue that line.
MAKE_ROOM = "\x1bD\x1b[A"  # scroll by one line if necessary, keeping the cursor position
SAVE_CURSOR = "\x1b7"
RESTORE_CURSOR = "\x1b8"
ERASE_REST_OF_LINE = "\x1b[K"
DRAW = MAKE_ROOM + SAVE_CURSOR + "\r\n{}" + ERASE_REST_OF_LINE + RESTORE_CURSOR
WIPE = "\x1b[J"  # erase from the cursor to the end of the screen

OUTPUT: pytest.StashKey[int] = pytest.StashKey()
"""A file descriptor of the real standard output, which pytest does not capture."""
LIVE: pytest.StashKey[Display] = pytest.StashKey()


def prepare(config: pytest.Config) -> None:
    """Duplicate the terminal's file descriptor. This must be called while output is not captured."""
    with contextlib.suppress(OSError, ValueError, AttributeError):
        config.stash[OUTPUT] = os.dup(sys.stdout.fileno())


def begin(config: pytest.Config, items: Sequence[pytest.Item], estimates: Estimates) -> None:
    """Start the display, unless there is no terminal reporter or -qq is given."""
    if _is_wanted(config) and items:
        fd = config.stash[OUTPUT]
        status = Status(_plan_tests(items, estimates), estimates.bring_up().seconds)
        _start(config, Display(status, fd, terminal=is_terminal(fd, config, os.environ)))


def begin_for_workers(config: pytest.Config, read: Callable[[], Sequence[WorkerProgress]]) -> None:
    """Start the display of a parallel run. ``read`` is that of ``WorkersStatus``."""
    if _is_wanted(config):
        fd = config.stash[OUTPUT]
        _start(config, WorkersDisplay(WorkersStatus(read), fd, terminal=is_terminal(fd, config, os.environ)))


def relay(
    config: pytest.Config, items: Sequence[pytest.Item], estimates: Estimates, send: Callable[[str, float], None]
) -> None:
    """Pass a worker's status line and its remaining seconds to ``send``, instead of displaying them."""
    if items:
        status = Status(_plan_tests(items, estimates), estimates.bring_up().seconds)
        _start(config, StatusSender(status, send))


def _is_wanted(config: pytest.Config) -> bool:
    can_write = config.pluginmanager.hasplugin("terminalreporter") and OUTPUT in config.stash
    return can_write and config.get_verbosity() >= QUIET


def _start(config: pytest.Config, display: Display) -> None:
    config.stash[LIVE] = display
    config.pluginmanager.register(display, "rmqha-display")
    if not isinstance(display, StatusSender):
        config.pluginmanager.register(CausePrinter(config, display.hidden), "rmqha-causes")
    display.start()


def hidden(config: pytest.Config) -> contextlib.AbstractContextManager[None]:
    """Keep the status line off the terminal during the block."""
    return config.stash[LIVE].hidden() if LIVE in config.stash else contextlib.nullcontext()


def follow(config: pytest.Config, timeline: Timeline, rates: Callable[[], MessageRates | None]) -> None:
    """Show the phases of this timeline. The display thread calls ``rates`` twice a second, so it must not block."""
    if LIVE in config.stash:
        timeline.subscribe(config.stash[LIVE].status.on_event)
        config.stash[LIVE].status.rates = rates


def end(config: pytest.Config) -> None:
    if LIVE in config.stash:
        config.stash[LIVE].stop()
        del config.stash[LIVE]
    if OUTPUT in config.stash:
        os.close(config.stash[OUTPUT])
        del config.stash[OUTPUT]


def _plan_tests(items: Sequence[pytest.Item], estimates: Estimates) -> list[PlannedTest]:
    planned = {}
    for experiment in group_by_experiment(items):
        seconds = estimates.of(experiment.nodeids, experiment.estimate).seconds
        for item in experiment.items:
            label = " ".join(item.stash[MARKS].ids)
            planned[item] = PlannedTest(
                nodeid=item.nodeid, label=label, experiment=experiment.nodeids[0], seconds=seconds
            )
    return [planned[item] for item in items]


def is_terminal(fd: int, config: pytest.Config, environment: Mapping[str, str]) -> bool:
    """Return whether the line can be redrawn in place, which it cannot if tests or logging write to the terminal."""
    if config.getoption("capture", "fd") == "no":
        return False
    if config.getoption("log_cli_level", None) or _is_log_cli_enabled(config):
        return False
    is_dumb = environment.get("TERM", "dumb") in ("", "dumb")
    is_ci = environment.get("CI", "") not in ("", "0", "false")
    return os.isatty(fd) and not is_dumb and not is_ci


def _is_log_cli_enabled(config: pytest.Config) -> bool:
    try:
        return bool(config.getini("log_cli"))
    except (KeyError, ValueError):
        return False


class Display:
    """A plugin that shows ``status`` while a test runs. The caller keeps ownership of ``fd``."""

    def __init__(self, status: Status, fd: int, *, terminal: bool, every: float | None = None) -> None:
        self.status = status
        self._fd = fd
        self._is_terminal = terminal
        self._interval = every or (REDRAW_INTERVAL if terminal else HEARTBEAT)
        self._lock = threading.Lock()
        self._showing = 0  # the number of blocks that allow drawing
        self._hiding = 0  # the number of blocks that forbid it, which take precedence
        self._is_drawn = False
        self._at_line_start = False
        self._stopped = threading.Event()
        self._thread = threading.Thread(target=self._run, name="rmqha-display", daemon=True)

    def start(self) -> None:
        self._thread.start()

    def stop(self) -> None:
        self._stopped.set()
        if self._thread.is_alive():
            self._thread.join(timeout=2)
        with self._lock:
            self._wipe()
            self._fd = NO_FD

    def _run(self) -> None:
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
            may_draw = self._showing > 0 and self._hiding <= 0
            if not may_draw or self._fd == NO_FD:
                return False
            if self._is_terminal:
                self._write(DRAW.format(self._cut(line)))
                self._is_drawn = True
            else:
                self._write_heartbeat(line)
        return True

    def _write_heartbeat(self, line: str) -> None:
        """Print the status as a log line. It starts with a newline if the reporter's current line is unfinished."""
        begin = "" if self._at_line_start else "\n"
        self._at_line_start = True
        self._write(f"{begin}rmqha {datetime.now(UTC):%H:%M:%S}Z {line}\n")

    def _count_columns(self) -> int:
        try:
            return os.get_terminal_size(self._fd).columns or DEFAULT_COLUMNS
        except OSError:
            return DEFAULT_COLUMNS

    def _cut(self, line: str) -> str:
        columns = self._count_columns()
        if len(line) < columns:
            return line
        kept = max(columns - 2, 1)  # one column for the ellipsis, and a free one so that the line does not wrap
        return line[:kept] + "…"

    def _write(self, text: str) -> None:
        with contextlib.suppress(OSError):
            os.write(self._fd, text.encode(errors="replace"))

    @contextlib.contextmanager
    def showing(self) -> Iterator[None]:
        """Allow drawing during the block, and erase the status line afterwards."""
        with self._lock:
            self._showing += 1
            self._at_line_start = False
        try:
            yield
        finally:
            with self._lock:
                self._showing -= 1
                self._wipe()

    @contextlib.contextmanager
    def hidden(self) -> Iterator[None]:
        """Erase the status line, and prevent drawing during the block."""
        with self._lock:
            self._hiding += 1
            self._wipe()
        try:
            yield
        finally:
            with self._lock:
                self._hiding -= 1
                self._at_line_start = False

    def _wipe(self) -> None:
        if self._is_drawn and self._fd != NO_FD:
            self._write(WIPE)
        self._is_drawn = False

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> Generator[None, object, object]:
        self.status.begin(item.nodeid)
        try:
            return (yield)
        finally:
            self.status.end(item.nodeid)

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_setup(self) -> Generator[None, object, object]:
        with self.showing():
            return (yield)

    pytest_runtest_call = pytest_runtest_teardown = pytest_runtest_setup

    def pytest_enter_pdb(self) -> None:
        """Stop drawing while the debugger uses the terminal."""
        with self._lock:
            self._hiding += 1
            self._wipe()

    def pytest_leave_pdb(self) -> None:
        with self._lock:
            self._hiding -= 1


class WorkersDisplay(Display):
    """The display of a controller, which runs no test. It is shown except while a result is printed."""

    def start(self) -> None:
        self._showing += 1
        super().start()

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_logstart(self) -> Generator[None, None, None]:
        with self.hidden():
            return (yield)

    pytest_runtest_logreport = pytest_runtest_logfinish = pytest_runtest_logstart


class StatusSender(Display):
    """Sends a worker's status to the controller."""

    def __init__(self, status: Status, send: Callable[[str, float], None]) -> None:
        super().__init__(status, NO_FD, terminal=False, every=RELAY_INTERVAL)
        self._send = send

    def _show(self) -> bool:
        self._send(clean(self.status.line(with_left=False)), self.status.left())
        return True
