"""``--rmq-replay``: validates the schedule before the stack starts."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

import pytest

from pytest_rmqha.campaign.reader import read_schedule
from pytest_rmqha.campaign.schedule import CHECKS, Repertoire
from pytest_rmqha.config.source import shipped
from pytest_rmqha.session.markers import MARKS
from pytest_rmqha.topology import Topology


def validate_schedule(file: Path, topology: Topology, items: Sequence[pytest.Item]) -> None:
    """Raise UserInputError for a mistake in the schedule. A user's own replay may make checks of any name."""
    replays = [item.path.resolve() for item in items if "replay" in item.stash[MARKS].requires]
    is_shipped = replays and all(path.is_relative_to(shipped.suites_folder().resolve()) for path in replays)
    read_schedule(file, Repertoire.of(topology), CHECKS if is_shipped else None)
