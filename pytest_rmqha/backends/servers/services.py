"""Controls the brokers and balancers on servers, through the same protocols as their containers in a copy.

A *service* is a member of the topology, such as ``mq1``. It consists of *programs*, each of which runs in a systemd
unit: RabbitMQ for a broker, and HAProxy with an optional keepalived for a balancer. Operations that only a disposable
stack can afford, such as switching a host off, raise ToolFailed.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from datetime import datetime
from typing import NoReturn

from pytest_rmqha.backends.adapters.commands import TOOLS, ExecResult, default_timeout
from pytest_rmqha.backends.servers import server as actions
from pytest_rmqha.backends.servers.firewall import counting_vrrp
from pytest_rmqha.backends.servers.load_host import LoadHost
from pytest_rmqha.backends.servers.server import Server, UnitStatus
from pytest_rmqha.backends.servers.ssh import Unreachable
from pytest_rmqha.backends.servers.survey import HAPROXY, KEEPALIVED, RABBITMQ
from pytest_rmqha.base.clock import RemoteClock, now
from pytest_rmqha.base.dialling import PortState
from pytest_rmqha.base.waiting import Budget
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.model.protocols import ServiceState, UnitDescription, UnitState
from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.stack.member import CLIENT
from pytest_rmqha.stack.node import ERL_CALL_SCRIPT, KILLED, Node

MAX_LOG_LINES = 20_000
DEFAULT_LOG_SECONDS = 3600
SIGNAL_COMMANDS = {"KILL": actions.KILL, "TERM": actions.STOP, "STOP": actions.FREEZE}
BROKER_SOCKETS_SCRIPT = "cat /proc/net/tcp /proc/net/tcp6 | awk -v uid=$1 'NR == 1 || $8 == uid'"
"""Prints the heading of the kernel's table of TCP sockets, and the sockets of the user with the id ``$1``."""


@dataclass
class ServerServices:
    """Implements ``ServiceControl``, ``Hosts`` and ``ServiceManager``. All mappings are keyed by service.

    Logs carry the times of this process, so ``clock`` converts nothing.
    """

    servers: Mapping[str, Server]
    programs: Mapping[str, tuple[str, ...]]
    addresses: Mapping[str, str]
    load_host: LoadHost
    clock: RemoteClock = field(default_factory=RemoteClock)
    may_reboot: bool = True
    _exit_codes: dict[str, int] = field(default_factory=dict)

    def services(self) -> tuple[str, ...]:
        return tuple(self.servers)

    def state(self, service: str) -> str:
        server = self.servers[service]
        try:
            status = server.read_unit(self.programs[service][0])
        except Unreachable:
            if server.boot_id_before_reboot:  # the run is rebooting this host
                return ServiceState.STOPPED
            raise
        if self.programs[service] != (RABBITMQ,):  # a balancer counts as running while its host answers
            return ServiceState.RUNNING
        if status.is_frozen:
            return ServiceState.FROZEN
        return ServiceState.STOPPED if status.is_down else ServiceState.RUNNING

    def kill(self, service: str, signal: str = "SIGKILL") -> None:
        if signal != "SIGKILL":
            _refuse(f"the signal {signal}")
        self.signal(service, RABBITMQ, "KILL")
        self._exit_codes[service] = KILLED

    def stop(self, service: str, grace: float = 30) -> None:
        """Stop the broker cleanly, and kill it if that fails or takes longer than ``grace`` seconds."""
        try:
            self.signal(service, RABBITMQ, "TERM", within=grace)
            self._exit_codes[service] = 0
        except ToolFailed:
            self.kill(service)

    def start(self, service: str) -> None:
        for program in self.programs[service]:
            self.start_program(service, program)

    def pause(self, service: str) -> float:
        return self.signal(service, RABBITMQ, "STOP")

    def unpause(self, service: str) -> None:
        if RABBITMQ in self.servers[service].armed:  # a fault of the broker is in effect
            self.signal(service, RABBITMQ, "CONT")

    def exit_code(self, service: str) -> int:
        return self._exit_codes.get(service, 0)

    def signal(self, service: str, program: str, signal: str, within: float = 30) -> float:
        """Kill (KILL), stop (TERM), freeze (STOP) or thaw (CONT) a program, and return the time of that.

        A fault lasts until it is healed or its undo timer fires.
        """
        server = self.servers[service]
        if program not in self.programs[service]:
            _refuse(f"a fault of the whole host of {service}")
        if signal == "CONT":
            server.heal(program, server.format(actions.THAW, program))
            return now()

        script = SIGNAL_COMMANDS[signal]
        self._note_dependents(service)
        undo = self._build_undo(service, program, signal)
        return server.inject(program, server.format(script, program), undo, within=within)

    def _note_dependents(self, service: str) -> None:
        for program in self.programs[service]:
            self.servers[service].note_dependents(program)

    def _build_undo(self, service: str, program: str, signal: str) -> str:
        """Return the command that the host's timer runs if the fault is not healed in time."""
        server = self.servers[service]
        start = self._build_start(service, program)
        if signal != "STOP":
            return start
        if program == RABBITMQ:  # after a long freeze, a broker would resume as a partition of its own
            return f"{server.format(actions.KILL, program)}; {start}"
        return server.format(actions.THAW, program)

    def start_program(self, service: str, program: str) -> None:
        self.servers[service].heal(program, self._build_start(service, program))

    def start_stopped_units(self) -> None:
        for service, programs in self.programs.items():
            for program in programs:
                if self.servers[service].read_unit(program).is_down:
                    self.start_program(service, program)

    def _build_start(self, service: str, program: str) -> str:
        """Return the command that starts a program, and whatever may have stopped with it."""
        server = self.servers[service]
        if program == HAPROXY and KEEPALIVED in self.programs[service]:  # a check script may stop keepalived
            return f"{server.format_start(HAPROXY)}; {server.format_start(KEEPALIVED)}"
        return server.format_start(program)

    def exec(self, service: str, *command: str, user: str = "", within: float | None = None) -> ExecResult:
        if service == CLIENT:
            return self.load_host.run(*command, within=within)
        if user or _is_administrative(command):  # no timer could undo these
            _refuse(" ".join(command[:2]))
        # With this variable set, Node.evaluate would pass the cookie to erl_call as an argument.
        prefix = ("env", "-u", "RABBITMQ_ERLANG_COOKIE") if ERL_CALL_SCRIPT in command else ()
        return self.servers[service].ssh.run(*prefix, *command, within=within or default_timeout(command))

    def exec_often(self, service: str, *command: str) -> ExecResult:
        return self.exec(service, *command, within=5)

    def must(self, service: str, *command: str, user: str = "", within: float | None = None) -> str:
        return self.exec(service, *command, user=user, within=within).require(f"{command[0]} on {service}")

    def write_file(self, service: str, path: str, content: bytes, mode: int) -> None:
        if service != CLIENT:
            _refuse(f"writing {path} with mode {mode:o}")
        self.load_host.write_file(path, content)

    def on_host_of(self, service: str, *command: str) -> str:
        _refuse(f"{command[0]} on the data of {service}")

    def logs(self, service: str, tail: int = 5000, since: datetime | None = None, until: datetime | None = None) -> str:
        """Return the merged logs of the service's programs: from ``since`` on, or else the last ``tail`` lines."""
        if since:
            start = self.clock.from_utc(since)
            max_lines = MAX_LOG_LINES
        else:
            start = now() - DEFAULT_LOG_SECONDS
            max_lines = tail

        entries: list[tuple[datetime, str]] = []
        for program in self.programs[service]:
            entries.extend(self.servers[service].read_log(program, start, max_lines))
        entries.sort(key=lambda entry: entry[0])  # by time alone, so that the lines of one message keep their order

        lines = []
        for time, text in entries[-max_lines:]:
            if since and time < since:
                continue
            if until and time > until:
                continue
            lines.append(f"{time:%Y-%m-%dT%H:%M:%S.%f}Z {text}\n")
        return "".join(lines)

    def power_off(self, service: str) -> None:
        _refuse(f"switching off the host of {service}")

    def power_on(self, service: str) -> None:
        """Do nothing, because no host is ever off."""

    def is_shared(self, service: str) -> bool:
        return len(self.list_beside(service)) > 1

    def answer(self, address: str, port: int) -> PortState:
        """Probe the address from another host, a broker if there is one: a firewall may let only those through."""
        for service, own_address in self.addresses.items():
            if own_address != address:
                return self.servers[service].dial(address, port)
        return PortState.UNKNOWN

    def list_beside(self, service: str) -> tuple[str, ...]:
        """Return the services on the host of this one, including itself."""
        return tuple(other for other, server in self.servers.items() if server is self.servers[service])

    def list_programs(self, service: str) -> tuple[str, ...]:
        return self.programs[service]

    def describe_unit(self, service: str, program: str) -> UnitDescription:
        server = self.servers[service]
        unit = server.survey.programs[program].unit
        status = server.read_unit(program)
        return UnitDescription(name=unit, state=status.state, main_pid=status.main_pid)

    def crash(self, service: str, program: str, limit: Budget) -> None:
        server = self.servers[service]
        script = server.format(actions.CRASH, program)
        self._note_dependents(service)
        server.inject(program, script, self._build_start(service, program), longer=limit)

    def reboot(self, service: str) -> None:
        if not self.may_reboot:
            _refuse("with --no-reboot, a reboot")
        server = self.servers[service]
        server.boot_id_before_reboot = server.read_boot_id()
        try:
            server.change(actions.REBOOT)
        except Unreachable:  # the host may go down before it answers; its boot id shows whether it did
            return

    def read_boot(self, service: str) -> tuple[str, bool]:
        """Return the host's boot id, and whether systemd has finished starting its programs."""
        server = self.servers[service]
        boot = server.read_boot_id()
        is_finished = all(server.read_unit(program).state != UnitState.STARTING for program in server.survey.programs)
        if boot != server.boot_id_before_reboot:
            server.boot_id_before_reboot = None  # the reboot is over, so an unreachable host is an error again
        return boot, is_finished

    def dial(self, source: str, address: str, port: int) -> PortState:
        return self.servers[source].dial(address, port, timeout=5)

    def count_vrrp(self, service: str, router: int | None = None) -> AbstractContextManager[Callable[[], int]]:
        return counting_vrrp(self.servers[service], router)


def _refuse(what: str) -> NoReturn:
    raise ToolFailed(f"{what} is not allowed on servers")


def _is_administrative(command: Sequence[str]) -> bool:
    """Return whether the command runs one of RabbitMQ's tools for anything other than ``eval``."""
    is_eval = len(command) > 1 and command[1] == "eval"
    return command[0] in TOOLS and not is_eval


class ServerNode(Node):
    """A broker that shares its host with other programs, at least sshd. Its sockets are those of its user."""

    containers: ServerServices

    def read_sockets(self) -> str:
        uid = self.containers.servers[self.service].survey.programs[RABBITMQ].uid
        return self.try_run("sh", "-c", BROKER_SOCKETS_SCRIPT, "sh", str(uid)).out


class ServerBalancer(Balancer):
    """A balancer whose programs systemd starts and stops. Only their units count, because the host may run others."""

    containers: ServerServices

    def signal(self, program: str, signal: str) -> float | None:
        return self.containers.signal(self.service, program, signal)

    def boot(self, program: str) -> None:
        self.containers.start_program(self.service, program)

    def ensure_running(self, program: str) -> None:
        """Heal even if something else has started the program: its timer is still armed, and other units stopped."""
        is_armed = program in self.containers.servers[self.service].armed
        if is_armed or not self.runs(program):
            self.boot(program)

    def runs(self, program: str) -> bool:
        status = self._read_unit(program)
        return status is not None and status.main_pid != 0 and not status.is_frozen

    def has_stopped(self, program: str) -> bool:
        status = self._read_unit(program)
        return status is not None and status.is_frozen

    def _read_unit(self, program: str) -> UnitStatus | None:
        server = self.containers.servers[self.service]
        if program not in server.survey.programs or self.state() != ServiceState.RUNNING:
            return None
        return server.read_unit(program)
