"""What applies to every scenario here, and the released short names of the fixtures for those that users have added."""

from collections.abc import Callable
from typing import Any

import pytest
from experiments.baseline.idle_connections import IDLE_FOR, RUNNING_CLIENTS

from pytest_rmqha.plugin.markers import MARKS
from pytest_rmqha.plugin.stash import CHOSEN, FINAL_RESTARTS, SETTINGS
from pytest_rmqha.scenarios.catalogue import SHIPPED
from pytest_rmqha.testing import Budgets, Diagnoser, Series, Stage


def pytest_itemcollected(item: pytest.Item) -> None:
    """Turn on the safety checks and the ordinary clients for any test with a shipped id, even a user's own."""
    ids = [name for mark in item.iter_markers("rmq_scenario") for name in mark.args]
    if any(scenario.id in ids for scenario in SHIPPED):
        item.add_marker(pytest.mark.rmq_safety_checks)
        item.add_marker(pytest.mark.rmq_ordinary_clients)


@pytest.fixture(autouse=True)
def _spare_idle_clients(request: pytest.FixtureRequest) -> None:
    """Keep G1 from waiting for its full time at the end, after a restart of the cluster or a rebuild of the stack."""
    stash = request.config.stash
    if RUNNING_CLIENTS not in stash or MARKS not in request.node.stash:
        return
    if any("G1" in item.stash[MARKS].ids for item in stash[CHOSEN]):
        stash[RUNNING_CLIENTS].protect_evidence(
            IDLE_FOR,
            is_last_chance=request.node in stash[FINAL_RESTARTS],
            is_in_chapter_order=not stash[SETTINGS].own_files,
        )


@pytest.fixture
def stage(rmq_stage: Stage) -> Stage:
    return rmq_stage


@pytest.fixture
def budget(rmq_budget: Budgets) -> Budgets:
    return rmq_budget


@pytest.fixture
def observe(rmq_observe: Callable[..., Any]) -> Callable[..., Any]:
    return rmq_observe


@pytest.fixture
def blamed(rmq_diagnose: Diagnoser) -> Diagnoser:
    return rmq_diagnose


@pytest.fixture
def line(rmq_series: Series) -> Series:
    return rmq_series


@pytest.fixture
def note(rmq_note: Callable[..., None]) -> Callable[..., None]:
    return rmq_note
