"""Somebody else's volume holds a file before a run and holds it afterwards, in whichever way the run ends."""

from __future__ import annotations

import os
import secrets
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml
from pytest_rmqha.stack.override import override

from pytest_rmqha.adapters import leftovers
from pytest_rmqha.adapters.compose import ComposeProject, read_config
from pytest_rmqha.topology import BrokerSpec, Topology
from tests.contract.small_run import SmallRun, owned

CONTENT = "orders of ten years"


@pytest.fixture
def theirs(small_run: SmallRun) -> Iterator[str]:
    """The name of a volume with a file in it that no run has made."""
    client, name = small_run.engine.client, f"somebodys-{secrets.token_hex(3)}"
    volume = client.volumes.create(name)
    in_it(small_run, name, f"printf '{CONTENT}' >/there/file")
    yield name
    volume.remove(force=True)


def in_it(run: SmallRun, volume: str, script: str) -> str:
    mount = {volume: {"bind": "/there", "mode": "rw"}}
    container = run.engine.client.containers.create(
        run.images["broker"], ["-c", script], entrypoint="sh", volumes=mount, labels=owned(run.engine.run)
    )
    try:
        container.start()
        assert container.wait(timeout=20)["StatusCode"] == 0
        return bytes(container.logs()).decode()
    finally:
        container.remove(force=True, v=True)


@pytest.fixture
def project(small_run: SmallRun, theirs: str, tmp_path: Path) -> Iterator[tuple[str, ComposeProject]]:
    """A run's name and its project: one service with a disk of the run's own, and theirs under its own name and as an external one."""
    run = f"contract-{secrets.token_hex(3)}"
    image = small_run.images["broker"]
    file = tmp_path / "own.yaml"
    mounts = ["own:/own", "named:/named:ro", "external:/external:ro", "/anonymous"]
    broker = {"image": image, "entrypoint": ["sleep", "100"], "volumes": mounts, "network_mode": "none"}
    volumes: dict[str, Any] = {"own": None, "named": {"name": theirs}, "external": {"external": True, "name": theirs}}
    file.write_text(yaml.safe_dump({"services": {"mq1": broker, "beside": broker}, "volumes": volumes}))
    compose = read_config(file, {})
    shape = Topology("own", (BrokerSpec("mq1", "mq1", "198.18.9.4"),), (), None, "198.18.9.0/24", "198.18.9.1", "stack")
    added = yaml.safe_load(override(shape, {"broker": image, "client": image}, owned(run), (), compose))
    del added["services"]["rmqha-client"]
    for body in added["services"].values():
        body.pop("extra_hosts", None)
    (tmp_path / "override.yaml").write_text(yaml.safe_dump(added))
    yield run, ComposeProject(f"rmqha-{run}", [file, tmp_path / "override.yaml"], {})
    for left in leftovers.find_runs(run):
        leftovers.remove(left, lambda _: None)


def volumes_of(client: Any, run: str) -> list[str]:
    return [v.name for v in client.volumes.list() if run in v.name]


def clean(run: str) -> None:
    """What somebody types after a run that was killed."""
    command = [sys.executable, "-m", "pytest_rmqha.cli", "clean", "--run", run]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, env=dict(os.environ))
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.parametrize("end", [leftovers.take_down, clean])
def test_clean_up_takes_the_runs_own_disks_and_leaves_theirs(
    small_run: SmallRun, project: tuple[str, ComposeProject], theirs: str, end: Any
) -> None:
    client, (run, stack) = small_run.engine.client, project
    stack.create()
    stack.start()
    containers = client.containers.list(filters={"label": f"rmqha.run={run}"})
    anonymous = [m["Name"] for c in containers for m in c.attrs["Mounts"] if m["Destination"] == "/anonymous"]
    assert len(containers) == len(anonymous) == 2
    assert volumes_of(client, run) == [f"rmqha-{run}_own"]

    end(run)

    assert not volumes_of(client, run)
    assert not leftovers.find_runs(run)
    assert not {v.name for v in client.volumes.list()} & set(anonymous)
    assert in_it(small_run, theirs, "cat /there/file") == CONTENT
