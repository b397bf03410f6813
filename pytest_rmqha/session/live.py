"""The live status of one session: what is shown (``status``), where (``display``), and what tells it.

``follow`` gives it the stack's timeline; ``rates_from`` a callable that it asks for the load's rates.
"""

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
from pytest_rmqha.session.experiments import plays_of
from pytest_rmqha.session.markers import MARKS
from pytest_rmqha.session.status import Status, Step
from pytest_rmqha.timeline import Timeline

EVERY = 0.5
HEARTBEAT = 30.0
ROOM = "\x1bD\x1b[A"  # scroll by one if need be, and be where we were
DRAW = ROOM + "\x1b7\r\n{}\x1b[K\x1b8"  # below the reporter's line, the cursor back on it
WIPE = "\x1b[J"

OUTPUT: pytest.StashKey[int] = pytest.StashKey()
LIVE: pytest.StashKey[Display] = pytest.StashKey()


def prepare(config: pytest.Config) -> None:
    """While nothing is captured: keep a way to what the terminal reporter writes to."""
    fd = duplicate_of_output()
    if fd is not None:
        config.stash[OUTPUT] = fd


def begin(config: pytest.Config, items: Sequence[pytest.Item], estimates: Estimates) -> None:
    """Show these scenarios from now on; nothing is shown without a terminal reporter, or with -qq."""
    silent = not config.pluginmanager.hasplugin("terminalreporter") or config.get_verbosity() < -1
    if silent or OUTPUT not in config.stash or not items:
        return
    fd = config.stash[OUTPUT]
    status = Status(steps_of(items, estimates), estimates.bring_up().seconds)
    config.stash[LIVE] = Display(status, fd, terminal=is_terminal(fd, config, os.environ))
    config.pluginmanager.register(config.stash[LIVE], "rmqha-display")
    config.stash[LIVE].start()


def follow(config: pytest.Config, timeline: Timeline) -> None:
    """The phases that are shown are this timeline's."""
    if LIVE in config.stash:
        timeline.subscribe(config.stash[LIVE].status.heard)


def rates_from(config: pytest.Config, rates: Callable[[], str]) -> None:
    """``rates`` is asked in the display's own thread, up to twice a second, so it may not wait: see ``LoadRates``."""
    if LIVE in config.stash:
        config.stash[LIVE].status.rates = rates


def end(config: pytest.Config) -> None:
    if LIVE in config.stash:
        config.stash[LIVE].stop()
        del config.stash[LIVE]
    if OUTPUT in config.stash:
        os.close(config.stash[OUTPUT])
        del config.stash[OUTPUT]


def steps_of(items: Sequence[pytest.Item], estimates: Estimates) -> list[Step]:
    """In the order in which they run."""
    costs = {
        nodeid: (play.nodeids[0], estimates.of(play.nodeids, play.estimate).seconds)
        for play in plays_of(items)
        for nodeid in play.nodeids
    }
    return [Step(item.nodeid, " ".join(item.stash[MARKS].ids), *costs[item.nodeid]) for item in items]


def duplicate_of_output() -> int | None:
    """A descriptor of what the terminal reporter writes to; to be asked while nothing is captured. None: it has none."""
    try:
        return os.dup(sys.stdout.fileno())
    except (OSError, ValueError, AttributeError):
        return None


def is_terminal(fd: int, config: pytest.Config, environment: Mapping[str, str]) -> bool:
    """Whether one line may be drawn over and over: not where tests or log lines write to the terminal themselves."""
    shared = config.getoption("capture", "fd") == "no" or config.getoption("log_cli_level", None) or _log_cli(config)
    plain = environment.get("TERM", "dumb") in ("", "dumb") or environment.get("CI", "") not in ("", "0", "false")
    return os.isatty(fd) and not shared and not plain


def _log_cli(config: pytest.Config) -> bool:
    try:
        return bool(config.getini("log_cli"))
    except (KeyError, ValueError):
        return False


class Display:
    """A plugin of one session: ``status`` is shown while a test of it runs. ``fd`` stays the caller's."""

    def __init__(self, status: Status, fd: int, *, terminal: bool, every: float | None = None) -> None:
        self.status = status
        self._fd = fd
        self._terminal = terminal
        self._every = every or (EVERY if terminal else HEARTBEAT)
        self._lock = threading.Lock()
        self._open = 0
        self._drawn = False
        self._fresh = False
        self._over = threading.Event()
        self._thread = threading.Thread(target=self._run, name="rmqha-display", daemon=True)

    def start(self) -> None:
        self._thread.start()

    def stop(self) -> None:
        self._over.set()
        if self._thread.is_alive():
            self._thread.join(timeout=2)
        with self._lock:
            self._fd = -1

    def _run(self) -> None:
        due = now() + self._every
        while not self._over.wait(min(self._every, EVERY)):
            if now() >= due and self._show():
                due = now() + self._every

    def _show(self) -> bool:
        """False when this is no moment to show anything."""
        line = clean(self.status.line(self._columns() - 1 if self._terminal else None))
        with self._lock:
            if self._open <= 0 or self._fd < 0:
                return False
            self._write(DRAW.format(self._cut(line)) if self._terminal else self._beat(line))
            self._drawn = self._terminal
        return True

    def _beat(self, line: str) -> str:
        """On a line of its own: the reporter's has begun and not ended, unless the last thing there is ours."""
        begin, self._fresh = "" if self._fresh else "\n", True
        return f"{begin}rmqha {datetime.now(UTC):%H:%M:%S}Z {line}\n"

    def _columns(self) -> int:
        try:
            return os.get_terminal_size(self._fd).columns or 80
        except OSError:
            return 80

    def _cut(self, line: str) -> str:
        columns = self._columns()
        return line if len(line) < columns else line[: max(columns - 2, 1)] + "…"

    def _write(self, text: str) -> None:
        with contextlib.suppress(OSError):
            os.write(self._fd, text.encode(errors="replace"))

    @contextlib.contextmanager
    def showing(self, on: bool = True) -> Iterator[None]:
        """In the block the screen is ours; afterwards nothing of ours is left below the reporter's line."""
        with self._lock:
            self._open += on
            self._fresh = False
        try:
            yield
        finally:
            with self._lock:
                self._open -= on
                self._wipe()

    def _wipe(self) -> None:
        if self._drawn and self._fd >= 0:
            self._write(WIPE)
        self._drawn = False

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

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_call(self) -> Generator[None, object, object]:
        with self.showing():
            return (yield)

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_teardown(self) -> Generator[None, object, object]:
        with self.showing():
            return (yield)

    def pytest_enter_pdb(self) -> None:
        """The screen belongs to whoever debugs."""
        with self._lock:
            self._open -= 1000
            self._wipe()

    def pytest_leave_pdb(self) -> None:
        with self._lock:
            self._open += 1000
