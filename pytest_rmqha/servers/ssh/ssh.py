"""Runs commands on a host through the OpenSSH client, with the user's keys, agent, jump hosts and ``ssh_config``.

- A *master* is one connection to the host, which ends with this process. Another is opened whenever sshd's
  ``MaxSessions`` is reached.
- A *session* runs one program over a master. The user's login shell only has to start ``sh``.
- A *shell* is a long-lived session that takes commands on its standard input (see ``shell_protocol``). A new session
  for each command would cost more than a poll, and its arguments would appear in sudo's log.
"""

from __future__ import annotations

import base64
import contextlib
import os
import shlex
import shutil
import subprocess
import tempfile
import threading
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from pytest_rmqha.backends.clients.commands import ExecResult, default_timeout
from pytest_rmqha.backends.clients.debug_log import log_command
from pytest_rmqha.base.clock import now
from pytest_rmqha.base.waiting import truncate
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.importers.collected_model import SshAccess
from pytest_rmqha.model.protocols import RECONNECT_PAUSE
from pytest_rmqha.servers.ssh.shell_protocol import (
    SET_LOCALE,
    Process,
    Unreachable,
    execute,
    replace_shell,
    terminate,
)

OPTIONS = (
    "BatchMode=yes",
    "StrictHostKeyChecking=yes",
    "UpdateHostKeys=no",
    "ConnectTimeout=15",
    "ServerAliveInterval=2",
    "ServerAliveCountMax=5",
    "ControlPersist=no",
    "ClearAllForwardings=yes",
    "ForwardAgent=no",
    "ForwardX11=no",
    "RemoteCommand=none",
    "RequestTTY=no",
    "LogLevel=ERROR",
)
AS_ROOT = 'if [ "$(id -u)" = 0 ]; then exec sh; else exec sudo -n sh; fi'
PROLOGUE = f"""\
set +xv
{SET_LOCALE}
export PATH="$PATH:/usr/sbin:/sbin" SYSTEMD_PAGER=; cd /
command -v timeout >/dev/null || timeout() {{ shift 3; "$@"; }}
"""
"""Prepares a new shell. If the host lacks ``timeout``, a function drops ``-s KILL SECONDS`` and runs the command."""

SESSION_REFUSED = "Session open refused by peer"  # OpenSSH does not translate its messages
MAX_SHELLS = 6  # sshd allows ten sessions on a connection by default
CONNECT_LIMIT = 45.0
RETRY_FURTHER_AFTER = 30.0  # the period in which "ufw limit" counts connections
SHELL_WAIT_LIMIT = 200.0  # longer than the slowest command may take
ANSWER_MARGIN = 5  # seconds for a shell to answer after its command's time limit
EXIT_KILLED = 137  # the exit code after SIGKILL


class _NoFreeSession(Unreachable):
    """The open connections have reached ``MaxSessions``, and the host accepts no further one."""


@dataclass(eq=False)
class _Master:
    """A connection that sessions share."""

    process: Process
    folder: str  # holds the control socket
    shell_pid: str  # of its own session, on the host
    requests: int = 0  # the sessions that were asked for, besides its own

    def close(self) -> None:
        terminate(self.process)
        shutil.rmtree(self.folder, ignore_errors=True)


class _ShellPool:
    """The open shells on one host. Each serves one thread at a time. ``open_shell`` takes a time limit in seconds."""

    def __init__(self, open_shell: Callable[[float], Process]) -> None:
        self._open_shell = open_shell
        self._changed = threading.Condition()
        self._idle: list[Process] = []
        self._busy: set[Process] = set()

    def take(self, within: float) -> Process:
        """Return an idle shell or a new one. If the host allows no more, wait for one that is in use."""
        deadline = now() + SHELL_WAIT_LIMIT
        while (shell := self._take_idle_shell()) is None:
            try:
                return self._take_new_shell(within)
            except _NoFreeSession:
                may_retry = self._await_returned_shell(deadline, within)
                if not may_retry:
                    raise
        return shell

    def _await_returned_shell(self, deadline: float, within: float) -> bool:
        """Wait for another thread to return a shell. Return whether it is worth trying again to take one."""
        with self._changed:
            if self._idle:
                return True
            # Wait even if no shell is busy: another thread may have just been granted the last session.
            timeout = deadline - now() if self._busy else within
            was_returned = self._changed.wait(timeout)
            if now() >= deadline:
                return False
            return was_returned or bool(self._busy)

    def _take_idle_shell(self) -> Process | None:
        with self._changed:
            self._idle = [shell for shell in self._idle if shell.poll() is None]
            if not self._idle:
                return None
            shell = self._idle.pop()
            self._busy.add(shell)
            return shell

    def _take_new_shell(self, within: float) -> Process:
        shell = self._open_shell(within)
        with self._changed:
            self._busy.add(shell)
        return shell

    def give_back(self, shell: Process) -> None:
        """Make the shell available again, unless it has ended."""
        with self._changed:
            self._busy.discard(shell)
            if shell.poll() is None and shell.stdin and not shell.stdin.closed:
                self._idle.append(shell)
            self._changed.notify_all()

    def close_idle(self) -> None:
        with self._changed:
            for shell in self._idle:
                terminate(shell)
            self._idle = []


class SshConnection:
    """The commands on one host, as root or as the login user. Without ``access``, that host is this machine."""

    def __init__(self, access: SshAccess | None, config: str = "", *, as_root: bool = True) -> None:
        self.access = access
        self.port = 22
        """The port on which the host accepted the connection."""
        self.peer_address = ""
        """The address from which the host sees the connection come. Behind a jump host, it is that host's."""
        self._config = config
        self._start_shell_script = AS_ROOT if as_root else "exec sh"
        self._shell_slots = threading.Semaphore(MAX_SHELLS)
        self._shells = _ShellPool(self._open_shell)

        self._connecting = threading.Lock()  # a lock of its own, so that a slow login delays no open shell
        self._masters: list[_Master] = []
        self._failure = ""  # why the last attempt to connect failed
        self._retry_first_at = 0.0  # the earliest next attempt while there is no connection
        self._retry_further_at = 0.0  # the earliest next attempt to open an additional one

    def __str__(self) -> str:
        return self.access.ssh if self.access else "this machine"

    def run(self, *command: str, within: float | None = None, stdin: bytes | None = None) -> ExecResult:
        """Run a command once, and return its result whatever the exit code. It is killed after ``within`` seconds."""
        log_command(self, command)
        limit = within or default_timeout(command)
        line = f"timeout -s KILL {limit:g} {shlex.join(command)}"
        if stdin is None:
            line = f"{line} </dev/null"
        else:  # unlike printf, echo is built into every shell, so the input is in no process's arguments
            line = f"echo '{base64.b64encode(stdin).decode()}' | base64 -d | {line}"

        with self._shell_slots:
            shell = self._shells.take(limit + ANSWER_MARGIN)
            began = now()
            try:
                result = execute(shell, line, host=str(self), within=limit + ANSWER_MARGIN)
            except BaseException:
                terminate(shell)
                raise
            finally:
                self._shells.give_back(shell)
        if result.code == EXIT_KILLED and now() - began >= limit:
            raise ToolFailed(f"{truncate(shlex.join(command), 100)} on {self} did not finish within {limit:g} s")
        return result

    def list_own_shells(self) -> list[str]:
        """Return the id of one process on the host for each live connection, which identifies the run's sessions."""
        return [master.shell_pid for master in tuple(self._masters) if master.process.poll() is None]

    def must(self, script: str, *arguments: str, within: float | None = None) -> str:
        """Run a shell script and return its output. Raise ToolFailed if it fails."""
        result = self.run("sh", "-c", script, "sh", *arguments, within=within)
        first_line = script.strip().splitlines()[0]
        return result.require(f"{truncate(first_line, 100)} on {self}")

    def start(self, script: str) -> Process:
        """Start a script, with pipes for its standard streams. They carry nothing but the script's own bytes."""
        log_command(self, ("sh", "-c", script))
        return self._open_session(script, CONNECT_LIMIT)

    def close(self) -> None:
        self._shells.close_idle()
        with self._connecting:
            for master in self._masters:
                master.close()
            self._masters = []

    def _open_shell(self, within: float) -> Process:
        shell = self._open_session(self._start_shell_script, within)
        try:
            execute(shell, PROLOGUE, host=str(self), within=within)
        except BaseException:
            terminate(shell)
            raise
        return shell

    def _open_session(self, script: str, within: float) -> Process:
        """Start a script on the first connection that has room for it. A refused session has run nothing."""
        if self.access is None:
            return replace_shell(_spawn(["sh"]), script, host=str(self), within=within)
        full: list[_Master] = []
        while True:
            master = self._choose_master(self.access, full)
            # Without the master, the client would silently open a connection of its own.
            process = self._spawn_client(self.access, master.folder, ["-oControlMaster=no", "-oProxyCommand=false"])
            try:
                return replace_shell(process, script, host=str(self), within=within)
            except Unreachable as error:
                if SESSION_REFUSED not in str(error):
                    raise
            if master.requests == 1:  # even the first request was refused
                master.close()
                raise Unreachable(f"{self}: sshd allows only one session on a connection; set MaxSessions to 2 or more")
            full.append(master)

    def _choose_master(self, access: SshAccess, full: Sequence[_Master]) -> _Master:
        """Return a live connection that is not among the full ones, and open one if necessary."""
        with self._connecting:
            for ended in [master for master in self._masters if master.process.poll() is not None]:
                ended.close()
                self._masters.remove(ended)
            if all(master in full for master in self._masters):
                if self._masters:
                    self._add_further_master(access)
                else:
                    self._add_first_master(access)
            with_room = [master for master in self._masters if master not in full]
            master = with_room[-1]
            master.requests += 1
            return master

    def _add_first_master(self, access: SshAccess) -> None:
        """Open a connection, unless that has just failed: a firewall may lock out a client that keeps trying."""
        if now() >= self._retry_first_at:
            if self._try_to_connect(access):
                return
            self._retry_first_at = now() + RECONNECT_PAUSE
        raise Unreachable(self._failure)

    def _add_further_master(self, access: SshAccess) -> None:
        """Open one more connection, unless that has failed recently: a firewall may be limiting their rate."""
        if now() >= self._retry_further_at:
            if self._try_to_connect(access):
                return
            self._retry_further_at = now() + RETRY_FURTHER_AFTER
        raise _NoFreeSession(f"{self._failure} (a further connection was needed; raise sshd's MaxSessions)")

    def _try_to_connect(self, access: SshAccess) -> bool:
        """Add a master connection and return True, or record why that failed."""
        try:
            self._masters.append(self._connect(access))
        except Unreachable as error:
            self._failure = str(error)
            return False
        return True

    def _connect(self, access: SshAccess) -> _Master:
        """Open a master connection. Its own session is a shell that waits for the end of its input."""
        with contextlib.ExitStack() as on_failure:
            folder = tempfile.mkdtemp(prefix="rmqha-ssh-", dir="/tmp")  # a socket's path must be short
            on_failure.callback(shutil.rmtree, folder, ignore_errors=True)
            process = self._spawn_client(access, folder, ["-oControlMaster=yes", *_list_login_options(access)])
            on_failure.callback(terminate, process)
            answer = execute(process, 'echo "$$ $SSH_CONNECTION"', host=str(self), within=CONNECT_LIMIT)
            on_failure.pop_all()
        shell_pid, _, endpoints = answer.out.partition(" ")
        match endpoints.split():
            case [client_address, _client_port, _server_address, server_port] if server_port.isdecimal():
                self.peer_address = client_address
                self.port = int(server_port)
        return _Master(process, folder, shell_pid)

    def _spawn_client(self, access: SshAccess, folder: str, options: Sequence[str]) -> Process:
        command = ["ssh"]
        config = self._config or access.ssh_config
        if config:
            command += ["-F", config]
        command += [f"-o{option}" for option in OPTIONS]
        return _spawn([*command, "-S", f"{folder}/s", *options, "--", access.ssh, "sh"])


def _list_login_options(access: SshAccess) -> list[str]:
    options = []
    for flag, value in (("-l", access.user), ("-p", access.port), ("-i", access.identity), ("-J", access.jump)):
        if value:
            options += [flag, str(value)]
    for identity in access.further_identities:
        options += ["-i", identity]
    if access.known_hosts:
        quoted_paths = " ".join(f'"{path}"' for path in access.known_hosts)
        options.append(f"-oUserKnownHostsFile={quoted_paths}")
    options += [f"-o{name}={value}" for name, value in access.options.items()]
    return options


def _spawn(command: Sequence[str]) -> Process:
    """Start a process that Ctrl-C does not reach, and that cannot prompt, not even for a jump host."""
    pipe = subprocess.PIPE
    environment = {**os.environ, "SSH_ASKPASS_REQUIRE": "never", "DISPLAY": ""}
    try:
        return subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=pipe, env=environment, start_new_session=True)
    except OSError as error:
        raise Unreachable(f"{command[0]} could not be started ({error.strerror}); install the OpenSSH client") from None
