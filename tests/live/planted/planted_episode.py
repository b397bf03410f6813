"""A pytest plugin that plants a defect for each check of an episode. test_campaigns.py loads it."""

from __future__ import annotations

import threading

import pytest

from pytest_rmqha.faults.resource import memory_alarm
from pytest_rmqha.faults.vip import vrrp_dropped
from tests.live.planted.planted_maintenance import ask_queue


@pytest.fixture(autouse=True)
def _plant(monkeypatch):
    from pytest_rmqha.campaign import schedule_under_load as episode

    inject = episode._inject

    def inject_with_defects(stage, faults, *arguments):
        alarm = memory_alarm(stage.cluster, faults.brokers["leader"])
        with stage.chaos.inject(alarm), stage.chaos.inject(vrrp_dropped(stage.vip.holder(), stage.vip)):
            inject(stage, faults, *arguments)
        ask_queue(stage.cluster, "DELETE", "quorum.backlog", "contents")
        stage.links.close_at_once(stage.links.around(faults.brokers["follower-1"]))
        threading.Timer(8, stage.links.restore).start()

    monkeypatch.setattr(episode, "_inject", inject_with_defects)
