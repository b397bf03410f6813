"""The session's agreement, which is read before the stack starts and consulted when a check fails."""

from __future__ import annotations

from contextlib import AbstractContextManager
from datetime import date, datetime

import pytest

from pytest_rmqha.agreement.terms import AgreementTerms, apply_deviations
from pytest_rmqha.base.waiting import grant_grace
from pytest_rmqha.checkers.verdict import HOOKS, install_hook
from pytest_rmqha.model.objectives import Objectives
from pytest_rmqha.model.topology import Topology
from pytest_rmqha.plugin.markers import MARKS
from pytest_rmqha.plugin.stash import AGREEMENT, RUN, SETTINGS, TOPOLOGY, get_verbosity
from pytest_rmqha.settings.settings import Settings


def apply_agreement(config: pytest.Config, terms: AgreementTerms, settings: Settings, topology: Topology) -> None:
    """Put the agreement in force for the session, and record its effective values in the manifest."""
    config.stash[AGREEMENT] = terms
    grant_grace(terms.grace)
    config.add_cleanup(lambda: grant_grace(0.0))

    objectives = Objectives(terms.objectives, settings.is_reference, len(topology.brokers))
    config.stash[RUN].facts["agreement"] = terms.as_dict(objectives)


def get_objectives(config: pytest.Config) -> Objectives:
    """Return the objectives of the session. Without scenarios it has no topology, and three brokers are assumed."""
    agreed = config.stash.get(AGREEMENT, AgreementTerms()).objectives
    brokers = len(config.stash[TOPOLOGY].brokers) if TOPOLOGY in config.stash else 3
    return Objectives(agreed, config.stash[SETTINGS].is_reference, brokers)


def get_day(config: pytest.Config) -> date:
    """Return the day on which the run started, which decides whether an entry has expired."""
    return datetime.fromtimestamp(config.stash[RUN].started).date()


def accept_deviations(item: pytest.Item) -> AbstractContextManager[None]:
    """Accept the missed service levels that the agreement lists for this test, and the defects that it lists."""
    agreement = item.config.stash.get(AGREEMENT, AgreementTerms())
    day = get_day(item.config)
    return install_hook(HOOKS.accept, lambda verdict: apply_deviations(agreement, item.stash[MARKS].ids, verdict, day))


def runs_profile_on_copy(config: pytest.Config) -> bool:
    settings = config.stash[SETTINGS]
    return not (settings.servers or settings.campaign or settings.replay or settings.upgrade_to)


def compares_failures(config: pytest.Config) -> bool:
    """Return whether the session tells known failures from new ones. Only a profile on a copy can."""
    if not runs_profile_on_copy(config):
        return False
    terms = config.stash.get(AGREEMENT, AgreementTerms())
    return config.stash[SETTINGS].fail_on_new or bool(terms.known_failures or terms.made_for)


def wants_only_answer(config: pytest.Config) -> bool:
    """Return whether the session prints only what is new or repaired, as the check of a pull request needs it."""
    settings = config.stash[SETTINGS]
    is_asked = settings.fail_on_new and settings.agreement is not None
    return is_asked and get_verbosity(config) <= 0 and compares_failures(config)
