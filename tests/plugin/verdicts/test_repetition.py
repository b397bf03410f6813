"""An experiment is repeated only if the harness failed before its first fault, and only once. The stack is a fake."""

import json
from collections import Counter
from pathlib import Path

import pytest

from pytest_rmqha.report.locales.translator import ENGLISH
from pytest_rmqha.results.runs.manifest import read_manifest
from tests.support.reports import (
    list_missing,
)

BODY = """
import contextlib, json, pathlib
from unittest.mock import Mock

from pytest_rmqha.base.timeline import EventKind
from pytest_rmqha.errors import NoAnswer, NoVerdict, StackNotUp
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.scenarios.experiment import Companion, experiment
from pytest_rmqha.plugin.collection import collecting
from pytest_rmqha.plugin.runtest import repetition
from pytest_rmqha.plugin.runtest import stage_fixture
from pytest_rmqha.plugin.lifecycle.stack_fixture import STACK
from tests.support.doubles.fake_publishing import publish
from tests.support.doubles.fakes import FakeClient, FakeStack, World

pytestmark = [pytest.mark.rmq_scenario("N13", kind="promise"), pytest.mark.rmq_safety_checks]
collecting._check_machine = Mock()
ATTEMPTS = []
FAULTS = []


@pytest.fixture(scope="session")
def rmq_stack(request):
    stack = request.config.stash[STACK] = FakeStack(World(), FakeClient())
    stage_fixture.make_ready = Mock()
    stage_fixture.reduce_queues = Mock()
    yield stack
    del request.config.stash[STACK]
    pathlib.Path("counts.json").write_text(json.dumps([ATTEMPTS, FAULTS]))


@pytest.fixture(autouse=True)
def surroundings(rmq_stack, monkeypatch, case):
    if case == "servers":
        monkeypatch.setattr(repetition, "is_disposable", lambda settings: False)
    if case == "lease" and case not in ATTEMPTS:
        ATTEMPTS.append(case)
        monkeypatch.setattr(rmq_stack.api, "put_vhost", Mock(side_effect=[NoAnswer("PUT vhost: ReadTimeout"), None]))


def make_fault(case):
    state = []
    def inject():
        FAULTS.append(case)
        state.append("on")
    return Fault("a fault", inject, state.clear, lambda: bool(state), lambda: not state)


def act(stage, case):
    is_first = case not in ATTEMPTS
    ATTEMPTS.append(case)
    if is_first or case == "always":
        fail(stage, case)
    with stage.chaos.inject(make_fault(case)):
        publish(stage)


def fail(stage, case):
    if case == "after-fault":
        with stage.chaos.inject(make_fault(case)):
            pass
    if case == "during-fault":
        with stage.chaos.inject(make_fault(case)):
            raise NoAnswer("GET nodes: ReadTimeout")
    if case == "failed-check":
        with contextlib.suppress(AssertionError):
            broken()
    if case == "loss":
        publish(stage, lost=10)
    if case == "failed-clean-up":
        try:
            raise AssertionError("the queue did not empty")
        finally:
            raise NoAnswer("DELETE shovel: ReadTimeout")
    if case == "disturbed":
        stage.begin_disturbance()
    if case == "broker-down":
        stage.timeline.add(EventKind.PEER, "rmq1/rmq2", "down")
    error = {"undecided": NoVerdict, "unhealthy": StackNotUp, "bug": KeyError}.get(case, NoAnswer)
    raise error("GET nodes: ReadTimeout")
"""
WITH_STAGE = """
@pytest.fixture
def own(rmq_stage, case):
    if case == "fixture" and case not in ATTEMPTS:
        ATTEMPTS.append(case)
        raise NoAnswer("PUT user: ReadTimeout")
    return rmq_stage

@pytest.mark.parametrize("case", {cases})
def test_it(own, rmq_stage, case):
    assert own is rmq_stage
    act(rmq_stage, case)
    broken() if case == "then-fails" else holds()
"""
WITH_OBSERVE = """
EXPERIMENTS = {{}}

@pytest.mark.parametrize("reader", ["first", "second"])
@pytest.mark.parametrize("case", {cases})
def test_it(rmq_observe, case, reader):
    rmq_observe(EXPERIMENTS.setdefault(case, lambda stage: act(stage, case)))
    broken() if case == "then-fails" else holds()
"""
WITH_COMPANION = """
def steps(stage, fault):
    act(stage, "companion")
    return Mock(running=contextlib.nullcontext)

def alone(stage):
    act(stage, "companion")

@experiment(companion=Companion(experiment=alone, steps=steps, accepts=Mock()))
def lead(stage):
    fault = make_fault("lead")
    with stage.sharing.offer():
        stage.sharing.before_fault(fault)
        with stage.chaos.inject(fault):
            stage.sharing.during_fault()

@pytest.fixture
def case(): return ""

def test_lead(rmq_observe):
    rmq_observe(lead)
    holds()

def test_companion(rmq_observe):
    rmq_observe(alone)
    holds()
"""
WITHOUT_LEASE = """
@pytest.fixture
def case(): return ""

def ask_once(name):
    ATTEMPTS.append(name)
    if ATTEMPTS.count(name) == 1:
        raise NoAnswer("GET definitions: ReadTimeout")
    holds()

@pytest.mark.rmq_scenario("G10")
def test_first(rmq_stack): ask_once("first")

@pytest.mark.rmq_scenario("G11")
def test_last(rmq_stack): ask_once("last")

def test_discarded_check(rmq_stage, rmq_stack):
    ATTEMPTS.append("discarded")
    rmq_stack.blind = ("the VIP",)
    broken()
"""
REPEATED = {"once": "passed", "lease": "passed", "then-fails": "failed", "always": "harness"}
NOT_REPEATED = {
    "after-fault": "harness",
    "during-fault": "harness",
    "loss": "failed",
    "failed-check": "failed",
    "broker-down": "harness",
    "failed-clean-up": "harness",
    "disturbed": "harness",
    "undecided": "undecided",
    "unhealthy": "harness",
    "bug": "harness",
    "servers": "harness",
}


def read_run():
    """Return the manifest, and how often each case was attempted and injected a fault."""
    [folder] = Path("reports").glob("*")
    attempts, faults = json.loads(Path("counts.json").read_text())
    return read_manifest(folder, asked_by="the test"), Counter(attempts), Counter(faults)


def is_noted(record):
    return any(note.kind == "repeated" and "ReadTimeout" in note.text for note in record.notes)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("test", "more"), [(WITH_STAGE, {"fixture": "passed"}), (WITH_OBSERVE, {})], ids=["own", "shared"]
)
def test_only_an_early_error_of_the_harness_is_repeated(session, test, more):
    repeated = REPEATED | more
    outcomes = repeated | NOT_REPEATED

    session(BODY + test.format(cases=list(outcomes)))

    manifest, attempts, faults = read_run()
    records = [record for record in manifest.scenarios if not record.nodeid.endswith("-second]")]
    cases = [record.nodeid.partition("[")[2].removesuffix("]").removesuffix("-first") for record in records]
    assert {case: record.outcome for case, record in zip(cases, records, strict=True)} == outcomes
    assert {case for case, record in zip(cases, records, strict=True) if is_noted(record)} == set(repeated)
    assert attempts == {case: 2 if case in repeated else 1 for case in outcomes}
    assert max(faults.values()) == 1


@pytest.mark.slow
@pytest.mark.parametrize("test", [WITH_STAGE, WITH_OBSERVE], ids=["own", "shared"])
def test_reports_say_that_an_experiment_was_repeated(session, test):
    result = session(BODY + test.format(cases=["once"]), "--junitxml=junit.xml")

    assert result.ret == 0
    assert list_missing(result.stdout.str(), "GET nodes: ReadTimeout", ENGLISH.count("n_repeated", 1)) == []
    [document] = Path("reports").glob("*/verdict.html")
    assert "GET nodes: ReadTimeout" in document.read_text(encoding="utf-8")
    assert 'errors="0" failures="0"' in Path("junit.xml").read_text()


def test_companion_that_failed_early_runs_alone_and_its_lead_is_not_repeated(session):
    session(BODY + WITH_COMPANION)

    manifest, attempts, faults = read_run()
    assert [(record.outcome, is_noted(record)) for record in manifest.scenarios] == [
        ("passed", False),
        ("passed", True),
    ]
    assert attempts == {"companion": 2}
    assert faults == {"lead": 1, "companion": 1}


def test_test_without_a_lease_is_repeated_only_before_all_faults_and_a_discarded_check_never(session):
    session(BODY + WITHOUT_LEASE)

    _, attempts, _ = read_run()
    assert attempts == {"first": 2, "last": 1, "discarded": 1}
