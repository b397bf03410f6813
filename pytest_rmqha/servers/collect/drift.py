"""Describes how the servers have drifted from the folder into which they were collected.

Files are named by their path within that folder, such as ``mq1/etc/hosts``. No message quotes their content.
"""

from __future__ import annotations

import itertools
from collections.abc import Iterator, Mapping
from pathlib import Path, PurePosixPath

from pytest_rmqha.base.text.decoding import decode_text
from pytest_rmqha.importers import collected, overrides
from pytest_rmqha.importers.collected_model import Collected, CollectedHost
from pytest_rmqha.importers.servers.folder.account_files import is_collected
from pytest_rmqha.servers.collect import substitutes
from pytest_rmqha.servers.collect.named_files import find_paths
from pytest_rmqha.servers.ssh.remote_files import RemoteFile


def list_surplus_files(
    folder: Path, known: Collected, live_files: Mapping[str, RemoteFile], unread: set[str]
) -> Iterator[str]:
    """Describe the files that only the folder has. ``unread`` are those that were left on the servers on purpose."""
    stored: set[str] = set()
    for host in known.hosts:
        stored.update(str(path.relative_to(folder)) for path in (folder / host).rglob("*") if path.is_file())
    surplus = stored - live_files.keys()
    for name in sorted(surplus - _find_foreign_files(surplus, unread, folder)):
        yield f"{name}: only in the folder"


def list_changed_files(folder: Path, live_files: Mapping[str, RemoteFile]) -> Iterator[str]:
    """Describe the files on the servers that the folder lacks, or has with another content."""
    for name, file in sorted(live_files.items()):
        if _has_uncollected_accounts(folder / name, file):
            continue
        if not (folder / name).is_file():
            yield f"{name}: only on the servers"
        elif name == overrides.FILE_NAME:
            continue  # the user may add to it; the record has the same facts
        elif line := _find_first_difference((folder / name).read_bytes(), file.content or b""):
            yield f"{name}: differs, first at line {line}"


def _has_uncollected_accounts(stored: Path, live: RemoteFile) -> bool:
    """Return whether this is a file of accounts that the folder lacks, as an earlier one does, or has from the user."""
    if not _lists_collected_accounts(live.content or b""):
        return False
    return not stored.is_file() or not _lists_collected_accounts(stored.read_bytes())


def _lists_collected_accounts(content: bytes) -> bool:
    return is_collected(decode_text(content).splitlines())


def compare_records(known: Collected, live: Collected) -> Iterator[str]:
    """Describe how the cluster and its hosts differ from what the folder's ``servers.yaml`` has recorded."""
    # Without a cluster_name, the name depends on which broker was asked.
    is_unnamed = _is_default_name(known.cluster, live) and _is_default_name(live.cluster, live)
    if known.cluster != live.cluster and not is_unnamed:
        yield f"{collected.FILE_NAME}: cluster differs"
    if known.members and sorted(known.members) != sorted(live.members):
        yield f"{collected.FILE_NAME}: members differs"
    for key in ("store", "feature_flags"):
        if getattr(known, key) != getattr(live, key):
            yield f"{collected.FILE_NAME}: {key} differs"
    for name, live_host in live.hosts.items():
        host = _match_erlang_precision(live_host, known.hosts.get(name))
        for key in ("address", "system", "versions"):
            live_value = getattr(host, key)
            known_value = getattr(known.hosts.get(name), key, "nothing")
            is_left_to_user = key == "address" and "" in (live_value, known_value)  # it has several candidates
            if live_value != known_value and not is_left_to_user:
                yield f"{name}: {key} is {live_value}, but the folder has {known_value}"


def _match_erlang_precision(live: CollectedHost, known: CollectedHost | None) -> CollectedHost:
    """Return the host with only the first number of its Erlang version, if that is what an older folder has."""
    major, _, _ = live.versions.get("erlang", "").partition(".")
    if known is None or known.versions.get("erlang") != major:
        return live
    return live.model_copy(update={"versions": {**live.versions, "erlang": major}})


def _is_default_name(cluster: str, record: Collected) -> bool:
    """Return whether this is a default cluster name, as ``rabbit@mq1.example.org`` is for the node ``rabbit@mq1``."""
    prefix, _, domain_name = cluster.partition("@")
    host = domain_name.partition(".")[0].lower()
    for member in record.members:
        member_prefix, _, member_host = member.partition("@")
        is_own_host = host in record.hosts or host == member_host.partition(".")[0].lower()
        if prefix == member_prefix and is_own_host:
            return True
    return False


def _find_foreign_files(stored: set[str], unread: set[str], folder: Path) -> set[str]:
    """Return the stored files that are ``unread`` on purpose, and those that they name, directly or indirectly.

    They are no sign of drift: an earlier version collected them, or the user has added one that the copy needs.
    """
    foreign = stored & unread
    pending = list(foreign)
    while pending:
        name = pending.pop()
        host = name.partition("/")[0]
        for path in find_paths(decode_text((folder / name).read_bytes())):
            named = {other for other in stored - foreign if PurePosixPath(other).is_relative_to(f"{host}{path}")}
            foreign |= named
            pending += named
    return foreign


def _find_first_difference(stored: bytes, live: bytes) -> int | None:
    """Return the number of the first line that differs by more than its substitutes."""
    pairs = itertools.zip_longest(substitutes.normalise(stored).splitlines(), substitutes.normalise(live).splitlines())
    for number, (stored_line, live_line) in enumerate(pairs, 1):
        if stored_line != live_line:
            return number
    return None
