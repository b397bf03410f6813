"""The heal of a drained broker's stop ends maintenance mode, whatever became of the stop."""

from unittest.mock import MagicMock

from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.faults.maintenance import drained_and_stopped, revived_unless_stopped
from pytest_rmqha.model.protocols import ServiceState


def test_broker_that_still_runs_is_revived():
    node = MagicMock()
    node.state.return_value = ServiceState.RUNNING
    node.evaluate.return_value = "true"
    fault = drained_and_stopped(MagicMock(), node)

    assert not fault.in_effect()
    fault.heal()

    node.evaluate.assert_called_with("rabbit_maintenance:revive().")


def test_stack_is_not_to_blame_until_maintenance_mode_has_ended():
    node = MagicMock()
    node.state.return_value = ServiceState.RUNNING
    fault = drained_and_stopped(MagicMock(), node)

    node.evaluate.return_value = "true"
    assert not fault.undone()
    node.evaluate.return_value = "false"
    assert fault.undone()


def test_broker_that_answers_in_maintenance_mode_has_not_recovered():
    node = MagicMock()
    stop = Fault(title="stop", inject=MagicMock(), heal=MagicMock(), in_effect=lambda: False, is_gone=lambda: True)
    fault = revived_unless_stopped(node, stop)

    node.evaluate.return_value = "true"
    assert not fault.is_gone()
    node.evaluate.return_value = "false"
    assert fault.is_gone()


def test_broker_that_stopped_too_late_is_started():
    node = MagicMock()
    node.state.side_effect = [ServiceState.RUNNING, ServiceState.STOPPED]
    node.evaluate.side_effect = ToolFailed("the broker is not running")

    drained_and_stopped(MagicMock(), node).heal()

    node.start.assert_called_once()


def test_broker_that_was_started_is_left_to_its_boot():
    node = MagicMock()
    node.state.return_value = ServiceState.STOPPED
    fault = drained_and_stopped(MagicMock(), node)

    fault.heal()
    node.state.return_value = ServiceState.RUNNING
    fault.heal()

    assert fault.undone()
    node.evaluate.assert_not_called()
