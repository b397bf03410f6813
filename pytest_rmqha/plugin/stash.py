"""The pytest stash keys and the queries of a session that the parts of the plugin share."""

from __future__ import annotations

import pytest

from pytest_rmqha.agreement.terms import AgreementTerms
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.formats.findings import Finding
from pytest_rmqha.model.topology import Topology
from pytest_rmqha.plugin.markers import Marks
from pytest_rmqha.results.model import Manifest
from pytest_rmqha.results.runs.records import Deselected, Measured, Run, ScenarioRecord
from pytest_rmqha.results.verdict.assessment import Assessment
from pytest_rmqha.settings.settings import Settings

SETTINGS: pytest.StashKey[Settings] = pytest.StashKey()
TOPOLOGY: pytest.StashKey[Topology] = pytest.StashKey()
CONFIGURATION: pytest.StashKey[Configuration] = pytest.StashKey()
NEW_FILES: pytest.StashKey[Configuration] = pytest.StashKey()
"""The files of ``--rmq-new-config``, if it is given."""
ENGINE: pytest.StashKey[str] = pytest.StashKey()
"""The header line that says where the stack runs; set only if the session needs a stack."""
AGREEMENT: pytest.StashKey[AgreementTerms] = pytest.StashKey()
RUN: pytest.StashKey[Run] = pytest.StashKey()
RECORDS: pytest.StashKey[list[ScenarioRecord]] = pytest.StashKey()
DESELECTED: pytest.StashKey[list[Deselected]] = pytest.StashKey()
"""The deselected scenarios, each with its reason."""
FINDINGS: pytest.StashKey[list[Finding]] = pytest.StashKey()
"""The findings of the static checks, in a session that only plans."""
DEFECTS: pytest.StashKey[list[Finding]] = pytest.StashKey()
"""Those findings, together with the plan's predictions."""
EARLIER: pytest.StashKey[Manifest | None] = pytest.StashKey()
"""The manifest of the run to resume, or None without ``--rmq-resume``."""
ASSESSMENT: pytest.StashKey[Assessment] = pytest.StashKey()
"""The assessment of the final manifest; not set after a usage error."""
MEASURED: pytest.StashKey[Measured] = pytest.StashKey()
CHOSEN: pytest.StashKey[list[pytest.Item]] = pytest.StashKey()
"""The selected scenarios, in running order."""
FINAL_RESTARTS: pytest.StashKey[list[pytest.Item]] = pytest.StashKey()
"""Those of them that restart the cluster, and after which no client stays connected for long."""
ORDINARY: pytest.StashKey[list[pytest.Item]] = pytest.StashKey()
"""The selected tests that use the plugin without being scenarios; set only in a plan that was not refused."""
ACCEPTED: pytest.StashKey[bool] = pytest.StashKey()
"""Set once collection has ended without a usage error; only then does the session have a run."""
NOT_CHOSEN: pytest.StashKey[dict[str, Marks]] = pytest.StashKey()
"""The markers of the scenarios that -k, -m or --deselect removed, by node id."""
COMMAND_VERBOSITY: pytest.StashKey[int] = pytest.StashKey()
"""The verbosity that the user asked for; set only if an ``rmqha`` command has silenced pytest."""
IN_CHARGE: pytest.StashKey[bool] = pytest.StashKey()
"""Set in a run of scenarios. Any other session is the user's, where a problem ends only the tests that it affects."""


def is_in_charge(config: pytest.Config) -> bool:
    return IN_CHARGE in config.stash


def is_command_output(config: pytest.Config) -> bool:
    """Return whether an ``rmqha`` command prints in pytest's place."""
    return COMMAND_VERBOSITY in config.stash


def get_verbosity(config: pytest.Config) -> int:
    return config.stash.get(COMMAND_VERBOSITY, config.get_verbosity())


def list_planned_tests(config: pytest.Config) -> list[pytest.Item]:
    """Return the scenarios and the ordinary tests of a plan, in running order."""
    scenarios = config.stash.get(CHOSEN, [])
    ordinary = config.stash.get(ORDINARY, [])
    if not ordinary:
        return scenarios
    planned = {*scenarios, *ordinary}
    return [item for item in ordinary[0].session.items if item in planned]


def is_dry_run(config: pytest.Config) -> bool:
    """Return whether the session only plans, or lists tests or fixtures."""
    listing_options = ("collectonly", "showfixtures", "show_fixtures_per_test")
    return config.stash[SETTINGS].plan or any(config.getoption(name, False) for name in listing_options)


def read_optional_ini(config: pytest.Config, name: str) -> object:
    """Return an ini value of another plugin, or None if that plugin is not loaded."""
    try:
        return config.getini(name)
    except (KeyError, ValueError):
        return None
