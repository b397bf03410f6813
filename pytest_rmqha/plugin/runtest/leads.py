"""Adds the broken links of a failed test to its record, and the leads that follow them."""

from __future__ import annotations

import pytest

from pytest_rmqha.backends.clients.debug_log import warn_on_error
from pytest_rmqha.plan.inputs import Inputs
from pytest_rmqha.plugin.runtest.observations import OBSERVED
from pytest_rmqha.plugin.stash import INPUTS, PREFLIGHT, RUN
from pytest_rmqha.results.links.finding import add_broken_links
from pytest_rmqha.results.links.leads import add_complaints, add_leads
from pytest_rmqha.results.links.states import Observations
from pytest_rmqha.results.model import ScenarioRecord
from pytest_rmqha.rules.leads.ranking import StackFiles

_FILES: pytest.StashKey[tuple[StackFiles, StackFiles | None]] = pytest.StashKey()
"""The run's own files, and the deployed ones."""


def add_links_and_leads(item: pytest.Item, record: ScenarioRecord) -> ScenarioRecord:
    """Return the record with its broken links. Only a user's stack gets leads."""
    observed = item.stash.get(OBSERVED, None)
    observations = Observations(observed.events, observed.name, observed.began) if observed else None
    with warn_on_error("find the broken links"):  # a hint must not cost the record of a failure
        record = add_broken_links(record, observations, item.config.stash[RUN].records)

    inputs = item.config.stash.get(INPUTS, None)
    if inputs is not None and inputs.files.own is not None:
        with warn_on_error("find the leads"):
            files, deployed = _read_files(item.config, inputs)
            record = add_complaints(record, item.config.stash.get(PREFLIGHT, []), files)
            record = add_leads(record, files, deployed)
    return record


def _read_files(config: pytest.Config, inputs: Inputs) -> tuple[StackFiles, StackFiles | None]:
    if _FILES not in config.stash:
        deployed = inputs.deployed.files
        config.stash[_FILES] = (StackFiles.of(inputs.files), StackFiles.of(deployed) if deployed else None)
    return config.stash[_FILES]
