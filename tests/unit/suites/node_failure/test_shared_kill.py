"""Sharing a kill gives the stack no more time to fail over than a kill of its own does."""

import importlib
from unittest.mock import MagicMock

import pytest

from pytest_rmqha import clock, waiting
from pytest_rmqha.timeline import EventKind
from tests.mutation.scenarios import SUITES

CONFIRMED_AT = 100.0


@pytest.fixture
def leader_killed(monkeypatch):
    """Return the experiment's module, without the steps that need a cluster."""
    monkeypatch.syspath_prepend(str(SUITES))
    module = importlib.import_module("experiments.node_failure.leader_killed")
    steps = ("_declare_queues", "_start_flood", "default_publisher", "unreplicated_queues", "declare_everything")
    for name in (*steps, "await_match", "await_replicas"):
        monkeypatch.setattr(module, name, MagicMock())
    return module


@pytest.mark.parametrize(("hand_over", "scale", "expected"), [(0.001, 1, 15), (4, 1, 11), (4, 2, 26), (4, 0.1, 0)])
def test_every_wait_is_shortened_by_the_hand_over(leader_killed, monkeypatch, hand_over, scale, expected):
    monkeypatch.setattr(waiting._Process, "scale", scale)
    monkeypatch.setattr(clock, "now", lambda: CONFIRMED_AT + hand_over)
    events = [MagicMock(kind=kind, at=CONFIRMED_AT) for kind in (EventKind.FAULT_INJECTED, EventKind.FAULT_SEEN)]
    stage = MagicMock(events=events, started=0.0)
    steps = leader_killed._observe_kill(stage, MagicMock())
    observe_outage = next(steps)

    observe_outage()

    waits = [
        *stage.cluster.await_leader.call_args_list,
        stage.workload().await_progress.call_args,
        leader_killed.await_match.call_args,
    ]
    assert [wait.kwargs["within"].seconds for wait in waits] == [expected] * 4
    assert leader_killed.await_replicas.call_args.kwargs["limit"] * scale == expected
