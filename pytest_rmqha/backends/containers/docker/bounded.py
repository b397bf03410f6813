"""Runs a command in a container with a time limit, which docker-py's ``exec_run`` lacks.

At the limit the stream is closed and the command is killed. A ``timeout`` wrapper would match ``pkill -f`` and ``pgrep
-f``, and some images lack it. Instead an environment variable identifies the command and its children.
"""

from __future__ import annotations

import contextlib
import io
import secrets
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from typing import Any, NamedTuple

import docker.errors
import requests

from pytest_rmqha.backends.clients.commands import ExecResult
from pytest_rmqha.backends.clients.frames import FRAME_HEADER, STDERR
from pytest_rmqha.backends.containers.docker.streams import close_stream
from pytest_rmqha.errors import ToolFailed

KILL_LIMIT = 5.0  # seconds for KILL_SCRIPT
CODE_LIMIT = 1.0  # seconds for the engine to learn an exit code
QUOTED_CHARACTERS = 300  # of a command or its output in an error message

MARKER_VARIABLE = "RMQHA_EXEC"
# Kills the processes that carry the marker TOKEN, and their descendants.
KILL_SCRIPT = rf"""
stopped= parents=none rounds=0 repeat=yes

# First freeze them all, because a shell whose child dies runs its next command.
while [ "$repeat" ] && [ $rounds -lt 50 ]; do
  rounds=$((rounds + 1)) repeat=

  # A process that is still running (R) or sleeping (S) may yet start another.
  for pid in $stopped; do
    grep -qs "^State:[[:space:]]*[RS]" /proc/$pid/task/*/status && repeat=yes
  done

  # Search by environment and by parent: the CLI tools switch to a user whose environment root cannot read without
  # SYS_PTRACE. On Alpine, grep has no -z, but the random marker needs no anchors.
  for file in $(
    grep -ls "{MARKER_VARIABLE}=TOKEN" /proc/[0-9]*/environ
    grep -lsE "^PPid:[[:space:]]*($parents)\$" /proc/[0-9]*/status
  ); do
    pid=${{file#/proc/}} pid=${{pid%/*}} # /proc/512/status becomes 512
    case " $stopped" in
      *" $pid "*) continue ;;
    esac
    kill -s STOP "$pid"
    stopped="$pid $stopped" parents="$parents|$pid" repeat=yes
  done
done 2>/dev/null

# The list has the children first. The death of a parent can wake them (SIGCONT to an orphaned process group).
[ -z "$stopped" ] || kill -s KILL $stopped 2>/dev/null
"""


class _ExecOutput(NamedTuple):
    stdout: str
    stderr: str
    timed_out: bool


def run_in_container(api: Any, container: str, command: Sequence[str], *, user: str, within: float) -> ExecResult:
    """Run a command through docker's low-level client. Raise ToolFailed on a time-out; engine errors propagate."""
    token = secrets.token_hex(8)
    created = api.exec_create(container, list(command), user=user, environment={MARKER_VARIABLE: token})
    stream = api.exec_start(created["Id"], stream=True, demux=True)
    output = _collect_output(stream, within, kill=lambda: _kill(api, container, token))

    command_line = " ".join(command)[:QUOTED_CHARACTERS]
    if output.timed_out:
        _kill(api, container, token)
        text = output.stderr or output.stdout
        ending = text.strip()[-QUOTED_CHARACTERS:] or "none"
        raise ToolFailed(f"{command_line} did not finish within {within:g} s and was killed; output: {ending}")
    code = _await_exit_code(api, created["Id"])
    if code is None:
        raise ToolFailed(f"{command_line} closed its output but is still running, so it has no exit code")
    return ExecResult(code, output.stdout, output.stderr)


def _collect_output(stream: Any, within: float, kill: Callable[[], None]) -> _ExecOutput:
    """Read the stream to its end. After ``within`` seconds, a timer ends it by closing it, or else with ``kill``."""
    timed_out = threading.Event()

    def abort() -> None:
        timed_out.set()
        try:
            stream.close()
        except docker.errors.DockerException:  # an SSH stream cannot be closed; it ends with the command
            kill()
        except Exception:  # the stream has just ended
            return

    watchdog = _start_watchdog(within, abort)
    out = bytearray()
    err = bytearray()
    try:
        for stdout, stderr in _read_frames(stream):
            out += stdout or b""
            err += stderr or b""
    except Exception:  # an error caused by closing the stream is reported as a time-out
        if not timed_out.is_set():
            raise
    finally:
        watchdog.cancel()
        close_stream(stream)

    return _ExecOutput(out.decode(errors="replace"), err.decode(errors="replace"), timed_out.is_set())


def _start_watchdog(delay: float, action: Callable[[], object]) -> threading.Timer:
    watchdog = threading.Timer(delay, action)
    watchdog.daemon = True
    watchdog.start()
    return watchdog


def _read_frames(stream: Any) -> Iterator[tuple[bytes | None, bytes | None]]:
    """Yield (standard output, standard error) for each frame.

    docker-py reads the raw socket, so it loses output that arrived with the response headers. This reads through the
    HTTP client's buffer instead. An SSH stream has no such buffer and is left to docker-py.
    """
    try:
        reader = stream._response.raw._fp.fp  # through requests, urllib3 and http.client
        raw_socket = reader.raw._sock
    except AttributeError:
        raw_socket = None
    if raw_socket is None or not isinstance(reader, io.BufferedReader):
        yield from stream
        return

    raw_socket.settimeout(None)  # only the watchdog sets a limit: a command may be silent for a long time
    while header := reader.read(FRAME_HEADER.size):
        stream_number, size = FRAME_HEADER.unpack(_require_size(header, FRAME_HEADER.size))
        payload = _require_size(reader.read(size), size)
        if stream_number == STDERR:
            yield None, payload
        else:
            yield payload, None


def _require_size(data: bytes, size: int) -> bytes:
    if len(data) < size:
        raise ToolFailed("the connection to the engine closed in the middle of the command's output")
    return data


def _await_exit_code(api: Any, exec_id: str) -> int | None:
    """Poll for the exit code, which the engine may learn some time after the output has ended."""
    deadline = time.monotonic() + CODE_LIMIT
    while True:
        code = api.exec_inspect(exec_id)["ExitCode"]
        if code is not None:
            return int(code)
        if time.monotonic() >= deadline:
            return None
        time.sleep(0.05)


def _kill(api: Any, container: str, token: str) -> None:
    """Try to kill the command. That cannot work in a paused container or in an image without a shell."""
    with contextlib.suppress(docker.errors.DockerException, requests.RequestException, ToolFailed):
        created = api.exec_create(container, ["sh", "-c", KILL_SCRIPT.replace("TOKEN", token)], user="0")
        stream = api.exec_start(created["Id"], stream=True, demux=True)
        watchdog = _start_watchdog(KILL_LIMIT, stream.close)
        try:
            for _ in stream:
                pass
        finally:
            watchdog.cancel()
            close_stream(stream)
