"""Parallel runs on real stacks of RabbitMQ 4.3: local workers, a worker over ssh, and workers that are killed."""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from pytest_rmqha.backends.containers.docker import leftovers
from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.results.model import Manifest
from pytest_rmqha.results.runs.manifest import read_evidence, read_manifest
from tests.support import sshd
from tests.support.allure_results import read_test_results

EXPERIMENTS = {
    "N2": "test_stopping_the_leader_hands_its_queues_over_without_loss",
    "V2": "test_killing_the_holders_host_moves_the_vip_once",
}
"""The longer one goes to the first worker."""
SELECTION = "stopping_the_leader_hands_its_queues_over_without_loss or killing_the_holders_host"
NO_VERDICT = 3  # also that of a run that -k has narrowed


@pytest.fixture(params=["local", "ssh"])
def workers(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[list[str]]:
    if request.param == "local":
        yield ["-n2"]
        return
    engine = f"//env:DOCKER_HOST={os.environ['DOCKER_HOST']}" if os.environ.get("DOCKER_HOST") else ""
    with sshd.serve(tmp_path / "sshd") as spec:
        yield ["--tx=popen", f"--tx={spec}//chdir={tmp_path / 'there'}{engine}"]


@contextlib.contextmanager
def verify(folder: Path, workers: list[str]) -> Iterator[subprocess.Popen[str]]:
    command = [Path(sys.executable).with_name("rmqha"), "verify", "--rmq-version=4.3", "-k", SELECTION, *workers]
    with subprocess.Popen(command, cwd=folder, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as run:
        try:
            yield run
        finally:
            run.terminate()


def read_run(folder: Path) -> tuple[Path, Manifest]:
    (file,) = folder.glob("reports/*/manifest.json")
    return file.parent, read_manifest(file.parent, asked_by="the test")


def list_stacks(run: str) -> list[str]:
    return [stack.name for stack in leftovers.find_runs() if stack.name.startswith(run)]


def find_second_worker(folder: Path) -> int:
    """Return the process id of the second worker once its stack has a broker, or 0."""
    for file in folder.glob("reports/*/manifest.json"):
        for stack in leftovers.find_runs(f"{file.parent.name}-w2"):
            for resource in stack.resources:
                if "rmq1" in resource.name and getattr(resource, "status", "") == "running":
                    return int(resource.labels["rmqha.pid"])
    return 0


def test_results_of_two_workers_are_merged_into_one_run(tmp_path: Path, workers: list[str]) -> None:
    with verify(tmp_path, workers) as run:
        output, _ = run.communicate(timeout=600)

    assert run.returncode == NO_VERDICT, output
    folder, manifest = read_run(tmp_path)
    assert {record.ids[0]: record.outcome for record in manifest.scenarios} == dict.fromkeys(EXPERIMENTS, "passed")
    assert not (manifest.not_reached or manifest.gaps or read_evidence(folder).altered), output
    assert set(manifest.outages) == set(EXPERIMENTS.values())
    assert {path.stem for path in folder.glob("scenarios/*.svg")} == set(EXPERIMENTS.values())
    assert len(list(folder.glob("workers/*/timeline.jsonl"))) == 2
    assert len(read_test_results(tmp_path / "reports/allure-results")) == 2
    assert (tmp_path / "reports/allure-results/environment.properties").is_file()
    assert list_stacks(manifest.run) == []


def test_a_killed_worker_leaves_nothing_and_the_run_is_incomplete(tmp_path: Path, workers: list[str]) -> None:
    with verify(tmp_path, workers) as run:
        pid = await_match(lambda: find_second_worker(tmp_path), bool, what="the second stack", within=seconds(240))
        os.kill(pid, signal.SIGKILL)
        output, _ = run.communicate(timeout=600)

    assert run.returncode == NO_VERDICT, output
    _, manifest = read_run(tmp_path)
    assert "INCOMPLETE: nothing failed" in output
    assert manifest.ended_by.startswith("worker gw1")
    assert [(record.ids[0], record.outcome) for record in manifest.scenarios] == [("N2", "passed")]
    assert len(manifest.not_reached) == 1
    assert list_stacks(manifest.run) == []
