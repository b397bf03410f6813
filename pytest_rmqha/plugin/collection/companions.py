"""Decides which of the selected experiments share a fault (see ``scenarios.sharing``)."""

from __future__ import annotations

from collections.abc import Sequence

import pytest

from pytest_rmqha.backends.choice import is_disposable
from pytest_rmqha.plugin.collection.code_inspection import find_experiments, get_test_function
from pytest_rmqha.plugin.markers import MARKS
from pytest_rmqha.plugin.stash import AGREEMENT, SETTINGS
from pytest_rmqha.scenarios.experiment import get_declaration


def find_companion_test(lead: pytest.Item, function: object, items: Sequence[pytest.Item]) -> pytest.Item | None:
    """Return the first of the items that observes the companion of ``function``, if it may share the lead's fault."""
    companion = get_declaration(function).companion
    if companion is None or not _may_share_faults(lead.config):
        return None
    for item in items:
        marks = item.stash[MARKS]
        if marks.variant == lead.stash[MARKS].variant and companion.experiment in find_experiments(item):
            return None if marks.fresh_cluster else item
    return None


def list_companion_tests(items: Sequence[pytest.Item]) -> list[pytest.Item]:
    """Return the first test of each experiment that may share the fault of another among the items."""
    companion_tests = []
    for item in items:
        for function in (get_test_function(item), *find_experiments(item)):
            companion_test = find_companion_test(item, function, items)
            if companion_test is not None:
                companion_tests.append(companion_test)
    return companion_tests


def _may_share_faults(config: pytest.Config) -> bool:
    """Return whether this is the gate on a copy, without a stated load.

    The longer profiles can afford every fault. Servers get exactly the faults and the load that their owner has
    confirmed, and a stated load is not added to.
    """
    settings = config.stash[SETTINGS]
    return settings.profile == "gate" and is_disposable(settings) and config.stash[AGREEMENT].load is None


def move_behind_leads(items: Sequence[pytest.Item]) -> list[pytest.Item]:
    """Move each companion's first test behind the last of its lead, so that its result is reported without delay."""
    ordered = list(items)
    for item in items:
        for function in (get_test_function(item), *find_experiments(item)):
            companion_test = find_companion_test(item, function, items)
            if companion_test is not None and companion_test is not item:
                ordered.remove(companion_test)
                ordered.insert(ordered.index(item) + 1, companion_test)
    return ordered
