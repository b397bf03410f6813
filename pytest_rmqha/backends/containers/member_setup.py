"""Setup shared by a member's container and its preflight container, so that both accept the same files."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

import docker
import requests

from pytest_rmqha.backends.containers.adapters.archives import FileToPut, pack_files
from pytest_rmqha.backends.containers.adapters.engine import Engine, has_file
from pytest_rmqha.backends.containers.adapters.open_files import granted_limits
from pytest_rmqha.backends.containers.addresses import list_names, render_hosts_file
from pytest_rmqha.backends.containers.certificate import generate_pem
from pytest_rmqha.backends.containers.project import MAX_PROCESSES
from pytest_rmqha.config.loading.certificates import MissingCertificate, find_missing_certificates
from pytest_rmqha.config.rabbitmq.broker_environment import resolve_node_names
from pytest_rmqha.config.source.config_file import ConfigFile
from pytest_rmqha.config.source.deployment import ImageFile
from pytest_rmqha.topology import BalancerSpec, BrokerSpec, Topology

LIMIT = 60.0
Member = BrokerSpec | BalancerSpec


def generate_certificates(
    member: Member, files: Sequence[ConfigFile], has: Callable[[str], bool], put: Callable[[list[FileToPut]], object]
) -> tuple[MissingCertificate, ...]:
    """Generate each certificate that the configuration names but nothing provides, and return those paths."""
    known = {"HOSTNAME": member.hostname, **dict(member.environment)}
    named = find_missing_certificates(files, [target for _, target in member.mounts], known)
    missing = tuple(one for one in named if not has(one.path))
    if missing:
        put([FileToPut(one.place, generate_pem()) for one in missing])
    return missing


def parse_user_ids(user: str, passwd: str) -> tuple[int, int]:
    """Return a user's UID and GID, or root's if it is missing; the entrypoint must then fix the cookie's owner."""
    for line in passwd.splitlines():
        name, *fields = line.split(":")
        if name == user and len(fields) >= 3 and fields[1].isdigit() and fields[2].isdigit():
            return int(fields[1]), int(fields[2])
    return 0, 0


def read_user_ids(engine: Engine, service: str, user: str) -> tuple[int, int]:
    """Return the UID and GID of ``USER[:GROUP]`` in a container. A group counts only if it is a number."""
    name, _, group = user.partition(":")
    if name.isdigit() or not name:
        uid, gid = int(name or 0), 0
    else:
        uid, gid = parse_user_ids(name, engine.read(service, "/etc/passwd").decode(errors="replace"))
    return uid, int(group) if group.isdigit() else gid


def read_owner(engine: Engine, service: str) -> tuple[int, int]:
    """Return the UID and GID with which a container starts, as its service or its image states them."""
    return read_user_ids(engine, service, engine.container(service).attrs["Config"].get("User") or "")


def list_copies(files: Sequence[ConfigFile], owner: tuple[int, int], folders: Sequence[str] = ()) -> list[FileToPut]:
    """Return the files to copy. They and the volumes at ``folders`` belong to the container's user, as on a host."""
    handed_over = [FileToPut(f"{folder}/", b"", 0o755, *owner) for folder in folders if owner[0]]
    return handed_over + [FileToPut(f.target, f.content, f.mode, *owner) for f in files if not isinstance(f, ImageFile)]


def hosts_file(topology: Topology, files: Mapping[str, Sequence[ConfigFile]]) -> str:
    return render_hosts_file("", list_names(topology, resolve_node_names(topology, files)))


@dataclass(frozen=True)
class PreflightContainer:
    """A short-lived container without a network that mirrors a member's image, host name, mounts and limits.

    ``environment`` is added to the member's variables.
    """

    client: Any
    member: Member
    image: str
    labels: Mapping[str, str]
    environment: Mapping[str, str]

    def run(
        self, text: str, put: Sequence[FileToPut], files: Sequence[ConfigFile]
    ) -> tuple[str, tuple[MissingCertificate, ...]]:
        """Run a script and remove the container. Return the output and the certificates generated for it."""
        nofile = self.member.nofile if isinstance(self.member, BalancerSpec) else None
        if nofile is None and isinstance(self.member, BalancerSpec):
            limit = granted_limits(self.client, self.image, self.labels)["balancer"]
            nofile = limit, limit
        container = self.client.containers.create(
            self.image,
            entrypoint=["sh", "-c"],
            command=[text],
            user="root",
            network_mode="none",
            hostname=self.member.hostname,
            cap_add=["NET_ADMIN"],
            init=True,
            pids_limit=MAX_PROCESSES,
            ulimits=[docker.types.Ulimit(name="nofile", soft=nofile[0], hard=nofile[1])] if nofile else [],
            mounts=[docker.types.Mount(to, source, type="bind", read_only=True) for source, to in self.member.mounts],
            environment={**dict(self.member.environment), **self.environment},
            labels={**self.labels, "rmqha.role": "preflight"},
        )
        try:
            container.put_archive("/", pack_files(put))
            generated = generate_certificates(
                self.member,
                files,
                partial(has_file, container),
                lambda more: container.put_archive("/", pack_files(more)),
            )
            container.start()
            with contextlib.suppress(requests.exceptions.RequestException):
                container.wait(timeout=LIMIT)
            return bytes(container.logs()).decode(errors="replace"), generated
        finally:
            container.remove(force=True, v=True)
