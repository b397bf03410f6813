"""Repeats an experiment once if the harness failed before its first fault, and notes that in the reports.

A shared experiment is a function, which is called again. A test with a lease of its own is run again with new
fixtures, within the phase in which it failed, so that pytest and its other plugins see one result.

``testing.run`` may import this plugin before pytest loads it. This word prevents a warning: PYTEST_DONT_REWRITE
"""

from __future__ import annotations

import random
from collections.abc import Generator
from typing import Any

import pytest

from pytest_rmqha.backends.choice import is_disposable
from pytest_rmqha.base.timeline import EventKind
from pytest_rmqha.errors import HarnessError
from pytest_rmqha.execution.experiments.repetition import is_harness_failure, is_undisturbed
from pytest_rmqha.plugin import pytest_internals
from pytest_rmqha.plugin.lifecycle.stack_fixture import STACK
from pytest_rmqha.plugin.markers import MARKS, is_scenario
from pytest_rmqha.plugin.runtest.judgement import (
    CALL_ENDS_LEASE,
    LATEST_STAGE,
    LEASE,
    OBSERVED_SAFETY,
    STAGE,
    WANTS_LEASE,
)
from pytest_rmqha.plugin.runtest.notes import add_notes, describe_repetition
from pytest_rmqha.plugin.runtest.observations import OBSERVED, ORDINARY_VERDICTS
from pytest_rmqha.plugin.runtest.recorder import PHASES, Phases
from pytest_rmqha.plugin.stash import MEASURED, SETTINGS
from pytest_rmqha.scenarios.catalogue import Trait

_IS_REPEATED: pytest.StashKey[bool] = pytest.StashKey()
CHANGING_THE_STACK = frozenset({"rollout", "upgrade"})
"""A test with one of these requirements changes the stack without a fault."""


def allows_repetition(item: pytest.Item) -> bool:
    """Return whether a second attempt would meet the stack that the first one was meant for. Servers never get one."""
    config = item.config
    settings = config.stash[SETTINGS]
    if not is_disposable(settings) or STACK not in config.stash:
        return False
    if CHANGING_THE_STACK.intersection(item.stash[MARKS].requires):
        return False
    # A rebuilt cluster has not been through the upgrade.
    return not (settings.upgrade_first and config.stash[STACK].needs_rebuild)


@pytest.hookimpl(wrapper=True, trylast=True)
def pytest_runtest_setup(item: pytest.Item) -> Generator[None, object, object]:
    try:
        return (yield)
    except HarnessError as error:
        if not _restart(item, error):
            raise
    return []


@pytest.hookimpl(wrapper=True, trylast=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None, object, object]:
    try:
        return (yield)
    except HarnessError as error:
        if not _restart(item, error):
            raise
    item.runtest()
    return []


def _restart(item: pytest.Item, error: HarnessError) -> bool:
    """Replace the fixtures of a test that may be repeated, and return whether it may."""
    if not isinstance(item, pytest.Function) or not _may_repeat(item, error):
        return False

    pytest_internals.tear_down_fixtures(item)
    if not _may_repeat(item, error):  # the lease of a test that was never called has ended only now
        return False

    item.stash[_IS_REPEATED] = True
    add_notes(item, describe_repetition(item.name, error))
    item.config.stash[STACK].timeline.add(EventKind.NOTE, item.name, "repeated after an error of pytest-rmqha")
    _forget_attempt(item)
    random.seed(item.config.stash[SETTINGS].seed_of(item.nodeid))
    pytest_internals.set_up_fixtures_again(item)
    return True


def _may_repeat(item: pytest.Item, error: HarnessError) -> bool:
    if not is_scenario(item) or _IS_REPEATED in item.stash:
        return False
    # A test without a lease may look back on the faults of the whole run, unless it precedes them all.
    if WANTS_LEASE not in item.stash and not item.stash[MARKS].has(Trait.BEFORE_FAULTS):
        return False
    if OBSERVED_SAFETY in item.stash:  # it has also observed an experiment, whose faults are over
        return False
    verdicts = item.stash.get(PHASES, Phases()).verdicts
    stage = item.stash.get(STAGE, None)
    if stage is not None and not is_undisturbed(stage):
        return False
    return is_harness_failure(error, verdicts) and allows_repetition(item)


def _forget_attempt(item: pytest.Item) -> None:
    keys: tuple[pytest.StashKey[Any], ...] = (STAGE, LATEST_STAGE, LEASE, CALL_ENDS_LEASE, OBSERVED, MEASURED)
    for key in (*keys, ORDINARY_VERDICTS):
        if key in item.stash:
            del item.stash[key]
    item.stash[PHASES] = Phases(seconds=item.stash.get(PHASES, Phases()).seconds)
    item.user_properties[:] = [(name, value) for name, value in item.user_properties if not name.startswith("rmq.")]
