"""A plan is built from the settings and from plain descriptions of tests, without a pytest session."""

from datetime import date
from unittest.mock import Mock

import pytest

from pytest_rmqha.backends.choice import get_backend
from pytest_rmqha.plan import deployed, forecast
from pytest_rmqha.plan.forecast import ExpectedVerdict
from pytest_rmqha.plan.inputs import read_inputs
from pytest_rmqha.plan.output.experiments import format_experiments
from pytest_rmqha.plan.output.faults import format_short_plan
from pytest_rmqha.plan.output.outlook import format_outlook, format_short_answer, list_obstacles
from pytest_rmqha.plan.plan import build_plan
from pytest_rmqha.plan.selection.tests import CollectedTest, Marks
from pytest_rmqha.results.runs.estimates import BY_PROFILE
from pytest_rmqha.scenarios.catalogue import CATALOGUE
from pytest_rmqha.settings.settings import resolve_without_ini
from tests.support.upgrades import write_cluster

KILL = CollectedTest(nodeid="test_kill", name="test_kill", marks=Marks(scenarios=(CATALOGUE["N1"],)))


@pytest.fixture
def plan_folder(tmp_path):
    def plan(folder, *, collection_errors=(), **options):
        options |= {"deployment": folder, "reports": tmp_path / "reports", "plan": 1}
        settings = resolve_without_ini({name: str(value) for name, value in options.items()}, {})
        inputs = read_inputs(
            settings, lambda: get_backend(settings).preview_topology(settings), CATALOGUE, date.today()
        )
        return build_plan(inputs.settings, [KILL], inputs, collection_errors=collection_errors)

    return plan


def test_plan_has_the_experiments_their_duration_and_the_verdict_that_the_files_show(tmp_path, plan_folder):
    plan = plan_folder(write_cluster(tmp_path / "pair", brokers=2))

    assert [experiment.ids for experiment in plan.experiments] == [("N1",)]
    assert plan.seconds == plan.start_up.seconds + BY_PROFILE["gate"]
    assert plan.expected_verdict is ExpectedVerdict.NOT_SAFE


def test_incomplete_plan_expects_no_verdict(tmp_path, plan_folder):
    plan = plan_folder(write_cluster(tmp_path / "pair", brokers=2), collection_errors=["test_broken.py"])

    assert plan.expected_verdict is None
    assert list_obstacles(plan)[-1] == "This plan is incomplete. Correct the 1 collection error above."


def test_all_outputs_share_one_reading_of_the_files(tmp_path, plan_folder, monkeypatch):
    steps = [(forecast, "list_findings"), (forecast, "build_baseline"), (deployed, "read_deployed")]
    for module, name in steps:
        monkeypatch.setattr(module, name, Mock(wraps=getattr(module, name)))
    plan = plan_folder(write_cluster(tmp_path / "new"), config_base=write_cluster(tmp_path / "old"), fail_on_new=1)

    format_experiments(plan, verbose=True)
    format_short_plan(plan, plan.forecast, width=100)
    format_outlook(plan)
    format_short_answer(plan.forecast)

    assert [getattr(module, name).call_count for module, name in steps] == [1, 1, 1]
