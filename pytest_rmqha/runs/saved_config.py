"""The configuration that a run has judged, as text in its folder: ``configuration/MEMBER/FILE``, every password masked.

Only kinds of files in which passwords stand behind a word that we know. In Erlang terms (``advanced.config``) and in scripts
they need not; keys and certificates are nothing else. Of all these the manifest has the checksums. Comments are left out, for
people write anything there, old passwords too; their lines stay, empty, so that each number is that of the file.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from pathlib import Path, PurePosixPath

from pytest_rmqha.config.loading.folder import TOPOLOGY_FILE
from pytest_rmqha.config.source.config_file import DROP_INS, ConfigFile, is_drop_in, named
from pytest_rmqha.masking.words import veiled

FOLDER = "configuration"
IMPORTED = "imported"
"""In the place of a member: what no member reads, because it is imported once the cluster has formed."""
KEPT = frozenset(
    {"rabbitmq.conf", "enabled_plugins", "definitions.json", "haproxy.cfg", "keepalived.conf", TOPOLOGY_FILE}
)


def keep(folder: Path, members: Mapping[str, Sequence[ConfigFile]], mask: Callable[[str], str]) -> None:
    """``folder``: the run's. ``mask`` takes out the passwords that are known by value; the others go by the word before them."""
    for member, files in members.items():
        place = folder / FOLDER / member
        place.mkdir(parents=True, exist_ok=True)
        for file in files:
            if named(files, file.name) == file and (text := masked(file, mask)) is not None:
                (place / file.name).write_text(text, encoding="utf-8")


def masked(file: ConfigFile, mask: Callable[[str], str]) -> str | None:
    """Its text as a run keeps it; None for a kind of file that is never kept."""
    is_kept = file.name in KEPT or any(is_drop_in(file, role) for role in DROP_INS)
    return mask("".join(f"{veiled(line.rstrip())}\n" for _, line in file.bare_lines)) if is_kept else None


def text_of(folder: Path, member: str, name: str) -> str | None:
    """None where the run has not kept it: an older one, a merge, a kind of file that is never kept."""
    if any(part in ("", "..") or len(PurePosixPath(part).parts) != 1 or "/" in part for part in (member, name)):
        return None
    try:
        return (folder / FOLDER / member / name).read_text(encoding="utf-8", errors="replace")
    except OSError:
        return None
