"""Each run leaves a document to sign and a manifest that fits its schema."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from pytest_rmqha.report.allure.allure import EPICS
from pytest_rmqha.results.runs.manifest import SCHEMA
from pytest_rmqha.scenarios.catalogue import CATALOGUE
from tests.plugin.conftest import Session
from tests.support.allure_results import read_test_results
from tests.support.manifests import validate

SCENARIOS = """
@pytest.mark.rmq_scenario("N1")
def test_one(): {one}

@pytest.mark.rmq_scenario("N2")
def test_two(): holds()

@pytest.mark.rmq_scenario("N3")
@pytest.mark.rmq_profile("nightly")
def test_three(): holds()
"""


def folder(pytester: pytest.Pytester) -> Path:
    [file] = (pytester.path / "reports").glob("*/manifest.json")
    return file.parent


@pytest.mark.slow
@pytest.mark.parametrize(
    ("body", "arguments", "state"),
    [
        ("holds()", (), "INCOMPLETE"),
        ("broken()", (), "NOT SAFE"),
        ("holds()", ("--rmq-lang=zh", "-k", "one"), "未完成（INCOMPLETE）"),
        ("raise KeyboardInterrupt", (), "INCOMPLETE"),
        ("import os; os.kill(os.getpid(), 9)", (), None),
    ],
    ids=["passed", "failed", "chosen", "interrupted", "killed"],
)
def test_run_writes_a_valid_manifest_and_a_document(
    session: Session, pytester: pytest.Pytester, body: str, arguments: tuple[str, ...], state: str | None
) -> None:
    """Only two promises of the profile run, so the run as a whole never passes."""
    session(SCENARIOS.format(one=body), *arguments)

    place = folder(pytester)
    written = json.loads((place / "manifest.json").read_text())
    schema = json.loads(SCHEMA.read_text(encoding="utf-8"))
    validate(written)
    assert written.keys() <= schema["properties"].keys()
    document = place / "verdict.html"
    assert document.exists() is (state is not None), "who is killed writes nothing more"
    if state is not None:
        assert f"<title>{state} – " in document.read_text(encoding="utf-8")
        assert "verdict.html" not in (place / "SHA256SUMS").read_text()


def test_failure_to_write_the_document_keeps_the_verdict(session: Session, pytester: pytest.Pytester) -> None:
    pytester.makepyfile(odd="def pytest_rmqha_manifest(manifest): manifest['left_out'] = [{}]")
    result = session(SCENARIOS.format(one="holds()"), "-p", "odd")

    assert result.ret == pytest.ExitCode.OK
    result.stdout.fnmatch_lines(["*is invalid at left_out.0*rmqha report verdict*", "INCOMPLETE: *"])


def test_user_scenario_is_shown_with_its_title(session: Session, pytester: pytest.Pytester) -> None:
    pytester.makepyfile(
        own="""
        from pytest_rmqha.scenarios.catalogue import Scenario
        def pytest_rmqha_scenarios(): return [Scenario("X1", 10, "our orders arrive")]
        """
    )
    session('@pytest.mark.rmq_scenario("X1")\ndef test_orders(): holds()', "-p", "own")

    assert "<b>X1</b> our orders arrive" in (folder(pytester) / "verdict.html").read_text()


@pytest.mark.slow
def test_allure_has_the_catalogues_titles_and_counts_what_pytest_counts(
    session: Session, pytester: pytest.Pytester
) -> None:
    scenarios = """
@pytest.fixture
def no_stack(): raise RuntimeError("no stack")

@pytest.mark.rmq_scenario("N1")
def test_one(): holds()

@pytest.mark.rmq_scenario("N2")
def test_two(no_stack): holds()

@pytest.mark.rmq_scenario("N5")
def test_three(): raise KeyboardInterrupt
"""
    session(scenarios, "--alluredir=out")

    results = read_test_results(pytester.path / "out")
    statuses = {"N1": "passed", "N2": "broken", "N5": "skipped"}
    assert {entry["name"]: entry["status"] for entry in results} == {
        f"{name}: {CATALOGUE[name].title}": status for name, status in statuses.items()
    }
    assert all(entry["labels"].count({"name": "epic", "value": EPICS["promise"]}) == 1 for entry in results)
