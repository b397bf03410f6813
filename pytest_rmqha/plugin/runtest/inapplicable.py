"""Deselects a scenario that turns out not to apply while it runs, such as one about publishers if there are none."""

from __future__ import annotations

from typing import NoReturn

import pytest

from pytest_rmqha.plugin.stash import RUN
from pytest_rmqha.results.model import SKIPPED, Deselected, Reason, ScenarioRecord

REASON: pytest.StashKey[Reason | str] = pytest.StashKey()


def deselect(item: pytest.Item, reason: Reason | str) -> NoReturn:
    """End the test. pytest counts it as skipped, and the run lists it like one that ``rmq_requires`` deselected."""
    item.stash[REASON] = reason
    pytest.skip(reason if isinstance(reason, str) else reason.text)


def list_as_deselected(item: pytest.Item, record: ScenarioRecord) -> bool:
    """List the test and return True if ``deselect`` ended it. A test with any other problem keeps its record."""
    is_deselected = REASON in item.stash and record.outcome == SKIPPED
    deselected_tests = item.config.stash[RUN].deselected
    deselected_tests[:] = [test for test in deselected_tests if test.nodeid != item.nodeid]
    if is_deselected:
        deselected_tests.append(Deselected.because(item.stash[REASON], item.nodeid, record.ids, record.kind))
    return is_deselected
