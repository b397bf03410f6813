"""Finds out whether a Podman engine lets a service take on the identity of its host.

With Docker, a container that joins another's network also gets its host name, /etc/hosts and /etc/resolv.conf. Without
them no cluster forms, which would look like a mistake in the user's files.
"""

from __future__ import annotations

import contextlib
from collections.abc import Mapping

import docker

from pytest_rmqha.backends.containers.docker.engine import as_tool_failure
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.model.findings.notes import format_list

NAME = "rmqha-probe"
REMEDY = "use Docker Engine 20.10 or later, on this machine or through DOCKER_HOST"
SHARED_FILES = {
    "/proc/sys/kernel/hostname": "host name",
    "/etc/hosts": "/etc/hosts",
    "/etc/resolv.conf": "/etc/resolv.conf",
}
# The host's name is written into its other two files as well, so that one search shows what the service shares.
MARK_FILES = f"echo '# {NAME}' | tee -a /etc/hosts /etc/resolv.conf"


def is_podman(client: docker.DockerClient) -> bool:
    with as_tool_failure("could not read the engine's version"):
        components = client.version().get("Components") or ()
    return any("Podman" in component["Name"] for component in components)


def require_shared_identity(client: docker.DockerClient, image: str, labels: Mapping[str, str]) -> None:
    """Start a host and a service on it. Raise ToolFailed with what the service does not inherit."""
    with as_tool_failure("Podman could not start a container"), contextlib.ExitStack() as removal:
        host = client.containers.create(
            image, entrypoint=["sleep", "60"], hostname=NAME, network_mode="none", init=True, labels=dict(labels)
        )
        removal.callback(host.remove, force=True)
        host.start()
        host.exec_run(["sh", "-c", MARK_FILES])

        service = client.containers.create(
            image,
            entrypoint=["grep", "--no-messages", "--files-with-matches", NAME, *SHARED_FILES],
            network_mode=f"container:{host.id}",
            labels=dict(labels),
        )
        removal.callback(service.remove, force=True)
        service.start()
        service.wait(timeout=30)
        inherited = bytes(service.logs()).decode(errors="replace").split()
    missing = [name for path, name in SHARED_FILES.items() if path not in inherited]
    if missing:
        raise ToolFailed(
            f"with this Podman, a container that joins the network of another does not get its {format_list(missing)}, "
            "so the brokers cannot find each other"
        )
