"""A command in a container finishes in time, or is killed together with its children only."""

from __future__ import annotations

import contextlib
import os
import select
import signal
import socket
import struct
import subprocess
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import docker
import docker.errors
import pytest

from pytest_rmqha.backends.clients.commands import LIMIT, TOOLS_LIMIT, ExecResult, default_timeout
from pytest_rmqha.backends.containers.docker.bounded import KILL_SCRIPT, MARKER_VARIABLE, run_in_container
from pytest_rmqha.errors import ToolFailed
from tests.support.waits import WAIT_TIMEOUT


class Stream:
    """Yields its output, then either ends or blocks until it is closed."""

    def __init__(self, *chunks: tuple[bytes | None, bytes | None], ends: bool, can_be_cut: bool = True) -> None:
        self._chunks, self._ends, self._can_be_cut = iter(chunks), ends, can_be_cut
        self.closed = threading.Event()
        self.was_cut = False

    def __iter__(self) -> Iterator[tuple[bytes | None, bytes | None]]:
        yield from self._chunks
        if not self._ends:
            self.was_cut = self.closed.wait(WAIT_TIMEOUT)

    def close(self) -> None:
        if not self._can_be_cut:
            raise docker.errors.DockerException("not by SSH")
        self.closed.set()


class Api:
    def __init__(self, stream: Stream, code: int | None = 0) -> None:
        self.stream, self.code = stream, code
        self.asked: list[tuple[list[str], dict[str, Any]]] = []

    def exec_create(self, container: str, command: list[str], **options: Any) -> dict[str, str]:
        self.asked.append((command, options))
        return {"Id": str(len(self.asked))}

    def exec_start(self, number: str, **_: Any) -> Stream:
        if number == "1":
            return self.stream
        self.stream.closed.set()
        return Stream(ends=True)

    def exec_inspect(self, _number: str) -> dict[str, int | None]:
        return {"ExitCode": self.code}


def test_command_runs_unchanged_and_returns_its_result() -> None:
    api = Api(Stream((b"so", None), (None, b"but"), (b"me", None), ends=True), 3)
    assert run_in_container(api, "c", ("pkill", "-f", "it"), user="rabbitmq", within=5) == ExecResult(3, "some", "but")
    [(command, options)] = api.asked
    assert command == ["pkill", "-f", "it"]
    assert options["user"] == "rabbitmq"


@pytest.mark.parametrize("can_be_cut", [True, False])
def test_command_that_times_out_is_killed_and_reported_with_its_limit(can_be_cut: bool) -> None:
    api = Api(Stream((b"asking rabbit@rmq2", None), ends=False, can_be_cut=can_be_cut))
    with pytest.raises(ToolFailed, match=r"rabbitmqctl reset did not finish within 0\.2 s.*asking rabbit@rmq2"):
        run_in_container(api, "c", ("rabbitmqctl", "reset"), user="", within=0.2)
    assert api.stream.was_cut
    token = api.asked[0][1]["environment"][MARKER_VARIABLE]
    killed = [command for command, _ in api.asked[1:]]
    assert killed
    assert all(token in command[-1] for command in killed)


@pytest.mark.slow
def test_a_command_without_an_exit_code_is_a_tool_failure() -> None:
    with pytest.raises(ToolFailed, match="is still running"):
        run_in_container(Api(Stream(ends=True), None), "c", ("sh",), user="", within=WAIT_TIMEOUT)


def test_delayed_exit_code_is_awaited(monkeypatch: pytest.MonkeyPatch) -> None:
    codes: list[int | None] = [3, None, None]
    api = Api(Stream(ends=True))
    monkeypatch.setattr(api, "exec_inspect", lambda _: {"ExitCode": codes.pop()})
    assert run_in_container(api, "c", ("true",), user="", within=WAIT_TIMEOUT).code == 3


FRAMES = struct.pack(">BxxxL", 1, 5) + b"held\n" + struct.pack(">BxxxL", 2, 4) + b"but\n"


@pytest.mark.parametrize("cut", [0, 3, 8, 20, None])
def test_output_that_arrives_with_the_response_header_is_kept(tmp_path: Path, cut: int | None) -> None:
    """``cut`` is the number of bytes that arrive with the header; None means all."""
    address = str(tmp_path / "engine.sock")
    with socket.socket(socket.AF_UNIX) as listening:
        listening.bind(address)
        listening.listen()
        threading.Thread(target=_engine, args=(listening, cut), daemon=True).start()
        api = docker.APIClient(base_url=f"unix://{address}", version="1.41", timeout=WAIT_TIMEOUT)
        assert run_in_container(api, "c", ("it",), user="", within=WAIT_TIMEOUT) == ExecResult(0, "held\n", "but\n")
        api.close()


@pytest.mark.parametrize("kept", [3, 8, 11, len(FRAMES) - 1])
def test_truncated_output_is_an_error(tmp_path: Path, kept: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(f"{__name__}.FRAMES", FRAMES[:kept])
    address = str(tmp_path / "engine.sock")
    with socket.socket(socket.AF_UNIX) as listening:
        listening.bind(address)
        listening.listen()
        threading.Thread(target=_engine, args=(listening, None), daemon=True).start()
        api = docker.APIClient(base_url=f"unix://{address}", version="1.41", timeout=WAIT_TIMEOUT)
        with pytest.raises(ToolFailed, match="closed in the middle of the command's output"):
            run_in_container(api, "c", ("it",), user="", within=WAIT_TIMEOUT)
        api.close()


def _engine(listening: socket.socket, cut: int | None) -> None:
    """Serve the three requests of an exec, until the listening socket is closed."""
    with contextlib.suppress(OSError):
        while True:
            connection, _ = listening.accept()
            threading.Thread(target=_answer, args=(connection, cut), daemon=True).start()


def _answer(connection: socket.socket, cut: int | None) -> None:
    request_file = connection.makefile("rb")
    while request := request_file.readline():
        heads = dict(line.decode().lower().split(":", 1) for line in iter(request_file.readline, b"\r\n"))
        request_file.read(int(heads.get("content-length", 0)))
        if b"/start" in request:
            head = b"HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n"
            first = len(FRAMES) if cut is None else cut
            connection.sendall(head + FRAMES[:first])
            time.sleep(0.05)
            connection.sendall(FRAMES[first:])
            connection.shutdown(socket.SHUT_RDWR)
            return
        body = b'{"ExitCode": 0}' if request.startswith(b"GET") else b'{"Id": "1"}'
        head = b"HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n" % len(body)
        connection.sendall(head + body)


def test_broker_tools_get_a_longer_timeout() -> None:
    assert default_timeout(("rabbitmqctl", "join_cluster", "x")) == TOOLS_LIMIT
    assert default_timeout(("pgrep", "haproxy")) == default_timeout(()) == LIMIT


GOES_ON = {
    "with its next command": f"env -u {MARKER_VARIABLE} sleep 60 & echo begun; wait; echo went on",
    "with its next child": f"echo begun; while :; do env -u {MARKER_VARIABLE} sleep 60; done",
    "without its parent": "(sh -c 'sleep 60; echo went on' &); echo begun; sleep 60",
}


@pytest.mark.parametrize("body", GOES_ON.values(), ids=GOES_ON)
def test_kill_script_ends_only_the_marked_command_and_its_children(body: str) -> None:
    """A shell outlives its child unless it is stopped first. The output closes when the last process exits."""
    token = os.urandom(8).hex()
    marked, other = (
        subprocess.Popen(
            ["sh", "-c", body], env={**os.environ, MARKER_VARIABLE: mark}, stdout=subprocess.PIPE, process_group=0
        )
        for mark in (token, token[::-1] + "0")
    )
    try:
        assert [process.stdout and process.stdout.readline() for process in (marked, other)] == [b"begun\n"] * 2
        subprocess.run(["sh", "-c", KILL_SCRIPT.replace("TOKEN", token)], check=False, timeout=30)
        assert marked.communicate(timeout=30)[0] == b"", "it went on"
        assert marked.returncode == -signal.SIGKILL
        assert other.stdout
        assert not select.select([other.stdout], [], [], 0)[0], "another command was ended as well"
        assert other.poll() is None
    finally:
        for process in (marked, other):
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.communicate()
