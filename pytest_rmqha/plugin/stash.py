"""The pytest stash keys and the queries of a session that the parts of the plugin share."""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path

import pytest

from pytest_rmqha.model.findings.finding import Finding
from pytest_rmqha.model.topology import Topology
from pytest_rmqha.plan.forecast import Forecast
from pytest_rmqha.plan.inputs import Inputs
from pytest_rmqha.plan.plan import Plan
from pytest_rmqha.plan.selection.tests import CollectedTest, Marks
from pytest_rmqha.results.runs.records import Measured, Run
from pytest_rmqha.results.verdict.assessment import Assessment
from pytest_rmqha.settings.settings import Settings

SETTINGS: pytest.StashKey[Settings] = pytest.StashKey()
TOPOLOGY: pytest.StashKey[Topology] = pytest.StashKey()
"""Set with the inputs, or earlier for a plain test that needs only the topology."""
INPUTS: pytest.StashKey[Inputs] = pytest.StashKey()
"""Set once they have been read, which happens only if a test needs them."""
PLAN: pytest.StashKey[Plan] = pytest.StashKey()
"""Set at the end of collection, unless the scenarios were refused or the plugin is activated later."""
ENGINE: pytest.StashKey[str] = pytest.StashKey()
"""The header line that says where the stack runs; set only if the session needs a stack."""
RUN: pytest.StashKey[Run] = pytest.StashKey()
PREFLIGHT: pytest.StashKey[Sequence[Finding]] = pytest.StashKey()
"""The warnings about the files; set once the programs have accepted them."""
ASSESSMENT: pytest.StashKey[Assessment] = pytest.StashKey()
"""The assessment of the final manifest; not set after a usage error."""
MEASURED: pytest.StashKey[Measured] = pytest.StashKey()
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


def list_scenario_tests(config: pytest.Config) -> tuple[CollectedTest, ...]:
    """Return the selected scenarios, in running order."""
    return config.stash[PLAN].scenario_tests if PLAN in config.stash else ()


def get_forecast(config: pytest.Config) -> Forecast | None:
    """Return what the files show, if the session only plans or lists tests that need a stack."""
    return config.stash[PLAN].forecast if PLAN in config.stash and is_dry_run(config) else None


def is_dry_run(config: pytest.Config) -> bool:
    """Return whether the session only plans, or lists tests or fixtures."""
    listing_options = ("collectonly", "showfixtures", "show_fixtures_per_test")
    return config.stash[SETTINGS].plan or any(config.getoption(name, False) for name in listing_options)


def find_junit_report(config: pytest.Config) -> Path | None:
    """Return the file that pytest writes for ``--junitxml``."""
    junit = config.getoption("xmlpath", None)
    return config.invocation_params.dir / Path(os.path.expandvars(junit)).expanduser() if junit else None


def read_optional_ini(config: pytest.Config, name: str) -> object:
    """Return an ini value of another plugin, or None if that plugin is not loaded."""
    try:
        return config.getini(name)
    except (KeyError, ValueError):
        return None
