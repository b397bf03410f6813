"""How the lease's safety checks affect a test, a session and its resumption. The stack is a fake."""

import importlib
from pathlib import Path

import pytest

from pytest_rmqha.deployment.shipped import suites_folder
from pytest_rmqha.results.runs.manifest import read_manifest
from pytest_rmqha.results.runs.merge import merge
from pytest_rmqha.results.verdict.assessment import assess
from pytest_rmqha.results.verdict.open_items import OpenItem
from tests.plugin.conftest import CONFTEST, REQUIRE_NO_PROMISES, in_session

BODY = """
import os
from unittest.mock import Mock

from pytest_rmqha.errors import FaultWithheld, NoVerdict
from pytest_rmqha.plugin.runtest import stage_fixture
from pytest_rmqha.plugin.lifecycle.stack_fixture import STACK
from tests.support.doubles.fakes import FakeClient, FakeStack, World
from tests.support.doubles.fake_publishing import publish

CASE = os.environ["CASE"]


@pytest.fixture
def observe(request, monkeypatch):
    stack = request.config.stash[STACK] = FakeStack(World(), FakeClient())
    for name in ("make_ready", "reduce_queues"):
        monkeypatch.setattr(stage_fixture, name, Mock())
    yield stage_fixture.rmq_observe.__wrapped__(request, stack, stage_fixture.Observations())
    del request.config.stash[STACK]


def experiment(stage):
    publish(stage, lost=0 if "sound" in CASE else 10, holds=lambda _: "undrained" in CASE)
    if "marked" in CASE:
        stage.timeline.add("fault.injected", "rmq2 killed", targets=["rmq2"])
        stage.timeline.add("backend", "lb1/amqp/rmq1", "DOWN", state="DOWN")
    if "aborts" in CASE:
        raise NoVerdict("the experiment was aborted")
    if "withheld" in CASE:
        if "unhealthy" in CASE:
            stage.clean_up.callback(Mock(side_effect=NoVerdict("the stack could not be cleaned")))
        raise FaultWithheld("it would also reach vrrp:database")
    if "interrupted" in CASE:
        raise KeyboardInterrupt


@pytest.mark.rmq_scenario("N13", kind="promise")
{marker}
def test_it(observe):
    observe(experiment)
    if "requires" in CASE:
        raise NoVerdict("precondition not met")
    assert "asserts" not in CASE
    if "fails" in CASE:
        judge(Verdict(Outcome.BROKEN, "recovers", "it stayed down"))
    if "silent" not in CASE:
        judge(Verdict(Outcome.HELD, "recovers", "it recovered"))
"""
MARKED = "HAProxy on lb1 marked rmq1 DOWN, which the fault had not targeted"
LOSS = "10 of 20 confirmed messages were lost"


@pytest.fixture
def run(session, pytester, monkeypatch):
    pytester.makeconftest(CONFTEST + REQUIRE_NO_PROMISES)

    def run(case, *options, marker="@pytest.mark.rmq_safety_checks"):
        monkeypatch.setenv("CASE", case)
        before = {*Path("reports").glob("*")}
        session(BODY.format(marker=marker), "--rmq-seed=1", *options)
        [folder] = {*Path("reports").glob("*")} - before
        return read_manifest(folder, asked_by="the test")

    return run


@pytest.mark.slow
@pytest.mark.parametrize("case", ["passes", "requires", "aborts", "asserts", "silent", "interrupted", "withheld"])
def test_loss_fails_the_test_regardless_of_its_outcome(run, case):
    manifest = run(case)

    [record] = manifest.scenarios
    assert (record.outcome, assess(manifest).verdict) == ("failed", "not_safe")
    assert [check.message[: len(LOSS)] for check in record.checks if check.outcome == "failed"] == [LOSS]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("case", "outcome"), [("sound", "passed"), ("undrained", "undecided"), ("sound silent", "undecided")]
)
def test_scenario_passes_only_with_evidence(run, case, outcome):
    assert [record.outcome for record in run(case).scenarios] == [outcome]


@pytest.mark.slow
@pytest.mark.parametrize("options", [(), ("-p", "pytest_rmqha.cli.output.console")], ids=["pytest", "command"])
def test_loss_beside_another_failure_is_repeated_only_in_junit(run, capsys, options):
    run("fails", "--junitxml=junit.xml", *options)

    output = capsys.readouterr().out
    assert f"N13 failed: {LOSS}" in output
    assert "Also: BROKEN" not in output
    assert "Also: BROKEN" in Path("junit.xml").read_text()


def test_withheld_fault_leaves_its_promise_open_also_after_a_merge(run):
    manifest = run("sound withheld")

    [left_out] = manifest.left_out
    assert assess(manifest).exit_code == 3 and not manifest.outages
    assert manifest.exit_status == 1 and "ended" not in [item.why for item in assess(manifest).open]
    assert (manifest.scenarios, left_out.code, left_out.reason) == ([], "withheld", "it would also reach vrrp:database")
    for result in map(assess, (manifest, merge([manifest], "merged"))):
        assert result.verdict == "incomplete" and OpenItem("withheld", ("N13",)) in result.open


def test_withheld_fault_does_not_hide_another_problem(run):
    assert [record.outcome for record in run("sound withheld unhealthy").scenarios] == ["undecided"]


@pytest.mark.slow
@pytest.mark.parametrize(("case", "outcome"), [("passes", "passed"), ("requires", "undecided")])
def test_a_scenario_without_the_marker_keeps_its_result(run, case, outcome):
    assert [record.outcome for record in run(case, marker="").scenarios] == [outcome]


@pytest.mark.slow
def test_loss_before_a_failed_precondition_survives_resume_and_merge(run, monkeypatch):
    first = run("requires")
    monkeypatch.setenv("CASE", "sound")
    resumed = in_session("--rmq-seed=1", f"--rmq-resume={first.run}")

    assert resumed.ret != 0 and " passed" not in resumed.outlines[-1]
    assert assess(merge([first, run("sound")], "both")).verdict == "not_safe"


@pytest.mark.slow
def test_every_shipped_scenario_has_the_marker(request, monkeypatch):
    monkeypatch.chdir(request.config.rootpath)
    result = in_session("suites", "--collect-only", "-q", "--rmq-profile=weekly", "-m", "not rmq_safety_checks")

    assert result.ret == pytest.ExitCode.NO_TESTS_COLLECTED, result.outlines


@pytest.mark.parametrize("file", sorted(suites_folder().glob("*/test_*.py")), ids=lambda file: file.stem)
def test_shipped_test_has_the_marker_itself_so_that_a_copy_keeps_it(file):
    module = importlib.import_module(f"suites.{file.parent.name}.{file.stem}")
    module_marks = getattr(module, "pytestmark", [])
    module_marks = module_marks if isinstance(module_marks, list) else [module_marks]

    for name, test in vars(module).items():
        if name.startswith("test_"):
            assert "rmq_safety_checks" in [mark.name for mark in (*module_marks, *test.pytestmark)], name


@pytest.mark.slow
@pytest.mark.parametrize(("case", "expected"), [("sound marked", ()), ("sound marked fails", (MARKED,))])
def test_only_a_failed_test_records_the_abnormal_state(run, case, expected):
    assert [record.observed for record in run(case).scenarios] == [expected]
