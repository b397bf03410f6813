"""A pytest plugin that makes K7's target queue elect its leader after the source queue has done so."""

import pytest

from pytest_rmqha.base.waiting import watch_for
from pytest_rmqha.stack.cluster import Cluster, format_ra_name


@pytest.fixture(autouse=True)
def _delay_election(monkeypatch):
    from suites.clients import test_dead_lettering as dead_lettering  # late, so that pytest imports it first

    isolated, await_leader = dead_lettering.isolated, Cluster.await_leader

    def call_on_followers(function, cluster, leader):
        name = format_ra_name(cluster.vhost, dead_lettering.TARGET)
        for follower in cluster.others(leader):
            assert follower.evaluate(f"{function}('{name}').").strip() == "ok"

    def suspend_and_isolate(cluster, links, node):
        call_on_followers("sys:suspend", cluster, node)
        return isolated(cluster, links, node)

    def await_and_resume(cluster, queue, *, other_than, within):
        leader = await_leader(cluster, queue, other_than=other_than, within=within)
        if queue == dead_lettering.SOURCE:
            watch_for(1, "the new leader to send a dead letter")
            call_on_followers("sys:resume", cluster, other_than)
        return leader

    monkeypatch.setattr(dead_lettering, "isolated", suspend_and_isolate)
    monkeypatch.setattr(Cluster, "await_leader", await_and_resume)
