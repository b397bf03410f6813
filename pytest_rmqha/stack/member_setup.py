"""What the check of a member's files and the member itself have alike, so that both take the same files or refuse them."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import docker
import requests

from pytest_rmqha.adapters.archives import FileToPut, packed
from pytest_rmqha.adapters.certificate import made
from pytest_rmqha.adapters.engine import holds
from pytest_rmqha.adapters.open_files import granted_limits
from pytest_rmqha.config.loading.certificates import Lacking, lacking
from pytest_rmqha.config.rabbitmq.broker_environment import node_names
from pytest_rmqha.config.source.config_file import ConfigFile
from pytest_rmqha.stack.hosts import names_of_members
from pytest_rmqha.topology import BalancerSpec, BrokerSpec, Topology

LIMIT = 60.0
Member = BrokerSpec | BalancerSpec


def fill_in(
    member: Member, files: Sequence[ConfigFile], has: Callable[[str], bool], put: Callable[[list[FileToPut]], object]
) -> tuple[Lacking, ...]:
    """Puts a certificate wherever the files name one that neither they nor the container have; returns these places."""
    known = {"HOSTNAME": member.hostname, **dict(member.environment)}
    named = lacking(files, [target for _, target in member.mounts], known)
    missing = tuple(one for one in named if not has(one.path))
    if missing:
        put([FileToPut(one.place, made()) for one in missing])
    return missing


def hosts_file(topology: Topology, files: Mapping[str, Sequence[ConfigFile]]) -> str:
    """The names of all members, as lines of ``/etc/hosts``. The run has them, too, with a broker's peers at the link proxies."""
    names = names_of_members(topology, node_names(topology, files))
    return "".join(f"{m.address} {' '.join(names[m.service])}\n" for m in topology.members)


@dataclass(frozen=True)
class Twin:
    """A short-lived container like a member's: its image, host name, variables, read-only mounts and limit of open files.

    It has no network. ``environment``: what it is told besides.
    """

    client: Any
    member: Member
    image: str
    labels: Mapping[str, str]
    environment: Mapping[str, str]

    def says(self, text: str, put: Sequence[FileToPut], files: Sequence[ConfigFile]) -> tuple[str, tuple[Lacking, ...]]:
        """What a script says there, and which certificates were made for it; the container is removed afterwards."""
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
            ulimits=[docker.types.Ulimit(name="nofile", soft=nofile[0], hard=nofile[1])] if nofile else [],
            mounts=[docker.types.Mount(to, source, type="bind", read_only=True) for source, to in self.member.mounts],
            environment={**dict(self.member.environment), **self.environment},
            labels={**self.labels, "rmqha.role": "preflight"},
        )
        try:
            container.put_archive("/", packed(put))
            made_up = fill_in(
                self.member,
                files,
                lambda path: holds(container, path),
                lambda more: container.put_archive("/", packed(more)),
            )
            container.start()
            with contextlib.suppress(requests.exceptions.RequestException):
                container.wait(timeout=LIMIT)
            return bytes(container.logs()).decode(errors="replace"), made_up
        finally:
            container.remove(force=True, v=True)
