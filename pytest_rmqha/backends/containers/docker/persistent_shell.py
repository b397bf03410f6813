"""Runs a frequently polled command through one long-lived shell in a container.

Each ``exec`` costs about 0.1 s of CPU time that the stack then lacks. Here each call costs one fork.
"""

from __future__ import annotations

import contextlib
import io
import shlex
import threading
import weakref
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from ssl import SSLSocket
from typing import Any

from pytest_rmqha.backends.clients.commands import ExecResult
from pytest_rmqha.backends.clients.frames import FRAME_HEADER, STDERR
from pytest_rmqha.backends.containers.docker.streams import close_stream
from pytest_rmqha.errors import ToolFailed

TIMEOUT = 5.0  # seconds per call
END = b"\0"  # LOOP prints it before and after the exit code
# The loop ends when its input closes. The command is sent as input, too: a permanent "haproxy" in the shell's command
# line would hide a dead HAProxy from a keepalived check that uses ``pgrep -f haproxy``.
LOOP = r"""while IFS= read -r asked; do eval "$asked" </dev/null; printf '\0%s\0' $?; done"""
READ_ONLY = "the connection to the engine is read-only"


@dataclass(frozen=True)
class _Connection:
    """The connection to a running shell: a socket for its input, and a reader for its output."""

    socket: Any
    reader: io.BufferedReader
    close_stream: Callable[[], object]

    def close(self) -> None:
        self.close_stream()
        with contextlib.suppress(OSError):
            self.reader.close()
        with contextlib.suppress(OSError):
            self.socket.close()


class PersistentShell:
    """Runs ``command`` repeatedly in one container. The shell is restarted after any error."""

    def __init__(self, api: Any, container: str, command: Sequence[str]) -> None:
        self._api = api
        self._container = container
        self._command = tuple(command)
        self._connection: _Connection | None = None
        self._is_read_only = False
        self._lock = threading.Lock()

    def ask(self) -> ExecResult:
        """Run the command. Raise ToolFailed if the shell is unavailable or silent for 5 s; ``exec`` may still work."""
        with self._lock:
            try:
                return self._run_command()
            except Exception as error:  # any Docker, HTTP or socket error means that the shell is unusable
                raise ToolFailed(f"no response to {' '.join(self._command)}: {error}") from error

    def _run_command(self) -> ExecResult:
        if self._connection is None:
            self._connection = self._open()
        try:
            self._connection.socket.sendall(f"{shlex.join(self._command)}\n".encode())
            return _read_result(self._connection.reader)
        except BaseException:  # also after an interrupt, or the next call would read this call's output
            self._close()
            raise

    def _open(self) -> _Connection:
        """Start the shell. Raise ToolFailed if the engine is reached over SSH, which gives no writable socket."""
        if self._is_read_only:
            raise ToolFailed(READ_ONLY)
        created = self._api.exec_create(self._container, ["sh", "-c", LOOP], stdin=True)
        raw = self._api.exec_start(created["Id"], socket=True)
        # With TLS, docker-py returns the socket itself. Otherwise it returns a reader that wraps the socket.
        stream = raw.makefile("rb", buffering=0) if isinstance(raw, SSLSocket) else raw
        socket = getattr(stream, "_sock", None)
        if socket is None:
            self._is_read_only = True
            close_stream(raw)
            raise ToolFailed(READ_ONLY)

        # ``Engine`` discards its shells without closing them, so garbage collection must close the stream too.
        finaliser = weakref.finalize(self, close_stream, raw)
        socket.settimeout(TIMEOUT)
        return _Connection(socket=socket, reader=io.BufferedReader(stream), close_stream=finaliser)

    def _close(self) -> None:
        connection = self._connection
        self._connection = None
        if connection is not None:
            connection.close()


def _read_result(reader: io.BufferedReader) -> ExecResult:
    """Read Docker's frames until standard output has the command's output, END, the exit code, and END again."""
    out = bytearray()
    err = bytearray()
    while out.count(END) < 2:
        header = reader.read(FRAME_HEADER.size)
        if len(header) < FRAME_HEADER.size:
            raise ToolFailed("the shell closed its output")
        stream_number, size = FRAME_HEADER.unpack(header)
        payload = reader.read(size)
        if stream_number == STDERR:
            err.extend(payload)
        else:
            out.extend(payload)
    stdout, code, _ = bytes(out).split(END)
    return ExecResult(int(code), stdout.decode(errors="replace"), err.decode(errors="replace"))
