"""The same scenario gets the same result with ``rmq_stage`` as with ``rmq_observe``. The stack is a fake."""

from dataclasses import replace
from pathlib import Path

import pytest

from pytest_rmqha.results.model import HARNESS
from pytest_rmqha.results.runs.manifest import read_manifest

BODY = """
import contextlib
from dataclasses import replace
from unittest.mock import Mock

from pytest_rmqha.client.ledger import Bitmap
from pytest_rmqha.errors import FaultNotInjected, NoVerdict, ToolFailed
from pytest_rmqha.execution import leasing, overload, stated_load
from pytest_rmqha.scenarios.experiment import experiment
from pytest_rmqha.plugin.runtest import stage_fixture
from pytest_rmqha.plugin.lifecycle.stack_fixture import STACK
from pytest_rmqha.plugin.stash import RUN
from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.workload.history import History, Stream
from tests.support.doubles.fakes import FakeClient, FakeStack, World
from tests.support.doubles.fake_publishing import publish

pytestmark = [pytest.mark.rmq_scenario("N13", kind="promise"), pytest.mark.rmq_safety_checks]


@pytest.fixture
def stack(request, monkeypatch, case):
    stack = request.config.stash[STACK] = FakeStack(World(), FakeClient())

    def dump(name, error):
        if error:
            folder = request.config.stash[RUN].folder / "evidence" / name
            folder.mkdir(parents=True, exist_ok=True)
            (folder / "error.txt").write_text(error)

    def generate(_stage, load):
        achieved = replace(load, rate=400 if "short" in case else 1000)
        history = History((Stream("p", "q", 2, Bitmap.first(2), delivered=Bitmap.first(1 if "leaks" in case else 2)),))
        collect = Mock(return_value=history, side_effect=ToolFailed("gone") if "stops" in case else None)
        return Mock(measure=lambda: (achieved, stated_load.describe_shortfall(load, achieved)), collect=collect)

    stack.dump = dump
    monkeypatch.setattr(stated_load, "LoadGenerator", generate)
    monkeypatch.setattr(leasing, "STEADY_AFTER", seconds(0))
    monkeypatch.setattr(overload.CpuMonitor, "describe_overload", lambda _: "starved" * ("starved" in case))
    monkeypatch.setattr(stage_fixture, "allows_repetition", lambda _: False)  # that depends on when a check objects
    for name in ("make_ready", "reduce_queues"):
        monkeypatch.setattr(stage_fixture, name, Mock())
    yield stack
    del request.config.stash[STACK]


@pytest.fixture
def leased(request, stack):
    return stage_fixture.rmq_stage.__wrapped__(request, stack)


@pytest.fixture
def observe(request, stack):
    return stage_fixture.rmq_observe.__wrapped__(request, stack, stage_fixture.Observations())


def act(stage, case):
    publish(stage, lost=10 if "loses" in case else 0)
    if "down" in case:
        stage.cluster.nodes[2].kill()
    if "missed" in case:
        stage.chaos._refused.append(Mock(title="a fault"))
    if "unwatched" in case:
        stage.stack.blind = ("the VIP",)
    if "interrupted" in case:
        raise KeyboardInterrupt


def check(case):
    if "unmet" in case:
        raise NoVerdict("precondition not met")
    judge(Verdict(Outcome.BROKEN if "wrong" in case else Outcome.HELD, "order", "the order"))
    judge(Verdict(Outcome.BROKEN if "late" in case else Outcome.HELD, "stalls", "stalled", (), 20, 15, unit="s"))
"""
WITH_STAGE = """
@pytest.mark.parametrize("case", {cases})
@experiment(under_load=True)
def test_it(leased, case):
    act(leased, case)
    check(case)
"""
WITH_LATE_STAGE = """
@pytest.mark.parametrize("case", {cases})
@experiment(under_load=True)
def test_it(request, stack, case):
    act(request.getfixturevalue("leased"), case)
    check(case)
"""
WITH_OBSERVE = """
@pytest.mark.parametrize("case", {cases})
def test_it(request, observe, case):
    play = experiment(under_load=True)(lambda stage: act(stage, case))
    play.__name__ = request.node.name
    observe(play)
    check(case)
"""
OUTCOMES = {
    "sound": "passed",
    "wrong": "failed",
    "late": "failed",
    "loses": "failed",
    "unmet": "undecided",
    "unmet-loses": "failed",
    "down": "failed",
    "down-wrong": "failed",
    "down-unmet": "failed",
    "short": "undecided",
    "short-wrong": "undecided",
    "short-late": "undecided",
    "short-loses": "failed",
    "stops-late": "undecided",
    "leaks": "failed",
    "leaks-unmet": "failed",
    "missed-wrong": "undecided",
    "missed-loses": "failed",
    "unwatched-late": HARNESS,
    "unwatched-loses": "failed",
    "starved-late": "undecided",
    "starved-wrong": "failed",
    "starved-late-loses": "failed",
    "loses-interrupted": "failed",
}
CHECKED_FIRST = ("down", "down-wrong", "leaks")
"""With ``rmq_stage`` the test's checks precede this failure of the lease, so the record has them as well."""


@pytest.mark.slow
def test_both_fixtures_give_the_same_result(session, pytester):
    (pytester.path / "agreed.yaml").write_text("load: {rate: 1000}")

    def run(test):
        before = {*Path("reports").glob("*")}
        session(BODY + test.format(cases=[*OUTCOMES]), "--rmq-agreement=agreed.yaml")
        [folder] = {*Path("reports").glob("*")} - before
        manifest = read_manifest(folder, asked_by="the test")
        records = {entry.nodeid.partition("[")[2][:-1]: replace(entry, seconds=0) for entry in manifest.scenarios}
        files = {path.relative_to(folder) for name in ("evidence", "scenarios") for path in (folder / name).rglob("*")}
        return records, files, manifest.outages

    (staged, *staged_rest), (observed, *observed_rest) = run(WITH_STAGE), run(WITH_OBSERVE)

    assert {case: record.outcome for case, record in observed.items()} == OUTCOMES
    for case, record in staged.items():
        if case in CHECKED_FIRST:
            differing_keys = ("order", "stalls")
            checks = tuple(check for check in record.checks if check.checker not in differing_keys)
            record = replace(record, checks=checks, verdicts=observed[case].verdicts)
        assert record == observed[case], case
    assert staged.keys() == observed.keys()
    assert staged_rest == observed_rest


@pytest.mark.slow
def test_lease_that_the_test_takes_in_its_body_is_judged_alike(session, pytester):
    (pytester.path / "agreed.yaml").write_text("load: {rate: 1000}")

    session(BODY + WITH_LATE_STAGE.format(cases=[*OUTCOMES]), "--rmq-agreement=agreed.yaml")

    [folder] = Path("reports").glob("*")
    records = read_manifest(folder, asked_by="the test").scenarios
    assert {record.nodeid.partition("[")[2][:-1]: record.outcome for record in records} == OUTCOMES
