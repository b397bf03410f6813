"""Saves the tested configuration in the run's folder as ``configuration/MEMBER/FILE``, with secrets masked.

Only the main files are saved, without their opaque text. For Erlang terms (``advanced.config``), scripts, keys and
certificates, the manifest has only checksums. Comments can contain old passwords, so they are blanked; line numbers are
preserved.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from pytest_rmqha.deployment.files.opaque import choose_syntax, mask_line
from pytest_rmqha.deployment.files.tree import TOPOLOGY_FILE
from pytest_rmqha.formats.config_file import DROP_INS, ConfigFile, find_file, is_drop_in

FOLDER = "configuration"
IMPORTED = "imported"
"""The pseudo-member for definitions that are imported after the cluster has formed."""
KEPT = frozenset(
    {"rabbitmq.conf", "enabled_plugins", "definitions.json", "haproxy.cfg", "keepalived.conf", TOPOLOGY_FILE}
)


def keep(folder: Path, members: Mapping[str, Sequence[ConfigFile]], mask: Callable[[str], str]) -> None:
    """Save the files in the run's ``folder``.

    ``mask`` removes the known passwords; others are found by their keyword.
    """
    for member, files in members.items():
        member_folder = folder / FOLDER / member
        member_folder.mkdir(parents=True, exist_ok=True)
        for file in files:
            if find_file(files, file.name) != file:
                continue  # another file has this name
            text = masked(file, mask)
            if text is not None:
                (member_folder / file.name).write_text(text, encoding="utf-8")


def masked(file: ConfigFile, mask: Callable[[str], str]) -> str | None:
    """Return the text to save, or None for a type of file that is never saved."""
    is_kept = file.name in KEPT or any(is_drop_in(file, role) for role in DROP_INS)
    if not is_kept:
        return None
    syntax = choose_syntax(file)
    lines = [mask_line(line.rstrip(), syntax) + "\n" for _, line in file.bare_lines]
    return mask("".join(lines))


def read_saved_text(folder: Path, member: str, name: str) -> str | None:
    """Return the saved text, or None for an old run, a merge or a type of file that is never saved."""
    # The names come from a manifest, and must not lead out of the folder.
    if any(part in ("", ".", "..") or "/" in part for part in (member, name)):
        return None
    try:
        return (folder / FOLDER / member / name).read_text(encoding="utf-8", errors="replace")
    except OSError:
        return None


def name_file(name: str, members: Sequence[str]) -> str:
    """Name a file with the members that have it. Imported definitions belong to none."""
    if list(members) == [IMPORTED]:
        return f"the imported {name}"
    return f"{name} of {', '.join(members)}"
