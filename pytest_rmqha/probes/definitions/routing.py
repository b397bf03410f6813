"""Tries all the ways in which the user's definitions route a message: bindings, alternate exchanges and shovels."""

from __future__ import annotations

from pytest_rmqha.model.findings.notes import Note
from pytest_rmqha.model.findings.verdict import Verdict
from pytest_rmqha.probes.definitions.alternate_exchanges import check_alternates
from pytest_rmqha.probes.definitions.routes import (
    check_exchange_types,
    check_routes,
    count_routes,
    find_missing_types,
    publish_on_routes,
)
from pytest_rmqha.probes.definitions.shovels import follow_shovels
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.scenarios.user_queues.declared_queues import read_inventory, user_queues


def try_routing(stage: Stage) -> tuple[list[Verdict], list[Note]]:
    """Publish through each shovel and on each route. Return the verdicts, and notes on what was tried."""
    with user_queues(stage) as declared:
        inventory = read_inventory(stage, declared.queues)
        shovels = follow_shovels(stage, inventory)
        results, notes = publish_on_routes(stage, inventory)
    missing_types = find_missing_types(stage.cluster.nodes, inventory)

    routes = check_routes(results, count_routes(inventory))
    types = check_exchange_types(missing_types, stage.stack)
    alternates = check_alternates(inventory, stage.stack.configuration)
    verdicts = [types, routes, *alternates, *shovels.verdicts, *shovels.defects]
    return verdicts, [*notes, *shovels.notes]
