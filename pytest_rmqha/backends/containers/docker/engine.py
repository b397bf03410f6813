"""Operates on the containers of one run through the Docker SDK; ``compose`` creates them.

Containers are found by the label ``rmqha.run``, and no others are touched.
"""

from __future__ import annotations

import contextlib
import ipaddress
from collections.abc import Iterator, Mapping
from datetime import datetime
from typing import Any

import docker
import docker.errors
import requests
from docker.models.containers import Container

from pytest_rmqha.backends.clients.commands import ExecResult, default_timeout
from pytest_rmqha.backends.clients.debug_log import log_command
from pytest_rmqha.backends.clients.run_owner import RUN_LABEL
from pytest_rmqha.backends.containers.docker import endpoint
from pytest_rmqha.backends.containers.docker.archives import FileToPut, contains_file, extract_file, pack_files
from pytest_rmqha.backends.containers.docker.bounded import run_in_container
from pytest_rmqha.backends.containers.docker.persistent_shell import PersistentShell
from pytest_rmqha.backends.containers.docker.streams import AttachedSocket
from pytest_rmqha.base.clock import RemoteClock, now
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.model.protocols import ServiceFiles, ServiceState

SERVICE = "com.docker.compose.service"
ROLE_LABEL = "rmqha.role"
HOST_ROLE = "host"
PAUSE_ATTEMPTS = 5
ENGINE_ERRORS = (docker.errors.DockerException, requests.RequestException)


@contextlib.contextmanager
def as_tool_failure(what: str) -> Iterator[None]:
    """Convert engine and connection errors to ToolFailed, which waits retry."""
    try:
        yield
    except ENGINE_ERRORS as error:
        raise ToolFailed(f"{what}: {error}") from error


def has_file(container: Container, path: str) -> bool:
    """Return whether the container, running or not, has a file at or below ``path``. Mounts are included."""
    try:
        chunks, _ = container.get_archive(path)
    except docker.errors.NotFound:
        return False
    return contains_file(chunks)


def run_once(client: docker.DockerClient, image: str, *, within: float, **options: Any) -> tuple[int, str]:
    """Run a temporary container without a network, and return its exit code and output. Engine errors propagate."""
    container = client.containers.create(image, network_mode="none", **options)
    try:
        container.start()
        code = int(container.wait(timeout=within)["StatusCode"])
        return code, bytes(container.logs()).decode(errors="replace")
    finally:
        container.remove(force=True, v=True)


class Engine(ServiceFiles):
    """The containers of one run. ``timeout`` bounds each call to the engine, in seconds."""

    def __init__(self, run: str, timeout: float = 60) -> None:
        self.run = run
        self.client = endpoint.connect(timeout)
        self.clock = RemoteClock()
        self._container_ids: dict[str, str] = {}
        self._shells: dict[tuple[str, ...], PersistentShell] = {}
        self.helper_labels: Mapping[str, str] = {RUN_LABEL: run}

    def container(self, service: str) -> Container:
        """Return the container of a Compose service, even if it has exited."""
        container_id = self._find_id(service)
        with as_tool_failure(f"could not inspect the container of service {service}"):
            return self.client.containers.get(container_id)

    def _find_id(self, service: str) -> str:
        container_id = self._container_ids.get(service)
        if container_id is not None:
            return container_id

        labels = [f"{RUN_LABEL}={self.run}", f"{SERVICE}={service}"]
        containers = self.client.containers.list(all=True, ignore_removed=True, filters={"label": labels})
        if len(containers) != 1:
            raise ToolFailed(f"expected one container of service {service} in run {self.run}, found {len(containers)}")
        container_id = str(containers[0].id)
        self._container_ids[service] = container_id
        return container_id

    def forget(self) -> None:
        """Clear the caches after containers have been removed."""
        self._container_ids.clear()
        self._shells.clear()

    def state(self, service: str) -> str:
        """Return Docker's status: created, running, paused, restarting, exited or dead."""
        return str(self.container(service).status)

    def kill(self, service: str, signal: str = "SIGKILL") -> None:
        """Send a signal to the main process. A container that has already exited is not an error."""
        try:
            self.container(service).kill(signal=signal)
        except ENGINE_ERRORS as error:
            if "is not running" not in str(error):
                raise ToolFailed(f"kill {service}: {error}") from error

    def stop(self, service: str, grace: float = 30) -> None:
        """Send SIGTERM, then SIGKILL after ``grace`` seconds."""
        with as_tool_failure(f"stop {service}"):
            self.container(service).stop(timeout=int(grace))

    def exit_code(self, service: str) -> int:
        """Return the last exit code of the main process: 137 after SIGKILL, 0 while it runs."""
        return int(self.container(service).attrs["State"]["ExitCode"])

    def was_killed_by_machine(self, service: str) -> bool:
        """Return whether a process was killed for lack of memory, although the container has no limit of its own."""
        with as_tool_failure(f"the state of {service}"):
            attributes = self.container(service).attrs
        return bool(attributes["State"].get("OOMKilled")) and not attributes["HostConfig"].get("Memory")

    def start(self, service: str) -> None:
        """Start the container without waiting for the program in it."""
        with as_tool_failure(f"start {service}"):
            self.container(service).start()

    def pause(self, service: str) -> float:
        """Pause the container and return the monotonic time of the successful request.

        With cgroup v1, a process that starts meanwhile can make the freeze fail. runc then thaws the container and
        leaves the retry to the caller (https://github.com/opencontainers/runc/pull/2791).
        """
        tries = 0
        while True:
            tries += 1
            requested_at = now()
            try:
                self.container(service).pause()
            except ENGINE_ERRORS as error:
                if tries == PAUSE_ATTEMPTS or "unable to freeze" not in str(error):
                    raise ToolFailed(f"pause {service}: {error}") from error
            else:
                return requested_at

    def unpause(self, service: str) -> None:
        if self.state(service) == ServiceState.FROZEN:
            with as_tool_failure(f"unpause {service}"):
                self.container(service).unpause()

    def exec(self, service: str, *command: str, user: str = "", within: float | None = None) -> ExecResult:
        """Run a command in the container. A non-zero exit code is returned, not raised.

        After ``within`` seconds (default 60, or 180 for RabbitMQ's CLI tools) it is killed and ToolFailed is raised.
        """
        log_command(service, command)
        limit = default_timeout(command) if within is None else within
        container = self.container(service)
        try:
            return run_in_container(self.client.api, str(container.id), command, user=user, within=limit)
        except ENGINE_ERRORS as error:
            raise ToolFailed(f"exec in {service}: {' '.join(command)}: {error}") from error
        except ToolFailed as error:
            raise ToolFailed(f"exec in {service}: {error}") from None

    def exec_often(self, service: str, *command: str) -> ExecResult:
        """Run a short command that is polled many times a second, at a much lower cost than ``exec``."""
        log_command(service, command)
        container = self._find_id(service)
        shell = self._shells.setdefault((container, *command), PersistentShell(self.client.api, container, command))
        try:
            return shell.ask()
        except ToolFailed:  # the shell is unusable; a plain exec either works or reports why not
            return self.exec(service, *command)

    def must(self, service: str, *command: str, user: str = "", within: float | None = None) -> str:
        """Run a command and return its output. Raise ToolFailed if it fails."""
        return self.exec(service, *command, user=user, within=within).require(f"{' '.join(command)} in {service}")

    def read(self, service: str, path: str) -> bytes:
        """Return a file from a container, running or not. Raise ToolFailed if there is no such file."""
        with as_tool_failure(f"{path} of {service}"):
            chunks, _ = self.container(service).get_archive(path)
            content = extract_file(chunks)
        if content is None:
            raise ToolFailed(f"{path} of {service} is not a file")
        return content

    def holds(self, service: str, path: str) -> bool:
        """Return whether the container has a file at or below ``path``."""
        with as_tool_failure(f"{path} of {service}"):
            return has_file(self.container(service), path)

    def put(self, service: str, files: list[FileToPut]) -> None:
        """Copy files into a container. This also works before its first start and on a remote engine."""
        paths = ", ".join(file.path for file in files)
        what = f"could not copy {paths} into {service}"
        with as_tool_failure(what):
            if not self.container(service).put_archive("/", pack_files(files)):
                raise ToolFailed(what)

    def write_file(self, service: str, path: str, content: bytes, mode: int) -> None:
        self.put(service, [FileToPut(path, content, mode)])

    def logs(self, service: str, tail: int = 5000, since: datetime | None = None, until: datetime | None = None) -> str:
        """Return the last ``tail`` lines, or all lines after the time-zone-aware ``since``."""
        with as_tool_failure(f"logs of {service}"):
            output: bytes = self.container(service).logs(
                tail=tail if since is None else "all",
                timestamps=True,
                since=since.timestamp() if since else None,
                until=until.timestamp() if until else None,
            )
        return output.decode(errors="replace")

    def run_on_host(self, service: str, script: str, *arguments: str) -> ExecResult:
        """Run a shell script in the container that holds the service's network. It has ip, nft and ss."""
        container = self.container(service)
        network_mode = str(container.attrs["HostConfig"]["NetworkMode"])
        joins_another = network_mode.startswith("container:")
        target = network_mode.removeprefix("container:") if joins_another else str(container.id)
        command = ("sh", "-ec", script, "sh", *arguments)  # the second "sh" is $0
        log_command(f"the host of {service}", command)
        with as_tool_failure(f"command on the host of {service}"):
            return run_in_container(self.client.api, target, command, user="", within=20)

    def open_streams(self, service: str, *command: str) -> AttachedSocket:
        """Start a command, and return the socket of its standard streams. It must not write before it has read."""
        log_command(service, command)
        with as_tool_failure(f"{' '.join(command)} in {service}"):
            created = self.client.api.exec_create(self.container(service).id, list(command), stdin=True)
            return AttachedSocket(self.client.api.exec_start(created["Id"], socket=True))

    def on_host_of(self, service: str, *command: str) -> str:
        """Run a command in a helper with the image, host name, environment and volumes of a stopped container.

        Raise ToolFailed if the command fails, or if the container is running, because both would use the same data. The
        helper has no network and none of the files that were copied into the container.
        """
        what = f"{' '.join(command)} on the host of {service}"
        stopped = self.container(service)
        if stopped.status not in (ServiceState.STOPPED, ServiceState.CREATED):
            raise ToolFailed(f"{what}: the service is {stopped.status}, but must be stopped")
        log_command(f"the host of {service}", command)
        config = stopped.attrs["Config"]
        with as_tool_failure(what):
            helper = self.client.containers.create(
                str(stopped.attrs["Image"]),
                entrypoint=[command[0]],
                command=list(command[1:]),
                hostname=config["Hostname"],
                environment=config["Env"],
                extra_hosts={config["Hostname"]: "127.0.0.1"},
                network_mode="none",
                volumes_from=[str(stopped.id)],
                init=True,
                labels={**self.helper_labels, ROLE_LABEL: "helper"},
            )
            try:
                helper.start()
                code = int(helper.wait(timeout=default_timeout(command))["StatusCode"])
                out = bytes(helper.logs(stdout=True, stderr=False)).decode(errors="replace")
                err = bytes(helper.logs(stdout=False, stderr=True)).decode(errors="replace")
            finally:
                helper.remove(force=True)  # without its volumes, which are the service's
        return ExecResult(code, out, err).require(what)

    def attach(self, service: str) -> AttachedSocket:
        """Return the socket of the main process's standard streams (8-byte frame headers, no earlier output)."""
        params = {"stdin": 1, "stdout": 1, "stderr": 1, "stream": 1, "logs": 0}
        with as_tool_failure(f"attach to {service}"):
            return AttachedSocket(self.container(service).attach_socket(params=params))

    def image_id(self, tag: str) -> str:
        with as_tool_failure(f"image {tag}"):
            return str(self.client.images.get(tag).id)

    def image_config(self, tag: str) -> Mapping[str, Any]:
        with as_tool_failure(f"could not inspect image {tag}"):
            return dict(self.client.images.get(tag).attrs["Config"])

    def members(self) -> Mapping[str, Container]:
        """Return the container of each service. Hosts and helper containers are not included."""
        label_filter: dict[str, Any] = {"label": f"{RUN_LABEL}={self.run}"}
        with as_tool_failure(f"the containers of run {self.run}"):
            containers = self.client.containers.list(all=True, ignore_removed=True, filters=label_filter)
        members = {}
        for container in containers:
            if SERVICE in container.labels and container.labels.get(ROLE_LABEL) != HOST_ROLE:
                members[str(container.labels[SERVICE])] = container
        return members

    def image_digests(self) -> Mapping[str, str]:
        """Return the image id of each service."""
        return {service: str(container.attrs["Image"]) for service, container in self.members().items()}

    def services(self) -> tuple[str, ...]:
        return tuple(sorted(self.members()))

    def clashing_networks(self, subnet: str) -> tuple[str, ...]:
        """Return the names and subnets of the engine's networks that overlap ``subnet``."""
        wanted = ipaddress.ip_network(subnet)
        clashing = []
        for network in self.client.networks.list():
            addressing = network.attrs.get("IPAM") or {}
            for pool in addressing.get("Config") or []:
                if pool.get("Subnet") and ipaddress.ip_network(pool["Subnet"]).overlaps(wanted):
                    clashing.append(f"{network.name} ({pool['Subnet']})")
        return tuple(clashing)
