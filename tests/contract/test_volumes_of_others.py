"""A run leaves the user's volumes, folder and containers untouched, in whichever way it ends."""

from __future__ import annotations

import hashlib
import os
import secrets
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from pytest_rmqha.backends.containers.docker import leftovers
from pytest_rmqha.backends.containers.docker.compose import ComposeProject, read_config
from pytest_rmqha.backends.containers.members.project import label
from pytest_rmqha.backends.containers.stack import Stack
from pytest_rmqha.backends.containers.startup import bring_up
from pytest_rmqha.base.timeline import Timeline
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.importers.loader import load_deployment
from pytest_rmqha.model.releases.series import Series
from tests.contract.small_run import SmallRun, owned

CONTENT = "orders of ten years"


@pytest.fixture
def user_volume(small_run: SmallRun) -> Iterator[str]:
    """Provide the name of a volume that holds a file and belongs to no run."""
    client, name = small_run.engine.client, f"somebodys-{secrets.token_hex(3)}"
    volume = client.volumes.create(name)
    read_volume(small_run, name, f"printf '{CONTENT}' >/there/file")
    yield name
    volume.remove(force=True)


def read_volume(run: SmallRun, volume: str, script: str) -> str:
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
def project(small_run: SmallRun, user_volume: str, tmp_path: Path) -> Iterator[tuple[str, ComposeProject]]:
    """Provide a run's name and its project.

    The only service mounts a volume of the run, and the user's volume both by name and as an external one.
    """
    run = f"contract-{secrets.token_hex(3)}"
    image = small_run.images["broker"]
    file = tmp_path / "own.yaml"
    mounts = ["own:/own", "named:/named:ro", "external:/external:ro", "/anonymous"]
    broker = {"image": image, "entrypoint": ["sleep", "100"], "volumes": mounts, "network_mode": "none"}
    volumes: dict[str, Any] = {
        "own": None,
        "named": {"name": user_volume},
        "external": {"external": True, "name": user_volume},
    }
    file.write_text(yaml.safe_dump({"services": {"mq1": broker, "beside": broker}, "volumes": volumes}))
    document = read_config(file, {})
    label(document, owned(run))
    yield run, ComposeProject(f"rmqha-{run}", tmp_path, lambda: document)
    for leftover in leftovers.find_runs(run):
        leftovers.remove(leftover, lambda _: None)


def list_volumes(client: Any, run: str) -> list[str]:
    return [volume.name for volume in client.volumes.list() if run in volume.name]


def clean(run: str) -> None:
    """Run ``rmqha clean``, as a user does after a run was killed."""
    command = [sys.executable, "-m", "pytest_rmqha.cli", "clean", "--run", run]
    result = subprocess.run(command, capture_output=True, text=True, timeout=60, env=dict(os.environ))
    assert result.returncode == 0, result.stdout + result.stderr


@pytest.mark.slow
@pytest.mark.parametrize("end", [leftovers.take_down, clean])
def test_cleanup_removes_only_the_volumes_of_the_run(
    small_run: SmallRun, project: tuple[str, ComposeProject], user_volume: str, end: Any
) -> None:
    client, (run, stack) = small_run.engine.client, project
    stack.create()
    stack.start()
    containers = client.containers.list(filters={"label": f"rmqha.run={run}"})
    anonymous = [
        mount["Name"]
        for container in containers
        for mount in container.attrs["Mounts"]
        if mount["Destination"] == "/anonymous"
    ]
    assert len(containers) == len(anonymous) == 2
    assert list_volumes(client, run) == [f"rmqha-{run}_own"]

    end(run)

    assert not list_volumes(client, run)
    assert not leftovers.find_runs(run)
    assert not {volume.name for volume in client.volumes.list()} & set(anonymous)
    assert read_volume(small_run, user_volume, "cat /there/file") == CONTENT


def write_deployment(folder: Path, name: str) -> None:
    """Write a project whose container and volume are called ``name``, and whose mounts are all writable."""
    mounts = ["./rabbitmq.conf:/etc/rabbitmq/rabbitmq.conf", "./logs:/logs", "named:/named", "external:/external"]
    broker = {"image": "rabbitmq:3.10-management", "container_name": name, "hostname": "mq", "volumes": mounts}
    broker |= {"ports": ["127.0.0.1::5672"], "networks": {"back": {"ipv4_address": "198.18.198.10"}}}
    volumes = {"named": {"name": name}, "external": {"external": True, "name": name}}
    networks = {"back": {"ipam": {"config": [{"subnet": "198.18.198.0/24"}]}}}
    project = {"name": name, "services": {"mq": broker}, "volumes": volumes, "networks": networks}
    (folder / "logs").mkdir(parents=True)
    (folder / "logs" / "file").write_text(CONTENT)
    (folder / "rabbitmq.conf").write_text("heartbeat = 17\n")
    (folder / "compose.yaml").write_text(yaml.safe_dump(project))


def take_checksums(folder: Path) -> dict[Path, object]:
    def describe(path: Path) -> object:
        status = path.stat()
        return path.is_file() and hashlib.sha256(path.read_bytes()).hexdigest(), status.st_mode, status.st_ctime_ns

    return {path: describe(path) for path in (folder, *folder.rglob("*"))}


@pytest.mark.slow
def test_real_copy_leaves_the_users_folder_volume_and_container_untouched(
    small_run: SmallRun, user_volume: str, tmp_path: Path, request: pytest.FixtureRequest
) -> None:
    client, folder, run = small_run.engine.client, tmp_path / "project", f"contract-{secrets.token_hex(3)}"
    write_deployment(folder, user_volume)
    original = client.containers.create(
        small_run.images["client"],
        entrypoint=["sleep", "600"],
        name=user_volume,
        network_mode="none",
        volumes={user_volume: {"bind": "/named", "mode": "rw"}},
        labels={
            **owned(small_run.engine.run),
            "com.docker.compose.project": user_volume,
            "com.docker.compose.service": "mq",
        },
    )
    request.addfinalizer(lambda: original.remove(force=True))
    original.start()
    checksums, state = take_checksums(folder), client.containers.get(user_volume).attrs["State"]
    files = Configuration.of_deployment(load_deployment(folder))
    stack = Stack(run, files.topology, small_run.images, files, tmp_path / "reports", Timeline(), Series("3.10"))

    try:
        bring_up.create_containers(stack)
        stack.project.start()
        assert stack.engine.read("mq", "/etc/rabbitmq/rabbitmq.conf") == b"heartbeat = 17\n"
        assert not stack.engine.container("mq").attrs["HostConfig"]["PortBindings"]
        assert stack.engine.must("mq", "find", "/named", "/external", "-type", "f") == ""
        paths = "/etc/rabbitmq/rabbitmq.conf /logs/file /logs/new /named/file /external/file"
        stack.engine.must("mq", "sh", "-ec", f"for path in {paths}; do echo '# changed' >>$path; done", user="root")
    finally:
        stack.down()

    assert not leftovers.find_runs(run) and not list_volumes(client, run)
    assert take_checksums(folder) == checksums
    assert state["Running"] and client.containers.get(user_volume).attrs["State"] == state
    assert read_volume(small_run, user_volume, "cat /there/*") == CONTENT
