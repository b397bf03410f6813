"""A missing or unusable Docker client, Compose plugin, engine or image gives one clear message."""

from __future__ import annotations

import errno
import os
import shutil
import socket
from pathlib import Path

import pytest

from pytest_rmqha.backends.containers.docker import engine_check
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.settings.image_spec import image_specs
from tests.plugin.bad_input import machine
from tests.plugin.bad_input.conftest import World

CONNECTION_REFUSED = os.strerror(errno.ECONNREFUSED)
NEW_ENOUGH = "expected Docker Engine 20.10 or later, which has API 1.41. To do: "
START_IT = NEW_ENOUGH + "start it (as root on Debian: make engine), or set DOCKER_HOST to its address."
NO_CLIENT = (
    "docker client: got none on PATH; expected the program 'docker' with the compose v2 plug-in. "
    "To do: install it (as root on Debian: make engine), or add its folder to PATH."
)
NO_COMPOSE = (
    "compose plug-in: got a docker client without the 'compose' command; expected compose v2 or later as a plug-in "
    "of the docker client. To do: install it (as root on Debian: make engine; "
    "elsewhere the package docker-compose-plugin)."
)
ERROR_OF_DOCKER_20_10 = "unknown shorthand flag: 'f' in -f\\nSee 'docker --help'."
ERROR_OF_DOCKER_28 = "docker: unknown command: docker compose\\n\\nRun 'docker --help' for more information"


def install_fake_client(world: World, script: str) -> None:
    """Put a fake docker client first on PATH."""
    world.write("bin/docker", f"#!/bin/sh\n{script}\n").chmod(0o755)
    world.environment["PATH"] = f"{world.place / 'bin'}:{world.environment['PATH']}"


def test_missing_docker_client_is_reported(world: World) -> None:
    world.environment["PATH"] = ""
    world.refuses(world.pytest(), f"ERROR: {NO_CLIENT}")
    assert world.engine.asked == []


@pytest.mark.parametrize(
    "client_error", [ERROR_OF_DOCKER_20_10, ERROR_OF_DOCKER_28], ids=["a client of 20.10", "a client of 28"]
)
def test_missing_compose_plugin_is_reported(world: World, client_error: str) -> None:
    install_fake_client(world, f'printf "{client_error}" >&2; exit 125')
    world.refuses(world.pytest(), f"ERROR: {NO_COMPOSE}")


@pytest.mark.needs("no_compose")
def test_missing_compose_plugin_is_reported_with_the_real_client(world: World) -> None:
    (world.place / "docker" / "cli-plugins").unlink()
    world.refuses(world.pytest(), f"ERROR: {NO_COMPOSE}")


def test_old_compose_is_refused(world: World) -> None:
    install_fake_client(
        world, 'case "$*" in *version*) echo v1.29.2;; *) echo "unknown flag: --format" >&2; exit 16;; esac'
    )
    world.refuses(world.pytest(), "ERROR: compose plug-in: got v1.29.2; expected version 2 or later. To do: update it.")


def test_missing_engine_is_reported(world: World) -> None:
    world.environment["DOCKER_HOST"] = f"unix://{world.place}/none.sock"
    world.refuses(world.pytest(), f"ERROR: docker engine: got no socket {world.place}/none.sock; {START_IT}")


def test_socket_of_a_stopped_engine_is_reported(world: World) -> None:
    stale_socket = world.place / "left.sock"
    with socket.socket(socket.AF_UNIX) as ended:
        ended.bind(str(stale_socket))
    world.environment["DOCKER_HOST"] = f"unix://{stale_socket}"

    world.refuses(
        world.pytest(),
        f"ERROR: docker engine: got no listener at {stale_socket} ({CONNECTION_REFUSED}); {START_IT}",
    )


def test_address_without_a_listener_is_reported(world: World) -> None:
    world.environment["DOCKER_HOST"] = "tcp://127.0.0.1:1"
    world.refuses(
        world.pytest(),
        f"ERROR: docker engine: got no response from tcp://127.0.0.1:1 ({CONNECTION_REFUSED}); {START_IT}",
    )


@pytest.mark.needs("nobody")
def test_socket_without_permission_is_reported(world: World) -> None:
    world.engine.socket.chmod(0o000)

    result = world.pytest(changes=(machine.become_nobody,))

    world.refuses(
        result,
        f"ERROR: permission: got user id {machine.NOBODY}, which may not open {world.engine.socket}; "
        "expected a user with "
        "access to the engine. To do: run as root, or join the group that owns the socket (group id 0, "
        "mode 000) and log "
        "in again.",
    )


@pytest.mark.slow
@pytest.mark.parametrize("api", ["1.40", "1.24", "1.12"], ids=["just too old", "from 2016", "too old for the SDK"])
def test_engine_with_an_old_api_is_refused(world: World, api: str) -> None:
    world.engine.api = api
    world.refuses(
        world.pytest(),
        f"ERROR: docker engine: got version 20.10.24 with API {api} at {world.engine.host}; {NEW_ENOUGH}"
        "update the engine, or set DOCKER_HOST to a newer one.",
    )
    assert not [request for request in world.engine.asked if "/images/" in request]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("answer", "description"),
    [
        ({"Version": "5"}, "a response without an API version from {host}"),
        (b"<html>It works!</html>", "no response from {host} (*)"),
        ({"Version": "28", "ApiVersion": "1.48", "Os": "windows"}, "windows containers"),
    ],
    ids=["another program with JSON", "a web server", "a Windows engine"],
)
def test_server_that_is_not_a_supported_engine_is_refused(world: World, answer: object, description: str) -> None:
    world.engine.answers["/version"] = answer
    world.refuses(
        world.pytest(), f"ERROR: docker engine: got {description.format(host=world.engine.host)}; expected *. To do: *"
    )


@pytest.mark.parametrize("host", ["localhost:2375", "/var/run/docker.sock", "unix:/x", "ftp://x"])
def test_malformed_docker_host_is_refused(world: World, host: str) -> None:
    world.environment["DOCKER_HOST"] = host
    world.refuses(
        world.rmqha("images", "list"),
        f"rmqha: environment DOCKER_HOST: got {host}; expected unix:///PATH, tcp://HOST:PORT or ssh://USER@HOST. "
        "To do: correct it, or unset it for the local engine.",
        code=2,
    )


def test_client_and_sdk_on_different_engines_are_refused(world: World) -> None:
    real = shutil.which("docker")
    install_fake_client(world, f'test "$1" = info && exec echo another-engine; exec {real} "$@"')
    world.refuses(
        world.pytest(),
        "ERROR: docker client: got another engine (*); expected the engine that the Docker SDK uses, "
        f"{world.engine.host}. To do: set DOCKER_HOST to the intended engine.",
    )


def test_client_that_the_engine_rejects_is_reported(world: World) -> None:
    client_error = "Error response from daemon: client version 1.52 is too new. Maximum supported API version is 1.41"
    install_fake_client(
        world, f'test "$1" = info && {{ echo "{client_error}" >&2; exit 1; }}; exec {shutil.which("docker")} "$@"'
    )
    world.refuses(
        world.pytest(),
        f"ERROR: docker client: got an error from 'docker info' ({client_error}); "
        "expected a client that reaches the engine at "
        f"{world.engine.host}. To do: run 'docker info', then *",
    )


@pytest.mark.slow
def test_silent_engine_is_reported(monkeypatch: pytest.MonkeyPatch, place: Path) -> None:
    with socket.socket(socket.AF_UNIX) as silent:
        silent.bind(str(place / "silent.sock"))
        silent.listen()
        monkeypatch.setenv("DOCKER_HOST", f"unix://{place}/silent.sock")
        with pytest.raises(UserInputError, match=r"no response from unix://.*/silent\.sock \(timed out\)"):
            engine_check.client(1)


@pytest.mark.slow
def test_missing_images_are_named(world: World) -> None:
    specs = image_specs("4.0", {})
    world.engine.images = {spec.tag: [] for spec in specs[2:]}
    world.refuses(
        world.pytest("--rmq-version=4.0", "--rmq-no-fetch"),
        f"ERROR: images: got no {specs[0].tag}, {specs[1].tag} on the engine; "
        "expected images that were pulled or built before "
        "the run. To do: run 'rmqha images build --version 4.0' first.",
    )


@pytest.mark.slow
def test_missing_user_image_is_named(world: World) -> None:
    world.engine.images = {spec.tag: [] for spec in image_specs("3.10", {})}
    world.refuses(
        world.pytest("--rmq-image=team/rabbit:1", "--rmq-no-fetch"),
        "ERROR: images: got no team/rabbit:1 on the engine; expected images that were pulled or built before the run. "
        "To do: run 'rmqha images build --broker-image team/rabbit:1' first.",
    )


def test_image_of_another_series_is_refused(world: World) -> None:
    specs = image_specs("3.10", {"broker": "team/rabbit:1"})
    world.engine.images = {spec.tag: [] for spec in specs} | {"team/rabbit:1": ["RABBITMQ_VERSION=4.2.1"]}
    world.refuses(
        world.pytest("--rmq-image=team/rabbit:1", "--rmq-version=3.10"),
        "ERROR: RabbitMQ release series: got 3.10, but team/rabbit:1 contains 4.2.1; "
        "expected the series of the image (4.2). "
        "To do: use --rmq-version=4.2, or omit the option to detect the series from the image.",
    )


@pytest.mark.slow
def test_missing_balancer_image_of_the_detected_series_is_named(world: World) -> None:
    specs = image_specs("3.10", {"broker": "team/rabbit:1"})
    world.engine.images = {spec.tag: [] for spec in specs} | {"team/rabbit:1": ["RABBITMQ_VERSION=4.2.1"]}
    balancer = image_specs("4.2", {})[1].tag
    world.refuses(
        world.pytest("--rmq-image=team/rabbit:1", "--rmq-no-fetch"),
        f"ERROR: images: got no {balancer} on the engine; expected images that were pulled or built before the run. "
        "To do: run 'rmqha images build --version 4.2' first.",
    )


def test_store_that_the_series_lacks_is_refused(world: World) -> None:
    world.refuses(
        world.pytest("--rmq-store=khepri"),
        "ERROR: --rmq-store: got khepri with RabbitMQ 3.10; expected mnesia, the only metadata store of that series. "
        "To do: omit the option, or use a series that supports both stores (4.0 to 4.2).",
    )


@pytest.mark.slow
def test_reusing_an_unknown_run_is_refused(world: World) -> None:
    world.refuses(
        world.pytest("--rmq-reuse=20260101-120000-abcd"),
        "*--rmq-reuse: got 20260101-120000-abcd; expected a kept stack, but this engine has none. "
        "To do: keep one with --rmq-keep=always or rmqha up.*",
    )


@pytest.mark.slow
def test_reusing_an_active_run_is_refused_and_leaves_it_running(world: World) -> None:
    """The run is alive and was not kept, so the refusal must not remove its stack."""
    labels = {"rmqha.run": "theirs", "com.docker.compose.project": "rmqha-theirs", "com.docker.compose.service": "rmq1"}
    container = {
        "Id": "c1",
        "Names": ["/rmqha-theirs-rmq1-1"],
        "Image": "x",
        "State": "running",
        "Labels": labels | {"rmqha.host": "elsewhere", "com.docker.compose.oneoff": "False"},
    }
    world.engine.answers["/containers/json"] = [container]
    world.engine.answers["/containers/c1/json"] = {
        "Id": "c1",
        "Name": "/rmqha-theirs-rmq1-1",
        "Config": {"Labels": container["Labels"]},
        "State": {"Status": "running"},
    }
    world.refuses(
        world.pytest("--rmq-reuse=theirs"),
        "*--rmq-reuse: got theirs; expected a kept stack, but this engine has none.*",
    )
