"""Whether the engine of this machine can be worked with, asked before anything is looked for or made on it.

Two programs talk to it: the docker SDK (this process) and the docker client with its compose plug-in. Both must be there,
both must mean the same engine, and it must be new enough. Every refusal is one UserInputError.
"""

from __future__ import annotations

import os
import re
import shutil
import socket
import stat
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import docker

from pytest_rmqha.adapters import endpoint
from pytest_rmqha.errors import UserInputError

OLDEST_API = (1, 41)
ENGINE = "Docker Engine 20.10 or later, which has API 1.41"
START_IT = "start it (as root on Debian: make engine), or set DOCKER_HOST to where it is"
PATIENCE = 10.0


def require_engine() -> None:
    """The client, its compose plug-in, and one engine for both; about a quarter of a second where all is well."""
    require_compose()
    engine_id = str(client(PATIENCE).info().get("ID", ""))
    _refuse_another_engine(engine_id)


def require_client() -> None:
    if shutil.which("docker") is None:
        raise UserInputError(
            "docker client",
            "none on PATH",
            "the program 'docker' with the compose v2 plug-in",
            "install it (as root on Debian: make engine), or add its folder to PATH",
        )


def require_compose() -> str:
    """The version of the compose plug-in."""
    require_client()
    code, said = _docker("compose", "version", "--short")
    version = re.fullmatch(r"v?(\d+)\.\S+", said)
    if code != 0 or version is None:
        raise UserInputError(
            "compose plug-in",
            "none: the docker client knows no command 'compose'",
            "compose v2 or later as a plug-in of the docker client",
            "install it (as root on Debian: make engine; elsewhere the package docker-compose-plugin)",
        )
    if int(version[1]) < 2:
        raise UserInputError("compose plug-in", said, "version 2 or later", "update it")
    return said.removeprefix("v")


def client(timeout: float) -> docker.DockerClient:
    """The SDK's client of an engine that answered just now; ``timeout`` (seconds) bounds each of its calls."""
    refuse_unknown_host()
    _refuse_closed_socket()
    told = _version(min(timeout, PATIENCE))
    api = tuple(int(part) for part in re.findall(r"\d+", str(told.get("ApiVersion", ""))))
    if not api:
        raise UserInputError(
            "docker engine", f"an answer without an API version from {where()}", ENGINE, f"{START_IT}: {endpoint.HOSTS}"
        )
    if api < OLDEST_API:
        raise UserInputError(
            "docker engine",
            f"version {told.get('Version', 'unknown')} with API {told['ApiVersion']} at {where()}",
            ENGINE,
            "update the engine, or set DOCKER_HOST to a newer one",
        )
    if str(told.get("Os", "linux")) != "linux":
        raise UserInputError(
            "docker engine", f"one for {told['Os']} containers", "one for linux containers", "switch it over"
        )
    return endpoint.connect(timeout)


def where() -> str:
    """Return the address of the selected engine, without credentials."""
    return endpoint.resolve().redacted_host


def refuse_unknown_host() -> None:
    endpoint.resolve().validate()


def _refuse_closed_socket() -> None:
    """Opens the socket itself: the SDK packs a plain 'permission denied' into three other errors."""
    if not where().startswith("unix://"):
        return
    path = "/" + where().removeprefix("unix://").lstrip("/")
    try:
        with socket.socket(socket.AF_UNIX) as door:
            door.settimeout(PATIENCE)
            door.connect(path)
    except PermissionError:
        raise UserInputError(
            "permission",
            f"{_whoami()}, who may not open {path}",
            "a user that may ask the engine",
            f"run as root, or join the group that owns the socket{_group(path)} and log in again",
        ) from None
    except FileNotFoundError:
        raise UserInputError("docker engine", f"no socket {path}", ENGINE, _suggest_remedy()) from None
    except OSError as error:
        raise UserInputError(
            "docker engine", f"nobody who listens at {path} ({error.strerror or error})", ENGINE, _suggest_remedy()
        ) from None


def _version(timeout: float) -> dict[str, Any]:
    """What the engine says of itself; asked without a version in the path, which an older one would refuse."""
    try:
        api = docker.APIClient(
            version=".".join(map(str, OLDEST_API)), **endpoint.resolve().sdk_arguments(), timeout=max(1, int(timeout))
        )
        try:
            told = api.version(api_version=False)
        finally:
            api.close()
    except Exception as error:  # includes paramiko's errors, which the SDK does not wrap
        raise UserInputError(
            "docker engine", f"no answer from {where()} ({_why(error)})", ENGINE, _suggest_remedy()
        ) from None
    return told if isinstance(told, dict) else {}


def _refuse_another_engine(engine_id: str) -> None:
    """Check that the client reaches the selected engine: ``docker`` may be a wrapper that ignores its environment."""
    code, said = _docker("info", "--format", "{{.ID}}")
    if code != 0:
        raise UserInputError(
            "docker client",
            f"no answer through it ({said[-160:]})",
            f"a client that reaches the engine at {where()}",
            "see what 'docker info' says: install a client that fits the engine, or correct its context",
        )
    if said != engine_id:
        raise UserInputError(
            "docker client",
            f"another engine (ID {said})",
            f"the same engine that is asked directly, {where()}",
            "set DOCKER_HOST to the engine that is meant",
        )


def _suggest_remedy() -> str:
    selected = endpoint.resolve()
    if selected.host.startswith("ssh://"):
        return f"check that 'ssh USER@HOST docker version' works without a prompt, or {endpoint.SSH_TUNNEL}"
    if selected.is_custom_context:
        return f"start the engine of the {selected.source}, or select another with DOCKER_CONTEXT or DOCKER_HOST"
    return START_IT


def _docker(*arguments: str) -> tuple[int, str]:
    """Exit code and the words of the docker client, in one line."""
    try:
        done = subprocess.run(
            ["docker", *arguments],
            capture_output=True,
            text=True,
            errors="replace",
            timeout=PATIENCE,
            env=endpoint.cli_environment(),
        )
    except subprocess.TimeoutExpired:
        return 1, f"docker {arguments[0]} gave no answer within {PATIENCE:.0f} s"
    except OSError as error:
        return 1, f"docker can't be run: {error.strerror}"
    return done.returncode, " ".join((done.stdout if done.returncode == 0 else done.stderr).split())


def _why(error: BaseException) -> str:
    """The plain reason at the bottom of what the SDK has wrapped, in one line."""
    chain = list(_chain(error))
    if any("timed out" in str(one).lower() for one in chain):
        return "it did not answer in time"
    plain = [one.strerror for one in chain if isinstance(one, OSError) and one.strerror]
    return " ".join(str(plain[-1] if plain else chain[-1]).split())[:160]


def _chain(error: BaseException | None) -> Iterator[BaseException]:
    while error is not None:
        yield error
        error = error.__cause__ or error.__context__


def _whoami() -> str:
    return f"user id {os.geteuid()}"


def _group(path: str) -> str:
    try:
        found = Path(path).stat()
        return f" (group id {found.st_gid}, mode {stat.S_IMODE(found.st_mode):03o})"
    except OSError:
        return ""
