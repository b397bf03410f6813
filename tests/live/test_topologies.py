"""Runs on other topologies: a user's Compose file (``examples/foreign``) and a single broker (``1node``).

Each is judged by its exit code, its manifest and the reasons for its deselections.
"""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

import docker
import pytest

ROOT = Path(__file__).resolve().parents[2]
FOREIGN = ROOT / "examples" / "foreign"
LONGEST = 900.0


@pytest.fixture(scope="module")
def foreign(tmp_path_factory: pytest.TempPathFactory) -> tuple[int, str, dict[str, Any]]:
    return run(
        tmp_path_factory.mktemp("foreign"),
        *("-k", "killing_the_leader"),
        f"--rmq-topology={FOREIGN / 'compose.yaml'}",
        f"--rmq-config={FOREIGN / 'config'}",
    )


@pytest.fixture(scope="module")
def single(tmp_path_factory: pytest.TempPathFactory) -> tuple[int, str, dict[str, Any]]:
    return run(tmp_path_factory.mktemp("single"), "--rmq-topology=1node")


def test_n1_passes_on_a_compose_file_with_other_names_and_another_subnet(
    foreign: tuple[int, str, dict[str, Any]],
) -> None:
    code, output, manifest = foreign

    assert code == 0, output
    scenario_ids = {name for scenario in manifest["scenarios"] for name in scenario["ids"]}
    assert "N1" in scenario_ids, output
    assert all(scenario["outcome"] == "passed" and scenario["verdicts"] for scenario in manifest["scenarios"]), output


def test_members_keep_the_names_of_the_compose_file(foreign: tuple[int, str, dict[str, Any]]) -> None:
    _, output, manifest = foreign

    members = {"bunny-1", "bunny-2", "bunny-3", "hap-a", "hap-b"}
    assert set(manifest["config_sha256"]) == members, output
    assert "rmq1" not in " ".join(manifest["config_sha256"])


def test_single_broker_runs_b13_and_deselects_the_rest_with_a_reason(
    single: tuple[int, str, dict[str, Any]],
) -> None:
    code, output, manifest = single

    assert code == 0, output
    records = [scenario for scenario in manifest["scenarios"] if "B13" in scenario["ids"]]
    assert len(records) == 4, output
    assert all(scenario["outcome"] == "passed" and scenario["verdicts"] for scenario in manifest["scenarios"]), output
    assert not any("B13" in deselection["ids"] for deselection in manifest["left_out"])
    missing = {"N1", "P2", "B1", "V1"} - {name for deselection in manifest["left_out"] for name in deselection["ids"]}
    assert not missing, f"neither run nor left out: {missing}"
    assert all(deselection["reason"].strip() for deselection in manifest["left_out"])


def test_runs_leave_nothing_on_the_engine(
    foreign: tuple[int, str, dict[str, Any]], single: tuple[int, str, dict[str, Any]]
) -> None:
    engine = docker.from_env()
    for _, output, manifest in (foreign, single):
        run_label = {"label": f"rmqha.run={manifest['run']}"}
        assert engine.containers.list(all=True, filters=run_label) == [], output
        assert engine.networks.list(filters=run_label) == [], output
        assert engine.volumes.list(filters=run_label) == [], output


def run(place: Path, *arguments: str) -> tuple[int, str, dict[str, Any]]:
    """Return the exit code, the output and the manifest. Fail if no manifest was written."""
    result = subprocess.run(
        [
            *(sys.executable, "-m", "pytest", "suites/", "-q", "-p", "no:cacheprovider"),
            *(f"--rmq-reports={place / 'reports'}", *arguments),
        ],
        cwd=ROOT,
        capture_output=True,
        text=True,
        timeout=LONGEST,
    )
    output = result.stdout + result.stderr
    manifests = sorted((place / "reports").glob("*/manifest.json"))
    assert manifests, output
    return result.returncode, output, json.loads(manifests[-1].read_text())
