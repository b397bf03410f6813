"""The session's agreement, which is read before the stack starts and consulted when a check fails."""

from __future__ import annotations

from collections.abc import Collection
from contextlib import AbstractContextManager
from datetime import datetime

import pytest

from pytest_rmqha.base.waiting import grant_grace
from pytest_rmqha.checkers.verdict import HOOKS, install_hook
from pytest_rmqha.config.agreement.reader import read_agreement
from pytest_rmqha.config.agreement.terms import AgreementTerms, apply_deviations
from pytest_rmqha.model.objectives import Objectives
from pytest_rmqha.session.markers import MARKS
from pytest_rmqha.session.stash import AGREEMENT, RUN, SETTINGS, TOPOLOGY


def load_session_agreement(config: pytest.Config, scenarios: Collection[str]) -> None:
    """Load ``--rmq-agreement``. Raise UserInputError if the file is invalid."""
    settings = config.stash[SETTINGS]
    config.stash[AGREEMENT] = read_agreement(settings.agreement, scenarios) if settings.agreement else AgreementTerms()
    grant_grace(config.stash[AGREEMENT].grace)
    config.add_cleanup(lambda: grant_grace(0.0))


def record_agreement(config: pytest.Config) -> None:
    """Record the effective agreement in the manifest. The topology must be known."""
    config.stash[RUN].facts["agreement"] = config.stash[AGREEMENT].as_dict(get_objectives(config))


def get_objectives(config: pytest.Config) -> Objectives:
    """Return the objectives of the session. Without scenarios it has no topology, and three brokers are assumed."""
    agreed = config.stash.get(AGREEMENT, AgreementTerms()).objectives
    brokers = len(config.stash[TOPOLOGY].brokers) if TOPOLOGY in config.stash else 3
    return Objectives(agreed, config.stash[SETTINGS].is_reference, brokers)


def accept_deviations(item: pytest.Item) -> AbstractContextManager[None]:
    """Accept the missed service levels that the agreement lists for this test, as of the day the run started."""
    agreement = item.config.stash.get(AGREEMENT, AgreementTerms())
    day = datetime.fromtimestamp(item.config.stash[RUN].started).date()
    return install_hook(HOOKS.accept, lambda verdict: apply_deviations(agreement, item.stash[MARKS].ids, verdict, day))
