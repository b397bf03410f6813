"""What the services of a compose file may mount: nothing that a run could change and that was there before it or outlives it.

A plain volume of the compose file belongs to the run's own project: it is made for the run and removed with it.

What a swarm alone makes of a compose file, refused by name: a run starts one container for each service. Pure.

Images and variables by which a member would run on other files than those that are judged. Pure.

What a compose file puts around a member's program: variables, files of the host, and names of other hosts. Pure.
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
"""The project name under which compose files are read. A volume that is not called after it has a name of its own, which it
keeps when the project gets the run's name."""
CONFIGURATION = (*BROKER_TARGETS.values(), *BALANCER_TARGETS.values())
FOLDERS = tuple(str(PurePosixPath(pattern).parent) for pattern in DROP_INS.values())
"""Whatever is in there is read, so a mount within them counts, too."""
OF_EACH_RUN = ("/var/lib/rabbitmq/mnesia", "/var/lib/rabbitmq/.erlang.cookie")
ENGINES = ("docker.sock", "podman.sock", "containerd.sock")
"""Whoever can talk to an engine can change everything on it, also through a mount that is read-only."""


@dataclass(frozen=True)
class Mount:
    """One mount of a service. ``kind``: compose's word; ``source``: a path, a volume's key, or empty for an anonymous volume."""

    kind: str
    source: str
    target: str
    read_only: bool = False


def refuse_foreign(name: str, config: Mapping[str, Any], members: Collection[str]) -> None:
    """UserInputError for the first mount of topology ``name`` by which a run could harm what is not its own, and for one of a
    member (broker or balancer) that hides the files and data which each run puts there.
    """
    services: Mapping[str, Any] = config.get("services") or {}
    volumes: Mapping[str, Any] = config.get("volumes") or {}
    for service in services:
        what = f"mounts of service {service} in topology {name}"
        for mount in _mounts(services, service, frozenset()):
            if service in members:
                _refuse_hidden(what, mount)
            if foreign := _foreign(mount, volumes):
                raise UserInputError(
                    what,
                    f"{foreign}, writable at {mount.target}",
                    "nothing that was there before the run, or outlives it, where a service can write",
                    "take the mount out, or make it read-only (:ro), or a plain volume of the compose file without 'name:', "
                    "'external:' and 'driver_opts:': that is made for the run and removed with it",
                )


def read_only_of_host(config: Mapping[str, Any], service: str) -> tuple[tuple[str, str], ...]:
    """(source, target) of what a service reads of the host: files and folders, and the files of ``configs`` and ``secrets``."""
    found = []
    for mount in _mounts(config.get("services") or {}, service, frozenset()):
        if mount.kind == "bind" and mount.read_only:
            found.append((mount.source, mount.target))
        elif mount.kind in ("configs", "secrets"):
            stated = (config.get(mount.kind) or {}).get(mount.source) or {}
            place = mount.target if mount.target.startswith("/") else f"/run/secrets/{mount.target}"
            found += [(str(stated["file"]), place)] if stated.get("file") else []
    return tuple(found)


def _refuse_hidden(what: str, mount: Mount) -> None:
    target = PurePosixPath(mount.target)
    hidden = [place for place in (*CONFIGURATION, *FOLDERS) if PurePosixPath(place).is_relative_to(target)]
    around = [place for place in FOLDERS if target.is_relative_to(place)]
    if hidden or around:
        raise UserInputError(
            what,
            mount.target,
            f"none that holds {', '.join(hidden[:3])}" if hidden else f"none within {around[0]}",
            "give these files by --rmq-config, and take the mount out",
        )
    if mount.kind == "bind" and any(
        PurePosixPath(place).is_relative_to(target) or target.is_relative_to(place) for place in OF_EACH_RUN
    ):
        raise UserInputError(
            what,
            f"{mount.source} of the host at {mount.target}",
            "nothing of the host there: each run begins with empty disks and a cookie of its own",
            "take the mount out; for a disk of its own give the broker a plain volume of the compose file",
        )


def _foreign(mount: Mount, volumes: Mapping[str, Any]) -> str:
    """What of others the mount could change; empty where there is nothing."""
    if mount.kind == "bind" and mount.source.endswith(ENGINES):
        return f"the engine itself ({mount.source})"
    if mount.read_only or mount.kind in ("tmpfs", "image", "configs", "secrets"):
        return ""
    if mount.kind != "volume":
        return f"{mount.source or mount.kind} of the host"
    volume = volumes.get(mount.source) or {}
    if volume.get("external"):
        return f"external volume {volume.get('name') or mount.source}"
    if volume.get("name") not in (None, f"{PROJECT}_{mount.source}"):
        return f"volume {volume['name']}, which has a name of its own"
    options = volume.get("driver_opts") or {}
    if volume.get("driver") not in (None, "local") or (options and options.get("type") != "tmpfs"):
        place = options.get("device") or f"driver {volume.get('driver')}"
        return f"volume {mount.source}, whose data is elsewhere ({place})"
    return ""


def _mounts(services: Mapping[str, Any], service: str, seen: frozenset[str]) -> Iterator[Mount]:
    """A service's own mounts, and those that it takes from other services and containers."""
    body = services.get(service) or {}
    for key in ("volumes", "configs", "secrets"):
        for mount in body.get(key) or ():
            if isinstance(mount, Mapping) and mount.get("target"):
                source, read_only = str(mount.get("source") or ""), bool(mount.get("read_only"))
                yield Mount(str(mount.get("type") or key), source, str(mount["target"]), read_only)
            elif isinstance(mount, str) and key == "volumes":
                yield _short(mount)
    tmpfs = body.get("tmpfs") or ()
    for entry in [tmpfs] if isinstance(tmpfs, str) else tmpfs:
        yield Mount("tmpfs", "", str(entry).partition(":")[0])
    for entry in body.get("volumes_from") or ():
        kind, _, rest = str(entry).partition(":")
        read_only = str(entry).endswith(":ro")
        if kind == "container":
            yield Mount(
                "volumes",
                f"volumes of container {rest.partition(':')[0]}",
                "the places that they have there",
                read_only,
            )
        elif kind not in seen:
            for mount in _mounts(services, kind, seen | {service}):
                yield Mount(mount.kind, mount.source, mount.target, mount.read_only or read_only)


def _short(text: str) -> Mount:
    """``/there``, ``here:/there`` or ``here:/there:ro,z``."""
    if ":" not in text:
        return Mount("volume", "", text)
    source, target, *options = text.split(":")
    return Mount(
        "bind" if source[:1] in ("/", ".", "~") else "volume", source, target, "ro" in ",".join(options).split(",")
    )


def refuse_swarm(name: str, config: Mapping[str, Any], services: Mapping[str, Any], members: Iterable[str]) -> None:
    """One service for all brokers: its members would have neither names nor addresses of their own. A network across hosts."""
    for service in members:
        body = services[service]
        deploy, hostname = body.get("deploy"), str(body.get("hostname"))
        stated = body.get("scale"), deploy.get("replicas") if isinstance(deploy, Mapping) else None
        scale = next((str(one) for one in stated if one is not None), "1")
        if scale != "1" or "{{" in hostname:
            raise UserInputError(
                f"service {service} in topology {name}",
                f"{scale} containers of it" if scale != "1" else f"host name {hostname}, which a swarm alone fills in",
                "one container, with a host name and an address of its own",
                "write a service for each member",
            )
    networks = config.get("networks")
    for network, stated in networks.items() if isinstance(networks, Mapping) else ():
        if isinstance(stated, Mapping) and stated.get("driver") == "overlay":
            what = f"driver of network {network} in topology {name}"
            raise UserInputError(
                what, "overlay", "bridge, the usual one: all members are on this machine", "leave it out"
            )


ANOTHER_FILE = re.compile(r"RABBITMQ_(CONFIG|ADVANCED_CONFIG|CONF_ENV|ENABLED_PLUGINS)_FILES?")
USUAL_FILES = (*CONFIGURATION, DROP_INS["broker"], DROP_INS["broker"].rpartition("/")[0])
RETIRED = re.compile(r"RABBITMQ_((MANAGEMENT_)?SSL_[A-Z_]+|DEFAULT_(USER|PASS)_FILE|VM_MEMORY_HIGH_WATERMARK)")
"""RabbitMQ reads none of them. Official images up to 3.8 write them into rabbitmq.conf, later ones end (docker-entrypoint.sh)."""
BITNAMI = re.compile(r"(^|/)bitnami[a-z]*/rabbitmq\b")
"""It is configured by variables, and reads its files below /opt/bitnami (rabbitmq-env.sh)."""


def refuse_other_files(name: str, services: Mapping[str, Any], members: Iterable[str]) -> None:
    """Configuration comes out of a folder and is copied in: whatever names other files, or writes them, would run these instead."""
    for service in members:
        image = str(services[service].get("image") or "")
        if BITNAMI.search(image):
            raise UserInputError(
                f"image of service {service} in topology {name}",
                image,
                "one that reads its configuration in /etc/rabbitmq; Bitnami's does not",
                "take the official image, as rabbitmq:4.2-management, and write what the variables say into rabbitmq.conf",
            )
        for variable, value in environment_of(services[service]):
            if ANOTHER_FILE.fullmatch(variable) and value and not _is_usual(value):
                raise UserInputError(
                    f"environment of service {service} in topology {name}",
                    variable,
                    "none that makes the broker read other files than those of /etc/rabbitmq",
                    "give the file by --rmq-config, and take the variable out",
                )
            if RETIRED.fullmatch(variable) and value:
                raise UserInputError(
                    f"environment of service {service} in topology {name}",
                    variable,
                    "none that only old images know: RabbitMQ does not read it, and official images since 3.9 end over it",
                    "write the setting into rabbitmq.conf, and take the variable out",
                )


def _is_usual(place: str) -> bool:
    return bool({place, f"{place}.conf", f"{place}.config", place.rstrip("/")} & {*USUAL_FILES})


SOMEWHERE = "192.0.2.1"
"""Stands for an address that the engine has yet to choose (RFC 5737): a check of files asks whether a name has any."""


def surroundings(config: Mapping[str, Any], service: str, dns: Pairs = ()) -> tuple[Pairs, Pairs, Pairs]:
    """Its variables, its read-only mounts, and name and address of the hosts that it knows: by ``extra_hosts`` and ``dns``."""
    body = (config.get("services") or {}).get(service) or {}
    stated = body.get("extra_hosts") or {}
    pairs = (
        stated.items() if isinstance(stated, Mapping) else (re.split("[=:]", str(one), maxsplit=1) for one in stated)
    )
    known = ((str(name), str(address).strip("[]")) for name, address in pairs)
    hosts = tuple(one for one in known if one[1] != "host-gateway")
    return environment_of(body), read_only_of_host(config, service), (*hosts, *dns)


def names_by_dns(config: Mapping[str, Any], network: str, members: Collection[str]) -> Pairs:
    """(name, address) of what the engine's own DNS tells on a network beside the members' names: other services, and aliases."""
    found: dict[str, str] = {}
    for service, body in (config.get("services") or {}).items():
        networks = (body or {}).get("networks") or {}
        if network in networks:
            attached = (networks[network] if isinstance(networks, Mapping) else None) or {}
            others = [] if service in members else [service]
            names = (*others, body.get("container_name"), *(attached.get("aliases") or ()))
            found |= {str(name): str(attached.get("ipv4_address") or SOMEWHERE) for name in names if name}
    return tuple(found.items())


def environment_of(service: Mapping[str, Any]) -> Pairs:
    """(name, value); empty where it takes the value of ours, or none."""
    stated = service.get("environment") or {}
    pairs = stated.items() if isinstance(stated, Mapping) else (str(entry).partition("=")[::2] for entry in stated)
    return tuple((str(key), "" if value is None else str(value)) for key, value in pairs)
