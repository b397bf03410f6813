"""The injection, probe and heal of a disk alarm."""

from __future__ import annotations

from unittest.mock import Mock

from pytest_rmqha.faults.resource import disk_alarm

LIMIT = 500_000_000


def test_the_alarm_follows_the_limit_and_the_heal_restores_it():
    node, state = Mock(), {"disk_free_limit": LIMIT, "disk_free_alarm": False}
    node.evaluate.side_effect = lambda query: str(
        state["disk_free_alarm" if "alarm" in query else "disk_free_limit"]
    ).lower()
    node.run.side_effect = lambda *command: state.update(disk_free_limit=int(command[-1]))
    fault = disk_alarm(Mock(nodes=[node]), node)

    fault.inject()
    assert state["disk_free_limit"] > LIMIT and not fault.in_effect()
    state["disk_free_alarm"] = True
    assert fault.in_effect()

    fault.heal()
    assert state["disk_free_limit"] == LIMIT and fault.undone() and not fault.is_gone()
