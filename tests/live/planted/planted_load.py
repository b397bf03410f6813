"""A pytest plugin that shrinks the scenarios under load and plants defects in them. test_planted_load.py loads it."""

from __future__ import annotations

from urllib.parse import quote

import pytest

from pytest_rmqha.execution import stated_load
from tests.live.planted.planted_maintenance import ask_queue


def purge_the_backlog_after_the_restart(patch):
    from suites.resources import test_heavy_load as backlog

    await_confirm = backlog.await_confirm

    def await_and_purge(stage, workload, before):
        confirmed_at = await_confirm(stage, workload, before)
        ask_queue(stage.cluster, "DELETE", backlog.QUEUE, "contents")
        return confirmed_at

    patch.setattr(backlog, "MESSAGES", 2000)
    patch.setattr(backlog, "await_confirm", await_and_purge)


def refuse_half_of_the_returning_clients(patch):
    from pytest_rmqha.probes.clients import storm

    count_sessions = storm.count_sessions

    def count_and_limit(stage, balancer):
        api, path = stage.cluster.nodes[0].api, f"vhost-limits/{quote(stage.cluster.vhost, safe='')}/max-connections"
        api.ask("PUT", path, {"value": 50})
        return count_sessions(stage, balancer)

    patch.setattr(storm, "CLIENTS", 100)
    patch.setattr(storm, "count_sessions", count_and_limit)


def throttle_the_publishers(patch):
    patch.setattr(stated_load, "WINDOW", 1)
    patch.setattr(stated_load, "PERIODS", 1)


def purge_the_stated_backlog(patch):
    collect = stated_load.LoadGenerator.collect

    def purge_and_collect(generator):
        ask_queue(generator.cluster, "DELETE", next(iter(generator.backlogs)), "contents")
        return collect(generator)

    patch.setattr(stated_load.LoadGenerator, "collect", purge_and_collect)


DEFECTS = {
    "L10": purge_the_backlog_after_the_restart,
    "L6": refuse_half_of_the_returning_clients,
    "V1": throttle_the_publishers,
    "V2": purge_the_stated_backlog,
}


@pytest.fixture(autouse=True)
def _plant(request, monkeypatch):
    """Plant the test's defect. The experiments are imported late, so that pytest collects them first."""
    if plant := DEFECTS.get(request.node.get_closest_marker("rmq_scenario").args[0]):
        plant(monkeypatch)
