"""Gives each broker's host a disk: finds the data folder, mounts the disk there, and sizes it once the broker runs."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from pytest_rmqha.backends.containers.members.loop_disks import SYNCED, LoopDisks
from pytest_rmqha.backends.containers.members.project import DATA
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.formats.rabbitmq.broker_environment import find_node_folder
from pytest_rmqha.model.load import Load
from pytest_rmqha.stack.node import Node, format_erlang_bytes

TURNED_OFF = "disks are turned off (--rmq-disks=off)"
GIB = 2**30
ROOM = 2 * GIB
"""Bytes that a broker may write before its disk alarm, without a stated load. Two write-ahead logs take half of it."""
UNCONSUMED_SECONDS = 120
"""For so long, a stated load may be published without being consumed."""

HIGHEST_LIMIT = "lists:max([rpc:call(N, rabbit_disk_monitor, get_disk_free_limit, []) || N <- [node() | nodes()]])."
"""Erlang that returns the highest ``disk_free_limit`` in the cluster, in bytes."""
LIST_STRAY_FOLDERS = """\
FindDevice = fun(Path) ->
  case file:read_file_info(Path) of
    {ok, FileInfo} -> element(10, FileInfo);
    _ -> none
  end
end,
[
  rabbit_data_coercion:to_list(Folder)
  || {App, Key} <- [{mnesia, dir}, {rabbit, data_dir}, {ra, data_dir}, {ra, wal_data_dir}, {osiris, data_dir}],
     {ok, Folder} <- [application:get_env(App, Key)],
     not lists:member(FindDevice(Folder), [none, FindDevice(<<MARKER>>)])
]."""
"""Erlang that lists the broker's data folders which exist, and are on another device than the file MARKER.

Element 10 of a file's information is the number of its device.
"""
QUOTED_FOLDER = re.compile(r'"([^"]+)"')
"""Captures each folder in ``["/data/quorum","/data/stream"]``."""


def measure_room(load: Load | None) -> int:
    """Return the bytes that a broker may write. Each waiting message counts twice: in the log and in a segment."""
    if not load:
        return ROOM
    waiting_messages = load.backlog + UNCONSUMED_SECONDS * load.rate
    return ROOM + 2 * waiting_messages * load.message_size


def find_data_folders(files: Configuration, project: Mapping[str, Any]) -> dict[str, str]:
    """Return the mount point of each broker's disk: the volume that holds its data, or else the data's own folder."""
    mount_points = {}
    for broker in files.topology.brokers:
        data_folder = find_node_folder(files.members[broker.service], dict(broker.environment), node="any").parent
        targets = [mount["target"] for mount in _list_mounts(project, broker.service)]
        enclosing = [target for target in (DATA, *targets) if data_folder.is_relative_to(target)]
        mount_points[broker.service] = max(enclosing, key=len, default=str(data_folder))  # the innermost
    return mount_points


def find_obstacle(folders: Mapping[str, str], project: Mapping[str, Any]) -> str:
    """Return why a disk cannot take the place of some broker's data folder, or ""."""
    for service, folder in folders.items():
        mount = _find_mount(project, service, folder)
        if folder == "/" or _is_tmpfs(project, service, folder) or not _is_plain_volume(project, mount):
            return f"{folder} of {service} is not a plain volume"
        if mount.get("source") and _is_shared(project, service, mount["source"]):
            return f"{service} shares its data volume with another service"
    return ""


def _list_mounts(project: Mapping[str, Any], service: str) -> Sequence[Mapping[str, Any]]:
    return project["services"][service].get("volumes") or ()


def _find_mount(project: Mapping[str, Any], service: str, folder: str) -> Mapping[str, Any]:
    """Return the service's mount at this folder, or an empty mapping."""
    for mount in _list_mounts(project, service):
        if mount["target"] == folder:
            return mount
    return {}


def _is_tmpfs(project: Mapping[str, Any], service: str, folder: str) -> bool:
    entries = project["services"][service].get("tmpfs") or ()  # each is FOLDER[:OPTIONS]
    return any(str(entry).partition(":")[0] == folder for entry in entries)


def _is_plain_volume(project: Mapping[str, Any], mount: Mapping[str, Any]) -> bool:
    volumes = project.get("volumes") or {}
    volume = volumes.get(mount.get("source")) or {}
    return mount.get("type", "volume") == "volume" and not volume.get("driver_opts")


def _is_shared(project: Mapping[str, Any], service: str, volume: str) -> bool:
    for other_service in project["services"]:
        sources = [mount.get("source") for mount in _list_mounts(project, other_service)]
        if other_service != service and volume in sources:
            return True
    return False


def mount_disks(document: dict[str, Any], disks: LoopDisks) -> None:
    """Mount each broker's disk in the Compose project, in place of any volume at its folder."""
    for service, folder in disks.folders.items():
        body = document["services"][service]
        name = disks.name(service)
        mounts = {mount["target"]: mount for mount in body.get("volumes") or ()}
        mounts[folder] = {**mounts.get(folder, {}), "type": "volume", "source": name, "target": folder}
        body["volumes"] = list(mounts.values())
        document.setdefault("volumes", {})[name] = {"name": name, "external": True}


def find_stray_data(nodes: Sequence[Node], disks: LoopDisks) -> str:
    """Return which broker keeps data beside its disk, where a power cut would spare it, or ""."""
    with ThreadPoolExecutor() as pool:
        for description in pool.map(lambda node: _describe_stray_data(node, disks.folders[node.service]), nodes):
            if description:
                return description
    return ""


def _describe_stray_data(node: Node, mount_point: str) -> str:
    marker_bytes = format_erlang_bytes(f"{mount_point}/{SYNCED}")
    answer = node.evaluate(LIST_STRAY_FOLDERS.replace("MARKER", marker_bytes)).strip()
    if answer == "[]":
        return ""
    distinct_folders = dict.fromkeys(QUOTED_FOLDER.findall(answer))
    folders = ", ".join(distinct_folders) or answer
    return f"{node} keeps data in {folders}, outside its disk at {mount_point}"
