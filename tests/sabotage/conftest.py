"""Runs the scenarios in planted/ once on a real stack, each with and without a planted defect.

The clocks of that inner run are shifted, so that they differ from the engine's.
The installed wheel starts the stack. One of its scenarios and a sample of the audit use the same stack.
"""

from __future__ import annotations

import re
import sys
import xml.etree.ElementTree as ElementTree
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from pytest_rmqha.backends.containers.docker import leftovers
from tests.sabotage.ending import run_to_completion
from tests.support.installed import install_wheel

collect_ignore = ["planted"]
HERE = Path(__file__).parent
ROOT = HERE.parents[1]
WITH_SHIFTED_CLOCK = (sys.executable, "-m", "tests.sabotage.shifted_clock")
KEPT_RUN = re.compile(r"rmqha down (\S+)")  # "remove it: rmqha down 20260131-120000-1a2b"


@dataclass(frozen=True)
class InnerRun:
    """The exit code and output of the inner run, and the (outcome, message) of each test by name."""

    code: int
    output: str
    outcomes: dict[str, tuple[str, str]]


@pytest.fixture(scope="session")
def installed_programs(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Provide the bin folder of a new environment in which the wheel is installed."""
    return install_wheel(tmp_path_factory.mktemp("wheel"))


@pytest.fixture(scope="session")
def kept_stack(installed_programs: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """Start the reference stack from the installed wheel, and provide the name of its run."""
    folder = tmp_path_factory.mktemp("stack")
    with_shifted_clock = (str(installed_programs / "python"), "-P", str(HERE / "shifted_clock.py"))
    command = [*with_shifted_clock, "pytest_rmqha.cli", "up", "--rmq-topology=3node"]
    started = run_to_completion(command, cwd=folder, output=folder / "output.txt", within=600)
    kept = KEPT_RUN.search(started.output)
    if kept is None:
        pytest.fail(f"the stack did not start:\n{started.output[-3000:]}", pytrace=False)
    yield kept[1]
    for run in leftovers.find_runs(kept[1]):
        assert leftovers.remove(run, print)


@pytest.fixture(scope="session")
def inner(kept_stack: str, tmp_path_factory: pytest.TempPathFactory) -> InnerRun:
    folder = tmp_path_factory.mktemp("planted")
    command = [
        *WITH_SHIFTED_CLOCK, "pytest", str(HERE / "planted"), "--rmq-topology=3node", f"--rmq-reuse={kept_stack}",
        f"--rmq-reports={folder}/reports",
        f"--junitxml={folder}/junit.xml", "-p", "no:cacheprovider", "-v", "--tb=short", "--rmq-dump=never",
    ]  # fmt: skip
    run = run_to_completion(command, cwd=ROOT, output=folder / "output.txt", within=1200)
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
