"""Remembers for the session whether the scenarios may mirror their queues."""

from __future__ import annotations

import pytest

from pytest_rmqha.backends.protocol import ManagedStack
from pytest_rmqha.execution.mirroring import detect_mirroring
from pytest_rmqha.model.findings.notes import CONDITION, Note
from pytest_rmqha.plugin.runtest.notes import add_run_notes
from pytest_rmqha.plugin.stash import INPUTS, SETTINGS
from pytest_rmqha.rules.catalogue import RULES_BY_ID
from pytest_rmqha.rules.definitions.mirroring import declares_mirroring
from pytest_rmqha.rules.rabbitmq.known_losses import MIRRORED_QUEUES

_MIRRORS: pytest.StashKey[bool] = pytest.StashKey()
UNDECLARED_POLICY = "a policy of the brokers that the files do not show"


def may_mirror(config: pytest.Config, stack: ManagedStack) -> bool:
    """Return whether queues may be mirrored. The brokers are asked once, and only if their series can mirror."""
    if not stack.series.has_mirrors:
        return True
    if _MIRRORS not in config.stash:
        config.stash[_MIRRORS] = detect_mirroring(stack, config.stash[SETTINGS])
        files = config.stash[INPUTS].files
        if config.stash[_MIRRORS] and files.own and not declares_mirroring(files):
            add_run_notes(config, Note(CONDITION, RULES_BY_ID[MIRRORED_QUEUES].title, (UNDECLARED_POLICY,)))
    return config.stash[_MIRRORS]
