"""Defines the result and the default time limit of a command, in a container or on a server."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from pytest_rmqha.errors import ToolFailed

TOOLS = ("rabbitmqctl", "rabbitmq-queues", "rabbitmq-diagnostics", "rabbitmq-upgrade")
TOOLS_LIMIT = 180.0  # seconds; start_app waits 30 s per attempt for the tables of its peers
LIMIT = 60.0  # seconds, for any other command
QUOTED_CHARACTERS = 500  # of a failed command's output


@dataclass(frozen=True)
class ExecResult:
    """The exit code, standard output and standard error of a command."""

    code: int
    out: str
    err: str

    def require(self, what: str) -> str:
        """Return the output, or raise ToolFailed if the command failed."""
        if self.code != 0:
            output = (self.err or self.out).strip()
            if len(output) > QUOTED_CHARACTERS:
                output = f"[...]{output[-QUOTED_CHARACTERS:]}"
            raise ToolFailed(f"{what} exited with code {self.code}: {output}")
        return self.out


def default_timeout(command: Sequence[str]) -> float:
    """Return the seconds that a command may take if its caller sets no limit."""
    if command and command[0] in TOOLS:
        return TOOLS_LIMIT
    return LIMIT
