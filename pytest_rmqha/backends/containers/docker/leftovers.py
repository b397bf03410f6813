"""Finds and removes the containers, networks and volumes of a run, by label and never by name."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from typing import Any

import docker
import docker.errors

from pytest_rmqha.backends.clients.run_owner import RUN_LABEL, owner_is_alive
from pytest_rmqha.backends.containers.docker import endpoint
from pytest_rmqha.backends.containers.docker.engine import HOST_ROLE, ROLE_LABEL, SERVICE
from pytest_rmqha.backends.containers.network.hosts import SWITCH
from pytest_rmqha.errors import ToolFailed

KEPT = "rmqha.kept"  # the label of the volume that marks a run as kept
STALL_ROLE = "disk-stall"  # the role of a helper that must be stopped gently, to undo its work


@dataclass(frozen=True)
class LeftoverRun:
    """A run with resources on the engine."""

    name: str
    alive: bool  # its owner process is running, or its state is unknown
    resources: tuple[Any, ...]
    kept: bool = False  # it was left running on purpose

    @property
    def has_containers(self) -> bool:
        return any(_is_container(resource) for resource in self.resources)


def find_runs(run: str = "") -> list[LeftoverRun]:
    """Return all runs, or the named one."""
    client = endpoint.connect(timeout=60)
    label_filter: dict[str, Any] = {"label": f"{RUN_LABEL}={run}" if run else RUN_LABEL}
    resources = [
        *client.containers.list(all=True, ignore_removed=True, filters=label_filter),
        *client.networks.list(filters=label_filter),
        *client.volumes.list(filters=label_filter),
    ]
    by_run: dict[str, list[Any]] = {}
    for resource in resources:
        name = _labels(resource)[RUN_LABEL]
        by_run.setdefault(name, []).append(resource)
    return [_inspect_run(name, run_resources) for name, run_resources in by_run.items()]


def _inspect_run(name: str, resources: list[Any]) -> LeftoverRun:
    labels: dict[str, str] = {}
    for resource in reversed(resources):  # where labels differ, the first resource decides
        labels.update(_labels(resource))
    return LeftoverRun(name=name, alive=owner_is_alive(labels), resources=tuple(resources), kept=KEPT in labels)


def remove(run: LeftoverRun, say: Callable[[str], None]) -> bool:
    """Remove the containers of a run, then its networks and volumes. Return False if anything remains."""
    return not _remove_resources(run, say)


def take_down(run: str) -> None:
    """Remove a run except for its "kept" marker, which survives a rebuild. Raise ToolFailed if anything remains.

    The first interrupt takes effect after the removal, a second one immediately.
    """
    try:
        _take_down(run)
    except KeyboardInterrupt:
        _take_down(run)
        raise


def _take_down(run: str) -> None:
    for leftover in find_runs(run):
        resources = tuple(resource for resource in leftover.resources if KEPT not in _labels(resource))
        errors = _remove_resources(replace(leftover, resources=resources), lambda _: None)
        if errors:
            raise ToolFailed("; ".join(errors))


def _remove_resources(run: LeftoverRun, say: Callable[[str], None]) -> list[str]:
    """Return an error message for each resource that could not be removed."""
    errors = []

    def try_to_remove(resource: Any) -> None:
        name = f"{getattr(resource, 'name', resource.id)} of run {run.name}"
        try:
            _remove_resource(resource)
        except docker.errors.NotFound:
            return
        except docker.errors.APIError as error:
            message = f"could not remove {name}: {error.explanation or error}"
            errors.append(message)
            say(message)
        else:
            say(f"removed {name}")

    _stop_stalls(run.resources)
    with ThreadPoolExecutor(max_workers=8) as pool:
        for containers in _order_for_removal(filter(_is_container, run.resources)):
            list(pool.map(try_to_remove, containers))
        for resource in run.resources:
            if not _is_container(resource):
                try_to_remove(resource)
    return errors


def _stop_stalls(resources: Iterable[Any]) -> None:
    """Stop the helpers that stall disks. A killed one leaves its disk frozen, and its broker impossible to kill."""
    for resource in resources:
        if _labels(resource).get(ROLE_LABEL) == STALL_ROLE:
            with contextlib.suppress(docker.errors.APIError):
                resource.stop(timeout=10)


def _remove_resource(resource: Any) -> None:
    if _is_container(resource):
        resource.remove(force=True, v=True)
    else:
        _disconnect_all(resource)
        resource.remove()


def _order_for_removal(containers: Iterable[Any]) -> tuple[list[Any], ...]:
    """Return the services, the hosts and the switch. Podman removes no container whose namespaces are in use."""
    services = []
    hosts = []
    switches = []
    for container in containers:
        labels = _labels(container)
        if labels.get(ROLE_LABEL) != HOST_ROLE:
            services.append(container)
        elif labels.get(SERVICE) != SWITCH:
            hosts.append(container)
        else:
            switches.append(container)
    return services, hosts, switches


def _is_container(resource: Any) -> bool:
    return hasattr(resource, "exec_run")


def _labels(resource: Any) -> dict[str, str]:
    if hasattr(resource, "labels"):  # only containers have this property
        return dict(resource.labels)
    return dict(resource.attrs.get("Labels") or {})


def _disconnect_all(resource: Any) -> None:
    """Disconnect all containers from a network so that it can be removed."""
    if hasattr(resource, "disconnect"):
        resource.reload()
        for container in resource.attrs.get("Containers") or {}:
            resource.disconnect(container, force=True)


def sweep(say: Callable[[str], None]) -> int:
    """Remove the runs whose owner is dead, except kept ones, and return their number."""
    dead = [run for run in find_runs() if not run.alive and not run.kept]
    for run in dead:
        remove(run, say)
    return len(dead)
