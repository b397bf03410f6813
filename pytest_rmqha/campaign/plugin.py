"""Checks the schedule of ``--rmq-replay`` before a stack is started."""

from __future__ import annotations

from collections.abc import Generator, Sequence

import pytest

from pytest_rmqha.campaign.reader import read_schedule
from pytest_rmqha.campaign.schedule import CHECKS, Repertoire
from pytest_rmqha.deployment import shipped
from pytest_rmqha.plan.inputs import Inputs
from pytest_rmqha.plugin.markers import MARKS


@pytest.hookimpl(wrapper=True)
def pytest_rmqha_read_inputs(items: Sequence[pytest.Item]) -> Generator[None, Inputs, Inputs]:
    """Raise UserInputError for a mistake in the schedule. A user's own replay may make checks of any name."""
    inputs = yield
    if file := inputs.settings.replay:
        replays = [item.path.resolve() for item in items if "replay" in item.stash[MARKS].requires]
        is_shipped = replays and all(path.is_relative_to(shipped.suites_folder().resolve()) for path in replays)
        read_schedule(file, Repertoire.of(inputs.topology, with_disks=True), CHECKS if is_shipped else None)
    return inputs
