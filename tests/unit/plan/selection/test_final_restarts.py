"""A restart of the cluster waits for the idle clients only if no later faults leave them their time."""

from types import SimpleNamespace

import pytest

from pytest_rmqha.plan.selection import order
from pytest_rmqha.scenarios.catalogue import CATALOGUE


def make_experiment(scenario_id, seconds):
    scenario = CATALOGUE[scenario_id]
    return SimpleNamespace(
        tests=[scenario_id],
        turn=scenario.turn,
        has=lambda trait: trait in scenario.traits,
        estimate=SimpleNamespace(seconds=seconds),
    )


@pytest.mark.parametrize(
    ("between", "expected"),
    [
        ([("N2", 60), ("P2", 60)], {"B3"}),
        ([("N2", 60)], {"G20", "B3"}),
        ([("N2", 60), ("V1", 10), ("P2", 60)], {"G20", "B3"}),
    ],
    ids=["a long series", "a short series", "a move of the VIP interrupts the series"],
)
def test_restart_is_final_unless_a_long_series_follows(monkeypatch, between, expected):
    experiments = [make_experiment(*experiment) for experiment in (("G20", 30), *between, ("B3", 30))]
    monkeypatch.setattr(order, "_runs_last", lambda _experiment: False)

    assert set(order.list_final_restarts(experiments)) == expected
