"""Keeps the address of a stopped broker in use, so that connections to it are refused.

A real host refuses connections once its broker has stopped, but a container's address disappears with it. A placeholder
container therefore holds the address until the broker starts again. The broker's container is unchanged.
"""

from __future__ import annotations

import contextlib

import docker.errors
from docker.models.containers import Container

from pytest_rmqha.adapters.engine import ENGINE_ERRORS, Engine
from pytest_rmqha.errors import ToolFailed

FOREVER = ["sleep", "1000000"]
PROBE = """
import socket, sys
try:
    socket.create_connection((sys.argv[1], int(sys.argv[2])), timeout=1.0).close()
    print("open")
except ConnectionRefusedError:
    print("refused")
except OSError:
    print("silent")
"""


class Placeholders:
    """The placeholder containers of a run: one per stopped broker, created on first use and found by name."""

    def __init__(self, engine: Engine, image: str, witness: str) -> None:
        self._engine = engine
        self._image = image
        self._prober = witness

    def hold(self, service: str) -> None:
        """Take over the address of a stopped container. The address is unassigned for about 0.5 s."""
        try:
            placeholder = self._find(service) or self._create(service)
            placeholder.start()
        except ENGINE_ERRORS as error:
            if "already in use" in str(error):
                raise ToolFailed(f"{service} has not stopped: its IP address is still in use") from error
            raise ToolFailed(f"the placeholder could not take over the address of {service}: {error}") from error

    def release(self, service: str) -> None:
        """Release the address, if it is held, before the broker's container starts."""
        try:
            if (placeholder := self._find(service)) is not None and placeholder.status == "running":
                placeholder.kill()
        except ENGINE_ERRORS as error:
            raise ToolFailed(f"the address of {service} is still held by its placeholder: {error}") from error

    def answer(self, address: str, port: int) -> str:
        """Probe the address from another member. Return "open", "refused" or, after a second, "silent"."""
        return self._engine.must(self._prober, "python3", "-c", PROBE, address, str(port)).strip()

    def _name(self, service: str) -> str:
        return f"{self._engine.container(service).name}-host"

    def _find(self, service: str) -> Container | None:
        with contextlib.suppress(docker.errors.NotFound):
            return self._engine.client.containers.get(self._name(service))
        return None

    def _create(self, service: str) -> Container:
        broker = self._engine.container(service)
        ((network, attachment),) = broker.attrs["NetworkSettings"]["Networks"].items()
        address = attachment["IPAMConfig"]["IPv4Address"]
        return self._engine.client.containers.create(
            self._image,
            entrypoint=FOREVER,
            name=self._name(service),
            network=network,
            networking_config={network: self._engine.client.api.create_endpoint_config(ipv4_address=address)},
            labels={**self._engine.helper_labels, "rmqha.role": "helper"},
            init=True,
        )
