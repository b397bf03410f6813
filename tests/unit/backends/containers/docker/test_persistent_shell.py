"""One shell process runs many commands. A local shell stands behind the engine's stream format."""

import contextlib
import socket
import subprocess
import threading
from datetime import UTC, datetime
from pathlib import Path

import docker
import pytest

from pytest_rmqha.backends.clients.frames import FRAME_HEADER
from pytest_rmqha.backends.containers.docker import persistent_shell
from pytest_rmqha.backends.containers.docker.persistent_shell import PersistentShell
from pytest_rmqha.errors import ToolFailed
from tests.support.doubles.scripted_engine import run_tls_engine
from tests.support.inputs.certificates import make_pem


class Engine:
    """An engine that runs commands locally. ``processes`` lists the processes that it started."""

    def __init__(self):
        self.processes = []

    def exec_create(self, container, command, stdin):
        assert stdin, "nobody could ask it anything"
        return {"Id": command}

    def exec_start(self, command, socket):
        assert socket
        return self._wired(command)

    def _wired(self, command):
        local_socket, peer_socket = socket.socketpair()
        process = subprocess.Popen(
            command, stdin=peer_socket.fileno(), stdout=subprocess.PIPE, stderr=subprocess.PIPE, bufsize=0
        )
        self.processes.append(process)

        def forward(stream, kind):
            with contextlib.suppress(OSError):  # nobody reads any more
                while piece := stream.read(7):
                    peer_socket.sendall(FRAME_HEADER.pack(kind, len(piece)) + piece)

        threads = [
            threading.Thread(target=forward, args=arguments) for arguments in ((process.stdout, 1), (process.stderr, 2))
        ]

        def close():
            for thread in threads:
                thread.join()
            with contextlib.suppress(OSError):
                peer_socket.shutdown(socket.SHUT_RDWR)
            peer_socket.close()

        for thread in (*threads, threading.Thread(target=close)):
            thread.start()
        return socket.SocketIO(local_socket, "rwb")


@pytest.fixture
def engine():
    engine = Engine()
    yield engine
    for process in engine.processes:
        process.kill()
        process.wait()


def test_one_shell_process_runs_every_command(engine, tmp_path):
    file = tmp_path / "state"
    shell = PersistentShell(engine, "lb1", ("cat", str(file)))
    for output in ("held\nby lb1", "not held", ""):
        file.write_text(output)
        answer = shell.ask()
        assert (answer.code, answer.out) == (0, output)
    assert len(engine.processes) == 1


def test_failed_command_returns_its_exit_code(engine):
    answer = PersistentShell(engine, "lb1", ("sh", "-c", "echo half; exit 3")).ask()
    assert (answer.code, answer.out) == (3, "half\n")


def test_process_search_does_not_match_its_own_command(engine):
    shell = PersistentShell(engine, "lb1", ("printf", "%s|", "haproxy", "it's two words"))
    assert shell.ask().out == "haproxy|it's two words|"
    command_line = Path(f"/proc/{engine.processes[0].pid}/cmdline").read_text()
    assert command_line.startswith("sh\0")
    assert "haproxy" not in command_line


def test_command_that_reads_stdin_does_not_consume_the_next_command(engine):
    shell = PersistentShell(engine, "lb1", ("cat",))
    assert [shell.ask().out for _ in range(2)] == ["", ""]


def test_shell_is_restarted_after_it_exits(engine):
    shell = PersistentShell(engine, "lb1", ("echo", "here"))
    shell.ask()
    engine.processes[0].kill()
    engine.processes[0].wait()
    with pytest.raises(ToolFailed, match="no response to echo here"):
        shell.ask()
    assert shell.ask().out == "here\n"
    assert len(engine.processes) == 2


def test_late_output_is_not_returned_for_the_next_command(engine, tmp_path, monkeypatch):
    file = tmp_path / "state"
    shell = PersistentShell(engine, "lb1", ("cat", str(file)))
    file.write_text("before")

    def abort(_):
        raise KeyboardInterrupt

    with monkeypatch.context() as interrupted:
        interrupted.setattr(persistent_shell, "_read_result", abort)
        with pytest.raises(KeyboardInterrupt):
            shell.ask()
    file.write_text("after")
    assert shell.ask().out == "after"


@pytest.mark.slow
def test_silent_shell_is_abandoned_and_exits_when_its_input_closes(engine, monkeypatch):
    monkeypatch.setattr(persistent_shell, "TIMEOUT", 0.2)
    shell = PersistentShell(engine, "lb1", ("sleep", "1"))
    with pytest.raises(ToolFailed, match="no response to sleep 1"):
        shell.ask()
    assert engine.processes[0].wait(timeout=10) is not None


def test_unwritable_stream_is_tried_only_once(engine):
    class OneWay:
        def close(self):
            pass

    attempts = []

    def exec_start(command, socket):
        attempts.append(command)
        return OneWay()

    engine.exec_start = exec_start
    shell = PersistentShell(engine, "lb1", ("echo", "here"))
    for _ in range(3):
        with pytest.raises(ToolFailed, match="is read-only"):
            shell.ask()
    assert len(attempts) == 1


@pytest.mark.filterwarnings("ignore:Unverified HTTPS request")
def test_shell_works_on_an_engine_behind_tls(tmp_path):
    pem = tmp_path / "engine.pem"
    pem.write_bytes(make_pem(datetime(2020, 1, 1, tzinfo=UTC), datetime(2099, 1, 1, tzinfo=UTC)))

    with run_tls_engine(pem) as url, docker.APIClient(url, version="1.41", tls=docker.TLSConfig(verify=False)) as api:
        api.trust_env = False
        shell = PersistentShell(api, "lb1", ["true"])

        assert [shell.ask().code, shell.ask().code] == [0, 0]
