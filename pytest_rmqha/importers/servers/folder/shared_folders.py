"""Recognises a folder of shared files that lies beside a folder for each host, whatever it is called.

Such a folder completes its neighbours. It lacks the file that each of them has, such as ``keepalived.conf``, and has
what they lack, such as ``haproxy.cfg``. A host with some files missing looks alike, so any sign of a host decides.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from pathlib import PurePosixPath

from pytest_rmqha.importers.common.discovery import strip_domain
from pytest_rmqha.importers.common.listing import Listing, read_head
from pytest_rmqha.importers.servers.folder.main_files import (
    BROKER_KINDS,
    DROP_IN,
    PROXY_KINDS,
    MainFile,
    recognise_main_file,
)

_PROGRAMS_BY_KINDS = {BROKER_KINDS: ("rabbitmq",), PROXY_KINDS: ("haproxy", "keepalived", "nginx")}
_HOST_NAMES = re.compile(
    r"@\^?([\w.-]+)"  # rabbit@mq1, or keepalived's @lb1
    r"|^[ \t]*(?:server|peer)[ \t]+(\S+[ \t]+[\w.-]+)"  # server first mq1:5672
    r"|^[ \t]*[\d.]+[ \t]+([^#\n]+)",  # 198.18.0.1 mq1.example.org mq1
    re.MULTILINE,
)
"""Captures the words that name hosts in a main file or a hosts file."""
_HOST_NUMBER = re.compile(r"\d+|(?<=[-_])[a-z]$")
"""Matches what tells the hosts of one role apart in ``mq01`` and ``lb-a``."""


def find_shared_folders(
    listing: Listing, files_by_root: Mapping[str, Sequence[MainFile]], stated_hosts: Collection[str]
) -> dict[str, list[str]]:
    """Return the roots that hold shared files, each with the roots of the hosts that it completes."""
    roots_by_parent = defaultdict(list)
    for root in sorted(files_by_root):
        roots_by_parent[PurePosixPath(root).parent].append(root)

    shared_folders: dict[str, list[str]] = {}
    for neighbours in roots_by_parent.values():
        for role_kinds, programs in _PROGRAMS_BY_KINDS.items():
            kinds_by_root = {}
            for root in neighbours:
                kinds = {file.kind for file in files_by_root[root]} & role_kinds
                if kinds or any(listing.select_below(f"{root}/etc/{program}") for program in programs):
                    kinds_by_root[root] = kinds
            complements = [
                root
                for root in _find_complements(kinds_by_root)
                if PurePosixPath(root).name not in stated_hosts and not _is_host(root, neighbours, listing)
            ]
            if len(complements) == 1:  # of several, any may be the shared one
                shared_root = complements[0]
                host_roots = {*shared_folders.get(shared_root, ()), *kinds_by_root} - {shared_root}
                shared_folders[shared_root] = sorted(host_roots)
    return shared_folders


def _find_complements(kinds_by_root: Mapping[str, set[str]]) -> Iterator[str]:
    """Yield each root that completes the others of its role."""
    for root, kinds in kinds_by_root.items():
        others = [other_kinds for other, other_kinds in kinds_by_root.items() if other != root]
        if len(others) < 2:
            continue
        single_files = kinds - {DROP_IN}  # drop-in files add to each other
        lacks_file_of_each_host = bool(set.intersection(*others) - single_files)
        completes_a_host = any(single_files.isdisjoint(other_kinds) for other_kinds in others)
        if lacks_file_of_each_host and completes_a_host and kinds not in others:
            yield root


def _is_host(root: str, neighbours: Sequence[str], listing: Listing) -> bool:
    """Return whether the folder has a host name, or is named in a file, or is numbered like a neighbour."""
    name = PurePosixPath(root).name
    if f"{root}/etc/hostname" in listing.files or strip_domain(name) in _list_named_hosts(listing):
        return True
    unnumbered_names = [_HOST_NUMBER.sub("", PurePosixPath(neighbour).name) for neighbour in neighbours]
    return unnumbered_names.count(_HOST_NUMBER.sub("", name)) > 1


def _list_named_hosts(listing: Listing) -> set[str]:
    """Return the hosts that any main file or hosts file names, without their domains."""
    names: set[str] = set()
    for name, path in listing.files.items():
        if path.name == "hosts" or recognise_main_file(name, path):
            for groups in _HOST_NAMES.findall(read_head(path)):
                names.update(map(strip_domain, " ".join(groups).split()))
    return names
