"""Creates the Compose project of a run and starts it through testcontainers' ``DockerCompose``.

This module adds a project name, time-outs and a separate process session. Teardown is left to ``leftovers``, which goes
by label: Compose removes volumes by name, even those that the run did not create.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
import os
import re
import signal
import subprocess
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor, wait
from functools import partial
from pathlib import Path
from typing import Any

from testcontainers.compose import DockerCompose

from pytest_rmqha.backends.clients.debug_log import log_command
from pytest_rmqha.backends.clients.deferred_signals import defer_signals
from pytest_rmqha.backends.containers.docker import endpoint
from pytest_rmqha.backends.containers.docker.engine_check import require_client, require_compose
from pytest_rmqha.base.clock import now
from pytest_rmqha.base.masking.known import learn
from pytest_rmqha.base.masking.quotable import mask_unquotable
from pytest_rmqha.base.masking.words import find_secrets_in_data
from pytest_rmqha.deployment.files.masked_digests import mask_settings
from pytest_rmqha.errors import StackNotUp, UserInputError
from pytest_rmqha.formats.compose.secrets import register_project_secrets
from pytest_rmqha.importers.compose.container_settings import PROJECT
from pytest_rmqha.importers.compose.members.service import SERVICE_KEYS

# Time limits of Compose's commands, in seconds.
CONFIG_LIMIT = 30.0
CREATE_LIMIT = 60.0
UP_LIMIT = 180.0
BUILD_LIMIT = 1800.0
CHECK_INTERVAL = 5.0
"""Seconds between two calls of a command's ``check``."""
PROGRESS = re.compile(r"\s*(?:Container|Network|Volume|Image) \S+ +[A-Z]")
"""Matches the start of `` Container shop-rmq1-1  Waiting``."""
OVERRIDES = {
    "DOCKER_DEFAULT_PLATFORM": "",  # the SDK pulls and builds for the engine's platform; empty also overrides .env
    "BUILDX_NO_DEFAULT_ATTESTATIONS": "1",  # with the containerd image store, they give a cached build a new ID
}


def image_variables(images: Mapping[str, str]) -> dict[str, str]:
    """Map the variables that a Compose file can use to their images, given the image of each role."""
    names = {"broker": "RMQHA_BROKER_IMAGE", "balancer": "RMQHA_BALANCER_IMAGE"}
    return {variable: images[role] for role, variable in names.items() if role in images}


def read_config(file: Path, environment: Mapping[str, str]) -> dict[str, Any]:
    """Return the output of ``docker compose config``, which is the only description of a topology."""
    require_client()
    register_project_secrets(file)
    command = ["docker", "compose", "-p", PROJECT, "-f", str(file), "config", "--format", "json"]
    log_command("this machine", command)
    try:
        result = subprocess.run(
            command,
            capture_output=True,
            text=True,
            errors="replace",
            timeout=CONFIG_LIMIT,
            env={**endpoint.cli_environment(), **environment},
        )
    except subprocess.TimeoutExpired:
        raise UserInputError(
            "compose file",
            f"{file}, for which 'docker compose config' did not finish within {CONFIG_LIMIT:.0f} s",
            "a file that can be read without downloads",
            "remove references to remote files (include, extends)",
        ) from None
    if result.returncode != 0:
        endpoint.resolve().validate()
        require_compose()
        raise UserInputError(
            "compose file",
            str(file),
            "a file that 'docker compose config' accepts",
            f"correct this error: {_format_error(result.stderr)}",
        )
    try:
        parsed: dict[str, Any] = json.loads(result.stdout)
    except ValueError:
        require_compose()
        raise UserInputError(
            "compose plug-in", "'config' output that is not JSON", "version 2 or later", "update it"
        ) from None
    learn(find_secrets_in_data(parsed))
    return parsed


def hash_services(config: Mapping[str, Any], *, is_exact: bool = False) -> str:
    """Return a SHA-256 of the services, without what varies between machines, such as paths.

    If it ``is_exact``, it covers masked text too, and must not be stored in a run's folder.
    """
    services = config.get("services") or {}
    normalised = {name: _normalise_service(service or {}) for name, service in services.items()}
    text = json.dumps(normalised if is_exact else mask_settings(normalised), sort_keys=True)
    return hashlib.sha256(text.encode()).hexdigest()


def _normalise_service(service: Mapping[str, Any]) -> dict[str, Any]:
    settings = {key: value for key, value in service.items() if value and key != "build"}
    volumes = service.get("volumes") or ()
    settings["volumes"] = [[volume.get("type"), volume.get("target")] for volume in volumes]
    return settings


def _format_error(stderr: str) -> str:
    """Return Compose's error on one line, without its warnings and its progress."""
    words = []
    for line in stderr.splitlines():
        if "level=warning" not in line and not PROGRESS.match(line):
            words += line.split()
    message = mask_unquotable(" ".join(words), known_keys=SERVICE_KEYS)
    return message[-400:].rstrip(".") or "no output"


def _kill_group(process: subprocess.Popen[str]) -> None:
    """Kill the process group: killing only the docker client would leave its Compose child running."""
    with contextlib.suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)


def _ends_in_time(command: Future[Any], within: float, check: Callable[[], None]) -> bool:
    """Wait for a command, and call ``check`` now and then."""
    deadline = now() + within
    while not wait([command], timeout=min(CHECK_INTERVAL, deadline - now())).done:
        if now() >= deadline:
            return False
        check()
    return True


class _BoundedCompose(DockerCompose):
    """A DockerCompose that uses ``run``, because its own commands have no time-out and receive Ctrl-C."""

    run: Callable[[Sequence[str]], object]

    def _run_command(self, cmd: Any, context: str | None = None) -> Any:  # noqa: ARG002
        return self.run(cmd)


class ComposeProject:
    """The Compose project of one run. ``render`` returns its document, and ``folder`` is where Compose runs.

    ``variables`` are added to the environment of each command.
    """

    def __init__(
        self,
        name: str,
        folder: Path,
        render: Callable[[], Mapping[str, Any]],
        variables: Mapping[str, str] | None = None,
    ) -> None:
        self.name = name
        self._folder = folder
        self._render = render
        self._variables = variables or {}
        self._compose = _BoundedCompose(context=str(folder), compose_file_name=["-"])

    def _run_up(self, command: Sequence[str], check: Callable[[], None]) -> str:
        """Never recreate a container, which would lose its files. Compose does so if another run has moved its tag."""
        arguments = list(command)
        arguments.insert(arguments.index("up") + 1, "--no-recreate")
        return self._run_bounded(arguments, "up", within=UP_LIMIT, check=check)

    def _run(self, *arguments: str, within: float) -> str:
        return self._run_bounded(["docker", "compose", "-f", "-", *arguments], " ".join(arguments), within=within)

    def _run_bounded(
        self, command: Sequence[str], what: str, *, within: float, check: Callable[[], None] = lambda: None
    ) -> str:
        """Return the command's output. If the wait for it ends early, kill it together with the Compose plug-in."""
        log_command(self.name, command)
        document = json.dumps(self._render(), ensure_ascii=False)
        with (
            defer_signals() as deliver_signals,
            subprocess.Popen(
                command,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=subprocess.PIPE,
                encoding="utf-8",
                errors="replace",
                cwd=self._folder,
                env={**endpoint.cli_environment(), **OVERRIDES, **self._variables, "COMPOSE_PROJECT_NAME": self.name},
                start_new_session=True,  # Ctrl-C must reach only pytest, which then tears the stack down
            ) as process,
            ThreadPoolExecutor(max_workers=1) as pool,
        ):
            try:
                deliver_signals()
                output = pool.submit(process.communicate, document)
                if not _ends_in_time(output, within, check):
                    raise StackNotUp(f"docker compose {what} did not finish within {within:.0f} s")
                out, stderr = output.result()
            except BaseException:
                _kill_group(process)
                raise
        if process.returncode != 0:
            # The reason for a failed build is in the output of its last step.
            reason = stderr.strip()[-800:] if what == "build" else _format_error(stderr)
            raise StackNotUp(f"docker compose {what} failed: {reason}")
        return out

    def create(self) -> None:
        """Create networks and containers without starting them, so that files can be copied in first."""
        self._run("create", "--pull", "never", within=CREATE_LIMIT)

    def replace(self, *services: str) -> None:
        """Recreate stopped containers from the current document, with the same volumes; do not start them."""
        self._run(
            "up", "--no-start", "--no-deps", "--pull", "never", "--force-recreate", *services, within=CREATE_LIMIT
        )

    def build(self) -> None:
        self._run("build", within=BUILD_LIMIT)

    def start(self, *services: str, check: Callable[[], None] = lambda: None) -> None:
        """Start these services, or all. Raise StackNotUp if that takes more than three minutes.

        While Compose waits for a dependency, ``check`` runs now and then, and may raise to end the wait.
        """
        self._compose.run = partial(self._run_up, check=check)
        self._compose.services = list(services)
        self._compose.pull = False
        self._compose.wait = False
        self._compose.start()
