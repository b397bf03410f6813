"""Starts and stops the live status line of a session. ``status`` formats the line, and ``display`` draws it."""

from __future__ import annotations

import contextlib
import os
import sys
from collections.abc import Callable, Sequence

import pytest

from pytest_rmqha.base.timeline import Timeline
from pytest_rmqha.plan.plan import Plan
from pytest_rmqha.plugin.output.causes import CausePrinter
from pytest_rmqha.plugin.output.display import Display, StatusSender, WorkersDisplay, is_terminal
from pytest_rmqha.plugin.output.status import MessageRates, PlannedTest, Status, WorkerProgress, WorkersStatus
from pytest_rmqha.plugin.stash import get_verbosity, is_command_output

QUIET = -1  # the verbosity of -q
OUTPUT: pytest.StashKey[int] = pytest.StashKey()
"""A file descriptor of the real standard output, which pytest does not capture."""
LIVE: pytest.StashKey[Display] = pytest.StashKey()


def prepare(config: pytest.Config) -> None:
    """Duplicate the terminal's file descriptor. This must be called while output is not captured."""
    with contextlib.suppress(OSError, ValueError, AttributeError):
        config.stash[OUTPUT] = os.dup(sys.stdout.fileno())


def begin(config: pytest.Config, plan: Plan) -> None:
    """Start the display, unless there is no terminal reporter or -qq is given."""
    if plan.tests:
        _start_if_wanted(config, Display, _build_status(plan))


def begin_for_workers(config: pytest.Config, read: Callable[[], Sequence[WorkerProgress]]) -> None:
    """Start the display of a parallel run. ``read`` returns the progress of each busy worker."""
    _start_if_wanted(config, WorkersDisplay, WorkersStatus(read))


def relay(config: pytest.Config, plan: Plan, send: Callable[[str, float], None]) -> None:
    """Pass a worker's status line and its remaining seconds to ``send``, instead of displaying them."""
    if plan.tests:
        _start(config, StatusSender(_build_status(plan), send))


def _start_if_wanted(config: pytest.Config, display_type: type[Display], status: Status) -> None:
    can_write = config.pluginmanager.hasplugin("terminalreporter") and OUTPUT in config.stash
    if can_write and get_verbosity(config) >= QUIET:
        fd = config.stash[OUTPUT]
        terminal = is_terminal(fd, config, os.environ)
        _start(config, display_type(status, fd, terminal=terminal, whole_lines=is_command_output(config)))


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


def _build_status(plan: Plan) -> Status:
    planned = {}
    for experiment, duration in plan.durations.items():
        for test in experiment.tests:
            planned[test] = PlannedTest(
                nodeid=test.nodeid,
                label=" ".join(test.marks.ids),
                experiment=experiment.nodeids[0],
                seconds=duration.seconds,
            )
    return Status([planned[test] for test in plan.tests], plan.start_up.seconds)
