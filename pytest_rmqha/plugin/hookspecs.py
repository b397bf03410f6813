"""Hooks that a conftest.py or another plugin can implement."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

import pytest

if TYPE_CHECKING:
    from pytest_rmqha.model.topology import Topology
    from pytest_rmqha.plan.selection.capabilities import Lack
    from pytest_rmqha.results.runs.records import ScenarioRecord
    from pytest_rmqha.scenarios.catalogue import Scenario


@pytest.hookspec(firstresult=True)
def pytest_rmqha_topology(config: pytest.Config) -> Topology | None:
    """Return the topology of the stack, or None to read it from the Compose file of ``--rmq-topology``.

    Called once after collection, if there are scenarios. The first result that is not None is used.
    """


@pytest.hookspec
def pytest_rmqha_scenarios(config: pytest.Config) -> Iterable[Scenario]:  # type: ignore[empty-body]
    """Return additional scenarios, so that ``rmq_scenario`` accepts their ids.

    Use ids that are not in the catalogue, and chapters from 11 upwards. May be called several times during collection.
    """


@pytest.hookspec
def pytest_rmqha_capabilities(config: pytest.Config) -> Mapping[str, Lack]:  # type: ignore[empty-body]
    """Return additional capabilities for ``rmq_requires``, as a mapping from name to function.

    The function receives the topology and the release series ("3.13"). It returns "" if the stack has the capability,
    and otherwise the reason for deselecting the test.
    """


@pytest.hookspec
def pytest_rmqha_scenario_ended(config: pytest.Config, record: ScenarioRecord) -> None:
    """Receive the outcome and measurements of a scenario test. Called once per test, after its teardown."""


@pytest.hookspec
def pytest_rmqha_manifest(config: pytest.Config, manifest: dict[str, Any]) -> None:
    """Add JSON-serialisable entries to ``manifest``, in place. Called before the manifest is written."""
