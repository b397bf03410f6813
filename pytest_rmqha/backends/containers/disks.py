"""Gives each broker's host a disk: finds the data folder, mounts the disk there, and sizes it once the broker runs."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import PurePosixPath
from typing import Any

from pytest_rmqha.backends.containers.adapters.disks import SYNCED, LoopDisks
from pytest_rmqha.backends.containers.project import DATA
from pytest_rmqha.config.loading.configuration import Configuration
from pytest_rmqha.config.rabbitmq.broker_environment import get_variable
from pytest_rmqha.node import Node
from pytest_rmqha.workload.load import Load

TURNED_OFF = "disks are turned off (--rmq-disks=off)"
ROOM = 2 << 30
"""Bytes that a broker may write before its disk alarm, without a stated load. Two write-ahead logs take half of it."""
HIGHEST_LIMIT = "lists:max([rpc:call(N, rabbit_disk_monitor, get_disk_free_limit, []) || N <- [node() | nodes()]])."
ELSEWHERE = (
    "Device = fun(Path) -> case file:read_file_info(Path) of {ok, I} -> element(10, I); _ -> none end end, "
    "[rabbit_data_coercion:to_list(Folder) || {App, Key} <- [{mnesia, dir}, {rabbit, data_dir}, {ra, data_dir}, "
    "{ra, wal_data_dir}, {osiris, data_dir}], {ok, Folder} <- [application:get_env(App, Key)], "
    "not lists:member(Device(Folder), [none, Device(<<MARKER>>)])]."
)
"""Lists the broker's data folders that are not on the same device as the marker."""


def measure_room(load: Load | None) -> int:
    """Allow for a backlog in the log and in the segments, and for two minutes of traffic that cannot be consumed."""
    return ROOM + (2 * (load.backlog + 120 * load.rate) * load.message_size if load else 0)


def find_data_folders(files: Configuration, project: Mapping[str, Any]) -> dict[str, str]:
    """Return the mount point of each broker's disk: the volume that holds its data, or else the data's own folder."""
    found = {}
    for broker in files.topology.brokers:
        own, environment = files.members[broker.service], dict(broker.environment)
        folder, base = (PurePosixPath(get_variable(key, own, environment)[0]) for key in ("MNESIA_DIR", "MNESIA_BASE"))
        data = next(path for path in (folder.parent, base, PurePosixPath(DATA, "mnesia")) if path.is_absolute())
        targets = (mount["target"] for mount in project["services"][broker.service].get("volumes") or ())
        found[broker.service] = max(filter(data.is_relative_to, (DATA, *targets)), key=len, default=str(data))
    return found


def find_obstacle(folders: Mapping[str, str], project: Mapping[str, Any]) -> str:
    """Return why a disk cannot take the place of some broker's data folder, or ""."""
    services = project["services"]
    mounts = [(name, mount) for name, body in services.items() for mount in body.get("volumes") or ()]
    for service, folder in folders.items():
        mount: Mapping[str, Any] = next(
            (one for name, one in mounts if name == service and one["target"] == folder), {}
        )
        volume = (project.get("volumes") or {}).get(mount.get("source")) or {}
        in_memory = [str(one).partition(":")[0] for one in services[service].get("tmpfs") or ()]
        if folder in (*in_memory, "/") or mount.get("type", "volume") != "volume" or volume.get("driver_opts"):
            return f"{folder} of {service} is not a plain volume"
        if mount.get("source") and any(
            name != service and one.get("source") == mount["source"] for name, one in mounts
        ):
            return f"{service} shares its data volume with another service"
    return ""


def mount_disks(document: dict[str, Any], disks: LoopDisks) -> None:
    for service, folder in disks.folders.items():
        body, name = document["services"][service], disks.name(service)
        mounts = {mount["target"]: mount for mount in body.get("volumes") or ()}
        mounts[folder] = {**mounts.get(folder, {}), "type": "volume", "source": name, "target": folder}
        body["volumes"] = list(mounts.values())
        document.setdefault("volumes", {})[name] = {"name": name, "external": True}


def find_stray_data(nodes: Sequence[Node], disks: LoopDisks) -> str:
    """Return which broker keeps data beside its disk, where a power cut would spare it, or ""."""

    def describe(node: Node) -> str:
        marker = ",".join(map(str, f"{disks.folders[node.service]}/{SYNCED}".encode()))
        if (found := node.evaluate(ELSEWHERE.replace("MARKER", marker)).strip()) == "[]":
            return ""
        folders = ", ".join(dict.fromkeys(re.findall(r'"([^"]+)"', found))) or found
        return f"{node} keeps data in {folders}, outside its disk at {disks.folders[node.service]}"

    with ThreadPoolExecutor() as pool:
        return next(filter(None, pool.map(describe, nodes)), "")
