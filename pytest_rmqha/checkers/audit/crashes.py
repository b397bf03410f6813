"""Finds in a broker's log the error with which it crashed."""

from __future__ import annotations

from pytest_rmqha.checkers.audit.exit_reasons import read_exit_reason
from pytest_rmqha.checkers.audit.logs import ENDED


def find_crash_reason(log: str) -> str:
    """Return the broker's own error before its last unrequested exit, or "" if it gave none, as after a SIGKILL."""
    *ended_lives, _ = ENDED.split(log)
    return read_exit_reason(ended_lives[-1].splitlines()) if ended_lives else ""
