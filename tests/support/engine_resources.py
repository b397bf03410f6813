"""Lists what a run has on the Docker engine."""

from __future__ import annotations

import docker


def list_resources(run: str) -> list[str]:
    """Return the names of the run's containers, networks and volumes."""
    client, run_label = docker.from_env(), {"label": f"rmqha.run={run}"}
    resources = [*client.containers.list(all=True, filters=run_label), *client.networks.list(filters=run_label)]
    return [str(resource.name) for resource in [*resources, *client.volumes.list(filters=run_label)]]
