"""The ``rmqha`` command refuses bad input with the same messages as the plugin, and exit code 2."""

from __future__ import annotations

import pytest

from tests.plugin.bad_input import machine
from tests.plugin.bad_input.conftest import World

NO_SOCKET = (
    "rmqha: docker engine: got no socket */none.sock; expected Docker Engine 20.10 or later, which has API 1.41. "
    "To do: start it *"
)
CASES = {
    "an unknown line": (
        ("images", "list", "--version=3.7"),
        (
            "rmqha: RabbitMQ release series: got 3.7; "
            "expected 3.8, 3.9, 3.10, 3.11, 3.12, 3.13, 4.0, 4.1, 4.2, 4.3*. To do: *"
        ),
    ),
    "an unknown version": (
        ("images", "list", "--version=3.7"),
        (
            "rmqha: RabbitMQ release series: got 3.7; "
            "expected 3.8, 3.9, 3.10, 3.11, 3.12, 3.13, 4.0, 4.1, 4.2, 4.3*. To do: *"
        ),
    ),
    "a registry with its scheme": (
        ("images", "build", "--registry=https://registry.example.org"),
        (
            "rmqha: --registry: got https://registry.example.org; "
            "expected a registry prefix such as registry.example.org/mirror. To do: remove https:// and spaces."
        ),
    ),
    "an image with a space": (
        ("images", "build", "--broker-image=My Image"),
        (
            "rmqha: --broker-image: got My Image; expected an image reference such as rabbitmq:3.13-management. "
            "To do: remove spaces and capital letters."
        ),
    ),
    "a run that has nothing on the engine": (
        ("clean", "--run=20260101-000000-abcd"),
        (
            "rmqha: --run: got 20260101-000000-abcd; expected a run on this engine, but there is none. "
            "To do: name an existing run, or omit --run *"
        ),
    ),
    "a misspelt option": (
        ("clean", "--runs"),
        "rmqha: option: got --runs; expected an option of rmqha clean. To do: write --run.",
    ),
    "a missing configuration": (
        ("config", "check", "nowhere"),
        "rmqha: DIR: got nowhere; expected a readable folder *does not exist: correct the path.",
    ),
}


@pytest.mark.slow
@pytest.mark.parametrize(("arguments", "message"), CASES.values(), ids=CASES.keys())
def test_invalid_value_is_refused(world: World, arguments: tuple[str, ...], message: str) -> None:
    world.refuses(world.rmqha(*arguments), message, code=2)


@pytest.mark.parametrize("arguments", [("images", "list"), ("images", "build"), ("images", "verify"), ("clean",)])
def test_missing_engine_is_reported(world: World, arguments: tuple[str, ...]) -> None:
    world.environment["DOCKER_HOST"] = f"unix://{world.place}/none.sock"
    world.refuses(world.rmqha(*arguments), NO_SOCKET, code=2)


def test_engine_with_an_old_api_is_refused(world: World) -> None:
    world.engine.api = "1.39"
    world.refuses(
        world.rmqha("clean", "--all"),
        "rmqha: docker engine: got version 20.10.24 with API 1.39 at *; expected Docker Engine 20.10 or later, *",
        code=2,
    )


@pytest.mark.parametrize("arguments", [(), ("images",), ("images", "make")])
def test_invalid_call_prints_the_usage(world: World, arguments: tuple[str, ...]) -> None:
    result = world.rmqha(*arguments)
    assert result.code == 2
    assert result.err.startswith("usage: rmqha ") and "Traceback" not in result.err
    assert world.engine.asked == []


def run_doctor(world: World, *changes: machine.Change) -> dict[str, str]:
    """Return the line that ``rmqha doctor`` prints for each check, by the name of the check."""
    result = world.rmqha("doctor", changes=changes)
    assert result.code == 1 and result.err == "", result.text
    assert world.engine.made == []
    return {line[8:].partition(":")[0]: line for line in result.out.splitlines()}


def test_doctor_reports_what_an_empty_machine_lacks(world: World) -> None:
    world.environment |= {"PATH": "", "DOCKER_HOST": f"unix://{world.place}/none.sock"}

    checks = run_doctor(world)

    assert checks["compose plug-in"].startswith("MISSING compose plug-in: docker client: none on PATH. To do: install")
    assert checks["docker engine"].startswith("MISSING docker engine: docker engine: no socket ")
    assert checks["permission"].startswith(f"MISSING permission: {world.place}/none.sock does not exist")
    assert checks["one engine"].startswith("MISSING one engine: docker client: none on PATH. To do: set DOCKER_HOST")
    for name in ("nftables", "memory", "disk"):
        assert checks[name].startswith(f"unknown {name}: could not be checked (docker engine: no socket "), checks[name]


def test_doctor_reports_an_old_engine(world: World) -> None:
    world.engine.api = "1.40"
    checks = run_doctor(world)
    assert checks["docker engine"].startswith(
        "MISSING docker engine: docker engine: version 20.10.24 with API 1.40 at "
    )


@pytest.mark.needs("nobody")
def test_doctor_reports_a_missing_permission(world: World) -> None:
    world.engine.socket.chmod(0o000)
    checks = run_doctor(world, machine.become_nobody)
    assert checks["permission"].startswith(
        f"MISSING permission: user id {machine.NOBODY}, {world.engine.socket}. To do:"
    )
