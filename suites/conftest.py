"""What applies to every scenario here."""

from pathlib import Path

import pytest

from pytest_rmqha.probes.clients.idle_connections import IDLE_FOR, RUNNING_CLIENTS
from pytest_rmqha.testing.run import Run, has_shipped_id, is_known_to_run, rank_subject

FOLDER = Path(__file__).parent


def pytest_itemcollected(item: pytest.Item) -> None:
    """Turn on the safety checks and the ordinary clients for any test with a shipped id, even a user's own."""
    if has_shipped_id(item):
        item.add_marker(pytest.mark.rmq_safety_checks)
        item.add_marker(pytest.mark.rmq_ordinary_clients)


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Put the folders in the order of their subjects, where pytest has sorted them by name. Other tests stay."""
    positions = [position for position, item in enumerate(items) if item.path.is_relative_to(FOLDER)]
    own_items = [items[position] for position in positions]
    own_items.sort(key=lambda item: rank_subject(str(item.path)))
    for position, item in zip(positions, own_items, strict=True):
        items[position] = item


@pytest.fixture(autouse=True)
def _spare_idle_clients(request: pytest.FixtureRequest) -> None:
    """Keep G1 from waiting for its full time at the end, after a restart of the cluster or a rebuild of the stack."""
    clients = request.config.stash.get(RUNNING_CLIENTS, None)
    if clients is None or not is_known_to_run(request.node):
        return
    run = Run(request.config)
    if run.has_scenario("G1"):
        clients.protect_evidence(
            IDLE_FOR,
            is_last_chance=run.is_final_restart(request.node),
            is_in_chapter_order=not run.settings.own_files,
        )
