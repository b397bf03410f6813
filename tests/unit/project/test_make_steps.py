"""The targets that test the project divide the tests, order their steps, and print the times however they end."""

from __future__ import annotations

import ast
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


def list_calls(folder: Path, target: str) -> list[str]:
    """Return the target's calls of the programs in .venv."""
    code, _ = run_make(folder / target, target)
    assert code == 0
    calls = (folder / target / "calls").read_text().splitlines()
    return [call.strip() for call in calls if call.startswith(".venv/")]


def has_quick_test(file: Path) -> bool:
    for node in ast.parse(file.read_text(encoding="utf-8")).body:
        is_test = isinstance(node, ast.FunctionDef) and node.name.startswith("test_")
        if is_test and "pytest.mark.slow" not in map(ast.unparse, node.decorator_list):
            return True
    return False


def test_each_command_runs_once_and_containers_come_last(tmp_path: Path) -> None:
    code, steps = run_make(tmp_path, "test-all")

    calls = (tmp_path / "calls").read_text().splitlines()
    assert code == 0
    assert len(calls) == len(set(calls))
    assert steps[0] == "venv"
    assert set(steps[1:3]) == {"environment", "programs"}
    assert set(steps[3:8]) == {"unit", "lint", "docs", "test-images", "test-browser"}
    assert set(steps[8:10]) == {"test-contract", "test-servers"}
    assert steps[10:] == ["test-sabotage", "total"]


def test_quick_and_slow_targets_together_run_everything_once(tmp_path: Path) -> None:
    expected = [".venv/bin/rmqha images build"]  # both need the images, and the second finds them present
    for call in list_calls(tmp_path, "test-all"):
        if call.endswith(" -m"):
            expected += [f"{call} not slow", f"{call} slow"]
        else:
            expected.append(call)

    quick = list_calls(tmp_path, "test")
    slow = list_calls(tmp_path, "test-slow")

    assert sorted(quick + slow) == sorted(expected)
    assert quick[-1] == ".venv/bin/pytest tests/sabotage -q -m not slow"


@pytest.mark.parametrize("name", ["unit", "plugin", "browser", "contract", "sabotage"])
def test_every_folder_keeps_a_test_that_is_not_slow(name: str) -> None:
    folders = {file.parent for file in (ROOT / "tests" / name).rglob("test_*.py")}

    assert folders
    for folder in folders:
        assert any(has_quick_test(file) for file in folder.glob("test_*.py")), folder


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


def test_help_begins_with_the_targets_for_users() -> None:
    output = subprocess.check_output(["make", "help"], cwd=ROOT, env={"PATH": os.environ["PATH"]}, text=True)

    heading, first_target, *_ = output.strip().splitlines()
    assert heading == "Verify a stack:"
    assert first_target.split()[0] == "verify"


def test_bootstrap_needs_no_gnu_tools(tmp_path: Path) -> None:
    """Older versions of macOS have no sha256sum."""
    tools = tmp_path / ".venv/bin"
    tools.mkdir(parents=True)
    for name in ("bash", "cat", "cksum", "cut", "dirname", "grep", "head", "rm"):
        (tools / name).symlink_to(shutil.which(name))
    for name in ("python", "pytest"):
        (tools / name).symlink_to(shutil.which("true"))
    (tools / "pip").write_text(f"#!{tools}/python\n")
    (tmp_path / "pyproject.toml").touch()
    (tmp_path / "scripts").mkdir()
    script = shutil.copy(ROOT / "scripts/bootstrap.sh", tmp_path / "scripts")

    def bootstrap(requirements: str) -> str:
        (tmp_path / "requirements.lock").write_text(requirements)
        return subprocess.check_output([script], env={"PATH": str(tools)}, text=True)

    assert "installing" in bootstrap("pika==1.2")
    assert "up to date" in bootstrap("pika==1.2")
    assert "installing" in bootstrap("pika==1.3")
