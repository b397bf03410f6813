"""The heal of a drained broker's stop ends maintenance mode, whatever became of the stop."""

from unittest.mock import MagicMock, Mock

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


def test_broker_that_stopped_too_late_is_started():
    node = MagicMock()
    node.state.side_effect = [ServiceState.RUNNING, ServiceState.STOPPED]
    node.evaluate.side_effect = ToolFailed("the broker is not running")

    drained_and_stopped(MagicMock(), node).heal()

    node.start.assert_called_once()


def test_broker_that_may_be_booting_is_not_revived():
    node = MagicMock()
    node.state.return_value = ServiceState.RUNNING
    stop = Fault(title="stop", inject=Mock(), heal=Mock(), in_effect=Mock(side_effect=[True, False]), is_gone=Mock())
    fault = revived_unless_stopped(node, stop)

    assert [fault.in_effect(), fault.in_effect()] == [True, False]
    fault.heal()

    node.evaluate.assert_not_called()
    stop.heal.assert_called_once()
