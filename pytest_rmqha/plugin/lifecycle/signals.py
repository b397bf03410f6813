"""Decides when ``CleanStop`` has the signals: throughout a run of scenarios, and otherwise only for a stack's sake."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

import pytest

from pytest_rmqha.plugin.lifecycle.clean_stop import CLEAN_STOP

LENDER = "rmqha-signals"
_IS_KEPT: pytest.StashKey[bool] = pytest.StashKey()


def keep_signals(config: pytest.Config) -> None:
    """Handle the signals until the session ends."""
    config.stash[_IS_KEPT] = True
    config.stash[CLEAN_STOP].install()


@contextlib.contextmanager
def guard_stack(config: pytest.Config) -> Iterator[None]:
    """Let a signal end the session in good order while the block, which starts and removes the stack, lasts."""
    stop = config.stash[CLEAN_STOP]
    if _IS_KEPT in config.stash:
        yield
        return

    lender = _SignalLender(config)
    stop.install()
    config.pluginmanager.register(lender, LENDER)
    try:
        yield
    finally:
        config.pluginmanager.unregister(lender)
        stop.restore()


def defer_to_safe_points(config: pytest.Config) -> None:
    """Let a signal wait for a safe point, because the stack is about to be used."""
    stop = config.stash[CLEAN_STOP]
    if config.pluginmanager.hasplugin(LENDER):
        stop.install()
    stop.defers = True


class _SignalLender:
    """Gives the signals back after each test. The next lease takes them again, and so does the stack's removal."""

    def __init__(self, config: pytest.Config) -> None:
        self._stop = config.stash[CLEAN_STOP]

    def pytest_runtest_logfinish(self) -> None:
        self._stop.stand_by()
