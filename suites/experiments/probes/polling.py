"""Waits whose timeout is an observation for the scenario to judge, not an error. Options go to ``await_match``."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, TypeVar

from pytest_rmqha.errors import BudgetSpent
from pytest_rmqha.waiting import await_match

T = TypeVar("T")


def poll_until(ask: Callable[[], T], matches: Callable[[T], bool], **options: Any) -> T:
    """Return the first answer that matches. On a timeout, ask once more and return that answer."""
    try:
        return await_match(ask, matches, **options)
    except BudgetSpent:
        return ask()


def matches_in_time(ask: Callable[[], T], matches: Callable[[T], bool], **options: Any) -> bool:
    """Return whether an answer matched before the timeout."""
    try:
        await_match(ask, matches, **options)
    except BudgetSpent:
        return False
    return True
