"""Deselects a test that has nothing to judge, without losing what it has found out."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NoReturn

import pytest

from pytest_rmqha.plugin.runtest.inapplicable import deselect
from pytest_rmqha.plugin.runtest.notes import add_run_notes
from pytest_rmqha.testing import Note


def deselect_with_notes(item: pytest.Item, reason: str, notes: Iterable[Note]) -> NoReturn:
    """End the test. The notes go to the whole run, because a deselected test has no record to hold them."""
    add_run_notes(item.config, *notes)
    deselect(item, reason)
