"""A step is judged by the connections that it has refused."""

import pytest

from pytest_rmqha.model.budgets import Budgets
from pytest_rmqha.model.objectives import BALANCER_FAILOVER
from pytest_rmqha.rollout.step_checks import check_service
from tests.support.doubles.fake_rollouts import record_probes


@pytest.mark.parametrize("began", [100.0, 100.5], ids=["before the last success", "after it"])
@pytest.mark.parametrize(("ok", "outcome"), [(True, "HELD"), (False, "BROKEN")])
def test_step_that_refuses_every_connection_fails(began, ok, outcome):
    history = record_probes(100.0, 40, ok=ok)

    *_, connecting = check_service(history, (), (began, 140.5), Budgets(), BALANCER_FAILOVER)

    assert connecting.word == outcome
