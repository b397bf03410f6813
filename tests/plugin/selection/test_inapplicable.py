"""A scenario that turns out not to apply is listed as deselected: it has not passed, and leaves nothing open."""

from pathlib import Path

import pytest

from pytest_rmqha.results.runs.manifest import read_manifest
from pytest_rmqha.results.runs.merge import merge
from pytest_rmqha.results.verdict.assessment import assess
from tests.plugin.conftest import CONFTEST, REQUIRE_NO_PROMISES
from tests.support.session_scenarios import VERIFY, WITHOUT_ENGINE

BODY = """
import contextlib, os
from pytest_rmqha.plugin.runtest.inapplicable import deselect

@pytest.fixture
def stack():
    yield
    assert os.environ["CASE"] != "teardown"

@pytest.mark.rmq_scenario("N1")
def test_first():
    holds()

@pytest.mark.rmq_scenario("N2")
def test_second(request, stack):
    if os.environ["CASE"] == "interrupt":
        raise KeyboardInterrupt
    with contextlib.suppress(AssertionError):
        os.environ["CASE"] == "check" and broken()
    deselect(request.node, "requires a publisher")
"""


@pytest.fixture
def run(session, pytester, monkeypatch):
    pytester.makeconftest(CONFTEST + WITHOUT_ENGINE + REQUIRE_NO_PROMISES)

    def run(case, *options):
        monkeypatch.setenv("CASE", case)
        before = {*Path("reports").glob("*")}
        result = session(BODY, *VERIFY, "--rmq-seed=1", *options)
        [folder] = {*Path("reports").glob("*")} - before
        return result, read_manifest(folder, asked_by="the test")

    return run


@pytest.mark.slow
@pytest.mark.parametrize("options", [(), ("-n", "2")], ids=["serial", "parallel"])
def test_inapplicable_scenario_is_neither_passed_nor_open(run, options):
    result, manifest = run("", *options)

    result.stdout.no_fnmatch_line("N2 passed*")
    result.stdout.no_fnmatch_line("*SKIPPED*")
    assert [record.ids for record in manifest.scenarios] == [("N1",)]
    assert [(deselection.ids, deselection.code, deselection.reason) for deselection in manifest.left_out] == [
        (("N2",), "not_applicable", "requires a publisher")
    ]
    assert (result.ret, assess(manifest).verdict, manifest.not_reached) == (0, "safe", [])
    assert "requires a publisher" in Path("reports", manifest.run, "verdict.html").read_text()


@pytest.mark.slow
@pytest.mark.parametrize("case", ["check", "teardown"])
def test_inapplicable_scenario_hides_no_failure(run, case):
    result, manifest = run(case)

    assert (result.ret, assess(manifest).failed, manifest.left_out) == (1, ("N2",), [])
    assert "requires a publisher" not in result.stdout.str()


@pytest.mark.slow
def test_inapplicable_scenario_completes_a_run_that_did_not_reach_it(run):
    _, first = run("interrupt")
    _, second = run("", f"--rmq-resume={first.run}")

    assert assess(merge([first, second], "both")).verdict == "safe"
