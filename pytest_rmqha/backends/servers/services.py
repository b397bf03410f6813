"""The services on the servers, as the core addresses them: each is one or two systemd units."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from datetime import datetime
from typing import NoReturn

from pytest_rmqha.adapters.commands import TOOLS, ExecResult, default_timeout
from pytest_rmqha.backends.member import CLIENT
from pytest_rmqha.backends.servers import server as actions
from pytest_rmqha.backends.servers.firewall import counting_vrrp
from pytest_rmqha.backends.servers.load_host import LoadHost
from pytest_rmqha.backends.servers.server import Server, UnitStatus
from pytest_rmqha.backends.servers.ssh import Unreachable
from pytest_rmqha.backends.servers.survey import HAPROXY, KEEPALIVED, RABBITMQ
from pytest_rmqha.balancers import Balancer
from pytest_rmqha.clock import RemoteClock, now
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.node import ERL_CALL_SCRIPT, KILLED, Node
from pytest_rmqha.outside import ServiceState
from pytest_rmqha.waiting import Budget

MAX_LOG_LINES = 20_000
DOWN = ("dead", "failed", "auto-restart")
BROKER_SOCKETS_SCRIPT = "cat /proc/net/tcp /proc/net/tcp6 | awk -v uid=$1 'NR == 1 || $8 == uid'"


@dataclass
class ServerServices:
    """Implements ``Containers``, ``Hosts`` and ``ServiceManager``. ``programs`` has those of each service.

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
            state, _, is_frozen = server.read_unit(self.programs[service][0])
        except Unreachable:
            if server.left_boot:
                return ServiceState.STOPPED
            raise
        if self.programs[service] != (RABBITMQ,):  # a balancer is its host, whose programs are asked one by one
            return ServiceState.RUNNING
        return ServiceState.FROZEN if is_frozen else ServiceState.STOPPED if state in DOWN else ServiceState.RUNNING

    def kill(self, service: str, signal: str = "SIGKILL") -> None:
        if signal != "SIGKILL":
            _refuse(f"the signal {signal}")
        self.signal(service, RABBITMQ, "KILL")
        self._exit_codes[service] = KILLED

    def stop(self, service: str, grace: float = 30) -> None:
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
        if RABBITMQ in self.servers[service].armed:
            self.signal(service, RABBITMQ, "CONT")

    def exit_code(self, service: str) -> int:
        return self._exit_codes.get(service, 0)

    def signal(self, service: str, program: str, signal: str, within: float = 30) -> float:
        """Kill, stop or freeze a program, so that it stays that way until it is healed or its timer fires."""
        server, thaw = self.servers[service], actions.RESTART if program == RABBITMQ else actions.THAW
        if program not in self.programs[service]:
            _refuse(f"a fault of the whole host of {service}")
        if signal == "CONT":
            server.heal(program, server.format(actions.THAW, program))
            return now()
        script = {"KILL": actions.KILL, "TERM": actions.STOP, "STOP": actions.FREEZE}[signal]
        undo = server.format(thaw if signal == "STOP" else self._start_all(service, program), program)
        return server.inject(program, server.format(script, program), undo, within=within)

    def start_program(self, service: str, program: str) -> None:
        server = self.servers[service]
        server.heal(program, server.format(self._start_all(service, program), program))

    def start_stopped_units(self) -> None:
        for service, program in ((service, one) for service, programs in self.programs.items() for one in programs):
            if self.describe_unit(service, program)[1] in DOWN:
                self.start_program(service, program)

    def _start_all(self, service: str, program: str) -> str:
        """keepalived may be bound to HAProxy's unit, and then stops with it."""
        follows = program == HAPROXY and KEEPALIVED in self.programs[service]
        return actions.START + (f"; {self.servers[service].format(actions.START, KEEPALIVED)}" if follows else "")

    def exec(self, service: str, *command: str, user: str = "", within: float | None = None) -> ExecResult:
        if service == CLIENT:
            return self.load_host.run(*command, within=within)
        if user or (command[0] in TOOLS and command[1:2] != ("eval",)):  # no timer could undo these
            _refuse(" ".join(command[:2]))
        # With this variable set, Node.evaluate would pass the cookie to erl_call as an argument.
        hidden = ("env", "-u", "RABBITMQ_ERLANG_COOKIE") if ERL_CALL_SCRIPT in command else ()
        return self.servers[service].ssh.run(*hidden, *command, within=within or default_timeout(command))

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
        begin, most = (self.clock.from_utc(since), MAX_LOG_LINES) if since else (now() - 3600, tail)
        server, programs = self.servers[service], self.programs[service]
        lines = sorted(
            (line for one in programs for line in server.read_log(one, begin, most)), key=lambda line: line[0]
        )
        wanted = (line for line in lines[-most:] if (since or line[0]) <= line[0] <= (until or line[0]))
        return "".join(f"{at:%Y-%m-%dT%H:%M:%S.%f}Z {text}\n" for at, text in wanted)

    def power_off(self, service: str) -> None:
        _refuse(f"switching off the host of {service}")

    def power_on(self, service: str) -> None:
        """Do nothing, because no host is ever off."""

    def is_shared(self, service: str) -> bool:
        return len(self.list_beside(service)) > 1

    def answer(self, address: str, port: int) -> str:
        """Ask from another host, a broker if there is one: a firewall may let only those through."""
        others = (self.servers[service] for service, at in self.addresses.items() if at != address)
        return next((server.dial(address, port) for server in others), "unknown")

    def list_beside(self, service: str) -> tuple[str, ...]:
        return tuple(other for other, server in self.servers.items() if server is self.servers[service])

    def list_programs(self, service: str) -> tuple[str, ...]:
        return self.programs[service]

    def describe_unit(self, service: str, program: str) -> tuple[str, str, int]:
        server = self.servers[service]
        return server.survey.programs[program].unit, *server.read_unit(program)[:2]

    def crash(self, service: str, program: str, limit: Budget) -> None:
        server = self.servers[service]
        script, undo = (server.format(one, program) for one in (actions.CRASH, self._start_all(service, program)))
        server.inject(program, script, undo, longer=limit)

    def reboot(self, service: str) -> None:
        if not self.may_reboot:
            _refuse("with --no-reboot, a reboot")
        server = self.servers[service]
        server.left_boot = server.read_boot_id()
        try:
            server.change(actions.REBOOT)
        except Unreachable:  # the host may go down before it answers; its boot id shows whether it did
            return

    def read_boot(self, service: str) -> tuple[str, bool]:
        server = self.servers[service]
        boot = server.read_boot_id()
        is_finished = all(server.read_unit(program).state != "start" for program in server.survey.programs)
        server.left_boot = server.left_boot if boot == server.left_boot else ""
        return boot, is_finished

    def dial(self, source: str, address: str, port: int) -> str:
        return self.servers[source].dial(address, port, 5)

    def count_vrrp(self, service: str, router: int | None = None) -> AbstractContextManager[Callable[[], int]]:
        return counting_vrrp(self.servers[service], router)


def _refuse(what: str) -> NoReturn:
    raise ToolFailed(f"{what} is not allowed on servers")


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
