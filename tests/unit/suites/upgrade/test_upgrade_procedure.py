"""Feature flags are enabled only once the quorum queues understand the commands that they switch on."""

import importlib
import shlex
from unittest.mock import MagicMock, Mock

import pytest

from pytest_rmqha.errors import InvariantNotUpheld
from pytest_rmqha.model.expectations.series import Series
from pytest_rmqha.procedures.upgrade.machine_versions import CHECK_MACHINE_VERSIONS
from pytest_rmqha.procedures.upgrade.steps import Waypoint, plan_upgrade
from pytest_rmqha.testing import seconds
from tests.mutation.scenarios import SUITES


@pytest.fixture
def module(monkeypatch):
    monkeypatch.syspath_prepend(str(SUITES))
    module = importlib.import_module("experiments.upgrade.procedure")
    monkeypatch.setattr(module, "MACHINES_UPGRADED_WITHIN", seconds(0.1))
    monkeypatch.setattr(module, "format_on_broker", lambda files, broker, command: command)
    return module


@pytest.fixture
def node():
    node = Mock()
    node.api.get.return_value = [{"name": "rabbitmq_4.0.0", "state": "disabled"}]
    return node


@pytest.fixture
def procedure(module, node):
    stage = MagicMock()
    stage.cluster.nodes = [node]
    return module.Procedure(stage=stage, control=Mock(), workload=Mock(), application=Mock(), files=Mock())


@pytest.fixture
def record(module):
    return module.StepRecord(plan_upgrade(Series("3.13"), [Waypoint("4.2")])[1])


@pytest.mark.parametrize("output", ["badmatch: orders", ""])
def test_no_flag_is_enabled_while_the_check_of_the_queues_fails(procedure, node, record, output):
    node.try_run.return_value = Mock(code=70, out="", err=output)

    with pytest.raises(InvariantNotUpheld, match=f"state machine(?s:.*){output}"):
        procedure.enable_stable_flags(record)

    procedure.stage.chaos.inject.assert_not_called()


def test_runbook_repeats_the_rehearsed_check_before_the_flags(procedure, node, record):
    node.try_run.return_value = Mock(code=0)

    procedure.enable_stable_flags(record)

    node.try_run.assert_called_once_with(*CHECK_MACHINE_VERSIONS)
    assert [action.entry.commands for action in record.actions] == [
        (f"until {shlex.join(CHECK_MACHINE_VERSIONS)}; do sleep 2; done",),
        ("rabbitmqctl enable_feature_flag rabbitmq_4.0.0",),
    ]
