"""The check on the replicas after a broker was replaced."""

from __future__ import annotations

import pytest

from pytest_rmqha.model.findings.verdict import Outcome
from suites.membership import test_replacement as replacement


@pytest.mark.parametrize(
    ("nodes", "outcome", "missing"), [("abc", Outcome.HELD, "none"), ("ab", Outcome.BROKEN, "orders: c")]
)
def test_every_queue_needs_a_replica_on_the_new_broker(nodes, outcome, missing):
    in_sync = {"jobs": frozenset("abc"), "orders": frozenset(nodes)}

    verdict = replacement.check_replicas(in_sync, frozenset("abc"))

    assert verdict.outcome is outcome
    assert verdict.reason.endswith(f"missing: {missing}")
