"""Reads and validates the mounts, variables and known hosts of Compose services.

A service must not be able to change data that exists outside the run. A plain volume is safe, because it is created and
removed with the run's Compose project.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import PurePosixPath
from typing import Any

from pytest_rmqha.config.source.config_file import BALANCER_TARGETS, BROKER_TARGETS, DROP_INS
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.model.topology import Pairs

PROJECT = "rmqha-reading"
"""The project name used to read Compose files. A volume without this prefix has a fixed name and outlives the run."""
CONFIG_FILES = (*BROKER_TARGETS.values(), *BALANCER_TARGETS.values())
DROP_IN_FOLDERS = tuple(posixpath.dirname(pattern) for pattern in DROP_INS.values())
"""Folders from which every file is read, so a mount inside them also changes the configuration."""
STANDARD_PATHS = (*CONFIG_FILES, DROP_INS["broker"], posixpath.dirname(DROP_INS["broker"]))
PER_RUN_DATA = ("/var/lib/rabbitmq/mnesia", "/var/lib/rabbitmq/.erlang.cookie")
ENGINE_SOCKETS = ("docker.sock", "podman.sock", "containerd.sock")
"""Access to an engine socket allows any change on the engine, even through a read-only mount."""
PLACEHOLDER_ADDRESS = "192.0.2.1"
"""A placeholder (RFC 5737) for an address not assigned yet. File checks only need the name to resolve."""
MAX_PATHS_SHOWN = 3

FILE_VARIABLE = re.compile(r"RABBITMQ_(CONFIG|ADVANCED_CONFIG|CONF_ENV|ENABLED_PLUGINS)_FILES?")
"""Matches ``RABBITMQ_CONFIG_FILE``. Such a variable changes the path from which the broker reads a file."""
OBSOLETE_VARIABLE = re.compile(
    r"RABBITMQ_((MANAGEMENT_)?SSL_[A-Z_]+|DEFAULT_(USER|PASS)_FILE|VM_MEMORY_HIGH_WATERMARK)"
)
"""Matches ``RABBITMQ_SSL_CERTFILE``, which RabbitMQ ignores. Official images up to 3.8 copy such variables to
rabbitmq.conf; later ones exit (docker-entrypoint.sh)."""
BITNAMI = re.compile(r"(^|/)bitnami[a-z]*/rabbitmq\b")
"""Matches ``bitnamilegacy/rabbitmq:4.1``. These images are configured by variables and read their files from
/opt/bitnami (rabbitmq-env.sh)."""
_HOST_SEPARATOR = re.compile("[=:]")
"""Matches the sign in ``mq1=198.18.0.1`` and in ``mq1:198.18.0.1``. Compose accepts both."""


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
        for mount in _list_mounts(services, service):
            if service in members:
                _reject_mount_over_configuration(what, mount)
                _reject_mount_over_run_data(what, mount)
            if external_data := _describe_external_data(mount, volumes):
                raise UserInputError(
                    what,
                    f"{external_data}, writable at {mount.target}",
                    "no writable mount of data that exists outside the run",
                    "remove the mount, make it read-only (:ro), or use a plain volume without 'name:', 'external:' "
                    "or 'driver_opts:', which is created and removed with the run",
                )


def list_read_only_mounts(config: Mapping[str, Any], service: str) -> Pairs:
    """Return (source, target) for a service's read-only bind mounts and its ``configs`` and ``secrets`` files."""
    mounts = []
    for mount in _list_mounts(config.get("services") or {}, service):
        if mount.kind == "bind" and mount.read_only:
            mounts.append((mount.source, mount.target))
        elif mount.kind in ("configs", "secrets"):
            file = get_nested(config, mount.kind, mount.source, "file")
            if file:
                mounts.append((str(file), posixpath.join("/run/secrets", mount.target)))
    return tuple(mounts)


def _reject_mount_over_configuration(what: str, mount: Mount) -> None:
    target = PurePosixPath(mount.target)
    remedy = "supply these files with --rmq-config, and remove the mount"
    hidden_paths = [path for path in (*CONFIG_FILES, *DROP_IN_FOLDERS) if PurePosixPath(path).is_relative_to(target)]
    if hidden_paths:
        examples = ", ".join(hidden_paths[:MAX_PATHS_SHOWN])
        raise UserInputError(what, mount.target, f"no mount that hides {examples}", remedy)
    for folder in DROP_IN_FOLDERS:
        if target.is_relative_to(folder):
            raise UserInputError(what, mount.target, f"no mount inside {folder}", remedy)


def _reject_mount_over_run_data(what: str, mount: Mount) -> None:
    target = PurePosixPath(mount.target)
    overlaps = any(PurePosixPath(path).is_relative_to(target) or target.is_relative_to(path) for path in PER_RUN_DATA)
    if mount.kind == "bind" and overlaps:
        expected = "no host path there, because each run starts with empty disks and a new Erlang cookie"
        remedy = "remove the mount, or use a plain volume if the broker needs a separate disk"
        raise UserInputError(what, f"host path {mount.source} mounted at {mount.target}", expected, remedy)


def _describe_external_data(mount: Mount, volumes: Mapping[str, Any]) -> str | None:
    """Describe the data outside the run that the mount could change. Return None if the mount is safe."""
    if mount.kind == "bind" and mount.source.endswith(ENGINE_SOCKETS):
        return f"the container engine's socket ({mount.source})"
    if mount.read_only or mount.kind in ("tmpfs", "image", "configs", "secrets"):
        return None
    if mount.kind != "volume":
        source = mount.source or mount.kind
        return f"{source} on the host"
    return _describe_external_volume(mount.source, volumes.get(mount.source) or {})


def _describe_external_volume(key: str, volume: Mapping[str, Any]) -> str | None:
    """Describe a volume whose data outlives the run. Return None for a plain one."""
    if volume.get("external"):
        name = volume.get("name") or key
        return f"external volume {name}"
    generated_name = f"{PROJECT}_{key}"
    if volume.get("name") not in (None, generated_name):
        return f"volume {volume['name']}, which has a fixed name"

    driver = volume.get("driver")
    options = volume.get("driver_opts") or {}
    mounts_device = bool(options) and options.get("type") != "tmpfs"
    if driver not in (None, "local") or mounts_device:
        place = options.get("device") or f"driver {driver}"
        return f"volume {key}, whose data is stored elsewhere ({place})"
    return None


def _list_mounts(services: Mapping[str, Any], service: str, visited: frozenset[str] = frozenset()) -> Iterator[Mount]:
    """Yield a service's mounts, including those inherited through ``volumes_from``, which may form a cycle."""
    body = services.get(service) or {}
    yield from _list_own_mounts(body)

    for entry in body.get("volumes_from") or ():  # SERVICE[:ro] or container:NAME[:ro]
        lender, _, rest = str(entry).partition(":")
        read_only = str(entry).endswith(":ro")
        if lender == "container":  # its mounts are unknown, so one entry describes them all for the error
            container = rest.partition(":")[0]
            source = f"volumes of container {container}"
            yield Mount(kind="volumes", source=source, target="their original paths", read_only=read_only)
        elif lender not in visited:
            for mount in _list_mounts(services, lender, visited | {service}):
                yield replace(mount, read_only=mount.read_only or read_only)


def _list_own_mounts(body: Mapping[str, Any]) -> Iterator[Mount]:
    for key in ("volumes", "configs", "secrets"):
        for mount in body.get(key) or ():
            if isinstance(mount, Mapping) and mount.get("target"):
                yield Mount(
                    kind=str(mount.get("type") or key),
                    source=str(mount.get("source") or ""),
                    target=str(mount["target"]),
                    read_only=bool(mount.get("read_only")),
                )
            elif isinstance(mount, str) and key == "volumes":
                yield _parse_short_mount(mount)

    tmpfs = body.get("tmpfs") or ()
    if isinstance(tmpfs, str):
        tmpfs = [tmpfs]
    for entry in tmpfs:  # TARGET[:OPTIONS]
        yield Mount(kind="tmpfs", source="", target=str(entry).partition(":")[0])


def _parse_short_mount(text: str) -> Mount:
    """Parse the short syntax: ``TARGET``, ``SOURCE:TARGET`` or ``SOURCE:TARGET:ro,z``."""
    if ":" not in text:
        return Mount(kind="volume", source="", target=text)
    source, target, *option_lists = text.split(":")
    kind = "bind" if source.startswith(("/", ".", "~")) else "volume"
    read_only = any("ro" in options.split(",") for options in option_lists)
    return Mount(kind=kind, source=source, target=target, read_only=read_only)


def reject_swarm_features(
    name: str, config: Mapping[str, Any], services: Mapping[str, Any], members: Iterable[str]
) -> None:
    """Raise UserInputError for Swarm features: replicas, host name templates and overlay networks."""
    for service in members:
        if got := _describe_replication(services[service]):
            expected = "one container with its own host name and address"
            remedy = "define a separate service for each broker and balancer"
            raise UserInputError(f"service {service} in topology {name}", got, expected, remedy)

    networks = config.get("networks")
    if not isinstance(networks, Mapping):
        return
    for network in networks:
        if get_nested(networks, network, "driver") == "overlay":
            what = f"driver of network {network} in topology {name}"
            raise UserInputError(what, "overlay", "bridge, because all services run on one machine", "remove it")


def _describe_replication(body: Mapping[str, Any]) -> str | None:
    """Describe what shows that a service is not exactly one container, if anything does."""
    replicas = body.get("scale")
    if replicas is None:
        replicas = get_nested(body, "deploy", "replicas")
    if replicas is not None and str(replicas) != "1":
        return f"{replicas} replicas"
    hostname = str(body.get("hostname"))
    if "{{" in hostname:
        return f"host name {hostname}, a template that only Swarm expands"
    return None


def reject_config_overrides(name: str, services: Mapping[str, Any], members: Iterable[str]) -> None:
    """Raise UserInputError if an image or a variable would make a broker ignore the configuration under test."""
    for service in members:
        image = str(services[service].get("image") or "")
        if BITNAMI.search(image):
            expected = "an image that reads its configuration from /etc/rabbitmq, which Bitnami's does not"
            remedy = "use an official image such as rabbitmq:4.2-management, and set its options in rabbitmq.conf"
            raise UserInputError(f"image of service {service} in topology {name}", image, expected, remedy)
        for variable, value in read_pairs(services[service], "environment"):
            if value:
                _check_variable(f"environment of service {service} in topology {name}", variable, value)


def _check_variable(what: str, variable: str, value: str) -> None:
    if FILE_VARIABLE.fullmatch(variable) and not _is_standard_path(value):
        expected = "no variable that makes the broker read configuration files other than the standard ones"
        raise UserInputError(what, variable, expected, "supply the file with --rmq-config, and remove the variable")
    if OBSOLETE_VARIABLE.fullmatch(variable):
        expected = "no obsolete variable: RabbitMQ ignores this one, and official images since 3.9 exit if it is set"
        raise UserInputError(what, variable, expected, "move the setting to rabbitmq.conf, and remove the variable")


def _is_standard_path(path: str) -> bool:
    spellings = (path, f"{path}.conf", f"{path}.config", path.rstrip("/"))
    return any(spelling in STANDARD_PATHS for spelling in spellings)


def read_extra_hosts(service: Mapping[str, Any]) -> Pairs:
    """Return (name, address) for a service's ``extra_hosts``, except those that lead to the engine's machine."""
    declared = service.get("extra_hosts") or {}
    entries: Iterable[Sequence[object]]
    if isinstance(declared, Mapping):
        entries = declared.items()
    else:
        entries = [_HOST_SEPARATOR.split(str(entry), maxsplit=1) for entry in declared]

    hosts = []
    for name, value in entries:
        address = str(value).strip("[]")  # an IPv6 address may be in brackets
        if address != "host-gateway":
            hosts.append((str(name), address))
    return tuple(hosts)


def list_dns_names(config: Mapping[str, Any], network: str, members: Collection[str]) -> Pairs:
    """Return (name, address) for the aliases and non-member services that the engine's DNS resolves on a network."""
    addresses: dict[str, str] = {}
    services = config.get("services") or {}
    for service, body in services.items():
        networks = get_nested(body, "networks") or {}
        if network not in networks:
            continue
        attachment = get_nested(networks, network) or {}
        names = [] if service in members else [service]
        names.append(body.get("container_name"))
        names.extend(attachment.get("aliases") or ())
        for name in names:
            if name:
                addresses[str(name)] = str(attachment.get("ipv4_address") or PLACEHOLDER_ADDRESS)
    return tuple(addresses.items())


def read_pairs(service: Mapping[str, Any], key: str) -> Pairs:
    """Return a service's variables, labels or sysctls, from a mapping or a list. One without a value is empty."""
    declared = service.get(key) or {}
    pairs = []
    if isinstance(declared, Mapping):
        for name, value in declared.items():
            text = "" if value is None else str(value)
            pairs.append((str(name), text))
    else:
        for entry in declared:
            name, _, text = str(entry).partition("=")
            pairs.append((name, text))
    return tuple(pairs)


def get_nested(value: Any, *keys: str) -> Any:
    """Return the value at a path of keys, or None if any level is missing or is not a mapping."""
    for key in keys:
        if not isinstance(value, Mapping):
            return None
        value = value.get(key)
    return value
