"""In-memory containers. Import them from ``tests.support.doubles.fakes``."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from pytest_rmqha.base.clock import RemoteClock
from pytest_rmqha.errors import ToolFailed


@dataclass(frozen=True)
class Answer:
    """The exit code and output of a command."""

    code: int = 0
    out: str = ""
    err: str = ""


FATAL_SIGNALS = ("SIGKILL", "SIGTERM", "SIGINT", "SIGQUIT", "SIGHUP")
KILLED_EXIT_CODE = 137


class FakeContainers:
    """The containers of a run. Tests control and inspect them through these attributes:

    - ``states``: the Docker state of each service.
    - ``says``: a function that returns the result of a command in a service.
    - ``done``: the operations performed, in order.
    - ``lines``: the log of each service.
    - ``deaf``: the services that ignore a graceful stop, and are killed.

    It rejects the same operations as the real engine, which tests/contract verifies.
    """

    def __init__(self, *services: str) -> None:
        self.states = dict.fromkeys(services, "running")
        self.says: Callable[[str, tuple[str, ...]], Answer] = lambda _service, _command: Answer()
        self.clock = RemoteClock()
        self.done: list[str] = []
        self.lines: dict[str, list[str]] = {}
        self.deaf: set[str] = set()
        self.codes: dict[str, int] = {}
        self.graces: dict[str, float] = {}

    def _change_state(self, verb: str, service: str, state: str) -> None:
        if self.states.get(service) == "paused" and verb == "start":
            raise ToolFailed(f"start {service}: it is paused")
        self.state(service)
        self.done.append(f"{verb} {service}")
        self.states[service] = state

    def _require_running(self, service: str, operation: str) -> None:
        if self.state(service) != "running":
            raise ToolFailed(f"{operation} {service}: it is {self.states[service]}")

    def state(self, service: str) -> str:
        if service not in self.states:
            raise ToolFailed(f"no service {service!r}")
        return self.states[service]

    def kill(self, service: str, signal: str = "SIGKILL") -> None:
        self._change_state("kill", service, "exited" if signal in FATAL_SIGNALS else self.state(service))
        self.codes[service] = KILLED_EXIT_CODE if signal == "SIGKILL" else 0

    def stop(self, service: str, grace: float = 30) -> None:
        self._change_state("stop", service, "exited")
        self.graces[service] = grace
        self.codes[service] = KILLED_EXIT_CODE if service in self.deaf else 0

    def start(self, service: str) -> None:
        self._change_state("start", service, "running")
        self.codes.pop(service, None)

    def exit_code(self, service: str) -> int:
        self.state(service)
        return self.codes.get(service, 0)

    def pause(self, service: str) -> None:
        self._require_running(service, "pause")
        self._change_state("pause", service, "paused")

    def unpause(self, service: str) -> None:
        if self.state(service) == "paused":
            self._change_state("unpause", service, "running")

    def exec(self, service: str, *command: str, user: str = "") -> Answer:
        self._require_running(service, "exec in")
        return self.says(service, command)

    def exec_often(self, service: str, *command: str) -> Answer:
        return self.exec(service, *command)

    def must(self, service: str, *command: str, user: str = "") -> str:
        self._require_running(service, "exec in")
        self.done.append(f"{service}: {' '.join(command)}")
        return self._run_checked(service, command)

    def write_file(self, service: str, path: str, content: bytes, mode: int) -> None:
        self.done.append(f"{service}: write {path}")

    def on_host_of(self, service: str, *command: str) -> str:
        if self.state(service) != "exited":
            raise ToolFailed(f"{service} is {self.states[service]}")
        self.done.append(f"host of {service}: {' '.join(command)}")
        return self._run_checked(service, command)

    def _run_checked(self, service: str, command: tuple[str, ...]) -> str:
        answer = self.says(service, command)
        if answer.code != 0:
            raise ToolFailed(f"{' '.join(command)} ended with {answer.code}: {answer.err or answer.out}")
        return answer.out

    def logs(self, service: str, tail: int = 5000) -> str:
        self.state(service)
        return "".join(f"{line}\n" for line in self.lines.get(service, [])[-tail:])
