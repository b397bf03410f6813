"""Scenarios that report the outage of one broker's failure choose a broker that clients reach."""

import importlib
from unittest.mock import MagicMock

import pytest

from pytest_rmqha.workload.workload import Workload
from tests.support.stages import make_stage, stub


class FaultReached(Exception):
    """Ends a scenario at its fault, with the title of that fault."""


def stop_at(fault):
    raise FaultReached(fault.title)


@pytest.fixture
def stage():
    """Provide a stage whose clients all reach the first broker."""
    stage = make_stage()
    stub(stage, "find_serving_brokers", return_value=stage.cluster.nodes[:1])
    stub(stage, "workload", return_value=MagicMock(spec=Workload, queues=("ha.load", "quorum.load")))
    stub(stage, "quorum")
    stub(stage, "mirrored")
    stub(stage.chaos, "inject", side_effect=stop_at)
    return stage


def test_stopped_leader_is_the_broker_with_clients(stage, monkeypatch):
    chapter = importlib.import_module("suites.node_failure.test_one_broker_lost")
    monkeypatch.setattr(type(stage.cluster), "replicas", MagicMock())
    stub(stage, "add_backlog")

    with pytest.raises(FaultReached, match="rmq1 stopped"):
        chapter.test_stopping_the_leader_hands_its_queues_over_without_loss(stage)


def test_power_cut_prefers_the_broker_with_clients(stage, monkeypatch):
    chapter = importlib.import_module("suites.restart.test_power_cut")
    monkeypatch.setattr(chapter, "user_queue_kinds", MagicMock())
    monkeypatch.setattr(chapter, "choose_victim", lambda *_, preferred: (preferred, ["a queue"]))
    monkeypatch.setattr(chapter, "power_cut", lambda _cluster, node: stop_at(MagicMock(title=str(node))))

    with pytest.raises(FaultReached, match="rmq1"):
        chapter.test_power_cut_on_a_leaders_host_loses_no_confirmed_message(stage, None)
