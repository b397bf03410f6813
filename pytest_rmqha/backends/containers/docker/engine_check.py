"""Checks that the Docker engine is usable, before anything is created on it.

The SDK and the docker client with its Compose plug-in must reach the same, sufficiently recent engine. Each problem
raises UserInputError.
"""

from __future__ import annotations

import os
import re
import shutil
import socket
import ssl
import stat
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import docker

from pytest_rmqha.backends.containers.docker import endpoint
from pytest_rmqha.errors import EngineUnavailable, UserInputError

OLDEST_API = (1, 41)
ENGINE = "Docker Engine 20.10 or later, which has API 1.41"
START_REMEDY = "start it (as root on Debian: make engine), or set DOCKER_HOST to its address"
TLS_REMEDY = "check that DOCKER_CERT_PATH, or the docker context, has this engine's ca.pem, cert.pem and key.pem"
CHECK_TIMEOUT = 10.0
QUOTED_CHARACTERS = 160  # of another program's error message

COMPOSE_VERSION = re.compile(r"v?(?P<major>\d+)\.\S+|dev")
"""Matches ``v2.26.1``, and the ``dev`` of a build from source, such as conda-forge's."""
BUILDX_VERSION = re.compile(r"\bv?(\d+)\.(\d+)\.\d+")
"""Matches the version in ``github.com/docker/buildx v0.13.1+ds1``."""
NUMBER = re.compile(r"\d+")
"""Matches each part of the API version ``1.41``."""


def require_engine() -> None:
    """Check the client, its Compose plug-in and the engine. This takes about 0.25 s."""
    require_compose()
    _require_same_engine(client(CHECK_TIMEOUT))


def require_client() -> None:
    if shutil.which("docker") is None:
        raise EngineUnavailable(
            "docker client",
            "none on PATH",
            "the program 'docker' with the compose v2 plug-in",
            "install it (as root on Debian: make engine), or add its folder to PATH",
        )


def require_compose() -> str:
    """Return the version of the Compose plug-in."""
    require_client()
    code, output = _run_docker("compose", "version", "--short")
    version = COMPOSE_VERSION.fullmatch(output)
    if code != 0 or version is None:
        raise EngineUnavailable(
            "compose plug-in",
            "a docker client without the 'compose' command",
            "compose v2 or later as a plug-in of the docker client",
            "install it (as root on Debian: make engine; elsewhere the package docker-compose-plugin)",
        )
    if version["major"] and int(version["major"]) < 2:
        raise UserInputError("compose plug-in", output, "version 2 or later", "update it")
    return output.removeprefix("v")


def read_buildx_version() -> tuple[int, int] | None:
    """Return the major and minor version of the buildx plug-in, or None if it is absent or states none."""
    code, output = _run_docker("buildx", "version")
    version = BUILDX_VERSION.search(output)
    if code != 0 or version is None:
        return None
    return int(version[1]), int(version[2])


def client(timeout: float) -> docker.DockerClient:
    """Check the engine and return an SDK client for it. ``timeout`` bounds each call, in seconds."""
    endpoint.resolve().validate()
    _require_open_socket()
    info = _read_version(min(timeout, CHECK_TIMEOUT))
    api_version = tuple(int(part) for part in NUMBER.findall(str(info.get("ApiVersion", ""))))
    if not api_version:
        remedy = f"{START_REMEDY}: {endpoint.HOSTS}"
        raise EngineUnavailable(
            "docker engine", f"a response without an API version from {engine_address()}", ENGINE, remedy
        )
    if api_version < OLDEST_API:
        raise UserInputError(
            "docker engine",
            f"version {info.get('Version', 'unknown')} with API {info['ApiVersion']} at {engine_address()}",
            ENGINE,
            "update the engine, or set DOCKER_HOST to a newer one",
        )
    if str(info.get("Os", "linux")) != "linux":
        raise UserInputError("docker engine", f"{info['Os']} containers", "linux containers", "switch it to Linux")
    return endpoint.connect(timeout)


def engine_address() -> str:
    """Return the address of the selected engine, without credentials."""
    return endpoint.resolve().redacted_host


def _require_open_socket() -> None:
    """Connect to the socket directly, because the SDK wraps 'permission denied' in three other errors."""
    if not engine_address().startswith("unix://"):
        return
    path = "/" + engine_address().removeprefix("unix://").lstrip("/")
    try:
        with socket.socket(socket.AF_UNIX) as connection:
            connection.settimeout(CHECK_TIMEOUT)
            connection.connect(path)
    except PermissionError:
        raise UserInputError(
            "permission",
            f"user id {os.geteuid()}, which may not open {path}",
            "a user with access to the engine",
            f"run as root, or join the group that owns the socket{_format_group(path)} and log in again",
        ) from None
    except FileNotFoundError:
        raise _describe_absence(f"no socket {path}") from None
    except OSError as error:
        raise _describe_absence(f"no listener at {path} ({error.strerror or error})") from None


def _read_version(timeout: float) -> dict[str, Any]:
    """Return the engine's version data. The request has no API version in its path, which an old engine rejects."""
    try:
        api = docker.APIClient(
            version=".".join(map(str, OLDEST_API)), **endpoint.resolve().sdk_arguments(), timeout=max(1, int(timeout))
        )
        try:
            info = api.version(api_version=False)
        finally:
            api.close()
    except Exception as error:  # includes paramiko's errors, which the SDK does not wrap
        if any(isinstance(cause, ssl.SSLCertVerificationError) for cause in _walk_causes(error)):
            got = f"a certificate from {engine_address()} that is not trusted ({_format_cause(error)})"
            raise UserInputError("docker engine", got, "one for that name, from the given CA", TLS_REMEDY) from None
        raise _describe_absence(f"no response from {engine_address()} ({_format_cause(error)})") from None
    return info if isinstance(info, dict) else {}


def _require_same_engine(engine: docker.DockerClient) -> None:
    """Check that the client reaches the selected engine: ``docker`` may be a wrapper that ignores its environment."""
    info = engine.info()
    # Podman invents an ID for each request (pkg/api/handlers/compat/info.go).
    has_stable_id = info.get("ID") == engine.info().get("ID")
    fields = ("ID",) if has_stable_id else ("Name", "DockerRootDir")
    template = " ".join("{{." + name + "}}" for name in fields)
    code, output = _run_docker("info", "--format", template)
    if code != 0:
        raise UserInputError(
            "docker client",
            f"an error from 'docker info' ({output[-QUOTED_CHARACTERS:]})",
            f"a client that reaches the engine at {engine_address()}",
            "run 'docker info', then install Docker's own client in a version that matches the engine, "
            "or correct its context",
        )

    expected_output = " ".join(str(info.get(name, "")) for name in fields)
    if output.split() != expected_output.split():
        raise UserInputError(
            "docker client",
            f"another engine ({' and '.join(fields)} {output})",
            f"the engine that the Docker SDK uses, {engine_address()}",
            "set DOCKER_HOST to the intended engine",
        )


def _describe_absence(got: str) -> UserInputError:
    remedy = _suggest_remedy()
    error_type = EngineUnavailable if remedy == START_REMEDY else UserInputError
    return error_type("docker engine", got, ENGINE, remedy)


def _suggest_remedy() -> str:
    selected = endpoint.resolve()
    if selected.host.startswith("ssh://"):
        return f"check that 'ssh USER@HOST docker version' works without a prompt, or {endpoint.SSH_TUNNEL}"
    if selected.is_custom_context:
        return f"start the engine of the {selected.source}, or select another with DOCKER_CONTEXT or DOCKER_HOST"
    return START_REMEDY


def _run_docker(*arguments: str) -> tuple[int, str]:
    """Return the docker client's exit code and its output on one line."""
    try:
        result = subprocess.run(
            ["docker", *arguments],
            capture_output=True,
            text=True,
            errors="replace",
            timeout=CHECK_TIMEOUT,
            env=endpoint.cli_environment(),
        )
    except subprocess.TimeoutExpired:
        return 1, f"docker {arguments[0]} did not finish within {CHECK_TIMEOUT:.0f} s"
    except OSError as error:
        return 1, f"could not run docker: {error.strerror}"
    output = result.stdout if result.returncode == 0 else result.stderr
    return result.returncode, " ".join(output.split())


def _format_cause(error: BaseException) -> str:
    """Return the root cause of an SDK error on one line."""
    chain = list(_walk_causes(error))
    if any("timed out" in str(cause).lower() for cause in chain):
        return "timed out"
    system_errors = [cause.strerror for cause in chain if isinstance(cause, OSError) and cause.strerror]
    root_cause = system_errors[-1] if system_errors else chain[-1]
    return " ".join(str(root_cause).split())[:QUOTED_CHARACTERS]


def _walk_causes(error: BaseException | None) -> Iterator[BaseException]:
    while error is not None:
        yield error
        error = error.__cause__ or error.__context__


def _format_group(path: str) -> str:
    try:
        status = Path(path).stat()
        return f" (group id {status.st_gid}, mode {stat.S_IMODE(status.st_mode):03o})"
    except OSError:
        return ""
