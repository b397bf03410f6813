"""Reads how a broker's settings find its peers."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from pytest_rmqha.base.text.advice import (
    Advice,
    Correction,
    advise,
)
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.config_file import MemberFiles
from pytest_rmqha.formats.findings import locate
from pytest_rmqha.formats.rabbitmq.broker_settings import BrokerSetting, read_settings
from pytest_rmqha.rules.preflight.peers import BACKEND, CLASSIC, NODES, get_backend_name

HOST_NAME = re.compile(r"[A-Za-z0-9][\w.-]*", re.ASCII)
"""Matches ``mq1.example.org`` or an IPv4 address, but not a placeholder such as ``${HOST}``."""
_EXTERNAL_BACKEND = re.compile("consul|etcd|k8s|aws")
"""Matches ``consul`` or ``rabbit_peer_discovery_consul``. These back ends ask another service for the peers."""


class HostReference(NamedTuple):
    """A host, and the place that names it, such as ``rabbitmq.conf:3``."""

    host: str
    place: str


def strip_domain(hostname: str) -> str:
    """Return ``mq1`` for ``mq1.example.org``."""
    return hostname.partition(".")[0]


def uses_node_list(files: MemberFiles) -> bool:
    """Return whether peer discovery reads the nodes from the settings, which is the default."""
    backend = read_settings(files).values.get(BACKEND)
    return backend is None or get_backend_name(backend) in CLASSIC


def find_peers(files: MemberFiles) -> list[str]:
    """Return the hosts of the nodes that peer discovery lists."""
    return [peer.host for peer in locate_peers(files)]


def locate_peers(files: MemberFiles) -> list[HostReference]:
    """Return each host that peer discovery lists, with its file and line."""
    if not uses_node_list(files):
        return []
    peers = []
    for setting in read_settings(files).with_prefix(NODES):
        _, _, host = setting.value.strip("\"'").partition("@")
        if HOST_NAME.fullmatch(host):
            peers.append(HostReference(host, setting.file.where(setting.line)))
    return peers


def format_node_list(node_names: Sequence[str]) -> str:
    """Return the settings that make peer discovery use a list of these nodes."""
    lines = [f"{BACKEND} = classic_config\n"]
    lines += [f"{NODES}{number} = {node}\n" for number, node in enumerate(node_names, 1)]
    return "".join(lines)


def find_external_discovery(files: MemberFiles) -> BrokerSetting | None:
    """Return the setting that makes peer discovery ask another service, if there is one."""
    for key, setting in read_settings(files).values.items():
        if key.endswith("discovery_backend") and _EXTERNAL_BACKEND.search(setting.value):
            return setting
    return None


def reject_external_discovery(files: MemberFiles, advice: Advice | None = None) -> None:
    """Raise UserInputError if peer discovery needs a service that the run does not have.

    The default advice edits the setting, which suits files that are copies.
    """
    setting = find_external_discovery(files)
    if setting is None:
        return
    what = f"peer discovery in {setting.file.where(setting.line)}"
    expected = "classic_config, because only brokers and proxies are started"
    file, line = setting.file.place(setting.line)
    edit = Correction(str(file.origin), line, setting.value, "classic_config")
    raise UserInputError(what, setting.value, expected, [advice or advise(edit, when="for the test")])


def explain_repeated_peer(file_sets: Iterable[MemberFiles], unlisted: Mapping[str, str]) -> UserInputError | None:
    """Return an error if a list of peers names a node twice, probably in place of a host that it lacks.

    ``unlisted`` has the proxy's servers that are no peers, each with the place that names it.
    """
    host, place = next(iter(unlisted.items()))
    for files in filter(uses_node_list, file_sets):
        listed_nodes = set()
        for setting in read_settings(files).with_prefix(NODES):
            node = setting.value.strip("\"'")
            if node in listed_nodes:
                what = f"list of peers in {setting.file.where(setting.line)}"
                got = f"{node} twice, and no node for the proxy's server {host} ({place})"
                remedy = f"replace the second {node} with the node on {host}"
                note = f"If nothing answers there, state 'roles: {{{host}: ignore}}' in rmqha.yaml"
                error = UserInputError(what, got, "each broker once", remedy, note=note, overridable=True)
                error.locations = (locate(setting.file, setting.line, f"{node} is listed twice", why="", fix=remedy),)
                return error
            listed_nodes.add(node)
    return None
