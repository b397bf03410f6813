"""Chooses the limit of open files for members whose Compose file sets none, or one that the engine does not grant.

Engines default to anything from 1 024, which starves a broker, to a billion, for which Erlang and HAProxy allocate
tables.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import docker.errors
import docker.types

from pytest_rmqha.backends.containers.docker.engine import ENGINE_ERRORS, ROLE_LABEL, run_once
from pytest_rmqha.errors import ToolFailed

LIMITS = {"broker": 65_536, "balancer": 524_288}
"""These are a Debian server's limits: RabbitMQ's from its unit file, HAProxy's from systemd's default."""


def granted_limits(client: Any, image: str, labels: Mapping[str, str]) -> dict[str, int]:
    """Return ``LIMITS``, lowered to the engine's own hard limit where it may not raise that (rootless, or nested)."""
    try:
        try:
            ceiling = _hard_limit(client, image, labels, max(LIMITS.values()))
        except docker.errors.APIError:
            ceiling = _hard_limit(client, image, labels, None)
    except (*ENGINE_ERRORS, ValueError) as error:
        raise ToolFailed(f"could not read the engine's limit of open files: {error}") from error
    return {role: min(limit, ceiling) for role, limit in LIMITS.items()}


def is_granted(client: Any, image: str, labels: Mapping[str, str], name: str, limits: tuple[int, int]) -> bool:
    """Return whether the engine starts a container with this soft and hard value of one of Compose's ``ulimits``."""
    soft, hard = limits
    ulimits = [docker.types.Ulimit(name=name, soft=soft, hard=hard)]
    try:
        run_once(
            client, image, within=20, entrypoint=["true"], ulimits=ulimits, labels={**labels, ROLE_LABEL: "helper"}
        )
    except docker.errors.APIError as error:
        return "not permitted" not in str(error).lower()  # any other error is for the real start to report
    except ENGINE_ERRORS as error:
        raise ToolFailed(f"could not try the limit {name}: {error}") from error
    return True


def _hard_limit(client: Any, image: str, labels: Mapping[str, str], wanted: int | None) -> int:
    """Return the hard limit in a container that asks for ``wanted`` open files, or for the engine's default."""
    ulimits = [docker.types.Ulimit(name="nofile", soft=wanted, hard=wanted)] if wanted else []
    _, output = run_once(
        client,
        image,
        within=20,
        entrypoint=["sh", "-c", "ulimit -Hn"],
        ulimits=ulimits,
        labels={**labels, ROLE_LABEL: "helper"},
    )
    return int(output)
