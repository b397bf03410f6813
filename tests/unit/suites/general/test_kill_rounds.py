"""G4 kills brokers until each kind of queue has lost its leader, and reports the queues that it did not get to."""

from contextlib import nullcontext
from unittest.mock import MagicMock

import pytest

from pytest_rmqha.model.queues.plan import make_plan
from pytest_rmqha.probes.definitions.shovels import ShovelResults
from pytest_rmqha.probes.queues.leader_kills import LeaderKills
from pytest_rmqha.scenarios.user_queues.declared_queues import UserQueues
from suites.general import queue_leader_killed
from tests.support.inputs.definitions import inventory, queue
from tests.support.stages import make_stage, stub


@pytest.mark.parametrize(("is_fit", "rounds", "skipped"), [(True, 2, 0), (False, 1, 1)])
def test_each_kind_gets_a_round_while_the_stack_is_fit(monkeypatch, is_fit, rounds, skipped):
    plan = make_plan(inventory(queue("orders"), queue("audit", "classic")))
    reported = UserQueues((), unread=(), notes=())
    planned = LeaderKills(reported=reported, plan=plan, shovels=ShovelResults(), pending=list(plan.kinds))
    stage = make_stage()
    victim = stage.cluster.nodes[0]
    stub(stage, "find_serving_brokers", return_value=stage.cluster.nodes)
    inject = stub(stage.chaos, "inject")
    monkeypatch.setattr(queue_leader_killed, "plan_kills", lambda _stage: nullcontext(planned))
    monkeypatch.setattr(queue_leader_killed, "choose_victim", lambda _stage, kinds, *_, **__: (victim, kinds[0]))
    monkeypatch.setattr(queue_leader_killed, "start_round", MagicMock())
    monkeypatch.setattr(queue_leader_killed, "await_next_kill", lambda *_: is_fit)

    kills = queue_leader_killed.kill_leaders_of_user_queues(stage)

    assert inject.call_count == len(kills.rounds) == rounds
    assert len(kills.skipped) == skipped
