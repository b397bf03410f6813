"""Reads and writes a host's ``etc/passwd`` and ``etc/group``, which may hold only some of the host's accounts."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

PASSWD = "/etc/passwd"  # noqa: S105 - a path
GROUP = "/etc/group"
HEADER = "# rmqha collect looked for:"
"""Begins a collected file. The host lacks each of the following names that has no line."""


def format_account_file(names: Iterable[str], entries: Iterable[str]) -> bytes:
    """Return a file with the entries that a host has for these names."""
    header = " ".join([HEADER, *names])
    return "".join(f"{line}\n" for line in (header, *entries)).encode()


def is_collected(lines: Sequence[str]) -> bool:
    return any(line.startswith(HEADER) for line in lines)


def find_account(lines: Sequence[str], name: str) -> bool | None:
    """Return whether the host has the account, or None if this file does not show that."""
    listed_names = {line.partition(":")[0] for line in lines}
    if name in listed_names:
        return True
    is_complete = "root" in listed_names
    was_looked_for = any(line.startswith(HEADER) and name in line.removeprefix(HEADER).split() for line in lines)
    return False if is_complete or was_looked_for else None
