"""Controls the brokers and balancers on servers, through the same protocols as their containers in a copy.

A *service* is a member of the topology, such as ``mq1``. It consists of *programs*, each of which runs in a systemd
unit: RabbitMQ for a broker, and HAProxy with an optional keepalived for a balancer. The faults themselves are in
``units``. Servers have neither ``ServiceFiles`` nor ``HostPower``.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from datetime import datetime

from pytest_rmqha.backends.clients.commands import TOOLS, ExecResult, default_timeout
from pytest_rmqha.base.clock import RemoteClock, now
from pytest_rmqha.base.dialling import PortState
from pytest_rmqha.errors import StopPending, ToolFailed
from pytest_rmqha.model.protocols import ServiceState
from pytest_rmqha.servers.collect.programs import RABBITMQ
from pytest_rmqha.servers.load_host import LoadHost
from pytest_rmqha.servers.server import UnitStatus
from pytest_rmqha.servers.ssh.shell_protocol import Unreachable
from pytest_rmqha.servers.units import SystemdManager
from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.stack.member import CLIENT, ClientHost, refuse_on_servers
from pytest_rmqha.stack.node import ERL_CALL_SCRIPT, KILLED, Node

MAX_LOG_LINES = 20_000
DEFAULT_LOG_SECONDS = 3600
BROKER_SOCKETS_SCRIPT = "cat /proc/net/tcp /proc/net/tcp6 | awk -v uid=$1 'NR == 1 || $8 == uid'"
"""Prints the heading of the kernel's table of TCP sockets, and the sockets of the user with the id ``$1``."""


class ServerServices:
    """Implements ``ServiceControl`` and ``Hosts``. All mappings are keyed by service."""

    def __init__(self, manager: SystemdManager, addresses: Mapping[str, str], load_host: LoadHost) -> None:
        self.manager = manager
        self.servers = manager.servers
        self.programs = manager.programs
        self.addresses = addresses
        self.load_host = load_host
        self.clock = RemoteClock()  # converts nothing, because the logs carry the times of this process
        self._exit_codes: dict[str, int] = {}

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
            refuse_on_servers(f"the signal {signal}")
        self.manager.get_target(service, RABBITMQ).kill()
        self._exit_codes[service] = KILLED

    def stop(self, service: str, grace: float = 30) -> None:
        """Stop the broker cleanly. Raise StopPending if that fails or takes longer than ``grace`` seconds.

        The broker is then left to its unit, whose ``TimeoutStopSec`` decides whether it is killed.
        """
        try:
            self.manager.get_target(service, RABBITMQ).stop(within=grace)
            self._exit_codes[service] = 0
        except ToolFailed as error:
            # A heal skips a unit that is still stopping. systemd runs this start once the stop has ended.
            self.start(service)
            raise StopPending(
                f"{service} was not stopped within {grace:g} s, and is left to its unit, which will start it again "
                f"({error}). See the broker's log for the cause"
            ) from error

    def start(self, service: str) -> None:
        for program in self.programs[service]:
            self.manager.start_program(service, program)

    def pause(self, service: str) -> float:
        return self.manager.get_target(service, RABBITMQ).freeze()

    def unpause(self, service: str) -> None:
        if self.manager.get_unit(service, RABBITMQ).has_fault:
            self.manager.get_target(service, RABBITMQ).thaw()

    def exit_code(self, service: str) -> int:
        return self._exit_codes.get(service, 0)

    def exec(self, service: str, *command: str, user: str = "", within: float | None = None) -> ExecResult:
        if service == CLIENT:
            return self.load_host.run(*command, within=within)
        if user or _is_administrative(command):  # no timer could undo these
            refuse_on_servers(" ".join(command[:2]))
        # With this variable set, Node.evaluate would pass the cookie to erl_call as an argument.
        prefix = ("env", "-u", "RABBITMQ_ERLANG_COOKIE") if ERL_CALL_SCRIPT in command else ()
        return self.servers[service].ssh.run(*prefix, *command, within=within or default_timeout(command))

    def exec_often(self, service: str, *command: str) -> ExecResult:
        return self.exec(service, *command, within=5)

    def must(self, service: str, *command: str, user: str = "", within: float | None = None) -> str:
        return self.exec(service, *command, user=user, within=within).require(f"{command[0]} on {service}")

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

    def is_shared(self, service: str) -> bool:
        return len(self.manager.list_beside(service)) > 1

    def answer(self, address: str, port: int) -> PortState:
        """Probe the address from another host, a broker if there is one: a firewall may let only those through."""
        for service, own_address in self.addresses.items():
            if own_address != address:
                return self.servers[service].dial(address, port)
        return PortState.UNKNOWN


def _is_administrative(command: Sequence[str]) -> bool:
    """Return whether the command runs one of RabbitMQ's tools for anything other than ``eval``."""
    is_eval = len(command) > 1 and command[1] == "eval"
    return command[0] in TOOLS and not is_eval


class ServerClientHost(ClientHost):
    """The host of the load client. It is the only one on which a scenario can write a file."""

    service_control: ServerServices

    def write_file(self, path: str, content: bytes | str, mode: int = 0o644) -> None:  # noqa: ARG002
        self.service_control.load_host.write_file(path, content.encode() if isinstance(content, str) else content)


class ServerNode(Node):
    """A broker that shares its host with other programs, at least sshd. Its sockets are those of its user."""

    service_control: ServerServices

    def read_sockets(self) -> str:
        uid = self.service_control.servers[self.service].survey.programs[RABBITMQ].uid
        return self.try_run("sh", "-c", BROKER_SOCKETS_SCRIPT, "sh", str(uid)).out


class ServerBalancer(Balancer):
    """A balancer whose programs systemd starts and stops. Only their units count, because the host may run others."""

    service_control: ServerServices

    def signal(self, program: str, signal: str) -> float | None:
        unit = self.service_control.manager.get_target(self.service, program)
        actions: dict[str, Callable[[], float]] = {
            "KILL": unit.kill,
            "TERM": unit.stop,
            "STOP": unit.freeze,
            "CONT": unit.thaw,
        }
        return actions[signal]()

    def boot(self, program: str) -> None:
        self.service_control.manager.start_program(self.service, program)

    def ensure_running(self, program: str) -> None:
        """Heal even if something else has started the program: its timer is still armed, and other units stopped."""
        unit = self.service_control.manager.get_unit(self.service, program)
        if unit.has_fault or not self.runs(program):
            unit.start()

    def runs(self, program: str) -> bool:
        status = self._read_unit(program)
        return status is not None and status.main_pid != 0 and not status.is_frozen

    def has_stopped(self, program: str) -> bool:
        status = self._read_unit(program)
        return status is not None and status.is_frozen

    def _read_unit(self, program: str) -> UnitStatus | None:
        server = self.service_control.servers[self.service]
        if program not in server.survey.programs or self.state() != ServiceState.RUNNING:
            return None
        return server.read_unit(program)
