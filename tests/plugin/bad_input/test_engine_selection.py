"""The SDK and the docker CLI use the same engine. Contexts are written by the real CLI and point to fake engines."""

from __future__ import annotations

import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

import pytest_rmqha
from pytest_rmqha.backends.containers.docker import endpoint, engine_check, leftovers
from pytest_rmqha.backends.containers.docker.compose import ComposeProject
from pytest_rmqha.backends.containers.docker.engine import Engine
from pytest_rmqha.backends.containers.images.pulling import Puller
from pytest_rmqha.errors import StackNotUp, UserInputError
from tests.plugin.bad_input.conftest import World
from tests.plugin.bad_input.fake_engine import FakeEngine


def docker_context(world: World, *arguments: str) -> None:
    subprocess.run(["docker", "context", *arguments], env=world.environment, check=True, capture_output=True)


def hide_paramiko() -> None:
    sys.modules["paramiko"] = None


@pytest.fixture
def other(world: World, monkeypatch: pytest.MonkeyPatch) -> Iterator[FakeEngine]:
    """Provide the engine of the context ``other``. The current context, ``staging``, has ``world.engine``."""
    del world.environment["DOCKER_HOST"]
    for name in ("DOCKER_HOST", "DOCKER_CONTEXT"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("DOCKER_CONFIG", world.environment["DOCKER_CONFIG"])
    with FakeEngine(world.place / "other.sock") as engine:
        docker_context(world, "create", "staging", "--docker", f"host={world.engine.host}")
        docker_context(world, "create", "other", "--docker", f"host={engine.host}")
        docker_context(world, "use", "staging")
        yield engine


def test_a_process_keeps_its_engine_when_the_context_changes(world: World, other: FakeEngine) -> None:
    endpoint.resolve()
    docker_context(world, "use", "other")

    engine_check.require_engine()
    Engine("run").members()
    leftovers.find_runs()
    Puller(None, print, failed_registries={}).pull("image:1")
    with pytest.raises(StackNotUp):
        ComposeProject("run", world.place, lambda: {"services": {"a": {"image": "image"}}}).start()

    assert other.asked == []
    assert all(path in " ".join(world.engine.made) for path in ("/images/create", "/networks/create"))


def test_variables_take_precedence_as_in_the_cli(
    world: World, other: FakeEngine, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("DOCKER_CONTEXT", "other")
    assert engine_check.engine_address() == other.host
    monkeypatch.setenv("DOCKER_HOST", world.engine.host)
    engine_check.require_engine()
    assert other.asked == []


@pytest.mark.slow
@pytest.mark.parametrize("command", ["pytest", "images list", "clean", "down x", "doctor"])
def test_the_engine_is_printed(world: World, other: FakeEngine, command: str) -> None:
    result = world.pytest() if command == "pytest" else world.rmqha(*command.split())
    assert f"{world.engine.host} (docker context staging)" in result.text


def test_a_context_supplies_its_certificates(world: World, other: FakeEngine) -> None:
    openssl = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=a -keyout key -out cert"
    subprocess.run(openssl.split(), cwd=world.place, check=True, capture_output=True)
    files = f"ca={world.place}/cert,cert={world.place}/cert,key={world.place}/key"
    docker_context(world, "update", "staging", "--docker", f"host=tcp://127.0.0.1:1,{files}")

    tls = endpoint.resolve().sdk_arguments()["tls"]

    assert tls.verify
    assert [Path(file).name for file in (tls.ca_cert, *tls.cert)] == ["ca.pem", "cert.pem", "key.pem"]


def test_an_unknown_context_is_refused(other: FakeEngine, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("DOCKER_CONTEXT", "removed")
    with pytest.raises(UserInputError, match="docker context: got removed, which is missing"):
        endpoint.resolve()


def test_a_context_without_a_running_engine_is_named(world: World, other: FakeEngine) -> None:
    world.engine.socket.unlink()
    with pytest.raises(UserInputError, match="start the engine of the docker context staging"):
        engine_check.client(1)


@pytest.mark.parametrize("command", ["verify", "images list", "down x"])
def test_ssh_without_paramiko_names_the_package(world: World, command: str) -> None:
    world.environment["DOCKER_HOST"] = "ssh://me@127.0.0.1:1"
    assert "To do: run pip install 'docker[ssh]'" in world.rmqha(*command.split(), changes=(hide_paramiko,)).err


@pytest.mark.slow
@pytest.mark.parametrize(
    "host",
    [
        "ssh://me:hunter2@127.0.0.1:1",
        "tcp://hunter2@127.0.0.1:1",
        "me:p@/hunter2@127.0.0.1",
        "tcp://127.0.0.1:1?t=hunter2",
    ],
)
def test_credentials_in_the_address_are_not_printed(world: World, host: str) -> None:
    world.environment["DOCKER_HOST"] = host
    for result in (world.rmqha("doctor"), world.rmqha("images", "list"), world.pytest()):
        assert result.code != 0 and "***" in result.text and "hunter2" not in result.text, result.text


def test_no_module_lets_the_sdk_select_an_engine() -> None:
    modules = Path(pytest_rmqha.__file__).parent.rglob("*.py")
    assert [file.name for file in modules if re.search(r"from_env\(", file.read_text())] == ["endpoint.py"]
