"""What a test has seen counts, although a deadline ends it, and a rollout stops at its first failed step."""

from pathlib import Path

import pytest

from pytest_rmqha.report.terminal.final_line import format_final_lines
from pytest_rmqha.results.runs.manifest import read_manifest
from pytest_rmqha.results.verdict.assessment import assess
from tests.plugin.conftest import CONFTEST, REQUIRE_NO_PROMISES

BODY = """
import os
from pathlib import Path
from unittest.mock import Mock

from pytest_rmqha.base import clock
from pytest_rmqha.errors import InvariantNotUpheld, NoVerdict
from pytest_rmqha.execution.overload import CpuMonitor
from pytest_rmqha.plugin.runtest import stage_fixture
from pytest_rmqha.plugin.lifecycle.stack_fixture import STACK
from pytest_rmqha.rollout import rollout_pass
from tests.support.doubles.fakes import FakeClient, FakeStack, World
from tests.support.doubles.fake_rollouts import STEPS, FakeRollout, record_probes

CASE = os.environ["CASE"]


@pytest.fixture
def observe(request, monkeypatch):
    stack = request.config.stash[STACK] = FakeStack(World(), FakeClient())
    for name in ("make_ready", "reduce_queues"):
        monkeypatch.setattr(stage_fixture, name, Mock())
    monkeypatch.setattr(CpuMonitor, "describe_overload", lambda _: "starved" if "starved" in CASE else "")
    monkeypatch.setattr(rollout_pass, "read_state", Mock())
    monkeypatch.setattr(rollout_pass, "run_step", ROLLOUT.run_step)
    yield stage_fixture.rmq_observe.__wrapped__(request, stack, stage_fixture.Observations())
    del request.config.stash[STACK]


HARMFUL = "lb2" if "harmful" in CASE else ""
ROLLOUT = FakeRollout(HARMFUL, is_interrupted="in the step" in CASE, recovers="recovers" in CASE)


def experiment(stage):
    if "rollout" in CASE:
        rollout_pass.roll_out(stage, ROLLOUT.load, STEPS, None)
    if "rollback" in CASE:
        rollout_pass.roll_back(stage, ROLLOUT.load, STEPS, None, judges_outages=True)
    Path("applied").write_text(" ".join(ROLLOUT.applied))
    if "outage" in CASE:
        history = record_probes(clock.now(), 3 if "short" in CASE else 40, ok=False)
        stage.workloads.append(Mock(_history=history, batches=()))
    if "unserved" in CASE:
        stage.clean_up.callback(Mock(side_effect=KeyboardInterrupt))
        raise InvariantNotUpheld("clients are not served")
    if "while healing" in CASE:
        try:
            raise InvariantNotUpheld("clients are not served")
        finally:
            raise KeyboardInterrupt
    if "harness" in CASE:
        raise NoVerdict("the load client has gone")
    raise KeyboardInterrupt


@pytest.mark.rmq_scenario("R7", kind="demonstration" if "demonstration" in CASE else "promise")
@pytest.mark.rmq_safety_checks
def test_it(observe):
    observe(experiment)
"""
WAIT = "quiet_clients_are_served_within"


@pytest.fixture
def run(session, pytester, monkeypatch):
    pytester.makeconftest(CONFTEST + REQUIRE_NO_PROMISES)

    def run(case, *options):
        monkeypatch.setenv("CASE", case)
        before = {*Path("reports").glob("*")}
        session(BODY, "--rmq-seed=1", *options)
        [folder] = {*Path("reports").glob("*")} - before
        return assess(read_manifest(folder, asked_by="the test"))

    return run


def read_applied():
    return Path("applied").read_text().split()


@pytest.mark.slow
@pytest.mark.parametrize("case", ["rollout", "rollout in the step", "rollout harness", "rollback"])
def test_outage_of_a_step_fails_although_no_test_has_judged_it(run, case):
    assessment = run(f"harmful {case}")

    assert (assessment.verdict, assessment.exit_code) == ("not_safe", 1)
    [wait] = [check for check in assessment.manifest.scenarios[0].checks if check.name == WAIT]
    assert "lb2" in wait.message
    assert wait.value == pytest.approx(40, abs=1)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("case", "steps"),
    [
        ("harmful rollout", 2),
        ("rollout", 3),
        ("harmful rollout recovers", 2),
        ("harmful rollout starved", 2),
        ("harmful rollout recovers starved", 3),
        ("harmful rollback", 3),
    ],
)
def test_only_a_rollout_stops_at_its_first_failed_step(run, case, steps):
    run(case)

    assert len(read_applied()) == steps


@pytest.mark.slow
def test_rollout_goes_on_after_a_known_failure(run):
    options = ("--rmq-fail-on-new", "--rmq-agreement=agreement.yaml")
    Path("agreement.yaml").write_text("known_failures: []")
    run("harmful rollout", *options)
    assert len(read_applied()) == 2

    [draft] = Path("reports").glob("*/known-failures.yaml")
    Path("agreement.yaml").write_text(draft.read_text().replace("TODO", "ops"))
    assessment = run("harmful rollout", *options)

    assert len(read_applied()) == 3
    assert assessment.exit_code == 2


@pytest.mark.slow
@pytest.mark.parametrize(
    ("case", "verdict"),
    [
        ("unserved", "not_safe"),
        ("while healing", "not_safe"),
        ("unserved starved", "incomplete"),
        ("harmful rollout in the step starved", "undecided"),
        ("outage", "undecided"),
        ("short outage", "incomplete"),
        ("outage demonstration", "incomplete"),
    ],
)
def test_interrupt_hides_neither_a_failure_nor_an_outage(run, case, verdict):
    assessment = run(case)

    assert assessment.verdict == verdict
    assert assessment.exit_code == (1 if verdict == "not_safe" else 2)
    assert ("at least 40 s" in " ".join(format_final_lines(assessment))) == (verdict == "undecided")
