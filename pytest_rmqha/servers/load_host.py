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

from pytest_rmqha.backends.clients.commands import ExecResult
from pytest_rmqha.backends.clients.frames import FRAME_HEADER, STDERR, STDOUT
from pytest_rmqha.base.clock import RemoteClock
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.servers.ssh.shell_protocol import Process
from pytest_rmqha.servers.ssh.ssh import SshConnection
from pytest_rmqha.settings.client_files import read_client_files

RUN_FOLDER = "/run/rmqha"
"""Where the client and the scenarios keep their files in a container. On a host, the temporary folder replaces it."""
FOLDER_KEEPER = """\
folder=$(mktemp -d "${TMPDIR:-/tmp}/rmqha-client-XXXXXX") && echo "$folder" || exit
trap '' HUP PIPE TERM; cat >/dev/null; pkill -f "rmqha_client[.]amqp[.]patience $folder"; rm -rf "$folder"
"""
"""Creates the temporary folder, prints its path, and removes it when the script's standard input ends.

That input also ends if this process is killed.
"""
VERSION_CHECK = "import sys; sys.exit(sys.version_info < (3, 10))"
"""A Python program that fails if its interpreter is too old for the client."""
CHUNK_SIZE = 65536


class LoadHost:
    """The machine on which the load client runs."""

    def __init__(self, ssh: SshConnection) -> None:
        self.ssh = ssh
        self.clock = RemoteClock()
        self._folder = ""
        self._processes: list[Process] = []
        if ssh.access is None:  # on this machine, the client uses the run's own interpreter
            self._python_variable = f"PATH={Path(sys.executable).parent}:{os.environ['PATH']}"
        else:
            self._python_variable = "PYTHONUTF8=1"

    def require_python(self) -> None:
        if self.ssh.run("env", self._python_variable, "python3", "-c", VERSION_CHECK).code:
            raise ToolFailed(f"{self.ssh}: the load client needs python3, version 3.10 or later")

    def install(self) -> None:
        """Create the temporary folder, and copy the client into it."""
        keeper = self.ssh.start(FOLDER_KEEPER)
        self._processes.append(keeper)
        assert keeper.stdout is not None
        self._folder = keeper.stdout.readline().decode().strip()
        if not self._folder.startswith("/") or shlex.quote(self._folder) != self._folder:
            raise ToolFailed(f"{self.ssh}: no temporary folder with a plain name could be created; set TMPDIR=/tmp")
        self.write_file(f"{RUN_FOLDER}/client.zip", self._pack_client())

    def _pack_client(self) -> bytes:
        """Return the client and its libraries as an archive that Python can import from."""
        buffer = io.BytesIO()
        with zipfile.ZipFile(buffer, "w", zipfile.ZIP_DEFLATED) as archive:
            for name, content in read_client_files().items():
                path = name.removeprefix("site/") if name.startswith("site/") else f"rmqha_{name}"
                archive.writestr(path, content.replace(RUN_FOLDER.encode(), self._folder.encode()))
        return buffer.getvalue()

    def write_file(self, path: str, content: bytes) -> None:
        if not path.startswith(f"{RUN_FOLDER}/") or ".." in path:
            raise ToolFailed(f"{path} was not written: on {self.ssh}, a run writes only below {RUN_FOLDER}")
        command = self._wrap("sh", "-c", 'cat >"$1"', "sh", path)
        self.ssh.run(*command, stdin=content).require(f"writing {path}")

    def run(self, *command: str, within: float | None = None) -> ExecResult:
        return self.ssh.run(*self._wrap(*command), within=within)

    def attach(self, service: str) -> socket.socket:  # noqa: ARG002
        return self.open_streams("python3", "-m", "rmqha_client")

    def open_streams(self, *command: str) -> socket.socket:
        """Start a command, and return a socket for its standard streams, framed as a Docker engine frames them."""
        command_line = shlex.join(self._wrap(*command))
        process = self.ssh.start(f"cd /; exec {command_line}")
        self._processes.append(process)

        caller_end, relay_end = socket.socketpair()
        lock = threading.Lock()
        threading.Thread(target=_relay_output, args=(process.stdout, STDOUT, relay_end, lock), daemon=True).start()
        threading.Thread(target=_relay_output, args=(process.stderr, STDERR, relay_end, lock), daemon=True).start()
        threading.Thread(target=_relay_input, args=(relay_end, process.stdin), daemon=True).start()
        return caller_end

    def remove(self) -> None:
        """End every process that was started, which also removes the folder, and close the connection."""
        for process in self._processes:
            with contextlib.suppress(Exception):
                process.communicate(timeout=3)
            process.kill()
        self.ssh.close()

    def _wrap(self, *command: str) -> list[str]:
        """Return the command with the client's environment, and with its paths moved into the temporary folder."""
        variables = (self._python_variable, f"PYTHONPATH={self._folder}/client.zip", "no_proxy=*")
        words = [word.replace(RUN_FOLDER, self._folder) for word in command]
        return ["env", *variables, *words]


def _relay_output(stream: IO[bytes], stream_number: int, target: socket.socket, lock: threading.Lock) -> None:
    """Copy an output stream to the socket in frames. The lock keeps the frames of two streams apart."""
    with contextlib.suppress(OSError, ValueError):
        while chunk := os.read(stream.fileno(), CHUNK_SIZE):
            with lock:
                target.sendall(FRAME_HEADER.pack(stream_number, len(chunk)) + chunk)
        if stream_number == STDOUT:
            target.shutdown(socket.SHUT_WR)


def _relay_input(source: socket.socket, stream: IO[bytes]) -> None:
    """Copy from the socket to a process's standard input, and close both at the end."""
    with contextlib.suppress(OSError, ValueError), stream, source:
        while chunk := source.recv(CHUNK_SIZE):
            stream.write(chunk)
            stream.flush()
