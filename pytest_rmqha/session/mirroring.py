"""Remembers for the session whether the scenarios may mirror their queues."""

from __future__ import annotations

import pytest

from pytest_rmqha.backends.protocol import ManagedStack
from pytest_rmqha.execution.mirroring import detect_mirroring
from pytest_rmqha.session.stash import SETTINGS

_MIRRORS: pytest.StashKey[bool] = pytest.StashKey()


def may_mirror(config: pytest.Config, stack: ManagedStack) -> bool:
    """Return whether queues may be mirrored. The brokers are asked once, and only if their series can mirror."""
    if not stack.series.has_mirrors:
        return True
    if _MIRRORS not in config.stash:
        config.stash[_MIRRORS] = detect_mirroring(stack, config.stash[SETTINGS])
    return config.stash[_MIRRORS]
