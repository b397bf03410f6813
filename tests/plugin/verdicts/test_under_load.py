"""How the agreement's load affects a session. The lease and the load generator are fakes."""

from __future__ import annotations

import pytest

from tests.support.reports import (
    list_figures,
)
from tests.support.session_results import read_single_manifest

SCENARIOS = """
import contextlib
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import Mock

from pytest_rmqha.client.ledger import Bitmap
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.scenarios.experiment import experiment
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.execution import overload, scenario, stated_load
from pytest_rmqha.plugin.runtest import stage_fixture
from pytest_rmqha.plugin.lifecycle.stack_fixture import STACK
from pytest_rmqha.base.timeline import Timeline
from pytest_rmqha.workload.history import History, Stream


@pytest.fixture
def observe(request, monkeypatch):
    # A test that requested rmq_stack would need an engine.
    stack = request.config.stash[STACK] = Mock(timeline=Timeline(), steady=SimpleNamespace(queue_count=0))
    stack.series = Series("3.10")
    stack.cluster.nodes = ()

    def generate(stage, load):
        achieved = replace(load, rate={rate})
        history = History((Stream("p", "q", 2, Bitmap.first(2), delivered=Bitmap.first({delivered})),))
        measured = achieved, stated_load.describe_shortfall(load, achieved)
        return Mock(measure=lambda: measured, collect=lambda: history)

    def lease(_stack, name, *_):
        return contextlib.nullcontext(Stage(name, stack, Mock(), SimpleNamespace(confirmed=(), close=Mock()), 0.0))

    monkeypatch.setattr(stated_load, "LoadGenerator", generate)
    monkeypatch.setattr(overload, "read_cpu_times", lambda: (0, 0, 0))
    monkeypatch.setattr(scenario, "lease", lease)
    for name, fake in (("make_ready", Mock()), ("reduce_queues", Mock())):
        monkeypatch.setattr(stage_fixture, name, fake)
    monkeypatch.setattr(stage_fixture, "find_unjudged_queues", lambda *_: ())
    monkeypatch.setattr(stage_fixture.failure_evidence, "save_for_experiment", lambda *_, **__: ())
    yield stage_fixture.rmq_observe.__wrapped__(request, stack, stage_fixture.Observations())
    del request.config.stash[STACK]


@experiment(under_load=True)
def loaded(stage):
    return {outage}


def plain(stage):
    return 1


@pytest.mark.parametrize("play", [loaded, plain])
@pytest.mark.rmq_scenario("P2")
def test_it(observe, play):
    outage = observe(play)
    judge(Verdict(Outcome.HELD if outage < 15 else Outcome.BROKEN, "stalls", "stalled", (), outage, 15, unit="s"))
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rate", "outage", "delivered", "outcome"),
    [
        (990, 1, 2, "passed"),
        (990, 20, 2, "failed"),
        (400, 1, 2, "undecided"),
        (400, 20, 2, "undecided"),
        (400, 1, 1, "failed"),
    ],
)
def test_only_experiments_under_load_depend_on_the_agreed_load(session, pytester, rate, outage, delivered, outcome):
    (pytester.path / "agreed.yaml").write_text("load: {rate: 1000}")

    result = session(SCENARIOS.format(rate=rate, outage=outage, delivered=delivered), "--rmq-agreement=agreed.yaml")

    outcomes = {record["measured"]["play"]: record["outcome"] for record in read_single_manifest(pytester)["scenarios"]}
    assert outcomes == {"loaded": outcome, "plain": "passed"}
    assert {1000, rate} <= set(list_figures(result.stdout.str()))
