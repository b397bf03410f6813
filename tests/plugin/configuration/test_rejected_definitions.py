"""Definitions that the broker rejects are the result of the run, in every report."""

import os
from pathlib import Path

import pytest

from pytest_rmqha.results.runs.manifest import read_manifest
from pytest_rmqha.results.verdict.assessment import assess
from pytest_rmqha.results.verdict.causes import CauseKind
from pytest_rmqha.results.verdict.exit_code import NO_VERDICT, UNSAFE
from tests.plugin import without_engine
from tests.plugin.bad_input import machine
from tests.plugin.conftest import HEAD, installed
from tests.support.session_results import assess_newest_run

ROOT = Path(__file__).resolve().parents[3]
SCENARIO = """
@pytest.mark.rmq_scenario("N1")
def test_stack(rmq_stack):
    holds()
"""
DEFINITIONS = """{"vhosts": [{"name": "shop"}],
"policies": [{"vhost": "shop", "name": "ha", "pattern": ".*",
  "definition": {"ha-mode": "all"}}],
"exchanges": [{"vhost": "shop", "name": "later", "type": "x-delayed-message"}]}
"""
MIRRORING = 'Validation failed\n\n[{<<"ha-mode">>,<<"all">>}] are not recognised policy settings\n'


def run_session(folder: Path, behaviour: str, answer: str) -> str:
    (folder / "theirs").mkdir()
    (folder / "theirs/definitions.json").write_text(DEFINITIONS)
    (folder / "test_scenarios.py").write_text(HEAD + SCENARIO)
    (folder / "answer.txt").write_text(answer)
    arguments = [
        "-p",
        "tests.plugin.without_engine",
        "--rmq-config=theirs",
        "--rmq-version=4.3",
        "--junitxml=junit.xml",
    ]
    if not installed():
        arguments += ["-p", "pytest_rmqha.plugin"]
    environment = {
        **os.environ,
        "PYTHONPATH": str(ROOT),
        without_engine.SAYS: str(folder / "answer.txt"),
        without_engine.UP: behaviour,
    }
    return machine.run("session", arguments, folder, environment).text


@pytest.mark.slow
@pytest.mark.parametrize(
    ("answer", "result", "exit_code", "line", "reason", "fix"),
    [
        (MIRRORING, "NOT SAFE", UNSAFE, 3, "ha-mode are not recognised", "Remove the ha-* keys"),
        ("unknown exchange type 'x-delayed-message'", "UNDECIDED", NO_VERDICT, 4, "unknown exchange", "add its plugin"),
    ],
    ids=["mirroring", "plugin"],
)
def test_all_reports_name_the_rejected_line(tmp_path, answer, result, exit_code, line, reason, fix):
    output = run_session(tmp_path, "rejects", answer)

    assert f"\n{result}: " in output
    ending = output.rpartition(f"\n{result}: ")[2]
    (run,) = (tmp_path / "reports").iterdir()
    page = (run / "verdict.html").read_text()
    for report in (ending, page, (tmp_path / "junit.xml").read_text()):
        assert f"definitions.json:{line}" in report
        assert reason in report
    assert fix in ending
    assert fix in page
    assert "<<" not in output
    assert assess(read_manifest(run, asked_by="the test")).exit_code == exit_code


@pytest.mark.slow
def test_refusal_by_the_preflight_is_named_in_the_final_line(tmp_path):
    output = run_session(tmp_path, "refused", "balanse")

    assert "balanse" in output.rpartition("\nINCOMPLETE: ")[2].splitlines()[0]
    assert [cause.kind for cause in assess_newest_run(tmp_path / "reports").causes] == [CauseKind.REFUSAL]
