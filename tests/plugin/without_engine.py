"""A pytest plugin for the sessions that tests start: real fixtures, evidence and manifest, on a stack without Docker.

Whatever its fake programs are asked, they answer with the file that the variable ``SAYS`` names, so that a test can
check which of that text reaches the reports. The variable ``UP`` makes the bring-up fail: "fails" is a timeout,
"rejects" a rejected import of definitions, and "refused" an error in the preflight.
"""

from __future__ import annotations

import json
import os
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import yaml

from pytest_rmqha.backends.clients import http
from pytest_rmqha.backends.clients.management import Management
from pytest_rmqha.backends.containers import backend, stack
from pytest_rmqha.backends.containers.docker import compose
from pytest_rmqha.backends.containers.images import haproxy_image
from pytest_rmqha.backends.containers.images.next_version import BrokerVersion
from pytest_rmqha.backends.containers.stack import Stack
from pytest_rmqha.backends.containers.startup.definitions import import_file
from pytest_rmqha.deployment.release import Release
from pytest_rmqha.errors import StackNotUp
from pytest_rmqha.formats.compose.env_files import load_variables
from pytest_rmqha.formats.compose.interpolation import interpolate_tree
from pytest_rmqha.model.findings.finding import ERROR, WARNING, Finding
from tests.support.doubles.http_responses import respond

SAYS = "TEST_SAYS"
UP = "TEST_UP"


def read_answer() -> str:
    return Path(os.environ[SAYS]).read_text()


def pytest_addoption(parser: pytest.Parser) -> None:
    take_away_the_engine()
    for option in ("--shop-password", "--shop-url"):
        parser.addoption(option)


class Engine:
    """Fakes two members, which answer every request with the same text."""

    helper_labels: dict[str, str] = {}  # noqa: RUF012

    def services(self) -> tuple[str, ...]:
        return ("rmq1", "lb1")

    def logs(self, _service: str) -> str:
        return read_answer()

    def state(self, _service: str) -> str:
        return "running"

    def exec(self, *_command: str) -> Any:
        return SimpleNamespace(out=read_answer(), err=read_answer())


class Broker:
    without_disk = ""
    service_control = None
    api = SimpleNamespace(get=lambda *_, **__: {})

    def __str__(self) -> str:
        return "rmq1"


class WithoutEngine(Stack):
    def __post_init__(self) -> None:
        self.nodes = ()
        self.vip = None
        self.upkeep = None
        self.tested_version = BrokerVersion(self.images["broker"], self.series, Release(self.configuration, {}))
        self.engine: Any = Engine()
        if file := self.configuration.deployment.compose_file:
            compose.read_config(file, {})
        self.config_files = self.configuration.members
        self.imported = self.configuration.imported
        self.cluster: Any = SimpleNamespace(nodes=(Broker(),))
        self.load_client: Any = SimpleNamespace(on_load=None)
        self.logs: Any = SimpleNamespace(earlier={})
        self.reports.mkdir(parents=True, exist_ok=True)

    def up(self) -> None:
        self.timeline.add("note", "rmq1", read_answer(), lines=read_answer().splitlines())
        if os.environ.get(UP) == "fails":
            raise StackNotUp(f"waited in vain for rmq1: {read_answer()}")
        if os.environ.get(UP) == "rejects":
            assert self.configuration.export is not None
            http.request = reject_request
            import_file(Management("127.0.0.1", "admin", ""), self.configuration.export, self.timeline)

    def describe_stack(self, _app: Path | None = None) -> Any:
        return {"stack": {"rabbitmq": "3.10.8"}}

    def down(self) -> None:
        """Do nothing, because nothing was created."""


def reject_request(*_: Any, **__: Any) -> Any:
    return respond(400, {"error": "bad_request", "reason": read_answer()})


def compose_config(command: list[str], **_: Any) -> Any:
    """Imitate ``docker compose config``, as far as the shipped Compose file needs it."""
    file = Path(command[command.index("-f") + 1])
    variables = load_variables(file, os.environ, Path.cwd())
    project: Any = interpolate_tree(yaml.safe_load(file.read_text()), variables, file, "")
    for service in project["services"].values():
        for name in service.pop("env_file", []):
            lines = (file.parent / name).read_text().splitlines()
            service["environment"] |= dict(line.split("=", 1) for line in lines)
    return SimpleNamespace(returncode=0, stdout=json.dumps(project), stderr="")


def fake_preflight(*_: Any, **__: Any) -> list[Finding]:
    if os.environ.get(UP) == "rejects":
        return []
    severity = ERROR if os.environ.get(UP) == "refused" else WARNING
    return [
        Finding("theirs/haproxy.cfg", 7, severity, f"unknown keyword '{line}'", "haproxy -c")
        for line in read_answer().split("\n")
    ]


def nothing(*_: Any) -> Any:
    return {}


def take_away_the_engine() -> None:
    """Replace all that needs Docker. This is never undone, so call it only in a child process."""
    compose.require_client = nothing  # type: ignore[assignment]
    compose.subprocess = SimpleNamespace(run=compose_config)  # type: ignore[assignment]
    stack.Stack = WithoutEngine  # type: ignore[misc]
    backend.validate_machine = nothing
    stack.check_running_version = nothing
    stack.preflight = fake_preflight
    haproxy_image.check_in_images = fake_preflight
    backend.leftovers = SimpleNamespace(sweep=nothing)  # type: ignore[assignment]
    backend.image_store = SimpleNamespace(
        is_present=lambda _: False,
        require_present=lambda _: {"broker": "b", "balancer": "l"},
        check_series=lambda *_: None,
        detect_version=lambda _: "",
        require_series=nothing,
    )


def for_commands() -> None:
    """Replace all that needs Docker in a process that has imported the commands already."""
    from pytest_rmqha.cli.commands import config

    take_away_the_engine()
    config.preflight = fake_preflight
    config.image_store = backend.image_store  # type: ignore[assignment]
