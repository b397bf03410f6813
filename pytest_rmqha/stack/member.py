"""What brokers and balancers have in common: a service on a host, whose commands and log a scenario can use."""

from __future__ import annotations

from dataclasses import dataclass

from pytest_rmqha.base.clock import RemoteClock
from pytest_rmqha.model.protocols import CommandResult, ServiceControl

CLIENT = "rmqha-client"
"""The service name of the load client."""
MAX_LOG_LINES = 20_000
STAMP = "%Y-%m-%dT%H:%M:%S.%f"


class Member:
    """The base of ``Node``, ``Balancer`` and ``ClientHost``."""

    service: str
    containers: ServiceControl

    @property
    def clock(self) -> RemoteClock:
        """Converts the times that the service reports."""
        return self.containers.clock

    def stop_service(self) -> None:
        """Stop the service and keep it from restarting. Unlike ``Node.stop``, this does not ask it anything first."""
        self.containers.stop(self.service)

    def state(self) -> str:
        """Return the value of a ``ServiceState``."""
        return self.containers.state(self.service)

    def write_file(self, path: str, content: bytes | str, mode: int = 0o644) -> None:
        self.containers.write_file(self.service, path, content.encode() if isinstance(content, str) else content, mode)

    def try_run(self, *command: str, user: str = "") -> CommandResult:
        """Run a command beside the service, and return its result whatever the exit code."""
        return self.containers.exec(self.service, *command, user=user)

    def run(self, *command: str, user: str = "", within: float | None = None) -> str:
        """Run a command beside the service, and return its output. Raise ToolFailed if it fails."""
        if within is None:
            return self.containers.must(self.service, *command, user=user)
        return self.containers.must(self.service, *command, user=user, within=within)

    def read_log(self, since: float) -> tuple[str, ...]:
        """Return the lines logged since a time of the run's clock, without time stamps, out of the last 20,000."""
        begin = self.clock.to_utc(since).strftime(STAMP)
        messages = []
        for line in self.containers.logs(self.service, MAX_LOG_LINES).splitlines():
            logged_at = line[: len(begin)]
            if logged_at >= begin:  # these time stamps sort as text
                _stamp, _, message = line.partition(" ")
                messages.append(message)
        return tuple(messages)

    def read_whole_log(self) -> str:
        """Return the log however long it is, with time stamps."""
        return self.containers.logs(self.service, since=self.clock.to_utc(0))


@dataclass
class ClientHost(Member):
    """The host of the load client, from which a scenario sees the stack as an application does."""

    service: str
    containers: ServiceControl
