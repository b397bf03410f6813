"""The baseline for bring-up: the same stack, started with plain docker, Compose and management API calls.

The Compose project, configuration and secrets come from a ``Stack`` that is never started, so both sides start the same
thing. The hosts and the link proxies are the harness's on both sides. Both are ready when ``SteadyState`` finds no
problem.
"""

from __future__ import annotations

import io
import json
import os
import subprocess
import tarfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from types import SimpleNamespace
from typing import Any, cast

import requests

from pytest_rmqha.backends.clients.run_owner import RUN_LABEL
from pytest_rmqha.backends.containers.docker.archives import FileToPut
from pytest_rmqha.backends.containers.members import member_files
from pytest_rmqha.backends.containers.stack import Stack
from pytest_rmqha.backends.containers.startup import bring_up
from pytest_rmqha.base import dialling
from pytest_rmqha.errors import HarnessError

TIMEOUT = 180.0
POLL_INTERVAL = 0.1
BROKER_PORTS = (5672, 15672)


class ArchivingEngine:
    """A replacement for the engine that collects each service's files in a tar archive."""

    def __init__(self, passwd: bytes) -> None:
        self.passwd = passwd
        self.archives: dict[str, bytes] = {}

    def read(self, _service: str, path: str) -> bytes:
        assert path == "/etc/passwd", path
        return self.passwd

    def container(self, _service: str) -> SimpleNamespace:
        return SimpleNamespace(attrs={"Config": {}})

    def holds(self, _service: str, _path: str) -> bool:
        return False

    def put(self, service: str, files: list[FileToPut]) -> None:
        buffer = io.BytesIO()
        with tarfile.open(fileobj=buffer, mode="w") as archive:
            for file in files:
                entry = tarfile.TarInfo(file.path.lstrip("/"))
                entry.size = len(file.content)
                entry.mode = file.mode
                entry.uid = file.uid
                entry.gid = file.gid
                archive.addfile(entry, io.BytesIO(file.content))
        self.archives[service] = buffer.getvalue()


def files_of(stack: Stack, passwd: bytes) -> dict[str, bytes]:
    """Return, for each service, a tar archive of the files that ``member_files.copy_files`` would copy."""
    files = ArchivingEngine(passwd)

    class StackWithoutEngine:
        images = stack.images
        topology = stack.topology
        config_files = stack.config_files
        secrets = stack.secrets
        engine = files
        configuration = stack.configuration
        composition = stack.composition
        tested = stack.tested
        replaced_checks = stack.replaced_checks
        upkeep = None
        changes_release = False

    member_files.copy_files(cast(Stack, StackWithoutEngine))
    return files.archives


class BareStack:
    """A stack whose ``up`` is timed, with each step in ``took``.

    Archives are prepared beforehand, as a user's files would be.
    """

    def __init__(self, stack: Stack) -> None:
        self.stack = stack
        self.took: dict[str, float] = {}
        image = stack.images["broker"]
        passwd = self._docker("run", "--rm", *self._label, "--entrypoint", "cat", image, "/etc/passwd")
        self.archives = files_of(stack, passwd.encode())

    @property
    def _label(self) -> tuple[str, str]:
        return "--label", f"{RUN_LABEL}={self.stack.run}"

    def _docker(self, *arguments: str, given: bytes | None = None) -> str:
        environment = {**os.environ, "COMPOSE_PROJECT_NAME": self.stack.project.name}
        process = subprocess.run(
            ["docker", *arguments], input=given, capture_output=True, timeout=TIMEOUT, env=environment
        )
        if process.returncode != 0:
            command = " ".join(arguments)
            error = process.stderr.decode(errors="replace")
            raise RuntimeError(f"docker {command[:200]}: {error[-800:]}")
        return process.stdout.decode(errors="replace")

    def _compose(self, *arguments: str) -> None:
        self._docker("compose", "-f", "-", *arguments, given=json.dumps(self.stack.composition.render()).encode())

    def _container(self, service: str) -> str:
        """Return the name that Compose gives the container, without spending a command on it."""
        return f"{self.stack.project.name}-{service}-1"

    @contextmanager
    def _timed(self, label: str) -> Iterator[None]:
        began = time.monotonic()
        yield
        self.took[label] = time.monotonic() - began

    def up(self) -> float:
        """Start the stack and return the seconds until steady state."""
        began = time.monotonic()
        with self._timed("create containers"):
            self._compose("create", "--pull", "never")
            self._start_hosts()
            for service, archive in self.archives.items():
                self._docker("cp", "-", f"{self._container(service)}:/", given=archive)
        if self.stack.link_map:
            with self._timed("link proxies"):
                bring_up.start_links(self.stack)
        with self._timed("start containers"):
            self._compose("up", "-d")
        with self._timed("brokers boot and form the cluster"):
            _wait_until(lambda: all(_is_listening(node.address) for node in self.stack.nodes))
            first_broker = self._container(self.stack.nodes[0].service)
            self._docker("exec", first_broker, "rabbitmqctl", "eval", bring_up.ADD_ADMIN)
        with self._timed("queues of the configuration"):
            self._declare_queues()
        with self._timed("steady state"):
            _wait_until(lambda: not self.stack.steady.problems())
        return time.monotonic() - began

    def _start_hosts(self) -> None:
        composition = self.stack.composition
        composition.hosts.start(with_uplink=composition.hosts.create_uplink(composition.addresses.machine))
        self.stack.enter_network()

    def _declare_queues(self) -> None:
        nodes = self.stack.nodes
        names = {node.name for node in nodes}
        _wait_until(lambda: all(node.running_peers() == names for node in nodes))
        _wait_until(lambda: all(_runs_everywhere(vhost, names) for vhost in nodes[0].api.get("vhosts")))
        files = [folder / "topology.json" for folder in self.stack.folders if (folder / "topology.json").is_file()]
        if files:
            nodes[0].api.ask("POST", "definitions", json.loads(files[-1].read_text()), timeout=20)

    def down(self) -> None:
        self.stack.down()


def _runs_everywhere(vhost: dict[str, Any], names: set[str]) -> bool:
    return all(vhost.get("cluster_state", {}).get(name) == "running" for name in names)


def _is_listening(host: str) -> bool:
    return all(dialling.probe(host, port, 0.5) == "open" for port in BROKER_PORTS)


def _wait_until(condition: Callable[[], bool]) -> None:
    """Poll a condition as a shell script would. A request that fails counts as false."""
    deadline = time.monotonic() + TIMEOUT
    while True:
        try:
            if condition():
                return
        except (HarnessError, KeyError, requests.RequestException):
            pass
        if time.monotonic() > deadline:
            raise RuntimeError(f"the baseline stack was not ready within {TIMEOUT:.0f} s")
        time.sleep(POLL_INTERVAL)
