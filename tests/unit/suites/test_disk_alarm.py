"""The probes and checks of a disk alarm."""

from __future__ import annotations

import contextlib
import importlib
from unittest.mock import MagicMock, Mock

import pytest

from pytest_rmqha.checkers.verdict import Outcome, recording
from pytest_rmqha.errors import InvariantNotUpheld
from pytest_rmqha.faults.resource import disk_alarm
from tests.mutation.scenarios import SUITES

LIMIT = 500_000_000


def test_the_alarm_follows_the_limit_and_the_heal_restores_it():
    node, state = Mock(), {"disk_free_limit": LIMIT, "disk_free_alarm": False}
    node.view.return_value = {node.name: state}
    node.containers.must.side_effect = lambda *command: state.update(disk_free_limit=int(command[-1]))
    fault = disk_alarm(Mock(nodes=[node]), node)

    fault.inject()
    assert state["disk_free_limit"] > LIMIT and not fault.in_effect()
    state["disk_free_alarm"] = True
    assert fault.in_effect()

    fault.heal()
    assert state["disk_free_limit"] == LIMIT and fault.undone() and not fault.is_gone()


@pytest.mark.parametrize(
    ("before", "after", "broken"),
    [
        ((), (), []),
        (("rmq1",), (), ["a_disk_alarm_blocks_every_broker"]),
        ((), ("rmq2",), ["the_alarm_outlasts_a_restart"]),
    ],
)
def test_every_broker_must_block_publishers_before_and_after_the_kill(monkeypatch, before, after, broken):
    monkeypatch.syspath_prepend(str(SUITES))
    suite, stage = importlib.import_module("test_9_resources"), MagicMock()
    stage.cluster.nodes = (Mock(), Mock(), Mock())
    monkeypatch.setattr(suite, "find_unblocked", Mock(side_effect=[before, after]))
    monkeypatch.setattr(suite, "measure_stall_after", lambda *_: 1.0)
    monkeypatch.setattr(suite, "verify", Mock())

    with recording() as verdicts, contextlib.suppress(InvariantNotUpheld):
        suite.test_disk_alarm_blocks_all_publishers_across_a_leader_kill(stage, Mock(of=lambda *_: 10), Mock())

    assert len(verdicts) == 3
    assert [verdict.checker for verdict in verdicts if verdict.outcome is not Outcome.HELD] == broken
