"""An interrupted run removes its stack and keeps its evidence. ``rmqha clean`` removes that of a killed run."""

from __future__ import annotations

import json
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import docker
import pytest

from pytest_rmqha.base.timeline import JOURNAL
from pytest_rmqha.base.waiting import await_match, seconds

ROOT = Path(__file__).resolve().parents[2]
SCENARIO = "killing_the_holders_host"
MOMENTS = ("bring-up", "fault", "teardown")


def list_leftovers() -> list[str]:
    """Return the names of all runs' containers, networks and volumes, even while they are being removed."""
    client, run_label = docker.from_env(), {"label": "rmqha.run"}
    resources = [
        *client.containers.list(all=True, filters=run_label, ignore_removed=True),
        *client.networks.list(filters=run_label),
    ]
    return [str(resource.name) for resource in [*resources, *client.volumes.list(filters=run_label)]]


def read_manifest(reports: Path) -> dict[str, Any]:
    files = list(reports.glob("*/manifest.json"))
    assert len(files) == 1, "the run wrote no manifest"
    manifest: dict[str, Any] = json.loads(files[0].read_text())
    return manifest


def started_run(reports: Path, *options: str) -> subprocess.Popen[str]:
    command = [
        sys.executable, "-m", "pytest", "suites", "-k", SCENARIO, f"--rmq-reports={reports}", "-p", "no:cacheprovider",
        f"--junitxml={reports}/junit.xml", *options,
    ]  # fmt: skip
    return subprocess.Popen(command, cwd=ROOT, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


def await_moment(moment: str, reports: Path) -> None:
    """Wait until the run has reached a moment.

    At ``bring-up`` its containers exist, at ``fault`` a balancer is dead, and at ``teardown`` the timeline has been
    written.
    """
    client = docker.from_env()
    deadline = time.monotonic() + 180
    while time.monotonic() < deadline:
        containers = client.containers.list(all=True, filters={"label": "rmqha.run"}, ignore_removed=True)
        if moment == "bring-up" and containers:
            return
        if moment == "fault" and any(
            container.status == "exited" and "-lb" in container.name for container in containers
        ):
            return
        if moment == "teardown" and list(reports.glob("*/timeline.jsonl")) and containers:
            return
        time.sleep(0.1)
    pytest.fail(f"the run did not reach {moment}")


@pytest.fixture(autouse=True)
def nothing_else_runs() -> None:
    assert list_leftovers() == [], "another run is on this engine: it would be mistaken for what these tests leave"


@pytest.fixture
def unrelated_container() -> Iterator[str]:
    """Provide a container that belongs to no run, which no cleanup may remove."""
    container = docker.from_env().containers.create("rmqha/base:bookworm", ["sleep", "60"], labels={"somebody": "else"})
    yield str(container.id)
    container.remove(force=True)


@pytest.mark.parametrize("stop_signal", [signal.SIGINT, signal.SIGTERM])
@pytest.mark.parametrize("moment", MOMENTS)
def test_an_interrupted_run_leaves_nothing_and_keeps_its_evidence(
    tmp_path: Path, stop_signal: signal.Signals, moment: str, unrelated_container: str
) -> None:
    run = started_run(tmp_path)
    await_moment(moment, tmp_path)
    run.send_signal(stop_signal)
    output, _ = run.communicate(timeout=150)

    assert run.returncode != 0, output[-2000:]
    assert list_leftovers() == [], output[-2000:]
    assert docker.from_env().containers.get(unrelated_container)
    assert list(tmp_path.glob("*/timeline.jsonl")), "the timeline was not kept"
    assert not list(tmp_path.glob(f"*/{JOURNAL}")), "the timeline is written whole, so its journal is to go"
    assert (tmp_path / "junit.xml").exists(), output[-2000:]
    written = read_manifest(tmp_path)
    assert written["exit_status"] == pytest.ExitCode.INTERRUPTED
    assert len(written["not_reached"]) + len(written["scenarios"]) == 1
    place = {"bring-up": "bring-up", "fault": "*"}.get(moment)
    if place:
        assert list(tmp_path.glob(f"*/evidence/{place}/*-log.txt")), "the containers' logs were not kept"


def test_run_past_its_deadline_reports_it_and_leaves_nothing(tmp_path: Path) -> None:
    run = started_run(tmp_path, "--rmq-deadline=0.5")
    output, _ = run.communicate(timeout=180)

    assert run.returncode == pytest.ExitCode.INTERRUPTED, output[-2000:]
    assert "ENDED: the deadline of 0.5 minutes (--rmq-deadline) has passed" in output
    assert list_leftovers() == [], output[-2000:]
    assert read_manifest(tmp_path)["not_reached"]


def killed_run(moment: str, reports: Path) -> set[str]:
    """Kill a run at the given moment, and return the names of its leftovers."""
    run = started_run(reports)
    await_moment(moment, reports)
    run.kill()
    run.communicate(timeout=30)
    leftovers = set(list_leftovers())
    assert leftovers, "the run left nothing: there was nothing to clean"
    assert read_manifest(reports)["unfinished"]
    kept, *_ = [*reports.glob(f"*/{JOURNAL}"), *reports.glob("*/timeline.jsonl")]
    events = [json.loads(line)["kind"] for line in kept.read_text().splitlines()]
    assert "wait.begin" in events and ("fault.injected" in events or moment == "bring-up")
    return leftovers


@pytest.mark.parametrize("moment", MOMENTS)
def test_next_run_removes_only_the_leftovers_of_a_killed_run(
    tmp_path: Path, moment: str, unrelated_container: str
) -> None:
    leftovers = killed_run(moment, tmp_path / "killed")

    following = started_run(tmp_path / "following")
    try:
        remaining = await_match(
            list_leftovers,
            lambda names: bool(set(names) - leftovers),
            what="something of the next run",
            within=seconds(120),
        )
        assert not leftovers & set(remaining)
    finally:
        following.send_signal(signal.SIGINT)
        output, _ = following.communicate(timeout=150)

    assert list_leftovers() == [], output[-2000:]
    assert docker.from_env().containers.get(unrelated_container)


def test_clean_removes_only_the_leftovers_of_a_killed_run(tmp_path: Path, unrelated_container: str) -> None:
    killed_run("fault", tmp_path)

    clean = [str(Path(sys.executable).parent / "rmqha"), "clean"]
    result = subprocess.run(clean, capture_output=True, text=True, timeout=120)

    assert result.returncode == 0, result.stderr
    assert list_leftovers() == []
    assert docker.from_env().containers.get(unrelated_container)
