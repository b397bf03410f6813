"""Recognises a folder that is named after a host, even if it holds no main file, but only a key or a script.

A host's files are selected before all hosts are known, so the names come straight from the main files. A hosts file
does not count, because it also names the VIP, whose certificate all balancers share.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable
from pathlib import Path, PurePosixPath

from pytest_rmqha.formats.keepalived.vrrp import is_ipv4
from pytest_rmqha.importers.common.discovery import strip_domain
from pytest_rmqha.importers.common.listing import read_head
from pytest_rmqha.importers.servers.folder.main_files import GENERIC_FOLDER, PROGRAMS

_NAMED_HOSTS = re.compile(
    r"\brabbit[\w-]*@([\w.-]+)"  # rabbit@mq1
    r"|^[ \t]*@\^?([\w.-]+)"  # keepalived's @lb1
    r"|^[ \t]*server[ \t]+([\w.-]+)(?:[ \t]+([\w.-]+))?",  # server first mq1:5672, or nginx's server mq1:5672
    re.MULTILINE,
)
"""Captures the names of brokers and balancers in a main file, but not the domain of an e-mail address."""


def list_host_names(known_hosts: Iterable[str], main_files: Iterable[Path]) -> set[str]:
    """Return the short names of the known hosts and of those in the files, except a name such as ``rabbitmq``."""
    names = set(known_hosts)
    for path in main_files:
        for groups in _NAMED_HOSTS.findall(read_head(path)):
            names.update(groups)
    short_names = {_shorten(name) for name in names if name}
    return {name for name in short_names if name not in PROGRAMS and not GENERIC_FOLDER.fullmatch(name)}


def is_for_other_host(name: str, host: str, host_names: Collection[str]) -> bool:
    """Return whether a file lies in a folder that is named after another host, and in none named after this one."""
    folders = {_shorten(folder) for folder in PurePosixPath(name).parent.parts}
    return _shorten(host) not in folders and not folders.isdisjoint(host_names)


def _shorten(name: str) -> str:
    return name if is_ipv4(name) else strip_domain(name).lower()
