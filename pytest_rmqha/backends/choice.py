"""Chooses the back end. ``plugin/`` and ``execution/`` reach the back ends only through this module."""

from __future__ import annotations

from collections.abc import Callable

from pytest_rmqha import features
from pytest_rmqha.backends.containers import backend as containers
from pytest_rmqha.backends.containers.docker import leftovers
from pytest_rmqha.backends.protocol import Backend
from pytest_rmqha.model.topology import Topology
from pytest_rmqha.settings.settings import Settings


def get_backend(settings: Settings) -> Backend:
    """Return the back end for these settings. Here mypy verifies that containers fit the protocols."""
    if settings.servers is None:
        return containers
    servers: Backend = features.load("SERVERS_BACKEND")
    return servers


def is_disposable(settings: Settings) -> bool:
    """Return whether the run has a stack of its own, which it may adapt, damage and rebuild."""
    return "disposable" in get_backend(settings).CAPABILITIES


def fetch_missing_images(settings: Settings, topology: Topology, say: Callable[[str], None]) -> None:
    """Pull or build what MissingImages has reported. Only containers need images."""
    from pytest_rmqha.backends.containers.docker import machine  # most runs do not need it

    machine.get_images_once(settings, topology, say)


def remove_worker_stack(run: str) -> None:
    """Remove the stack that a dead worker has left on this machine. Only containers run in parallel."""
    leftovers.take_down(run)
