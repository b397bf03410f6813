"""The profile counts each tick and each second once."""

from __future__ import annotations

import json
import shutil
import sys
from pathlib import Path

import pytest

from scripts.bench import cpu, profile
from scripts.bench.cpu import Kind
from tests.support.manifests import manifest

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")
SHIM = 10
TOOL = 20


def write_process(proc: Path, pid: int, name: str, parent: int, *, own=0, reaped=0, started=0, command="") -> None:
    folder = proc / str(pid)
    folder.mkdir(exist_ok=True)
    (folder / "stat").write_text(f"{pid} ({name}) S {parent} {'0 ' * 9}{own} 0 {reaped} 0 0 0 0 0 {started}")
    (folder / "cmdline").write_text(command.replace(" ", "\0"))


@pytest.fixture
def meter(tmp_path: Path) -> cpu.Meter:
    """A meter that has seen a CLI tool use one second beside an idle broker."""
    (tmp_path / "stat").write_text("cpu 0 0 0 0 0 0 0 0")
    write_process(tmp_path, SHIM, cpu.SHIM, 1)
    write_process(tmp_path, 11, "beam.smp", SHIM, own=900, command="beam.smp -s rabbit boot")
    meter = cpu.Meter(tmp_path)
    write_process(tmp_path, TOOL, "beam.smp", SHIM, own=100, command="beam.smp -run escript start")
    meter.sample()
    return meter


@pytest.mark.parametrize("parent_lags", [False, True])
def test_ended_process_is_counted_once(meter: cpu.Meter, tmp_path: Path, parent_lags: bool) -> None:
    shutil.rmtree(tmp_path / str(TOOL))
    if parent_lags:
        meter.sample()
    write_process(tmp_path, SHIM, cpu.SHIM, 1, reaped=150)
    (tmp_path / "stat").write_text("cpu 100 0 100 700 50 0 0 0")
    meter.sample()

    usage = meter.compute_usage()
    assert usage.by_kind[Kind.TOOLS] == usage.harness == 1.5
    assert usage.unattributed == 0.5


def test_process_that_nobody_reaps_does_not_hide_later_ones(meter: cpu.Meter, tmp_path: Path) -> None:
    shutil.rmtree(tmp_path / str(TOOL))
    meter.sample()
    meter.sample()
    write_process(tmp_path, SHIM, cpu.SHIM, 1, reaped=50)
    meter.sample()
    assert meter.compute_usage().harness == 1.5


def test_reused_id_is_a_new_process(meter: cpu.Meter, tmp_path: Path) -> None:
    write_process(tmp_path, TOOL, "odd) (name", 1, own=25, started=7)
    meter.sample()
    assert meter.compute_usage().by_kind[Kind.OTHER] == 0.25


def test_other_checkout_is_run_and_its_time_divided(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    package = tmp_path / "pytest_rmqha"
    package.mkdir()
    (package / "__init__.py").touch()
    (package / "cli.py").write_text("import os, sys; sum(range(10**7)); os.renames('run', 'out/run'); sys.exit(3)")
    run = tmp_path / "run"
    run.mkdir()
    started = "2025-01-01T00:00:00.000+00:00"
    stored = manifest("run", started=started) | {"finished": "2025-01-01T00:01:40.000+00:00"}
    (run / "manifest.json").write_text(json.dumps(stored))
    events = [
        {"at": 0, "kind": "scenario.begin", "subject": "kill", "utc": started},
        {"at": 10, "kind": "wait.begin", "subject": "steady state"},
        {"at": 40, "kind": "wait.end", "subject": "steady state"},
        {"at": 50, "kind": "scenario.end", "subject": "kill"},
    ]
    (run / "timeline.jsonl").write_text("\n".join(map(json.dumps, events)))
    monkeypatch.setattr(profile, "explain_unsupported", lambda: "")
    file = tmp_path / "profile.json"

    assert profile.main(["--checkout", str(tmp_path), "--json", str(file), "--", "--rmq-reports=out"]) == 3

    result = json.loads(file.read_text())
    assert result["experiments"]["kill"] == {"steady state": 30, "harness: in scenarios, outside waits": 20}
    assert result["cpu"]["by_kind"]["pytest"] > 0


def test_remote_engine_is_unsupported(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("DOCKER_HOST", "tcp://engine.invalid:2375")
    assert "needs Linux with a local engine, and the engine is tcp://" in profile.explain_unsupported()
