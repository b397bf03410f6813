"""Checks that this process can reach container addresses, which it cannot with Docker Desktop or a remote engine."""

from __future__ import annotations

import socket
from typing import Protocol

from pytest_rmqha.adapters import own_container
from pytest_rmqha.errors import ToolFailed, UserInputError
from pytest_rmqha.waiting import Budget, await_match, seconds

CONNECT_TIMEOUT = 1.0
WITHIN = seconds(5)


class HasStates(Protocol):
    def state(self, service: str) -> str: ...


def require_reachable(engine: HasStates, service: str, address: str, port: int, within: Budget = WITHIN) -> None:
    """Raise UserInputError (ToolFailed in a runner) if a running container is unreachable at its address.

    A stopped container is left for the caller's wait to report. Anything else that responds at the address, such as a
    VPN that accepts every connection, is mistaken for the container.
    """
    try:
        await_match(
            lambda: is_reachable(address, port),
            bool,
            what=f"a response from {service} at {address}",
            within=within,
            every=0.1,
            error=ToolFailed,
        )
    except ToolFailed as error:
        if engine.state(service) != "running":
            return
        if own_container.name() is not None:
            raise ToolFailed(f"{service} is running, but the runner in its network cannot reach {address}") from error
        raise UserInputError(
            "network of the run",
            f"no route to {service} at {address}",
            "reachable container addresses, which need a local Linux engine (not Docker Desktop or a remote engine)",
            "run pytest inside that network, with 'rmqha run --' followed by the same arguments",
        ) from None


def is_reachable(address: str, port: int) -> bool:
    """Return whether the connection is accepted or refused; either shows that the host is reachable."""
    try:
        socket.create_connection((address, port), timeout=CONNECT_TIMEOUT).close()
    except ConnectionRefusedError:
        return True
    except OSError:
        return False
    return True
