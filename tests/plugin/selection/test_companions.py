"""A companion's first test follows its lead wherever they share a fault."""

import pytest

BODY = """
from pytest_rmqha.scenarios.experiment import Companion, experiment


def observe_kill(stage):
    pass


@pytest.mark.rmq_scenario("N1")
def test_companion(rmq_observe):
    rmq_observe(observe_kill)


@pytest.mark.rmq_scenario("N2")
def test_other(rmq_stage):
    pass


@pytest.mark.rmq_scenario("N5")
@experiment(companion=Companion(experiment=observe_kill, steps=print, accepts=print))
def test_lead(rmq_stage):
    pass
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("option", "order"),
    [
        ("--rmq-profile=gate", ["other", "lead", "companion"]),
        ("--rmq-profile=nightly", ["companion", "other", "lead"]),
        ("--rmq-scenario=N1,N2", ["companion", "other"]),
        ("--rmq-scenario=N2,N5", ["other", "lead"]),
    ],
)
def test_companions_run_in_the_expected_order(session, option, order):
    result = session(BODY, "--collect-only", "-q", option)

    prefix = "test_scenarios.py::test_"
    assert [line.removeprefix(prefix) for line in result.outlines if line.startswith(prefix)] == order
