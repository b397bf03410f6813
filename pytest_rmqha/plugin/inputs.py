"""Loads the inputs of a session, and answers questions about its agreement, also in a session that has no inputs."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from datetime import date, datetime

import pytest

from pytest_rmqha.agreement.terms import AgreementTerms, apply_deviations
from pytest_rmqha.base.waiting import grant_grace
from pytest_rmqha.model.findings.verdict import Acceptance, Verdict
from pytest_rmqha.model.objectives import USUAL_BROKERS, Objectives
from pytest_rmqha.plan.forecast import Forecast
from pytest_rmqha.plan.inputs import Inputs, can_compare_failures
from pytest_rmqha.plugin.markers import MARKS
from pytest_rmqha.plugin.stash import INPUTS, RUN, SETTINGS, TOPOLOGY, get_verbosity, is_dry_run


def load_inputs(config: pytest.Config, items: Sequence[pytest.Item], known_ids: Collection[str]) -> Inputs:
    """Read the inputs, put their agreement in force, and store them. Nothing is stored unless all of them are valid."""
    stash = config.stash
    inputs: Inputs = config.hook.pytest_rmqha_read_inputs(config=config, items=items, known_ids=known_ids)

    stash[INPUTS] = inputs
    stash[SETTINGS] = inputs.settings
    stash[TOPOLOGY] = inputs.topology
    grant_grace(inputs.agreement.grace)
    config.add_cleanup(lambda: grant_grace(0.0))

    facts = stash[RUN].facts
    facts["agreement"] = inputs.agreement.as_dict(inputs.objectives)
    forecast = Forecast(inputs)
    if not is_dry_run(config):
        facts["replacements"] = forecast.replacements
    if inputs.compares_failures and not is_dry_run(config):
        # With it, a merge needs neither the agreement nor the files. It is the same whichever tests a shard selects.
        facts["baseline"] = forecast.baseline
    if inputs.settings.config_base is not None and not is_dry_run(config):
        facts["losses"] = list(inputs.deployed.losses)
        facts["unused_confirmations"] = list(inputs.deployed.unused_confirmations)
    return inputs


def get_day(config: pytest.Config) -> date:
    return datetime.fromtimestamp(config.stash[RUN].started).date()


def get_agreement(config: pytest.Config) -> AgreementTerms:
    """Return the agreement, or an empty one if no test needs the inputs."""
    return config.stash[INPUTS].agreement if INPUTS in config.stash else AgreementTerms()


def get_objectives(config: pytest.Config) -> Objectives:
    """Return the objectives of the session. Without a topology, the usual number of brokers is assumed."""
    brokers = len(config.stash[TOPOLOGY].brokers) if TOPOLOGY in config.stash else USUAL_BROKERS
    return Objectives(get_agreement(config).objectives, config.stash[SETTINGS].is_reference, brokers)


def accept_deviation(item: pytest.Item, verdict: Verdict) -> Acceptance:
    """Return whether the agreement lists this missed service level for the test, or lists this defect."""
    return apply_deviations(get_agreement(item.config), item.stash[MARKS].ids, verdict, get_day(item.config))


def compares_failures(config: pytest.Config) -> bool:
    """Return whether the session tells known failures from new ones."""
    return can_compare_failures(config.stash[SETTINGS], get_agreement(config))


def wants_only_answer(config: pytest.Config) -> bool:
    """Return whether the session prints only what is new or repaired, as the check of a pull request needs it."""
    settings = config.stash[SETTINGS]
    is_asked = settings.fail_on_new and settings.agreement is not None
    return is_asked and get_verbosity(config) <= 0 and compares_failures(config)
