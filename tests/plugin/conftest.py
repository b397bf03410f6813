"""A session of its own for each test, with the real plugin and a declared topology instead of docker."""

from __future__ import annotations

import os
import sys
import textwrap
import time
from collections.abc import Callable
from importlib.metadata import entry_points
from pathlib import Path

import pytest

from tests.plugin.bad_input import machine

CONFTEST = """
from pytest_rmqha.topology import BalancerSpec, BrokerSpec, Topology


def pytest_rmqha_topology(config):
    brokers = tuple(BrokerSpec(f"rmq{n}", f"rmq{n}", f"198.18.40.{n}") for n in (1, 2, 3))
    balancers = tuple(BalancerSpec(f"lb{n}", f"lb{n}", f"198.18.40.{n + 10}") for n in (1, 2))
    return Topology("three", brokers, balancers, "198.18.40.46", "198.18.40.0/24", "198.18.40.1", "stack")
"""

HEAD = """
import pytest
from pytest_rmqha.checkers.verdict import Outcome, Verdict, judge
from pytest_rmqha.errors import NotHealed
from pytest_rmqha.session.stash import MEASURED
from pytest_rmqha.session_report import Measured


def holds(reason="all 10 confirmed messages were delivered"):
    judge(Verdict(Outcome.HELD, "nothing_confirmed_is_lost", reason, ()))


def broken():
    judge(Verdict(Outcome.BROKEN, "nothing_confirmed_is_lost", "3 confirmed messages were never delivered", ()))
"""

REQUIRE_NO_PROMISES = "from pytest_rmqha.runs import manifest; manifest.list_promises = lambda profile: ()"
"""Makes the scenarios of a session all that its profile asks: few tests can't be the whole gate."""

Session = Callable[..., pytest.RunResult]


@pytest.fixture(autouse=True)
def no_settings_from_outside(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in [name for name in os.environ if name.startswith(("RMQ_", "PYTEST_"))]:
        if name != "PYTEST_CURRENT_TEST":
            monkeypatch.delenv(name)


@pytest.fixture(autouse=True)
def nothing_real_is_reached(monkeypatch: pytest.MonkeyPatch) -> None:
    """Hide this machine's engine, and the servers that ``rmqha clean`` would find."""
    monkeypatch.setenv("DOCKER_HOST", "unix:///nonexistent/docker.sock")
    monkeypatch.setenv("XDG_STATE_HOME", "/nonexistent/state")


@pytest.fixture
def session(pytester: pytest.Pytester, request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Session:
    """``session(body, *arguments)``: runs pytest on a file with that body."""
    monkeypatch.setenv("PYTHONPATH", str(request.config.rootpath), prepend=os.pathsep)
    monkeypatch.setenv("COLUMNS", "300")  # so that the summary wraps no expected line
    pytester.makeconftest(CONFTEST)

    def run(body: str = "", *arguments: str) -> pytest.RunResult:
        pytester.makepyfile(test_scenarios=HEAD + "\n\n" + textwrap.dedent(body))
        return in_session(*arguments)

    return run


def in_session(*arguments: str) -> pytest.RunResult:
    """pytest in the current folder, with the plugin."""
    plugin = [] if installed() else ["-p", "pytest_rmqha.plugin"]
    began = time.monotonic()
    said = machine.run("session", ["-p", "no:cacheprovider", *plugin, *arguments], Path.cwd(), os.environ)
    sys.stdout.write(said.text)  # pytest shows it where the test fails
    assert said.code is not None, "the session did not end within a minute"
    return pytest.RunResult(said.code, said.out.splitlines(), said.err.splitlines(), time.monotonic() - began)


def installed() -> bool:
    """Whether pytest finds the plugin by its entry point."""
    return bool(entry_points(group="pytest11", name="rmqha"))
