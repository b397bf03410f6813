"""Reads how a broker's settings find its peers."""

from __future__ import annotations

import re

from pytest_rmqha.config.rabbitmq.broker_settings import read_settings
from pytest_rmqha.config.source.config_file import MemberFiles
from pytest_rmqha.errors import UserInputError

HOST_NAME = re.compile(r"[A-Za-z0-9][\w.-]*", re.ASCII)


def find_peers(files: MemberFiles) -> list[str]:
    """Return the hosts of the nodes that peer discovery lists."""
    values = read_settings(files).values
    backend = values.get("cluster_formation.peer_discovery_backend")
    if backend is not None and not backend.value.endswith("classic_config"):
        return []
    nodes = (one.value for key, one in values.items() if key.startswith("cluster_formation.classic_config.nodes."))
    return [host for node in nodes if HOST_NAME.fullmatch(host := node.strip("\"'").partition("@")[2])]


def reject_external_discovery(files: MemberFiles) -> None:
    """Raise UserInputError if peer discovery needs a service that the run does not have."""
    for key, setting in read_settings(files).values.items():
        if key.endswith("discovery_backend") and re.search("consul|etcd|k8s|aws", setting.value):
            what = f"peer discovery in {setting.file.where(setting.line)}"
            expected = "classic_config, because only brokers and proxies are started"
            raise UserInputError(what, setting.value, expected, "list the nodes with classic_config for the test")
