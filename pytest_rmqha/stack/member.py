"""What brokers and balancers have in common: a service on a host, whose commands and log a scenario can use."""

from __future__ import annotations

from dataclasses import dataclass
from typing import NoReturn

from pytest_rmqha.base.clock import RemoteClock
from pytest_rmqha.base.dialling import PortState
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.model.protocols import CommandResult, HostPower, Hosts, ServiceControl, ServiceFiles

CLIENT = "rmqha-client"
"""The service name of the load client."""
MAX_LOG_LINES = 20_000
STAMP = "%Y-%m-%dT%H:%M:%S.%f"


def refuse_on_servers(what: str) -> NoReturn:
    raise ToolFailed(f"{what} is not allowed on servers")


class Member:
    """The base of ``Node``, ``Balancer`` and ``ClientHost``."""

    service: str
    service_control: ServiceControl
    """Controls the service, whether it is a container or a set of systemd units."""

    @property
    def clock(self) -> RemoteClock:
        """Converts the times that the service reports."""
        return self.service_control.clock

    def stop_service(self) -> None:
        """Stop the service and keep it from restarting. Unlike ``Node.stop``, this does not ask it anything first."""
        self.service_control.stop(self.service)

    def state(self) -> str:
        """Return the value of a ``ServiceState``."""
        return self.service_control.state(self.service)

    def write_file(self, path: str, content: bytes | str, mode: int = 0o644) -> None:
        if not isinstance(self.service_control, ServiceFiles):
            refuse_on_servers(f"writing {path} with mode {mode:o}")
        self.service_control.write_file(
            self.service, path, content.encode() if isinstance(content, str) else content, mode
        )

    def try_run(self, *command: str, user: str = "", within: float | None = None) -> CommandResult:
        """Run a command beside the service, and return its result whatever the exit code."""
        if within is None:
            return self.service_control.exec(self.service, *command, user=user)
        return self.service_control.exec(self.service, *command, user=user, within=within)

    def run(self, *command: str, user: str = "", within: float | None = None) -> str:
        """Run a command beside the service, and return its output. Raise ToolFailed if it fails."""
        if within is None:
            return self.service_control.must(self.service, *command, user=user)
        return self.service_control.must(self.service, *command, user=user, within=within)

    def read_log(self, since: float) -> tuple[str, ...]:
        """Return the lines logged since a time of the run's clock, without time stamps, out of the last 20,000."""
        begin = self.clock.to_utc(since).strftime(STAMP)
        messages = []
        for line in self.service_control.logs(self.service, MAX_LOG_LINES).splitlines():
            logged_at = line[: len(begin)]
            if logged_at >= begin:  # these time stamps sort as text
                _stamp, _, message = line.partition(" ")
                messages.append(message)
        return tuple(messages)

    def read_whole_log(self) -> str:
        """Return the log however long it is, with time stamps."""
        return self.service_control.logs(self.service, since=self.clock.to_utc(0))


class HostedMember(Member):
    """A broker or a balancer: a member whose host a fault can strike."""

    address: str
    hosts: Hosts | None

    def kill_host(self) -> None:
        """Send SIGKILL to this service and any other on its host, and leave its address unreachable."""
        if self.hosts is None:
            self.service_control.kill(self.service)
        elif isinstance(self.hosts, HostPower):
            self.hosts.power_off(self.service)
        else:
            refuse_on_servers(f"switching off the host of {self.service}")

    def start(self) -> None:
        if isinstance(self.hosts, HostPower):
            self.hosts.power_on(self.service)
        self.service_control.start(self.service)

    def offline(self, *command: str) -> str:
        """Run a command on the data of the stopped service and return its output."""
        if not isinstance(self.service_control, ServiceFiles):
            refuse_on_servers(f"{command[0]} on the data of {self.service}")
        return self.service_control.on_host_of(self.service, *command)

    def _probe(self, port: int) -> str:
        if self.hosts is None:
            return PortState.UNKNOWN
        return self.hosts.answer(self.address, port)


@dataclass
class ClientHost(Member):
    """The host of the load client, from which a scenario sees the stack as an application does."""

    service: str
    service_control: ServiceControl
