"""Finds the leads of a failed test, from its symptoms and the run's files."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

import pytest

from pytest_rmqha.backends.clients.debug_log import warn_on_error
from pytest_rmqha.model.findings.leads import Lead
from pytest_rmqha.plan.inputs import Inputs
from pytest_rmqha.plugin.stash import INPUTS
from pytest_rmqha.results.model import ScenarioRecord
from pytest_rmqha.rules.leads.ranking import FailureSigns, find_leads
from pytest_rmqha.rules.leads.settings import ComparedSetting, list_reference_settings, list_settings
from pytest_rmqha.scenarios.experiment import get_declaration, get_observed


class _ComparedStacks(NamedTuple):
    own: list[ComparedSetting]
    reference: list[ComparedSetting]
    deployed: list[ComparedSetting] | None


_STACKS: pytest.StashKey[_ComparedStacks] = pytest.StashKey()


def collect_leads(item: pytest.Item, record: ScenarioRecord, symptoms: Sequence[Sequence[str]]) -> tuple[Lead, ...]:
    """Return the leads of a failed test on a user's stack. ``symptoms`` has those of each failed check and error."""
    inputs = item.config.stash.get(INPUTS, None)
    if inputs is None or inputs.files.own is None:
        return ()
    if not any(symptoms):
        symptoms = [_list_declared_symptoms(item)]
    failure = FailureSigns(symptoms, text="\n".join(problem.summary for problem in record.problems))
    with warn_on_error("find the leads"):  # a hint must not cost the record of a failure
        stacks = _read_stacks(item.config, inputs)
        return find_leads(failure, stacks.own, stacks.reference, stacks.deployed)
    return ()


def _list_declared_symptoms(item: pytest.Item) -> list[str]:
    """Return the symptoms that the test, or the experiments that it observes, are declared to diagnose."""
    function = getattr(item, "function", None)
    symptoms: set[str] = set()
    for source in (function, *(get_observed(function) or ())):
        symptoms.update(get_declaration(source).symptoms)
    return sorted(symptoms)


def _read_stacks(config: pytest.Config, inputs: Inputs) -> _ComparedStacks:
    if _STACKS not in config.stash:
        files = inputs.files
        deployed = inputs.deployed.files
        config.stash[_STACKS] = _ComparedStacks(
            own=list_settings(files.members, files.definitions),
            reference=list_reference_settings(inputs.settings.files_like),
            deployed=list_settings(deployed.members, deployed.definitions) if deployed else None,
        )
    return config.stash[_STACKS]
