"""``make test`` orders its steps, and prints their times however it ends."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]
STEP_TIME = re.compile(r"^ +\d+ s  (.+)$", re.MULTILINE)  # "    12 s  lint"

pytestmark = pytest.mark.skipif(not shutil.which("make"), reason="needs make")


def run_make(folder: Path, target: str, failing_argument: str = "none") -> tuple[int, list[str]]:
    """Run the Makefile with a stub for each program, and return the exit code and the timed steps."""
    stubs = [folder / "scripts" / name for name in ("engine.sh", "bootstrap.sh", "sshd.sh", "shellcheck.sh")]
    programs = ("python", "pytest", "rmqha", "ruff", "lint-imports", "mypy", "zensical")
    stubs += [folder / ".venv/bin" / name for name in programs]
    for stub in stubs:
        stub.parent.mkdir(parents=True, exist_ok=True)
        stub.write_text(f'#!/bin/sh\necho "$0 $*" >>calls\n[ "$1" != {failing_argument} ]\n')
        stub.chmod(0o755)
    for name in ("Makefile", "scripts/steps.sh"):
        shutil.copy(ROOT / name, folder / name)
    environment = {"PATH": os.environ["PATH"]}
    process = subprocess.run(["make", target], cwd=folder, env=environment, capture_output=True, text=True, timeout=60)
    return process.returncode, STEP_TIME.findall(process.stdout)


def test_each_command_runs_once_and_containers_come_last(tmp_path: Path) -> None:
    code, steps = run_make(tmp_path, "test")

    calls = (tmp_path / "calls").read_text().splitlines()
    assert code == 0
    assert len(calls) == len(set(calls))
    assert set(steps[:4]) == {"engine", "environment", "sshd", "shellcheck"}
    assert set(steps[4:9]) == {"unit", "lint", "docs", "test-images", "test-browser"}
    assert set(steps[9:11]) == {"test-contract", "test-servers"}
    assert steps[11:] == ["test-sabotage", "total"]


@pytest.mark.parametrize(("argument", "step"), [("check", "lint"), ("tests/contract", "test-contract")])
def test_failed_step_is_timed_and_ends_the_run(tmp_path: Path, argument: str, step: str) -> None:
    code, steps = run_make(tmp_path, "test", failing_argument=argument)

    assert code != 0
    assert f"{step} FAILED" in steps
    assert "test-sabotage" not in steps


def test_check_needs_no_engine(tmp_path: Path) -> None:
    code, steps = run_make(tmp_path, "check")

    assert code == 0
    assert set(steps) == {"environment", "lint", "fast", "total"}
    assert "engine.sh" not in (tmp_path / "calls").read_text()
