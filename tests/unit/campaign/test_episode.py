"""The error that ends an episode becomes a verdict, unless its check has one already."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from pytest_rmqha.campaign.episode import Episode
from pytest_rmqha.errors import InvariantNotUpheld
from pytest_rmqha.execution.leasing import LOGS
from pytest_rmqha.model.findings.verdict import RECOVERS, Outcome, Verdict


@pytest.mark.parametrize(
    ("outcome", "check", "message", "failed"),
    [
        (Outcome.BROKEN, RECOVERS, "in other words", [RECOVERS]),
        (Outcome.BROKEN, LOGS, "too late", [RECOVERS, LOGS]),
        (Outcome.HELD, RECOVERS, "too late", [RECOVERS]),
    ],
)
def test_failure_is_reported_once_whatever_its_wording(outcome, check, message, failed):
    episode = Episode("episode-1", Mock(), verdicts=[Verdict(outcome, RECOVERS, "too late")])
    error = InvariantNotUpheld(message)
    error.check = check

    episode.conclude(Mock(error=error, load=None, safety=(), ordinary_verdicts=[], histories=(), overload=""))

    assert episode.failed_checks == failed
