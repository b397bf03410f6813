"""Connects the runner container of ``rmqha run`` to a run's network, and identifies the owner of a run.

Outside a runner, ``join`` and ``leave`` do nothing and the owner is this process.
"""

from __future__ import annotations

import contextlib
import json
import os
import socket
from collections.abc import Mapping
from pathlib import Path

import docker.errors
from docker.models.networks import Network

from pytest_rmqha.adapters.engine import ENGINE_ERRORS, RUN_LABEL, Engine
from pytest_rmqha.adapters.leftovers import read_start_ticks
from pytest_rmqha.errors import ToolFailed, UserInputError

NAME, OWNER = "RMQHA_RUNNER", "RMQHA_RUNNER_OWNER"
RUNNER_LABEL = "rmqha.runner"  # the runner's name, on everything that a run inside it creates


def name() -> str | None:
    """Return the runner's name, or None outside a runner."""
    return os.environ.get(NAME) or None


def owner_labels() -> dict[str, str]:
    """Return the labels that identify the owner of a run: this process, or the ``rmqha run`` that started it.

    A process id or host name from inside the runner would mean nothing to ``leftovers`` on the host.
    """
    encoded = os.environ.get(OWNER)
    if name() is None or not encoded:
        return _process_labels()
    return {**_parse_labels(encoded), RUNNER_LABEL: str(name())}


def _parse_labels(encoded: str) -> dict[str, str]:
    try:
        return {str(label): str(value) for label, value in json.loads(encoded).items()}
    except (ValueError, AttributeError):
        remedy = f"unset it together with {NAME}"
        raise UserInputError(f"environment {OWNER}", encoded, "a value set by 'rmqha run'", remedy) from None


def _process_labels() -> dict[str, str]:
    boot = Path("/proc/sys/kernel/random/boot_id")
    return {
        "rmqha.pid": str(os.getpid()),
        "rmqha.host": socket.gethostname(),
        "rmqha.boot-id": boot.read_text().strip() if boot.exists() else "",
        "rmqha.start": read_start_ticks(os.getpid()),
    }


def environment(runner: str, owner: Mapping[str, str]) -> dict[str, str]:
    """Return the variables that tell a process that it is in a runner."""
    return {NAME: runner, OWNER: json.dumps(dict(owner))}


def join(engine: Engine, address: str) -> None:
    """Connect the runner to the run's network at ``address``, unless it is already connected."""
    own = name()
    if own is None:
        return
    try:
        own_id = _find_container_id(engine, own)
        network = _find_network(engine)
        if network is None:
            raise ToolFailed(f"the runner could not join the network of run {engine.run}: it does not exist")
        if own_id not in (network.attrs.get("Containers") or {}):
            network.connect(own_id, ipv4_address=address)
    except ENGINE_ERRORS as error:
        raise ToolFailed(f"the runner could not join the network of run {engine.run} at {address}: {error}") from error


def _find_container_id(engine: Engine, own: str) -> str:
    try:
        return str(engine.client.containers.get(own).id)
    except docker.errors.NotFound:
        raise UserInputError(
            f"environment {NAME}",
            f"{own}, which does not exist on the engine",
            "the name of the container in which this process runs",
            "start the run with 'rmqha run', and set --engine-socket to the socket of the same engine",
        ) from None


def leave(engine: Engine) -> None:
    """Disconnect the runner so that the network can be removed. Errors are left for that removal to report."""
    own = name()
    if own is None:
        return
    with contextlib.suppress(*ENGINE_ERRORS):
        if (network := _find_network(engine)) is not None:
            network.disconnect(own, force=True)


def _find_network(engine: Engine) -> Network | None:
    """Return the run's network, reloaded so that it lists its containers."""
    found = engine.client.networks.list(filters={"label": f"{RUN_LABEL}={engine.run}"})
    if not found:
        return None
    found[0].reload()
    return found[0]
