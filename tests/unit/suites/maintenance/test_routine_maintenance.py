"""The probes and checks of maintenance mode and of a rebalance."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from pytest_rmqha.faults.maintenance import drained, rebalanced
from pytest_rmqha.model.findings.verdict import Outcome
from suites.maintenance.test_routine_operations import check_drain, check_spread


@pytest.mark.parametrize(
    ("port", "clients", "broken"),
    [
        ("refused", (), []),
        ("open", (), ["a_drained_broker_refuses_clients"]),
        ("refused", ("direct",), ["a_drained_broker_closes_its_connections"]),
    ],
)
def test_a_drained_broker_must_have_no_clients(port, clients, broken):
    verdicts = check_drain("rmq3", port, clients)

    assert [verdict.checker for verdict in verdicts if verdict.outcome is not Outcome.HELD] == broken


@pytest.mark.parametrize(("last", "outcome"), [("c", Outcome.HELD), ("a", Outcome.BROKEN), (None, Outcome.BROKEN)])
def test_each_broker_must_lead_one_queue(last, outcome):
    assert check_spread({"one": "a", "two": "b", "three": last}).outcome is outcome


@pytest.mark.parametrize(
    ("mark", "in_effect", "is_gone"), [("true", True, False), ("false", False, True), ("", False, False)]
)
def test_drain_is_confirmed_by_the_brokers_maintenance_status(mark, in_effect, is_gone):
    node = Mock(**{"evaluate.return_value": f"{mark}\n", "answers.return_value": True})
    fault = drained(node)

    fault.heal()

    assert (fault.in_effect(), fault.is_gone()) == (in_effect, is_gone)
    assert any("revive" in call.args[0] for call in node.evaluate.call_args_list) == in_effect


def test_a_rebalance_that_moves_no_leader_is_not_in_effect():
    cluster = Mock(vhost="rmqha.1")
    fault = rebalanced(cluster, ["one", "two"])

    fault.inject()
    assert not fault.in_effect()

    cluster.leader_of.return_value = Mock()
    assert fault.in_effect()
