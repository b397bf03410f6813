"""A host that stays silent after its reboot has failed, unless the run can reach no other host either."""

from unittest.mock import Mock

import pytest

from pytest_rmqha.base.timeline import Timeline
from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.errors import InvariantNotUpheld, NotHealed
from pytest_rmqha.faults.chaos import Chaos
from pytest_rmqha.faults.service import rebooted
from pytest_rmqha.servers.ssh.shell_protocol import Unreachable


def test_silent_host_is_blamed_if_there_are_no_witnesses():
    manager = Mock(read_boot=Mock(return_value=("first", True)))
    fault = rebooted(manager, ["mq1"], seconds(0.05))
    manager.read_boot.side_effect = Unreachable("mq1: no route to host")

    assert fault.undone()


@pytest.mark.parametrize(
    ("silent", "error"),
    [({"mq1"}, InvariantNotUpheld), ({"mq1", "mq2"}, InvariantNotUpheld), ({"mq1", "mq2", "mq3"}, NotHealed)],
)
def test_silent_host_is_blamed_only_while_another_answers(silent, error):
    def read_boot(service):
        if manager.reboot.called and service in silent:
            raise Unreachable(f"{service}: no route to host")
        return "first", True

    manager = Mock(read_boot=read_boot)

    with pytest.raises(error), Chaos(Timeline()).inject(rebooted(manager, ["mq1"], seconds(0.05), ["mq2", "mq3"])):
        pass
