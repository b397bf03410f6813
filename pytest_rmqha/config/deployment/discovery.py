"""Reads how a broker's settings find its peers."""

from __future__ import annotations

import re

from pytest_rmqha.config.lint.peers import BACKEND, CLASSIC
from pytest_rmqha.config.rabbitmq.broker_settings import read_settings
from pytest_rmqha.config.source.config_file import MemberFiles
from pytest_rmqha.errors import UserInputError

HOST_NAME = re.compile(r"[A-Za-z0-9][\w.-]*", re.ASCII)


def uses_node_list(files: MemberFiles) -> bool:
    backend = read_settings(files).values.get(BACKEND)
    return backend is None or backend.value.removeprefix("rabbit_peer_discovery_") in CLASSIC


def find_peers(files: MemberFiles) -> list[str]:
    """Return the hosts of the nodes that peer discovery lists."""
    return [host for host, _ in locate_peers(files)]


def locate_peers(files: MemberFiles) -> list[tuple[str, str]]:
    """Return each host that peer discovery lists, with its file and line."""
    if not uses_node_list(files):
        return []
    values = read_settings(files).values
    nodes = (one for key, one in values.items() if key.startswith("cluster_formation.classic_config.nodes."))
    hosts = ((one.value.strip("\"'").partition("@")[2], one.file.where(one.line)) for one in nodes)
    return [(host, place) for host, place in hosts if HOST_NAME.fullmatch(host)]


def reject_external_discovery(files: MemberFiles) -> None:
    """Raise UserInputError if peer discovery needs a service that the run does not have."""
    for key, setting in read_settings(files).values.items():
        if key.endswith("discovery_backend") and re.search("consul|etcd|k8s|aws", setting.value):
            what = f"peer discovery in {setting.file.where(setting.line)}"
            expected = "classic_config, because only brokers and proxies are started"
            raise UserInputError(what, setting.value, expected, "list the nodes with classic_config for the test")
