"""Finds and removes the containers, networks and volumes of a run, by label and never by name."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from typing import Any

import docker
import docker.errors

from pytest_rmqha.adapters.run_owner import RUN_LABEL, owner_is_alive
from pytest_rmqha.backends.containers.adapters import endpoint
from pytest_rmqha.backends.containers.adapters.engine import HOST_ROLE, ROLE_LABEL, SERVICE
from pytest_rmqha.backends.containers.adapters.hosts import SWITCH
from pytest_rmqha.errors import ToolFailed

KEPT = "rmqha.kept"
STALL_ROLE = "disk-stall"


@dataclass(frozen=True)
class LeftoverRun:
    """A run with resources on the engine."""

    name: str
    alive: bool  # its owner process is running, or its state is unknown
    resources: tuple[Any, ...]
    kept: bool = False  # it was left running on purpose

    @property
    def has_containers(self) -> bool:
        return any(map(_is_container, self.resources))


def find_runs(run: str = "") -> list[LeftoverRun]:
    """Return all runs, or the named one."""
    client = endpoint.connect(timeout=60)
    label_filter: dict[str, Any] = {"label": f"{RUN_LABEL}={run}" if run else RUN_LABEL}
    resources: dict[str, list[Any]] = {}
    labels: dict[str, dict[str, str]] = {}
    for resource in [
        *client.containers.list(all=True, ignore_removed=True, filters=label_filter),
        *client.networks.list(filters=label_filter),
        *client.volumes.list(filters=label_filter),
    ]:
        own_labels = _labels(resource)
        resources.setdefault(own_labels[RUN_LABEL], []).append(resource)
        labels[own_labels[RUN_LABEL]] = {**own_labels, **labels.get(own_labels[RUN_LABEL], {})}
    return [
        LeftoverRun(run, owner_is_alive(labels[run]), tuple(resources[run]), KEPT in labels[run]) for run in resources
    ]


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
    for left in find_runs(run):
        resources = tuple(resource for resource in left.resources if KEPT not in _labels(resource))
        if errors := _remove_resources(replace(left, resources=resources), lambda _: None):
            raise ToolFailed("; ".join(errors))


def _remove_resources(run: LeftoverRun, say: Callable[[str], None]) -> list[str]:
    """Return an error message for each resource that could not be removed."""
    errors = []

    def remove_one(resource: Any) -> None:
        name = f"{getattr(resource, 'name', resource.id)} of run {run.name}"
        try:
            if _is_container(resource):
                resource.remove(force=True, v=True)
            else:
                _disconnect_all(resource)
                resource.remove()
        except docker.errors.NotFound:
            return
        except docker.errors.APIError as error:
            errors.append(message := f"could not remove {name}: {error.explanation or error}")
            say(message)
        else:
            say(f"removed {name}")

    # A helper that is killed leaves its disk frozen, and a broker that writes to it cannot be killed.
    for stall in (resource for resource in run.resources if _labels(resource).get("rmqha.role") == STALL_ROLE):
        with contextlib.suppress(docker.errors.APIError):
            stall.stop(timeout=10)
    with ThreadPoolExecutor(max_workers=8) as pool:
        for containers in _order_for_removal(filter(_is_container, run.resources)):
            list(pool.map(remove_one, containers))
        for resource in run.resources:
            if not _is_container(resource):
                remove_one(resource)
    return errors


def _order_for_removal(containers: Iterable[Any]) -> tuple[list[Any], ...]:
    """Return the services, the hosts and the switch. Podman removes no container whose namespaces another has joined."""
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
    return dict(resource.labels if hasattr(resource, "labels") else (resource.attrs.get("Labels") or {}))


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
