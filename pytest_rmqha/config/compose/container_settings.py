"""Reads and validates the mounts, variables and known hosts of Compose services.

A service must not be able to change data that exists outside the run. A plain volume is safe, because it is created and
removed with the run's Compose project.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import PurePosixPath
from typing import Any

from pytest_rmqha.config.source.config_file import BALANCER_TARGETS, BROKER_TARGETS, DROP_INS
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.topology import Pairs

PROJECT = "rmqha-reading"
"""The project name used to read Compose files. A volume without this prefix has a fixed name and outlives the run."""
CONFIGURATION = (*BROKER_TARGETS.values(), *BALANCER_TARGETS.values())
FOLDERS = tuple(str(PurePosixPath(pattern).parent) for pattern in DROP_INS.values())
"""Folders from which every file is read, so a mount inside them also changes the configuration."""
PER_RUN_DATA = ("/var/lib/rabbitmq/mnesia", "/var/lib/rabbitmq/.erlang.cookie")
ENGINE_SOCKETS = ("docker.sock", "podman.sock", "containerd.sock")
"""Access to an engine socket allows any change on the engine, even through a read-only mount."""


@dataclass(frozen=True)
class Mount:
    """A mount. ``kind`` is Compose's type; ``source`` is a path, a volume key, or empty for an anonymous volume."""

    kind: str
    source: str
    target: str
    read_only: bool = False


def reject_unsafe_mounts(name: str, config: Mapping[str, Any], members: Collection[str]) -> None:
    """Raise UserInputError if a mount exposes data outside the run to writes, or hides a member's files or data."""
    services: Mapping[str, Any] = config.get("services") or {}
    volumes: Mapping[str, Any] = config.get("volumes") or {}
    for service in services:
        what = f"mounts of service {service} in topology {name}"
        for mount in _list_mounts(services, service, frozenset()):
            if service in members:
                _reject_hiding_mount(what, mount)
            if foreign := _describe_external_data(mount, volumes):
                raise UserInputError(
                    what,
                    f"{foreign}, writable at {mount.target}",
                    "no writable mount of data that exists outside the run",
                    "remove the mount, make it read-only (:ro), or use a plain volume without 'name:', 'external:' "
                    "or 'driver_opts:', which is created and removed with the run",
                )


def list_read_only_mounts(config: Mapping[str, Any], service: str) -> tuple[tuple[str, str], ...]:
    """Return (source, target) for a service's read-only bind mounts and its ``configs`` and ``secrets`` files."""
    found = []
    for mount in _list_mounts(config.get("services") or {}, service, frozenset()):
        if mount.kind == "bind" and mount.read_only:
            found.append((mount.source, mount.target))
        elif mount.kind in ("configs", "secrets"):
            declared = (config.get(mount.kind) or {}).get(mount.source) or {}
            place = mount.target if mount.target.startswith("/") else f"/run/secrets/{mount.target}"
            found += [(str(declared["file"]), place)] if declared.get("file") else []
    return tuple(found)


def _reject_hiding_mount(what: str, mount: Mount) -> None:
    target = PurePosixPath(mount.target)
    hidden = [place for place in (*CONFIGURATION, *FOLDERS) if PurePosixPath(place).is_relative_to(target)]
    around = [place for place in FOLDERS if target.is_relative_to(place)]
    if hidden or around:
        expected = f"no mount that hides {', '.join(hidden[:3])}" if hidden else f"no mount inside {around[0]}"
        raise UserInputError(what, mount.target, expected, "supply these files with --rmq-config, and remove the mount")
    overlaps = any(PurePosixPath(path).is_relative_to(target) or target.is_relative_to(path) for path in PER_RUN_DATA)
    if mount.kind == "bind" and overlaps:
        expected = "no host path there, because each run starts with empty disks and a new Erlang cookie"
        remedy = "remove the mount, or use a plain volume if the broker needs a separate disk"
        raise UserInputError(what, f"host path {mount.source} mounted at {mount.target}", expected, remedy)


def _describe_external_data(mount: Mount, volumes: Mapping[str, Any]) -> str:
    """Describe the data outside the run that the mount could change, or return ""."""
    if mount.kind == "bind" and mount.source.endswith(ENGINE_SOCKETS):
        return f"the container engine's socket ({mount.source})"
    if mount.read_only or mount.kind in ("tmpfs", "image", "configs", "secrets"):
        return ""
    if mount.kind != "volume":
        return f"{mount.source or mount.kind} on the host"
    volume = volumes.get(mount.source) or {}
    if volume.get("external"):
        return f"external volume {volume.get('name') or mount.source}"
    if volume.get("name") not in (None, f"{PROJECT}_{mount.source}"):
        return f"volume {volume['name']}, which has a fixed name"
    options = volume.get("driver_opts") or {}
    if volume.get("driver") not in (None, "local") or (options and options.get("type") != "tmpfs"):
        place = options.get("device") or f"driver {volume.get('driver')}"
        return f"volume {mount.source}, whose data is stored elsewhere ({place})"
    return ""


def _list_mounts(services: Mapping[str, Any], service: str, seen: frozenset[str]) -> Iterator[Mount]:
    """Yield a service's mounts, including those inherited through ``volumes_from``."""
    body = services.get(service) or {}
    for key in ("volumes", "configs", "secrets"):
        for mount in body.get(key) or ():
            if isinstance(mount, Mapping) and mount.get("target"):
                source, read_only = str(mount.get("source") or ""), bool(mount.get("read_only"))
                yield Mount(str(mount.get("type") or key), source, str(mount["target"]), read_only)
            elif isinstance(mount, str) and key == "volumes":
                yield _parse_short_mount(mount)
    tmpfs = body.get("tmpfs") or ()
    for entry in [tmpfs] if isinstance(tmpfs, str) else tmpfs:
        yield Mount("tmpfs", "", str(entry).partition(":")[0])
    for entry in body.get("volumes_from") or ():
        kind, _, rest = str(entry).partition(":")
        read_only = str(entry).endswith(":ro")
        if kind == "container":
            yield Mount("volumes", f"volumes of container {rest.partition(':')[0]}", "their original paths", read_only)
        elif kind not in seen:
            for mount in _list_mounts(services, kind, seen | {service}):
                yield Mount(mount.kind, mount.source, mount.target, mount.read_only or read_only)


def _parse_short_mount(text: str) -> Mount:
    """Parse the short syntax: ``TARGET``, ``SOURCE:TARGET`` or ``SOURCE:TARGET:ro,z``."""
    if ":" not in text:
        return Mount("volume", "", text)
    source, target, *options = text.split(":")
    kind = "bind" if source[:1] in ("/", ".", "~") else "volume"
    return Mount(kind, source, target, "ro" in ",".join(options).split(","))


def reject_swarm_features(
    name: str, config: Mapping[str, Any], services: Mapping[str, Any], members: Iterable[str]
) -> None:
    """Raise UserInputError for Swarm features: replicas, host name templates and overlay networks."""
    for service in members:
        body = services[service]
        deploy, hostname = body.get("deploy"), str(body.get("hostname"))
        declared = body.get("scale"), deploy.get("replicas") if isinstance(deploy, Mapping) else None
        scale = next((str(one) for one in declared if one is not None), "1")
        if scale != "1" or "{{" in hostname:
            got = f"{scale} replicas" if scale != "1" else f"host name {hostname}, a template that only Swarm expands"
            expected = "one container with its own host name and address"
            remedy = "define a separate service for each broker and balancer"
            raise UserInputError(f"service {service} in topology {name}", got, expected, remedy)
    networks = config.get("networks")
    for network, declared in networks.items() if isinstance(networks, Mapping) else ():
        if isinstance(declared, Mapping) and declared.get("driver") == "overlay":
            what = f"driver of network {network} in topology {name}"
            raise UserInputError(what, "overlay", "bridge, because all services run on one machine", "remove it")


FILE_VARIABLE = re.compile(r"RABBITMQ_(CONFIG|ADVANCED_CONFIG|CONF_ENV|ENABLED_PLUGINS)_FILES?")
STANDARD_FILES = (*CONFIGURATION, DROP_INS["broker"], DROP_INS["broker"].rpartition("/")[0])
OBSOLETE_VARIABLE = re.compile(
    r"RABBITMQ_((MANAGEMENT_)?SSL_[A-Z_]+|DEFAULT_(USER|PASS)_FILE|VM_MEMORY_HIGH_WATERMARK)"
)
"""Ignored by RabbitMQ. Official images up to 3.8 copy them to rabbitmq.conf; later ones exit (docker-entrypoint.sh)."""
BITNAMI = re.compile(r"(^|/)bitnami[a-z]*/rabbitmq\b")
"""These images are configured by variables and read their files from /opt/bitnami (rabbitmq-env.sh)."""


def reject_config_overrides(name: str, services: Mapping[str, Any], members: Iterable[str]) -> None:
    """Raise UserInputError if an image or a variable would make a broker ignore the configuration under test."""
    for service in members:
        image = str(services[service].get("image") or "")
        if BITNAMI.search(image):
            expected = "an image that reads its configuration from /etc/rabbitmq, which Bitnami's does not"
            remedy = "use an official image such as rabbitmq:4.2-management, and set its options in rabbitmq.conf"
            raise UserInputError(f"image of service {service} in topology {name}", image, expected, remedy)
        for variable, value in read_pairs(services[service], "environment"):
            if FILE_VARIABLE.fullmatch(variable) and value and not _is_standard_path(value):
                expected = "no variable that makes the broker read configuration files other than the standard ones"
                remedy = "supply the file with --rmq-config, and remove the variable"
                raise UserInputError(f"environment of service {service} in topology {name}", variable, expected, remedy)
            if OBSOLETE_VARIABLE.fullmatch(variable) and value:
                raise UserInputError(
                    f"environment of service {service} in topology {name}",
                    variable,
                    "no obsolete variable: RabbitMQ ignores this one, and official images since 3.9 exit if it is set",
                    "move the setting to rabbitmq.conf, and remove the variable",
                )


def _is_standard_path(place: str) -> bool:
    return bool({place, f"{place}.conf", f"{place}.config", place.rstrip("/")} & {*STANDARD_FILES})


PLACEHOLDER_ADDRESS = "192.0.2.1"
"""A placeholder (RFC 5737) for an address not assigned yet. File checks only need the name to resolve."""


def read_container_settings(config: Mapping[str, Any], service: str, dns: Pairs = ()) -> tuple[Pairs, Pairs, Pairs]:
    """Return a service's variables, its read-only mounts, and the hosts it knows from ``extra_hosts`` and ``dns``."""
    body = (config.get("services") or {}).get(service) or {}
    declared = body.get("extra_hosts") or {}
    split = (re.split("[=:]", str(entry), maxsplit=1) for entry in declared)
    pairs = declared.items() if isinstance(declared, Mapping) else split
    known = ((str(name), str(address).strip("[]")) for name, address in pairs)
    hosts = tuple(one for one in known if one[1] != "host-gateway")
    return read_pairs(body, "environment"), list_read_only_mounts(config, service), (*hosts, *dns)


def list_dns_names(config: Mapping[str, Any], network: str, members: Collection[str]) -> Pairs:
    """Return (name, address) for the aliases and non-member services that the engine's DNS resolves on a network."""
    found: dict[str, str] = {}
    for service, body in (config.get("services") or {}).items():
        networks = (body or {}).get("networks") or {}
        if network in networks:
            attached = (networks[network] if isinstance(networks, Mapping) else None) or {}
            others = [] if service in members else [service]
            names = (*others, body.get("container_name"), *(attached.get("aliases") or ()))
            found |= {str(name): str(attached.get("ipv4_address") or PLACEHOLDER_ADDRESS) for name in names if name}
    return tuple(found.items())


def read_pairs(service: Mapping[str, Any], key: str) -> Pairs:
    """Return a service's variables, labels or sysctls, from a mapping or a list. One without a value is empty."""
    declared = service.get(key) or {}
    pairs = declared.items() if isinstance(declared, Mapping) else (str(one).partition("=")[::2] for one in declared)
    return tuple((str(name), "" if value is None else str(value)) for name, value in pairs)
