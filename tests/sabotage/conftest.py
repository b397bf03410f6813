"""Runs the scenarios in planted/ once on a real stack, each with and without a planted defect.

The clocks of that inner run are shifted, so that they differ from the engine's.
"""

from __future__ import annotations

import sys
import xml.etree.ElementTree as ElementTree
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.sabotage.ending import ended

collect_ignore = ["planted"]
HERE = Path(__file__).parent


@dataclass(frozen=True)
class InnerRun:
    """The exit code and output of the inner run, and the (outcome, message) of each test by name."""

    code: int
    output: str
    outcomes: dict[str, tuple[str, str]]


@pytest.fixture(scope="session")
def inner(tmp_path_factory: pytest.TempPathFactory) -> InnerRun:
    folder = tmp_path_factory.mktemp("planted")
    command = [
        sys.executable, "-m", "tests.sabotage.shifted_clock", str(HERE / "planted"), "--rmq-topology=3node",
        f"--rmq-reports={folder}/reports",
        f"--junitxml={folder}/junit.xml", "-p", "no:cacheprovider", "-q", "--tb=short", "--rmq-dump=never",
    ]  # fmt: skip
    run = ended(command, cwd=HERE.parents[1], output=folder / "output.txt", within=1200)
    if run.gave_up:
        pytest.fail(f"the inner run {run.gave_up}; its output ends with:\n{run.output[-3000:]}", pytrace=False)
    if not (folder / "junit.xml").is_file():
        pytest.fail(f"the inner run ended with {run.code} and wrote no results:\n{run.output[-3000:]}", pytrace=False)
    return InnerRun(run.code, run.output, _read_outcomes(folder / "junit.xml"))


def _read_outcomes(junit_file: Path) -> dict[str, tuple[str, str]]:
    outcomes = {}
    for case in ElementTree.parse(junit_file).iter("testcase"):
        name = str(case.get("name"))
        problem = case.find("failure")
        if problem is None:
            problem = case.find("error")

        if problem is None:
            outcomes[name] = ("passed", "")
        else:
            message = problem.get("message", "")
            details = problem.text or ""
            outcomes[name] = ("red", f"{message}\n{details}")
    return outcomes
