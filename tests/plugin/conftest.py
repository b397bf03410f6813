"""Runs pytest sessions in subprocesses, with the real plugin and a declared topology instead of Docker."""

from __future__ import annotations

import os
import sys
import textwrap
import time
from collections.abc import Callable
from functools import cache
from importlib.metadata import entry_points
from pathlib import Path

import pytest

from tests.plugin.bad_input import machine

CONFTEST = """
from pytest_rmqha.model.topology import BalancerSpec, BrokerSpec, Topology


def pytest_rmqha_topology(config):
    brokers = tuple(BrokerSpec(f"rmq{n}", f"rmq{n}", f"198.18.40.{n}") for n in (1, 2, 3))
    balancers = tuple(BalancerSpec(f"lb{n}", f"lb{n}", f"198.18.40.{n + 10}") for n in (1, 2))
    return Topology("three", brokers, balancers, "198.18.40.46", "198.18.40.0/24", "198.18.40.1", "stack")
"""

HEAD = """
import pytest
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.checkers.verdict import judge
from pytest_rmqha.errors import NotHealed
from pytest_rmqha.plugin.stash import MEASURED
from pytest_rmqha.results.model import Measured


def holds(reason="all 10 confirmed messages were delivered"):
    judge(Verdict(Outcome.HELD, "nothing_confirmed_is_lost", reason, ()))


def broken():
    judge(Verdict(Outcome.BROKEN, "nothing_confirmed_is_lost", "3 confirmed messages were never delivered", ()))
"""

LATE_CONTROLLER = """
import time


def pytest_sessionfinish():  # lets the other worker finish its collection too
    time.sleep(1)


def pytest_xdist_node_collection_finished():  # lets both end before the controller schedules
    time.sleep(1.5)
"""
"""A conftest.py with which workers that refuse a parallel session have ended before they are sent a test."""

REQUIRE_NO_PROMISES = "from pytest_rmqha.results.runs import manifest; manifest.list_promises = lambda profile: ()"
"""Code that empties the profile's list of required promises, so that a session with a few tests counts as complete."""

Session = Callable[..., pytest.RunResult]


@pytest.fixture(autouse=True)
def no_settings_from_outside(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in list(os.environ):
        if name.startswith(("RMQ_", "PYTEST_")) and name != "PYTEST_CURRENT_TEST":
            monkeypatch.delenv(name)


@pytest.fixture(autouse=True)
def nothing_real_is_reached(monkeypatch: pytest.MonkeyPatch) -> None:
    """Hide this machine's engine, and the servers that ``rmqha clean`` would find."""
    monkeypatch.setenv("DOCKER_HOST", "unix:///nonexistent/docker.sock")
    monkeypatch.setenv("XDG_STATE_HOME", "/dev/null/state")  # not even root can create it


@pytest.fixture
def session(pytester: pytest.Pytester, request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Session:
    """Provide ``session(body, *arguments)``, which runs pytest on a test file with that body."""
    monkeypatch.setenv("PYTHONPATH", str(request.config.rootpath), prepend=os.pathsep)
    monkeypatch.setenv("COLUMNS", "300")  # so that the summary wraps no expected line
    pytester.makeconftest(CONFTEST)

    def run(body: str = "", *arguments: str) -> pytest.RunResult:
        pytester.makepyfile(test_scenarios=HEAD + "\n\n" + textwrap.dedent(body))
        return in_session(*arguments)

    return run


def in_session(*arguments: str) -> pytest.RunResult:
    """Run pytest with the plugin in the current folder."""
    plugin = [] if installed() else ["-p", "pytest_rmqha.plugin"]
    began = time.monotonic()
    result = machine.run("session", ["-p", "no:cacheprovider", *plugin, *arguments], Path.cwd(), os.environ)
    sys.stdout.write(result.text)  # pytest shows it if the test fails
    assert result.code is not None, "the session did not end within a minute"
    return pytest.RunResult(result.code, result.out.splitlines(), result.err.splitlines(), time.monotonic() - began)


@cache
def installed() -> bool:
    """Return whether pytest finds the plugin through its entry point."""
    return bool(entry_points(group="pytest11", name="rmqha"))
