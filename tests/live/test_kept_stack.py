"""A stack from ``rmqha up`` is reachable as printed, serves two runs, and is removed by ``rmqha down``."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

import docker
import requests

from tests.support.engine_resources import list_resources

ROOT = Path(__file__).resolve().parents[2]
SCENARIO = "killing_the_holders_host"


def run_module(*command: str, within: float = 300) -> subprocess.CompletedProcess[str]:
    environment = {key: value for key, value in os.environ.items() if not key.startswith("RMQ_")}
    return subprocess.run(
        [sys.executable, "-m", *command], cwd=ROOT, capture_output=True, text=True, timeout=within, env=environment
    )


def run_on(run: str, reports: Path) -> dict[str, Any]:
    result = run_module(
        "pytest", "suites", "-k", SCENARIO, f"--rmq-reuse={run}", f"--rmq-reports={reports}", "-p", "no:cacheprovider"
    )
    assert result.returncode == 0, result.stdout[-3000:] + result.stderr[-1000:]
    (manifest_file,) = reports.glob("*/manifest.json")
    manifest: dict[str, Any] = json.loads(manifest_file.read_text())
    assert [scenario["outcome"] for scenario in manifest["scenarios"]] == ["passed"]
    return manifest


def test_kept_stack_serves_two_runs_and_is_removed_by_down(tmp_path: Path) -> None:
    up = run_module("pytest_rmqha.cli", "up", f"--reports={tmp_path / 'up'}")
    assert up.returncode == 0, up.stdout + up.stderr
    (run,) = re.findall(r"remove it: rmqha down (\S+)", up.stdout)
    try:
        assert list_resources(run)
        (command,) = re.findall(r"its password: docker exec (\S+) cat (\S+)", up.stdout)
        password = docker.from_env().containers.get(command[0]).exec_run(["cat", command[1]]).output.decode().strip()
        pages = re.findall(r"http://[\d.]+:15672", up.stdout)
        assert len(pages) == 3
        for page in pages:
            assert requests.get(f"{page}/api/whoami", auth=("rmqha-admin", password), timeout=5).status_code == 200
        assert password not in up.stdout
        for number in (1, 2):
            manifest = run_on(run, tmp_path / f"on-{number}")
            assert not manifest.get("unfinished")
            assert list_resources(run), "a run on a kept stack has taken it down"
    finally:
        down = run_module("pytest_rmqha.cli", "down", run)
    assert down.returncode == 0, down.stdout + down.stderr
    assert list_resources(run) == []
