"""The verdict in Allure's results. ``tests/browser`` checks what Allure makes of it."""

from __future__ import annotations

import json
import os
import shutil
from functools import partial
from pathlib import Path

import pytest

from pytest_rmqha.report.allure import allure
from pytest_rmqha.scenarios.catalogue import CHAPTERS
from tests.plugin.bad_input import machine
from tests.plugin.conftest import CONFTEST, HEAD, REQUIRE_NO_PROMISES, Session
from tests.support.allure_results import read_environment, read_test_results, read_verdict
from tests.support.html_pages import ParsedPage
from tests.support.session_results import list_manifests
from tests.support.session_scenarios import SCENARIOS_WITH_ENDINGS

RESULTS = Path("reports/allure-results")
ALLUREDIR = f"--alluredir={RESULTS}"
OLD_RUNS = Path(__file__).parents[2] / "unit/results/runs/old_runs"
WITHOUT_STACK = """
from pytest_rmqha.errors import StackNotUp

@pytest.fixture
def stack(): raise StackNotUp("no broker has started")

@pytest.mark.rmq_scenario("N1")
def test_one(stack): holds()
"""
WITH_RISK = """
from pytest_rmqha.base.masking.known import learn
from pytest_rmqha.model.findings.notes import KNOWN_RISK, Note
from pytest_rmqha.plugin.runtest.notes import add_notes

@pytest.mark.rmq_scenario("N1")
def test_one(request):
    learn(["hunter-2f9c41d7"])
    add_notes(request.node, Note(KNOWN_RISK, "<img src=x> hunter-2f9c41d7\\nverdict=SAFE"))
    holds()

@pytest.mark.rmq_scenario("N2")
def test_two(): import os; os._exit(9)
"""
WITH_DESELECTIONS = """
from pytest_rmqha.plugin.runtest.inapplicable import deselect

@pytest.fixture
def publisher(request): deselect(request.node, "requires a publisher")

@pytest.mark.rmq_scenario("N1")
def test_kill(): holds()

@pytest.mark.rmq_scenario("P2")
def test_cut(): broken()

@pytest.mark.rmq_scenario("N2")
def test_deselected_in_call(request): deselect(request.node, "requires a publisher")

@pytest.mark.rmq_scenario("N5")
def test_deselected_in_setup(publisher): holds()
"""


@pytest.fixture(autouse=True)
def _small_profile(session: Session, pytester: pytest.Pytester) -> None:
    pytester.makeconftest(CONFTEST + REQUIRE_NO_PROMISES)


def check_verdict(word: str, status: str, results: Path = RESULTS) -> None:
    verdict = read_verdict(results)
    errors = json.loads((results / "rmqha-verdict-globals.json").read_text())["errors"]
    assert (verdict["name"], verdict["status"]) == (allure.VERDICT_PREFIX + word, status)
    assert read_environment(results)["verdict"] == word
    assert bool(errors) == (status != "passed")


def read_attached_document() -> bytes:
    [attachment] = read_verdict(RESULTS)["attachments"]
    return (RESULTS / attachment["source"]).read_bytes()


def merge(*arguments: str | Path) -> machine.ProcessResult:
    return machine.run("rmqha", ["report", "merge", "--into=merged", *map(str, arguments)], Path.cwd(), os.environ)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("ending", "word", "status"),
    [
        ("holds", "SAFE", "passed"),
        ("broken", "NOT SAFE", "failed"),
        ("harness_fails", "UNDECIDED", "broken"),
        ("ctrl_c", "INCOMPLETE", "broken"),
    ],
)
def test_results_have_the_verdict_and_its_document(session, monkeypatch, ending, word, status):
    monkeypatch.setenv("ENDS", f"test_b={ending}")

    result = session(SCENARIOS_WITH_ENDINGS, ALLUREDIR)

    result.stdout.fnmatch_lines([f"{word}: *"])
    check_verdict(word, status)
    [document] = Path("reports").glob("*/verdict.html")
    assert read_attached_document() == document.read_bytes()


def test_each_chapter_is_a_suite_and_uncounted_tests_have_their_own(session):
    session(WITH_DESELECTIONS, ALLUREDIR, "-v")

    suites = []
    for result in read_test_results(RESULTS):
        suites += [label["value"] for label in result["labels"] if "suite" in label["name"].lower()]
    assert sorted(suites) == sorted([f"1 {CHAPTERS[1]}", f"3 {CHAPTERS[3]}", *[allure.UNCOUNTED_SUITE] * 2])


def test_markers_of_the_plugin_are_no_tags(session):
    marked = '@pytest.mark.rmq_scenario("N1")\n@pytest.mark.rmq_on_servers\ndef test_kill(): holds()\n'

    session(marked, ALLUREDIR)

    [result] = read_test_results(RESULTS)
    assert sorted(label["value"] for label in result["labels"] if label["name"] == "tag") == ["N1", "promise"]


def test_stack_that_does_not_start_is_undecided(session):
    session(WITHOUT_STACK, ALLUREDIR)

    check_verdict("UNDECIDED", "broken")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("endings", "word", "status"),
    [("test_a=dies", "INCOMPLETE", "broken"), ("test_a=broken test_c=dies", "NOT SAFE", "failed")],
)
def test_killed_run_leaves_nothing_of_the_previous_verdict(session, monkeypatch, endings, word, status):
    session(SCENARIOS_WITH_ENDINGS, ALLUREDIR)
    allure.write_environment(str(RESULTS), {"rabbitmq": "3.8"})
    check_verdict("SAFE", "passed")
    monkeypatch.setenv("ENDS", endings)

    session(SCENARIOS_WITH_ENDINGS, ALLUREDIR)

    check_verdict(word, status)
    assert not list(RESULTS.glob("*.html"))
    assert "rabbitmq" not in read_environment(RESULTS)


@pytest.mark.slow
@pytest.mark.parametrize("option", ["--rmq-plan", "--collect-only", "-ktest_plain", "--rmq-shard=1/9"])
def test_session_without_a_verdict_writes_none(session, option):
    session(SCENARIOS_WITH_ENDINGS + "\ndef test_plain(): pass", ALLUREDIR, option)

    assert not list(RESULTS.glob("rmqha-verdict-*"))


def test_note_is_masked_and_stays_text(session):
    session(WITH_RISK, ALLUREDIR)

    check_verdict("INCOMPLETE", "broken")
    assert "<img src=x> ***" in ParsedPage(read_verdict(RESULTS)["descriptionHtml"]).text
    assert not any("hunter-2f9c41d7" in file.read_text() for file in RESULTS.iterdir())


@pytest.mark.slow
def test_shards_in_one_folder_get_the_merged_verdict(session, pytester):
    for index in (1, 2):
        session(SCENARIOS_WITH_ENDINGS, f"--alluredir=shard{index}", f"--rmq-shard={index}/2", "--rmq-seed=1")
        shutil.copytree(f"shard{index}", "all", dirs_exist_ok=True)
    check_verdict("INCOMPLETE", "broken", Path("all"))

    merge(*list_manifests(pytester), "--alluredir=all")

    check_verdict("SAFE", "passed", Path("all"))
    assert not any(f"{index}/2" in text for index in (1, 2) for text in read_environment(Path("all")).values())


@pytest.mark.slow
def test_resumed_run_keeps_the_results_and_its_merge_updates_them(pytester):
    suites = pytester.mkdir("suites")
    (suites / "test_all.py").write_text(HEAD + SCENARIOS_WITH_ENDINGS)

    def verify(*options: str, endings: str = "") -> None:
        change = partial(machine.use_suite_without_engine, suites)
        machine.run("rmqha", ["verify", *options], pytester.path, os.environ | {"ENDS": endings}, change)

    verify(endings="test_c=ctrl_c")
    [interrupted] = list_manifests(pytester)
    verify("--resume=mistyped")
    verify(f"--resume={interrupted.parent.name}")
    merge(*list_manifests(pytester))

    check_verdict("SAFE", "passed")
    assert read_attached_document() == Path("merged/verdict.html").read_bytes()
    assert [result["status"] for result in read_test_results(RESULTS)].count("passed") == 4

    verify()
    assert len(read_test_results(RESULTS)) == 4


@pytest.mark.slow
def test_merge_leaves_the_results_of_another_run(session, pytester):
    session(SCENARIOS_WITH_ENDINGS, ALLUREDIR)
    [safe_run] = list_manifests(pytester)
    session(SCENARIOS_WITH_ENDINGS, ALLUREDIR, "-ktest_a")

    assert merge(safe_run).code == 0
    check_verdict("INCOMPLETE", "broken")


def test_unwritable_results_do_not_change_the_exit_code_of_a_merge(session, pytester):
    session(SCENARIOS_WITH_ENDINGS)
    Path("file").touch()

    result = merge(*list_manifests(pytester), "--alluredir=file")

    assert result.code == 0
    assert "the verdict could not be written to file" in result.err


@pytest.mark.parametrize("name", ["format-1", "format-2", "format-3"])
def test_stored_run_gets_its_verdict(name):
    result = merge(OLD_RUNS / name, ALLUREDIR)

    assert f"\n{read_environment(RESULTS)['verdict']}: " in result.out
