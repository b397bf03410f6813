"""Takes from each member the keys and scripts that it has found in the folder of another.

The search by name covers all shared folders, and only the finished list of members shows which of those is a host's.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import cache

from pytest_rmqha.importers.servers.folder.main_files import PROGRAMS
from pytest_rmqha.importers.servers.members.members import DraftMember, find_member


def remove_lent_files(peers: Sequence[DraftMember]) -> None:
    """Correct the files of these members, which have one role. A host that really lacks a file must not pass."""

    @cache
    def is_named_after_a_peer(folder: str) -> bool:
        return folder not in PROGRAMS and find_member(folder, peers) is not None

    def is_lent(place: set[str], member: DraftMember) -> bool:
        folders = [folder for folder in place if is_named_after_a_peer(folder)]
        return bool(folders) and not any(member.is_called(folder) for folder in folders)

    for member in peers:
        found = member.tree.found_by_name
        if lent := {path for path, places in found.items() if all(is_lent(place, member) for place in places)}:
            member.files = member.files.with_files(file for file in member.files if file.origin not in lent)
