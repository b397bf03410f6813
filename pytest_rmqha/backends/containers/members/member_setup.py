"""Sets up a member's container and its preflight container in the same way, so that both accept the same files."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

import docker
import requests

from pytest_rmqha.backends.containers.differences.balancer_copy import PASSWD, list_host_files
from pytest_rmqha.backends.containers.docker.archives import FileToPut, extract_file, pack_files
from pytest_rmqha.backends.containers.docker.engine import Engine, has_file
from pytest_rmqha.backends.containers.docker.open_files import granted_limits, is_granted
from pytest_rmqha.backends.containers.members import certificate
from pytest_rmqha.backends.containers.members.project import MAX_PROCESSES
from pytest_rmqha.backends.containers.network.addresses import list_names, render_hosts_file
from pytest_rmqha.deployment.deployment import ImageFile
from pytest_rmqha.deployment.files.certificates import (
    CertificateWithoutKey,
    MissingCertificate,
    find_certificates_without_key,
    find_missing_certificates,
)
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.rabbitmq.broker_environment import resolve_node_names
from pytest_rmqha.model.topology import BalancerSpec, BrokerSpec, Topology

LIMIT = 60.0  # seconds for a preflight script
ROOT_ID = 0
Member = BrokerSpec | BalancerSpec


def generate_certificates(
    member: Member,
    files: Sequence[ConfigFile],
    has: Callable[[str], bool],
    put: Callable[[list[FileToPut]], object],
    provide: Callable[[], certificate.Certificates] = certificate.generate_certificates,
    holds_generated_key: Callable[[str], bool] = lambda _path: False,
) -> tuple[MissingCertificate | CertificateWithoutKey, ...]:
    """Generate each certificate that the configuration names but that is missing or lacks its key, and return those.

    ``has`` tells whether the container has a path, and ``put`` copies files into it. ``provide`` returns the
    certificates, which must be the same for all members of a stack. ``holds_generated_key`` recognises a key that
    an earlier call has put into the container.
    """
    variables = {"HOSTNAME": member.hostname, **dict(member.environment)}
    mount_points = [target for _, target in member.mounts]
    candidates = find_missing_certificates(files, mount_points, variables)
    missing = [candidate for candidate in candidates if not has(candidate.path)]
    generated = [FileToPut(absent.place, provide().pem) for absent in missing]

    reissued = []
    for original in find_certificates_without_key(files):
        if has(original.key_path) and not holds_generated_key(original.key_path):
            continue
        with contextlib.suppress(ValueError):  # the program reports a certificate that cannot be read
            generated.append(FileToPut(original.certificate.target, provide().reissue(original.certificate.content)))
            reissued.append(original)

    if generated:
        put(generated)
    return (*missing, *reissued)


def supply_host(
    member: Member,
    files: Sequence[ConfigFile],
    image: str,
    read: Callable[[str], bytes],
    put: Callable[[list[FileToPut]], object],
) -> None:
    """Give a balancer's container what its files rely on the operating system to have."""
    if isinstance(member, BalancerSpec) and (host_files := list_host_files(member, files, image, read)):
        put(host_files)


def parse_user_ids(user: str, passwd: str) -> tuple[int, int]:
    """Return a user's UID and GID, or root's if it is missing; the entrypoint must then fix the cookie's owner."""
    for line in passwd.splitlines():
        try:
            name, _password, uid, gid, *_ = line.split(":")
        except ValueError:
            continue
        if name == user and uid.isdigit() and gid.isdigit():
            return int(uid), int(gid)
    return ROOT_ID, ROOT_ID


def read_user_ids(engine: Engine, service: str, user: str) -> tuple[int, int]:
    """Return the UID and GID of ``USER[:GROUP]`` in a container. A group counts only if it is a number."""
    name, _, group = user.partition(":")
    uid = ROOT_ID
    gid = ROOT_ID
    if name.isdigit():
        uid = int(name)
    elif name:
        passwd = engine.read(service, PASSWD).decode(errors="replace")
        uid, gid = parse_user_ids(name, passwd)
    if group.isdigit():
        gid = int(group)
    return uid, gid


def read_owner(engine: Engine, service: str) -> tuple[int, int]:
    """Return the UID and GID with which a container starts, as its service or its image states them."""
    return read_user_ids(engine, service, engine.container(service).attrs["Config"].get("User") or "")


def list_copies(files: Sequence[ConfigFile], owner: tuple[int, int], folders: Sequence[str] = ()) -> list[FileToPut]:
    """Return the files to copy. They and the volumes at ``folders`` belong to the container's user, as on a host."""
    uid, gid = owner
    copies = []
    if uid != ROOT_ID:
        for folder in folders:
            copies.append(FileToPut(f"{folder}/", b"", mode=0o755, uid=uid, gid=gid))
    for file in files:
        if not isinstance(file, ImageFile):
            copies.append(FileToPut(file.target, file.content, mode=file.mode, uid=uid, gid=gid))
    return copies


def hosts_file(topology: Topology, files: Mapping[str, Sequence[ConfigFile]]) -> str:
    return render_hosts_file("", list_names(topology, resolve_node_names(topology, files)))


@dataclass(frozen=True)
class PreflightContainer:
    """A short-lived container without a network that mirrors a member's image, host name, mounts and limits.

    ``environment`` is added to the member's variables. ``limit`` is the number of seconds that a script may take.
    """

    client: Any
    member: Member
    image: str
    labels: Mapping[str, str]
    environment: Mapping[str, str]
    limit: float = LIMIT

    def run(
        self, script: str, copies: Sequence[FileToPut], files: Sequence[ConfigFile]
    ) -> tuple[str, tuple[MissingCertificate | CertificateWithoutKey, ...]]:
        """Run a script and remove the container. Return the output and the certificates generated for ``files``."""
        container = self._create(script)

        def put(new_files: Sequence[FileToPut]) -> None:
            container.put_archive("/", pack_files(new_files))

        def read(path: str) -> bytes:
            chunks, _ = container.get_archive(path)
            return extract_file(chunks) or b""

        try:
            put(copies)
            supply_host(self.member, files, self.image, read, put)
            generated = generate_certificates(self.member, files, partial(has_file, container), put)
            container.start()
            with contextlib.suppress(requests.exceptions.RequestException):  # the output shows what did not finish
                container.wait(timeout=self.limit)
            return bytes(container.logs()).decode(errors="replace"), generated
        finally:
            container.remove(force=True, v=True)

    def _create(self, script: str) -> Any:
        mounts = [
            docker.types.Mount(target, source, type="bind", read_only=True) for source, target in self.member.mounts
        ]
        return self.client.containers.create(
            self.image,
            entrypoint=["sh", "-c"],
            command=[script],
            user="root",
            network_mode="none",
            hostname=self.member.hostname,
            cap_add=["NET_ADMIN"],
            init=True,
            pids_limit=MAX_PROCESSES,
            ulimits=self._list_ulimits(),
            mounts=mounts,
            environment={**dict(self.member.environment), **self.environment},
            labels={**self.labels, "rmqha.role": "preflight"},
        )

    def _list_ulimits(self) -> list[docker.types.Ulimit]:
        """Return a balancer's limit of open files, as it will be in the run. A broker's checks need none."""
        if not isinstance(self.member, BalancerSpec):
            return []
        stated = self.member.nofile
        if stated is not None and is_granted(self.client, self.image, self.labels, "nofile", stated):
            soft, hard = stated
        else:
            hard = granted_limits(self.client, self.image, self.labels)["balancer"]
            soft = hard
        return [docker.types.Ulimit(name="nofile", soft=soft, hard=hard)]
