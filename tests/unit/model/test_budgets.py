"""A budget that a test states overrides the scenario's default."""

from __future__ import annotations

import pytest

from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.model.budgets import Budgets


def test_stated_budget_overrides_only_its_own_default() -> None:
    budget = Budgets({"publishing": 5})

    assert budget("publishing", seconds(15)) == seconds(5)
    assert budget("failover", seconds(10)) == seconds(10)


def test_unknown_budget_is_refused_with_the_valid_names() -> None:
    with pytest.raises(UserInputError, match=r"puplishing.*publishing, delivery") as refusal:
        Budgets()("puplishing", seconds(1))

    assert refusal.value.code == "unknown_budget"
