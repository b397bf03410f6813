"""A short run waits for its idle clients, whose time otherwise passes during the other experiments."""

import pytest

from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.plan.durations import add_idle_wait
from pytest_rmqha.plan.selection.experiments import ExperimentGroup
from pytest_rmqha.plan.selection.tests import CollectedTest, Marks
from pytest_rmqha.results.runs.estimates import DECLARED, Estimate
from pytest_rmqha.scenarios.catalogue import CATALOGUE


def make_experiment(name, seconds):
    test = CollectedTest(nodeid=name, name=name, marks=Marks(scenarios=(CATALOGUE[name],)))
    symptoms = frozenset({Symptom.IDLE_CLIENT} if name == "G1" else ())
    return ExperimentGroup(name, (test,), Estimate(seconds, DECLARED), symptoms=symptoms)


@pytest.mark.parametrize(
    ("earlier", "wait"), [({"G3": 10, "N1": 30}, 50), ({"N1": 30, "B1": 40}, 90), ({"N1": 95, "B1": 40}, 1)]
)
def test_idle_clients_need_what_is_left_of_their_time(earlier, wait):
    experiments = [make_experiment(name, seconds) for name, seconds in (earlier | {"G1": 1}).items()]
    durations = add_idle_wait({experiment: experiment.estimate for experiment in experiments})
    assert durations[experiments[-1]].seconds == wait
