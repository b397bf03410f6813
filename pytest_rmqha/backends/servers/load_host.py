"""Runs the load client on this machine or on a named host, from a temporary folder that disappears with the run."""

from __future__ import annotations

import contextlib
import io
import os
import shlex
import socket
import sys
import threading
import zipfile
from pathlib import Path
from typing import IO

from pytest_rmqha.adapters.commands import ExecResult
from pytest_rmqha.adapters.frames import FRAME_HEADER
from pytest_rmqha.backends.common.client_files import read_client_files
from pytest_rmqha.backends.servers.ssh import Process, SshConnection
from pytest_rmqha.clock import RemoteClock
from pytest_rmqha.errors import ToolFailed

RUN_FOLDER = "/run/rmqha"
"""The client and the scenarios keep their files here in a container. On a host, the temporary folder takes its place."""
KEEPER = """\
folder=$(mktemp -d "${TMPDIR:-/tmp}/rmqha-client-XXXXXX") && echo "$folder" || exit
trap '' HUP PIPE TERM; cat >/dev/null; pkill -f "rmqha_client[.]patience $folder"; rm -rf "$folder"
"""
"""Holds the folder until its standard input ends, which it also does if this process is killed."""
IS_RECENT = "import sys; sys.exit(sys.version_info < (3, 10))"


class LoadHost:
    def __init__(self, ssh: SshConnection) -> None:
        self.ssh, self.clock, self._folder = ssh, RemoteClock(), ""
        self._processes: list[Process] = []
        self._path = (
            f"PATH={Path(sys.executable).parent}:{os.environ['PATH']}" if ssh.access is None else "PYTHONUTF8=1"
        )

    def require_python(self) -> None:
        if self.ssh.run("env", self._path, "python3", "-c", IS_RECENT).code:
            raise ToolFailed(f"{self.ssh}: the load client needs python3, version 3.10 or later")

    def install(self) -> None:
        self._processes.append(keeper := self.ssh.start(KEEPER))
        assert keeper.stdout is not None
        self._folder = keeper.stdout.readline().decode().strip()
        if not self._folder.startswith("/") or shlex.quote(self._folder) != self._folder:
            raise ToolFailed(f"{self.ssh}: no temporary folder with a plain name could be created; set TMPDIR=/tmp")
        with zipfile.ZipFile(buffer := io.BytesIO(), "w", zipfile.ZIP_DEFLATED) as archive:
            for name, content in read_client_files().items():
                place = name.removeprefix("site/") if name.startswith("site/") else f"rmqha_{name}"
                archive.writestr(place, content.replace(RUN_FOLDER.encode(), self._folder.encode()))
        self.write_file(f"{RUN_FOLDER}/client.zip", buffer.getvalue())

    def write_file(self, path: str, content: bytes) -> None:
        if not path.startswith(f"{RUN_FOLDER}/") or ".." in path:
            raise ToolFailed(f"{path} was not written: on {self.ssh}, a run writes only below {RUN_FOLDER}")
        self.ssh.run(*self._wrap("sh", "-c", 'cat >"$1"', "sh", path), stdin=content).require(f"writing {path}")

    def run(self, *command: str, within: float | None = None) -> ExecResult:
        return self.ssh.run(*self._wrap(*command), within=within)

    def attach(self, service: str) -> socket.socket:  # noqa: ARG002
        return self.open_streams("python3", "-m", "rmqha_client")

    def open_streams(self, *command: str) -> socket.socket:
        """Start a command, and return a socket for its standard streams, framed as a Docker engine frames them."""
        self._processes.append(process := self.ssh.start(f"cd /; exec {shlex.join(self._wrap(*command))}"))
        near, far = socket.socketpair()
        lock = threading.Lock()

        def send_output(stream: IO[bytes], number: int) -> None:
            with contextlib.suppress(OSError, ValueError):
                while part := os.read(stream.fileno(), 65536):
                    with lock:
                        far.sendall(FRAME_HEADER.pack(number, len(part)) + part)
                if number == 1:
                    far.shutdown(socket.SHUT_WR)

        def send_input(stream: IO[bytes]) -> None:
            with contextlib.suppress(OSError, ValueError), stream, far:
                while part := far.recv(65536):
                    stream.write(part)
                    stream.flush()

        for target, *arguments in (
            (send_output, process.stdout, 1),
            (send_output, process.stderr, 2),
            (send_input, process.stdin),
        ):
            threading.Thread(target=target, args=arguments, daemon=True).start()
        return near

    def remove(self) -> None:
        for process in self._processes:
            with contextlib.suppress(Exception):
                process.communicate(timeout=3)
            process.kill()
        self.ssh.close()

    def _wrap(self, *command: str) -> list[str]:
        variables = (self._path, f"PYTHONPATH={self._folder}/client.zip", "no_proxy=*")
        return ["env", *variables, *(word.replace(RUN_FOLDER, self._folder) for word in command)]
