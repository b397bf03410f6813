"""Creates, runs and removes the runner, the container in which ``rmqha run`` executes pytest.

Only the engine's socket is mounted. Files are copied in and out, which also works on a remote engine. This process owns
the runner and the run inside it (see ``own_container``), so if it is killed the next sweep removes both.
"""

from __future__ import annotations

import contextlib
import io
import os
import signal
import sys
import tarfile
import tempfile
import threading
import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path, PurePosixPath
from typing import Any

import docker
import docker.errors
import requests
import urllib3
from docker.models.containers import Container
from docker.types import Mount
from docker.utils.socket import SocketError

from pytest_rmqha.adapters import leftovers, own_container
from pytest_rmqha.adapters.deferred_signals import SignalRecorder
from pytest_rmqha.adapters.engine import ENGINE_ERRORS, RUN_LABEL
from pytest_rmqha.checkers.notes import format_count
from pytest_rmqha.errors import ToolFailed, UserInputError

SOCKET = "/var/run/docker.sock"
STREAM_ERRORS = (OSError, SocketError, requests.RequestException, urllib3.exceptions.HTTPError)
ACTIVE = ("running", "paused")
SIGNAL_POLL, STATUS_POLL, RECONNECT_DELAY, EXIT_TIMEOUT = 0.2, 10.0, 1.0, 30
SIGNAL_EXIT_BASE = 128


@dataclass(frozen=True)
class Job:
    """The specification of a runner."""

    name: str
    image: str
    arguments: Sequence[str]
    start: Path  # pytest's working directory
    files: Sequence[Path]  # copied to the same absolute paths
    generated: Mapping[str, bytes]  # generated files, by path in the runner
    outputs: Sequence[Path]
    environment: Mapping[str, str]
    socket: str = SOCKET  # the path on the engine's host
    size: tuple[int, int] | None = None  # the columns and lines of the terminal, if there is one
    links: Mapping[Path, Path] = field(default_factory=dict)  # symbolic links to create, with their targets


def find_engine_socket(info: Mapping[str, Any], host: str, platform: str = sys.platform) -> str:
    """Return the socket's path on the engine's host: the local path for a local Linux engine, else the default."""
    is_local = host.startswith("unix://") and platform == "linux" and info.get("OperatingSystem") != "Docker Desktop"
    return "/" + host.removeprefix("unix://").lstrip("/") if is_local else SOCKET


@dataclass
class Runner:
    """Runs one job. ``out`` and ``err`` receive pytest's output."""

    client: docker.DockerClient
    job: Job
    say: Callable[[str], None]
    out: Callable[[bytes], None]
    err: Callable[[bytes], None]
    signals: SignalRecorder = field(default_factory=SignalRecorder)
    _forwarded: int = 0

    def run(self) -> int:
        """Return pytest's exit code, or 128 plus the signal number if it was killed. The runner is always removed."""
        with self.signals:
            container = self._create()
            try:
                self._put(container)
                self.signals.raise_if_seen()
                try:
                    return self._follow(container)
                finally:
                    copy_outputs(container, self.job.outputs, frozenset(self.job.files))
            finally:
                self._remove(container)
                self._remove_runs()

    def _create(self) -> Container:
        job, owner = self.job, own_container.owner_labels()
        variables = {**job.environment, "DOCKER_HOST": f"unix://{SOCKET}", **own_container.environment(job.name, owner)}
        labels = {**owner, RUN_LABEL: job.name, "rmqha.role": "runner", "rmqha.started": f"{time.time():.0f}"}
        try:
            return self.client.containers.create(
                job.image,
                command=list(job.arguments),
                name=job.name,
                init=True,
                tty=job.size is not None,
                working_dir=str(job.start),
                environment=variables,
                labels=labels,
                mounts=[Mount(SOCKET, job.socket, type="bind")],
                security_opt=["label=disable"],  # SELinux would deny access to the socket
                use_config_proxy=False,
            )
        except ENGINE_ERRORS as error:
            if isinstance(error, docker.errors.APIError) and "bind source path" in str(error):
                raise UserInputError(
                    "--engine-socket",
                    f"{job.socket}, which does not exist on the engine's host",
                    "the path of the engine's socket on its host",
                    f"set it to that path ({SOCKET} on most engines)",
                ) from None
            raise ToolFailed(f"could not create the runner: {error}") from error

    def _put(self, container: Container) -> None:
        try:
            packed = create_archive(self.job.files, self.job.generated, self.job.links)
        except OSError as error:
            raise UserInputError(
                "files for the runner",
                f"{error.filename} ({error.strerror})",
                "readable files",
                "make the file readable, or hide it (.NAME) if the run does not need it",
            ) from None
        self.say(
            f"copying {format_count(len(self.job.files), 'file')} ({len(packed) / 2**20:.1f} MiB) into {self.job.name}"
        )
        try:
            if not container.put_archive("/", packed):
                raise ToolFailed("could not copy files into the runner: the engine rejected the archive")
        except ENGINE_ERRORS as error:
            raise ToolFailed(f"could not copy files into the runner: {error}") from error

    def _follow(self, container: Container) -> int:
        try:
            stream = self._attach(container)
            container.start()
            if self.job.size is not None:
                with contextlib.suppress(*ENGINE_ERRORS):
                    container.resize(height=self.job.size[1], width=self.job.size[0])
            while True:
                self._listen(container, stream)
                container.reload()
                if container.status not in ACTIVE:
                    break
                self.say("the engine closed pytest's output stream; reconnecting, some lines may be lost")
                threading.Event().wait(RECONNECT_DELAY)
                stream = self._attach(container)
            code = int(container.wait(timeout=EXIT_TIMEOUT)["StatusCode"])
        except ENGINE_ERRORS as error:
            raise ToolFailed(f"could not start or follow the runner: {error}") from error
        if container.attrs["State"].get("OOMKilled"):
            self.say("the engine's host ran out of memory during the run")
        return SIGNAL_EXIT_BASE + self.signals.seen[-1] if self._forwarded > 1 else code

    def _attach(self, container: Container) -> Iterator[tuple[bytes | None, bytes | None]]:
        """Attach to the output. Doing so before the container starts ensures that none is missed."""
        return self.client.api.attach(str(container.id), stdout=True, stderr=True, stream=True, demux=True)

    def _listen(self, container: Container, stream: Iterator[tuple[bytes | None, bytes | None]]) -> None:
        """Wait until the stream or the container ends. Another thread reads, so that this one can forward signals."""
        reader = threading.Thread(target=self._copy, args=(stream,), name="rmqha-runner", daemon=True)
        reader.start()
        polled_at = time.monotonic()
        while reader.is_alive():
            reader.join(SIGNAL_POLL)
            self._forward_signals(container)
            if time.monotonic() - polled_at > STATUS_POLL:
                polled_at = time.monotonic()
                container.reload()
                if container.status not in ACTIVE:
                    return reader.join(RECONNECT_DELAY)
        return None

    def _copy(self, stream: Iterator[tuple[bytes | None, bytes | None]]) -> None:
        with contextlib.suppress(*STREAM_ERRORS):
            for out, err in stream:
                for write, chunk in ((self.out, out), (self.err, err)):
                    with contextlib.suppress(OSError):  # the run continues if the reader has closed the pipe
                        if chunk:
                            write(chunk)

    def _forward_signals(self, container: Container) -> None:
        """Forward the first signal to pytest, which tears its stack down. Any further signal kills the container."""
        for number in self.signals.seen[self._forwarded :]:
            self._forwarded += 1
            if self._forwarded == 1:
                self.say(f"forwarding {number.name} to pytest, which removes its stack; repeat to kill it")
                sent = number
            else:
                self.say(f"{number.name} received again: killing pytest")
                sent = signal.SIGKILL
            try:
                container.kill(signal=sent.name)
            except ENGINE_ERRORS as error:
                if "is not running" not in str(error):
                    self.say(f"could not forward {sent.name}: {error}")

    def _remove(self, container: Container) -> None:
        try:
            container.remove(force=True, v=True)
        except docker.errors.NotFound:
            pass
        except ENGINE_ERRORS as error:
            self.say(f"the runner {self.job.name} could not be removed: {error}")

    def _remove_runs(self) -> None:
        """Remove any stack that pytest left behind because it was killed or its teardown failed."""
        label_filter: dict[str, Any] = {"label": f"{own_container.RUNNER_LABEL}={self.job.name}"}
        try:
            found = [
                *self.client.containers.list(all=True, ignore_removed=True, filters=label_filter),
                *self.client.networks.list(filters=label_filter),
            ]
            run_names = {str((one.attrs.get("Labels") or getattr(one, "labels", {}))[RUN_LABEL]) for one in found}
            for left in leftovers.find_runs() if run_names else ():
                if left.name in run_names and not left.kept:
                    leftovers.remove(left, self.say)
        except ENGINE_ERRORS as error:
            self.say(f"could not search for the leftovers of {self.job.name}: {error}")


def create_archive(files: Sequence[Path], generated: Mapping[str, bytes], links: Mapping[Path, Path] = {}) -> bytes:
    """Pack files under their own paths, world-readable and keeping the executable bit. Only ``links`` stay links."""
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for path in files:
            mode = 0o755 if path.stat().st_mode & 0o100 else 0o644
            _add(archive, path.as_posix(), path.read_bytes(), mode, path.stat().st_mtime)
        for name, content in generated.items():
            _add(archive, name, content, 0o644, 0)
        for path, target in links.items():
            entry = tarfile.TarInfo(path.as_posix().lstrip("/"))
            entry.type, entry.linkname = tarfile.SYMTYPE, target.as_posix()
            archive.addfile(entry)
    return buffer.getvalue()


def _add(archive: tarfile.TarFile, name: str, content: bytes, mode: int, mtime: float) -> None:
    entry = tarfile.TarInfo(name.lstrip("/"))
    entry.size, entry.mode, entry.mtime = len(content), mode, int(mtime)
    archive.addfile(entry, io.BytesIO(content))


def copy_outputs(container: Container, roots: Sequence[Path], known: Collection[Path]) -> int:
    """Copy the paths that exist, except ``known`` files, and return the file count. Raise ToolFailed on any error."""
    return sum(_copy_path(container, root, known) for root in roots)


def _copy_path(container: Container, root: Path, known: Collection[Path]) -> int:
    try:
        chunks, _ = container.get_archive(root.as_posix())
    except docker.errors.NotFound:
        return 0
    except ENGINE_ERRORS as error:
        raise ToolFailed(f"could not copy {root} from the runner: {error}") from error
    try:
        with tempfile.TemporaryFile() as spool:
            for chunk in chunks:
                spool.write(chunk)
            spool.seek(0)
            with tarfile.open(fileobj=spool) as archive:
                return sum(_extract(archive, member, root, known) for member in archive)
    except (*ENGINE_ERRORS, OSError, tarfile.TarError) as error:
        raise ToolFailed(f"could not copy all of {root} from the runner: {error}") from error


def _extract(archive: tarfile.TarFile, member: tarfile.TarInfo, root: Path, known: Collection[Path]) -> bool:
    """Extract a regular file or a folder, but never outside ``root``."""
    parts = PurePosixPath(member.name).parts
    if not parts or parts[0] != root.name or ".." in parts:
        raise ToolFailed(f"{member.name} in the runner's archive is outside {root}")
    target = root.joinpath(*parts[1:])
    if member.isdir():
        target.mkdir(parents=True, exist_ok=True)
    source = archive.extractfile(member) if member.isfile() else None
    if source is None or target in known:
        return False
    target.parent.mkdir(parents=True, exist_ok=True)
    with target.open("wb") as file:
        while chunk := source.read(2**20):
            file.write(chunk)
    target.chmod(member.mode & 0o755 | 0o600)
    os.utime(target, (member.mtime, member.mtime))
    return True
