"""A stack that does not start is one failed test, and one cause."""

import os
from pathlib import Path

import pytest

from pytest_rmqha.results.runs.manifest import read_manifest
from pytest_rmqha.results.verdict.assessment import assess
from pytest_rmqha.results.verdict.causes import CauseKind
from pytest_rmqha.results.verdict.exit_code import UNSAFE
from tests.plugin import without_engine
from tests.plugin.bad_input import machine
from tests.plugin.conftest import HEAD, installed

ROOT = Path(__file__).resolve().parents[3]
SCENARIO = """
@pytest.mark.rmq_scenario("N{number}")
def test_{number}(rmq_stack):
    holds()
"""


@pytest.mark.slow
def test_run_ends_with_the_first_test_that_needs_the_stack(tmp_path):
    (tmp_path / "theirs").mkdir()
    (tmp_path / "theirs/definitions.json").write_text('{"vhosts": [{"name": "shop"}]}')
    (tmp_path / "test_scenarios.py").write_text(HEAD + "".join(SCENARIO.format(number=n) for n in (1, 2, 3)))
    answer = tmp_path / "answer.txt"
    answer.write_text("no disk")
    arguments = ["-p", "tests.plugin.without_engine", "--rmq-config=theirs", "--rmq-version=4.3", "--rmq-fail-on-new"]
    if not installed():
        arguments += ["-p", "pytest_rmqha.plugin"]
    variables = {"PYTHONPATH": str(ROOT), without_engine.SAYS: str(answer), without_engine.UP: "fails"}

    output = machine.run("session", arguments, tmp_path, {**os.environ, **variables}).text

    (run,) = (tmp_path / "reports").iterdir()
    manifest = read_manifest(run, asked_by="the test")
    assert len(manifest.scenarios) == 1, output
    assert assess(manifest).causes[0].kind is CauseKind.NO_START
    assert assess(manifest).exit_code == UNSAFE
    assert manifest.not_reached
