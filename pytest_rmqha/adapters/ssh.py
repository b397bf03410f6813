"""Runs commands on a host through the OpenSSH client, so that the user's keys, agent, jump hosts and ``ssh_config`` apply.

A host has one master connection, which ends with this process. Commands go to the standard input of long-lived shells: a
new session would cost more than a poll, and its arguments would appear in sudo's log.
"""

from __future__ import annotations

import base64
import contextlib
import os
import re
import secrets
import selectors
import shlex
import shutil
import subprocess
import tempfile
import threading
from collections.abc import Sequence

from pytest_rmqha.adapters.bounded import ExecResult, default_timeout
from pytest_rmqha.clock import now
from pytest_rmqha.config.deployment.collected import Access
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.waiting import truncate

OPTIONS = (
    *("BatchMode=yes", "StrictHostKeyChecking=yes", "UpdateHostKeys=no", "ConnectTimeout=15", "ServerAliveInterval=2"),
    *("ServerAliveCountMax=5", "ControlPersist=no", "ClearAllForwardings=yes", "ForwardAgent=no", "ForwardX11=no"),
    *("RemoteCommand=none", "RequestTTY=no", "LogLevel=ERROR"),
)
AS_ROOT = 'if [ "$(id -u)" = 0 ]; then exec sh; else exec sudo -n sh; fi'
PROLOGUE = """\
export PATH="$PATH:/usr/sbin:/sbin" LC_ALL=C.UTF-8 SYSTEMD_PAGER=; cd /
command -v timeout >/dev/null || timeout() { shift 3; "$@"; }
"""
MAX_SHELLS = 6  # sshd allows ten sessions on a connection by default
MAX_OUTPUT = 200_000_000
CONNECT_LIMIT, RETRY_AFTER = 45.0, 0.5
Process = subprocess.Popen[bytes]


class Unreachable(ToolFailed):
    """The host cannot be reached, or the connection to it has ended."""


class Connection:
    """The commands on one host, as root or as the login user. Without ``access``, that host is this machine."""

    def __init__(self, access: Access | None, config: str = "", *, as_root: bool = True) -> None:
        self.access, self._config, self._shell = access, config, AS_ROOT if as_root else "exec sh"
        self.port = 22
        """The port on which the host accepted the connection."""
        self._master: Process | None = None
        self._folder = ""
        self._failure: tuple[float, str] = (0.0, "")
        self._idle: list[Process] = []
        self._lock, self._room = threading.Lock(), threading.Semaphore(MAX_SHELLS)

    def __str__(self) -> str:
        return self.access.ssh if self.access else "this machine"

    def run(self, *command: str, within: float | None = None, stdin: bytes | None = None) -> ExecResult:
        """Run a command, and return its result whatever the exit code. It is killed after ``within`` seconds."""
        limit, token = within or default_timeout(command), secrets.token_hex(8)
        line = f"timeout -s KILL {limit:g} {shlex.join(command)}"
        line = (
            f"{line} </dev/null"
            if stdin is None
            else f"printf %s '{base64.b64encode(stdin).decode()}' | base64 -d | {line}"
        )
        with self._room:
            with self._lock:
                self._idle = [shell for shell in self._idle if shell.poll() is None]
                idle = self._idle.pop() if self._idle else None
            shell, began = idle or self.start(self._shell), now()
            script = f"{'' if idle else PROLOGUE}{line}; echo {token} $?; echo {token} 0 >&2\n"
            try:
                out, err = self._exchange(shell, script, re.compile(rf"{token} \d+\n$".encode()), limit + 5)
            except BaseException:
                _end(shell)
                raise
            with self._lock:
                self._idle.append(shell)
        (text, _, code), complaint = out.rpartition(token), err.rpartition(token)[0]
        if int(code) == 137 and now() - began >= limit:
            raise ToolFailed(f"{truncate(shlex.join(command), 100)} on {self} did not finish within {limit:g} s")
        return ExecResult(int(code), text, complaint)

    def must(self, script: str, *arguments: str, within: float | None = None) -> str:
        """Run a shell script and return its output. Raise ToolFailed if it fails."""
        result = self.run("sh", "-c", script, "sh", *arguments, within=within)
        return result.require(f"{truncate(script.strip().splitlines()[0], 100)} on {self}")

    def start(self, script: str) -> Process:
        """Start a script, with pipes for its standard streams."""
        if self.access is None:
            return _spawn(["sh", "-c", script])
        self._connect(self.access)
        # Without the master, the client would silently open a connection of its own.
        return self._ssh(self.access, ["-oControlMaster=no", "-oProxyCommand=false"], script)

    def close(self) -> None:
        with self._lock:
            for process in filter(None, (*self._idle, self._master)):
                _end(process)
            self._idle, self._master = [], None
            shutil.rmtree(self._folder, ignore_errors=True)

    def _connect(self, access: Access) -> None:
        with self._lock:
            if self._master is not None and self._master.poll() is None:
                return
            if now() < self._failure[0]:  # the watchers would otherwise queue up behind a host that is down
                raise Unreachable(self._failure[1])
            shutil.rmtree(self._folder, ignore_errors=True)
            self._folder = tempfile.mkdtemp(prefix="rmqha-ssh-", dir="/tmp")  # a socket's path must be short
            stated = {"-l": access.user, "-p": access.port, "-i": access.identity, "-J": access.jump}
            options = [str(word) for pair in stated.items() if pair[1] for word in pair]
            greeting = 'echo "rmqha ${SSH_CONNECTION##* } ready"; echo rmqha 0 ready >&2; exec cat'
            master = self._ssh(access, ["-oControlMaster=yes", *options], greeting)
            try:
                out, _ = self._exchange(master, "", re.compile(rb"rmqha \d* ready\n$"), CONNECT_LIMIT)
            except ToolFailed as error:
                _end(master)
                self._failure = now() + RETRY_AFTER, str(error)
                raise Unreachable(str(error)) from None
            self._master, port = master, out.split()[-2]
            self.port = int(port) if port.isdecimal() else self.port

    def _ssh(self, access: Access, options: Sequence[str], script: str) -> Process:
        command = ["ssh", *(["-F", self._config] if self._config else []), *(f"-o{one}" for one in OPTIONS)]
        return _spawn(
            [*command, "-S", f"{self._folder}/s", *options, "--", access.ssh, shlex.join(["sh", "-c", script])]
        )

    def _exchange(self, process: Process, request: str, end: re.Pattern[bytes], within: float) -> tuple[str, str]:
        """Send a request, and read both output streams until each has reached its ``end``."""
        assert process.stdin and process.stdout and process.stderr
        out, err, until = bytearray(), bytearray(), now() + within
        with contextlib.suppress(OSError):  # the output below says why the process has ended
            process.stdin.write(request.encode(errors="surrogateescape"))
            process.stdin.flush()
        with selectors.DefaultSelector() as waiting:
            waiting.register(process.stdout, selectors.EVENT_READ, out)
            waiting.register(process.stderr, selectors.EVENT_READ, err)
            while waiting.get_map() and now() < until and len(out) + len(err) < MAX_OUTPUT:
                for stream, _ in waiting.select(until - now()):
                    stream.data.extend(part := os.read(stream.fd, 1 << 20))
                    if not part or end.search(stream.data[-60:]):
                        waiting.unregister(stream.fileobj)
        if not (end.search(out[-60:]) and end.search(err[-60:])):
            silence = f"no answer within {within:g} s" if now() >= until else "the connection ended"
            raise Unreachable(
                f"{self}: {truncate(' '.join(err.decode(errors='replace').split())[-300:] or silence, 300)}"
            )
        return out.decode(errors="replace"), err.decode(errors="replace")


def _spawn(command: Sequence[str]) -> Process:
    """Without a terminal and a program to ask with, not even a jump host can prompt. Ctrl-C does not reach it either."""
    pipe, environment = subprocess.PIPE, {**os.environ, "SSH_ASKPASS_REQUIRE": "never", "DISPLAY": ""}
    try:
        return subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=pipe, env=environment, start_new_session=True)
    except OSError as error:
        raise Unreachable(f"{command[0]} could not be started ({error.strerror}); install the OpenSSH client") from None


def _end(process: Process) -> None:
    process.terminate()
    with contextlib.suppress(OSError, ValueError, subprocess.TimeoutExpired):
        process.communicate(timeout=2)
