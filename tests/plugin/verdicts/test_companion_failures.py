"""A companion's failure counts even if the session ends before its first test. The stack is a fake."""

from pathlib import Path

import pytest

from pytest_rmqha.results.runs.manifest import read_manifest

BODY = """
from unittest.mock import Mock

from pytest_rmqha.errors import InvariantNotUpheld, NoVerdict
from pytest_rmqha.scenarios.experiment import Companion, experiment
from pytest_rmqha.plugin.runtest import stage_fixture
from pytest_rmqha.plugin.lifecycle.stack_fixture import STACK
from tests.support.doubles.fakes import FakeClient, FakeStack, World


@pytest.fixture
def rmq_observe(request, monkeypatch, _rmq_observations):
    stack = FakeStack(World(), FakeClient())
    request.config.stash[STACK] = stack
    for name in ("make_ready", "reduce_queues"):
        monkeypatch.setattr(stage_fixture, name, Mock())
    yield stage_fixture.rmq_observe.__wrapped__(request, stack, _rmq_observations)
    del request.config.stash[STACK]


def observe_alone(stage):
    pass


@experiment(companion=Companion(experiment=observe_alone, steps=Mock(side_effect={error}("no leader")), accepts=Mock()))
def lead(stage):
    with stage.sharing.offer():
        stage.sharing.before_fault(Mock())


@pytest.mark.rmq_scenario("G4")
def test_lead(rmq_observe):
    rmq_observe(lead)
    raise KeyboardInterrupt


@pytest.mark.rmq_scenario("N1")
def test_companion(rmq_observe):
    rmq_observe(observe_alone)
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("error", "outcomes"), [("InvariantNotUpheld", ["failed"]), ("NoVerdict", []), ("OSError", [])]
)
def test_only_a_failure_of_the_stack_is_saved_in_advance(session, error, outcomes):
    session(BODY.format(error=error))

    [folder] = Path("reports").glob("*")
    records = read_manifest(folder, asked_by="the test").scenarios
    assert [record.outcome for record in records if "N1" in record.ids] == outcomes
