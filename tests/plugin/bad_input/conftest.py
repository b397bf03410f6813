"""Provides isolated environments for tests of bad input, and skips cases that this machine cannot set up."""

from __future__ import annotations

import fnmatch
import os
import shutil
import tempfile
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path

import pytest

from tests.plugin.bad_input import machine
from tests.plugin.bad_input.fake_engine import FakeEngine
from tests.plugin.bad_input.machine import Change, ProcessResult

SCENARIO = """
import pytest


@pytest.mark.rmq_scenario("N1")
def test_it(rmq_stage):
    raise SystemExit("a stack was leased")
"""
# For each argument of the ``needs`` marker: a check for the capability, and the reason to print if it is missing.
NEEDS: Mapping[str, tuple[Callable[[], bool], str]] = {
    "nobody": (machine.can_become_nobody, "only root can become another user"),
    "mounts": (machine.mounts_are_allowed, "only root may mount, and not in every container"),
    "no_compose": (lambda: not machine.is_compose_system_wide(), "the compose plug-in is where every client finds it"),
}


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "needs(what): a capability that the test requires of this machine")


def pytest_runtest_setup(item: pytest.Item) -> None:
    """Skip a test that needs a missing capability."""
    for marker in item.iter_markers("needs"):
        for capability in marker.args:
            is_available, reason = NEEDS[capability]
            if not is_available():
                pytest.skip(reason)


@pytest.fixture
def place() -> Iterator[Path]:
    """Provide a temporary folder that, unlike ``tmp_path``, every user can read and write."""
    folder = Path(tempfile.mkdtemp(prefix="rmqha-bad-"))
    folder.chmod(0o777)
    yield folder
    shutil.rmtree(folder)


@pytest.fixture
def engine(place: Path) -> Iterator[FakeEngine]:
    """Provide a fake engine that has every image and is otherwise empty."""
    with FakeEngine(place / "engine.sock") as running:
        yield running


class World:
    """A simulated machine, whose commands run in the folder ``place`` with only ``environment`` and a fake engine."""

    def __init__(self, place: Path, engine: FakeEngine) -> None:
        self.place = place
        self.engine = engine
        plugins = machine.compose_plugin()
        (place / "docker").mkdir()
        if plugins:
            (place / "docker" / "cli-plugins").symlink_to(plugins)
        self.environment = {
            "PATH": os.environ["PATH"],
            "HOME": str(place),
            "LANG": "C.UTF-8",
            "COLUMNS": "200",
            "DOCKER_CONFIG": str(place / "docker"),
            "DOCKER_HOST": engine.host,
        }
        self.write("test_scenario.py", SCENARIO)

    def write(self, name: str, text: str | bytes) -> Path:
        file = self.place / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(text if isinstance(text, bytes) else text.encode())
        return file

    def pytest(self, *arguments: str, changes: tuple[Change, ...] = ()) -> ProcessResult:
        has_seed = any(argument.startswith("--rmq-seed") for argument in arguments)
        seed = [] if has_seed else ["--rmq-seed=1"]
        return machine.run("pytest", [*seed, *arguments], self.place, self.environment, *changes)

    def rmqha(self, *arguments: str, changes: tuple[Change, ...] = ()) -> ProcessResult:
        return machine.run("rmqha", list(arguments), self.place, self.environment, *changes)

    def refuses(self, result: ProcessResult, message: str, code: int = 4) -> None:
        """Assert a clean refusal: one error that matches the glob ``message``, no traceback, and nothing created."""
        errors = [line for line in result.text.splitlines() if "; expected " in line]
        assert len(errors) == 1, result.text
        assert fnmatch.fnmatchcase(errors[0], message.replace("[", "[[]")), f"{errors[0]}\nis not\n{message}"
        assert result.code == code, result.text
        assert "Traceback" not in result.text and "INTERNALERROR" not in result.text, result.text
        assert " passed" not in result.out
        assert self.engine.made == []


@pytest.fixture
def world(place: Path, engine: FakeEngine) -> World:
    return World(place, engine)
