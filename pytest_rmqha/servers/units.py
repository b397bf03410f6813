"""The systemd units of the servers: the faults of one unit, and the ``ServiceManager`` of all of them."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager
from dataclasses import dataclass

from pytest_rmqha.base.clock import now
from pytest_rmqha.base.dialling import PortState
from pytest_rmqha.base.waiting import Budget, seconds
from pytest_rmqha.model.protocols import UnitDescription, UnitState
from pytest_rmqha.servers import server as actions
from pytest_rmqha.servers.collect.programs import HAPROXY, KEEPALIVED, RABBITMQ
from pytest_rmqha.servers.firewall import counting_vrrp
from pytest_rmqha.servers.server import Server
from pytest_rmqha.servers.ssh.shell_protocol import Unreachable
from pytest_rmqha.stack.member import refuse_on_servers


@dataclass(frozen=True)
class ProgramUnit:
    """The unit of one program. Each fault returns its time, and lasts until it is healed or its undo timer fires."""

    server: Server
    program: str
    service_programs: tuple[str, ...]
    """All programs of the same service."""

    @property
    def has_fault(self) -> bool:
        return self.program in self.server.armed

    def kill(self) -> float:
        """Kill the program, and keep systemd from restarting it."""
        return self._inject(actions.KILL, self._format_start)

    def crash(self, limit: Budget) -> float:
        """Kill the program, and leave its restart to systemd for at least ``limit``."""
        return self._inject(actions.CRASH, self._format_start, longer=limit)

    def stop(self, within: float = 30) -> float:
        return self._inject(actions.STOP, self._format_start, within=within)

    def freeze(self) -> float:
        return self._inject(actions.FREEZE, self._format_end_of_freeze)

    def thaw(self) -> float:
        self.server.heal(self.program, self._format(actions.THAW))
        return now()

    def start(self) -> None:
        self.server.heal(self.program, self._format_start())

    def _inject(
        self, action: str, format_undo: Callable[[], str], *, within: float = 30, longer: Budget = seconds(0)
    ) -> float:
        for program in self.service_programs:
            self.server.note_dependents(program)
        undo = format_undo()  # only now, because it starts the dependents too
        return self.server.inject(self.program, self._format(action), undo, within=within, longer=longer)

    def _format(self, action: str) -> str:
        return self.server.format(action, self.program)

    def _format_start(self) -> str:
        """Return the command that starts the program, and whatever may have stopped with it."""
        start = self.server.format_start(self.program)
        if self.program == HAPROXY and KEEPALIVED in self.service_programs:  # a check script may stop keepalived
            return f"{start}; {self.server.format_start(KEEPALIVED)}"
        return start

    def _format_end_of_freeze(self) -> str:
        if self.program == RABBITMQ:  # after a long freeze, a broker would resume as a partition of its own
            return f"{self._format(actions.KILL)}; {self._format_start()}"
        return self._format(actions.THAW)


@dataclass
class SystemdManager:
    """Implements ``ServiceManager``. Both mappings are keyed by service."""

    servers: Mapping[str, Server]
    programs: Mapping[str, tuple[str, ...]]
    may_reboot: bool = True

    def get_unit(self, service: str, program: str) -> ProgramUnit:
        return ProgramUnit(self.servers[service], program, self.programs[service])

    def get_target(self, service: str, program: str) -> ProgramUnit:
        """Return the unit that a fault is to strike. Refuse a program that is no part of the service."""
        if program not in self.programs[service]:
            refuse_on_servers(f"a fault of the whole host of {service}")
        return self.get_unit(service, program)

    def start_program(self, service: str, program: str) -> None:
        self.get_unit(service, program).start()

    def start_stopped_units(self) -> None:
        for service, programs in self.programs.items():
            for program in programs:
                if self.servers[service].read_unit(program).is_down:
                    self.start_program(service, program)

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
        self.get_unit(service, program).crash(limit)

    def reboot(self, service: str) -> None:
        if not self.may_reboot:
            refuse_on_servers("with --no-reboot, a reboot")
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
