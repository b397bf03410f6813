"""Finds the mount in which a broker of a Compose project keeps its data."""

from __future__ import annotations

from pathlib import PurePosixPath
from typing import NamedTuple

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.deployment import Storage
from pytest_rmqha.formats.rabbitmq.broker_environment import BROKER_HOME, find_node_folder


class DataMount(NamedTuple):
    """A node's folder, and the innermost mount around it. ``target`` is empty if there is none."""

    folder: PurePosixPath
    target: str
    storage: Storage


def find_data_mount(files: Configuration, broker: str) -> DataMount:
    environment = dict(files.topology.member(broker).environment)
    folder = find_node_folder(files.members[broker], environment, files.node_names[broker])
    # The official image declares a volume, which hides a mount further out.
    mounts = {BROKER_HOME: Storage.ANONYMOUS, **files.deployment.services[broker].storage}
    for path in (folder, *folder.parents):
        if str(path) in mounts:
            return DataMount(folder, str(path), mounts[str(path)])
    return DataMount(folder, "", Storage.CONTAINER)
