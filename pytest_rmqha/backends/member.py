"""What brokers and balancers have in common: a service on a host, whose commands and log a scenario can use."""

from __future__ import annotations

from pytest_rmqha.outside import CommandResult, Containers

MAX_LOG_LINES = 20_000
STAMP = "%Y-%m-%dT%H:%M:%S.%f"


class Member:
    """The base of ``Node`` and ``Balancer``."""

    service: str
    containers: Containers

    def try_run(self, *command: str, user: str = "") -> CommandResult:
        """Run a command beside the service, and return its result whatever the exit code."""
        return self.containers.exec(self.service, *command, user=user)

    def run(self, *command: str, user: str = "") -> str:
        """Run a command beside the service, and return its output. Raise ToolFailed if it fails."""
        return self.containers.must(self.service, *command, user=user)

    def read_log(self, since: float) -> tuple[str, ...]:
        """Return the lines logged since a time of the run's clock, without time stamps, out of the last 20,000."""
        begin = self.containers.clock.to_utc(since).strftime(STAMP)
        lines = self.containers.logs(self.service, MAX_LOG_LINES).splitlines()
        return tuple(line.partition(" ")[2] for line in lines if line[: len(begin)] >= begin)
