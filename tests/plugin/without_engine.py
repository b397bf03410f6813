"""A pytest plugin for sessions of our tests: the real fixtures, evidence and manifest on a stack whose containers are made up.

The programs in it are as talkative as can be: whatever they are asked, they repeat the file that ``SAYS`` names. ``UP``: what
the stack does when it is brought up.
"""

from __future__ import annotations

import json
import os
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import yaml

from pytest_rmqha.adapters import http
from pytest_rmqha.adapters.management import Management
from pytest_rmqha.backends.containers import backend as from_settings
from pytest_rmqha.backends.containers.adapters import compose
from pytest_rmqha.backends.containers.definitions import import_file
from pytest_rmqha.backends.containers.stack import Stack
from pytest_rmqha.config.compose.env_files import load_variables
from pytest_rmqha.config.compose.interpolation import interpolate_tree
from pytest_rmqha.config.source.findings import ERROR, WARNING, Finding
from pytest_rmqha.errors import StackNotUp

SAYS, UP = "TEST_SAYS", "TEST_UP"


def said() -> str:
    return Path(os.environ[SAYS]).read_text()


def pytest_addoption(parser: pytest.Parser) -> None:
    take_away_the_engine()
    for option in ("--shop-password", "--shop-url"):
        parser.addoption(option)


class Engine:
    """Two members, each of which repeats everything."""

    helper_labels: dict[str, str] = {}  # noqa: RUF012

    def services(self) -> tuple[str, ...]:
        return ("rmq1", "lb1")

    def logs(self, _service: str) -> str:
        return said()

    def state(self, _service: str) -> str:
        return "running"

    def exec(self, *_command: str) -> Any:
        return SimpleNamespace(out=said(), err=said())


class Broker:
    without_disk, api = "", SimpleNamespace(get=lambda *_, **__: {})

    def __str__(self) -> str:
        return "rmq1"


class WithoutEngine(Stack):
    def __post_init__(self) -> None:
        self.engine: Any = Engine()
        compose.read_config(self.compose_file, {})
        self.config_files, self.imported = self.configuration.members, self.configuration.imported
        self.cluster: Any = SimpleNamespace(nodes=(Broker(),))
        self.load_client: Any = SimpleNamespace(on_load=None)
        self.logs: Any = SimpleNamespace(earlier={})
        self.reports.mkdir(parents=True, exist_ok=True)

    def up(self) -> None:
        self.timeline.add("note", "rmq1", said(), lines=said().splitlines())
        if os.environ.get(UP) == "fails":
            raise StackNotUp(f"waited in vain for rmq1: {said()}")
        if os.environ.get(UP) == "rejects":
            assert self.configuration.export is not None
            http.request = reject_request
            import_file(Management("127.0.0.1", "admin", ""), self.configuration.export, self.timeline)

    def down(self) -> None:
        """There is nothing."""


def reject_request(*_: Any, **__: Any) -> Any:
    body = {"error": "bad_request", "reason": said()}
    return SimpleNamespace(status_code=400, text=json.dumps(body), json=lambda: body)


def compose_config(command: list[str], **_: Any) -> Any:
    """``docker compose config``, as far as our file needs it."""
    file = Path(command[command.index("-f") + 1])
    known = load_variables(file, os.environ, Path.cwd())
    found: Any = interpolate_tree(yaml.safe_load(file.read_text()), known, file, "")
    for service in found["services"].values():
        for name in service.pop("env_file", []):
            lines = (file.parent / name).read_text().splitlines()
            service["environment"] |= dict(line.split("=", 1) for line in lines)
    return SimpleNamespace(returncode=0, stdout=json.dumps(found), stderr="")


def findings(*_: Any, **__: Any) -> list[Finding]:
    if os.environ.get(UP) == "rejects":
        return []
    severity = ERROR if os.environ.get(UP) == "refused" else WARNING
    return [
        Finding("theirs/haproxy.cfg", 7, severity, f"unknown keyword '{line}'", "haproxy -c")
        for line in said().split("\n")
    ]


def nothing(*_: Any) -> Any:
    return {}


def take_away_the_engine() -> None:
    """From this process; never from that of our tests."""
    compose.require_client = nothing  # type: ignore[assignment]
    compose.subprocess = SimpleNamespace(run=compose_config)  # type: ignore[assignment]
    from_settings.Stack = WithoutEngine  # type: ignore[misc]
    from_settings.validate_machine = nothing
    from_settings.check_running_version = nothing
    from_settings.preflight = findings
    from_settings.bring_up = SimpleNamespace(refuse_ram_nodes=nothing)  # type: ignore[assignment]
    from_settings.leftovers = SimpleNamespace(sweep=nothing)  # type: ignore[assignment]
    from_settings.image_store = SimpleNamespace(
        is_present=lambda _: False,
        require_present=lambda _: {"broker": "b"},
        check_series=lambda *_: None,
        detect_version=lambda _: "",
        require_series=nothing,
    )
    from_settings.describe_stack = lambda *_: {"stack": {"rabbitmq": "3.10.8"}}


def for_commands() -> None:
    """In a process that has imported the commands already."""
    from pytest_rmqha.commands import config

    take_away_the_engine()
    config.preflight, config.image_store = findings, from_settings.image_store  # type: ignore[assignment]
