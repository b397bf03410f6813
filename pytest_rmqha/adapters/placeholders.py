"""Hosts that outlive their brokers: when a container ends its address ends with it, and nobody refuses those who dial it.

On a real host whose broker was stopped or killed the kernel refuses at once. Here a small container takes the address over and
refuses, until the broker's own container starts again. The broker's image, its files and its network stay as they are.
"""

from __future__ import annotations

import contextlib

import docker.errors
from docker.models.containers import Container

from pytest_rmqha.adapters.engine import TROUBLE, Engine
from pytest_rmqha.errors import ToolFailed

FOREVER = ["sleep", "1000000"]
DIAL = """
import socket, sys
try:
    socket.create_connection((sys.argv[1], int(sys.argv[2])), timeout=1.0).close()
    print("open")
except ConnectionRefusedError:
    print("refused")
except OSError:
    print("silent")
"""


class StandIns:
    """One for each broker whose container has ended; made when it is first needed, found again by its name."""

    def __init__(self, engine: Engine, image: str, witness: str) -> None:
        self._engine = engine
        self._image = image
        self._witness = witness

    def hold(self, service: str) -> None:
        """Take the address of a container that has ended. Some 0.5 s, in which nobody has it."""
        try:
            stand_in = self._of(service) or self._made_for(service)
            stand_in.start()
        except TROUBLE as error:
            if "already in use" in str(error):
                raise ToolFailed(f"{service} has not ended: its address is still in use") from error
            raise ToolFailed(f"nobody could take over the address of {service}: {error}") from error

    def give_back(self, service: str) -> None:
        """Before the broker's own container starts. Nothing where nobody holds it."""
        try:
            if (stand_in := self._of(service)) is not None and stand_in.status == "running":
                stand_in.kill()
        except TROUBLE as error:
            raise ToolFailed(f"the address of {service} is still held by its stand-in: {error}") from error

    def answer(self, address: str, port: int) -> str:
        """What another member of the network gets that dials the address: open, refused, or silent after a second."""
        return self._engine.must(self._witness, "python3", "-c", DIAL, address, str(port)).strip()

    def _name(self, service: str) -> str:
        return f"{self._engine.container(service).name}-host"

    def _of(self, service: str) -> Container | None:
        with contextlib.suppress(docker.errors.NotFound):
            return self._engine.client.containers.get(self._name(service))
        return None

    def _made_for(self, service: str) -> Container:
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
