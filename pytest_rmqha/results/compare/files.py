"""Which configuration files two runs judged differently, with the lines that changed where both have kept them.

What a configuration changes in the one that is deployed now, before anything runs on it.
"""

from __future__ import annotations

import contextlib
import json
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from difflib import unified_diff
from itertools import islice
from pathlib import Path
from typing import Any

from pytest_rmqha.config.loading.configuration import Configuration
from pytest_rmqha.config.loading.folder import ConfigFile, digests
from pytest_rmqha.config.source.comments import without_comment
from pytest_rmqha.masking.words import veiled
from pytest_rmqha.runs.identity import noted
from pytest_rmqha.runs.manifest import Manifest
from pytest_rmqha.runs.saved_config import IMPORTED, masked, text_of

CHANGED, ADDED, GONE = "changed", "new", "gone"

Sums = Mapping[tuple[str, str], str]
"""(member, file) -> SHA-256."""
Texts = tuple[str | None, str | None]
SILENT = "only in passwords, comments, blanks or the order of keys"


@dataclass(frozen=True)
class FileChange:
    """One change, of all members that share it. ``lines`` begin with ``+`` or ``-``; ``note``: why there are none."""

    name: str
    members: tuple[str, ...]
    what: str
    lines: tuple[str, ...] = ()
    note: str = ""


def changes(first: Manifest, other: Manifest, before: Path, now: Path) -> list[FileChange]:
    """``before``, ``now``: folders of the runs. Of a run that noted no checksums nothing is known."""
    if not all(noted(manifest, "config_sha256") for manifest in (first, other)):
        return []

    def texts(member: str, name: str) -> Texts:
        return text_of(before, member, name), text_of(now, member, name)

    return differing(_sums(first), _sums(other), texts)


def differing(
    was: Sums, here: Sums, texts: Callable[[str, str], Texts], lost: str = "its text is not in both runs' folders"
) -> list[FileChange]:
    """``texts``: of a member's file, as it was and as it is now; ``lost`` says why there are none."""
    alike: dict[tuple[str, str | None, str | None], list[str]] = {}
    for member, name in sorted({*was, *here}, key=lambda place: (place[1], place[0])):
        sums = was.get((member, name)), here.get((member, name))
        if sums[0] != sums[1]:
            alike.setdefault((name, *sums), []).append(member)
    found = []
    for (name, a, b), members in alike.items():
        what = ADDED if a is None else GONE if b is None else CHANGED
        found.append(_change(FileChange(name, tuple(members), what), texts(members[0], name), lost))
    return found


def _sums(manifest: Manifest) -> Sums:
    of_members: Mapping[str, Any] = noted(manifest, "config_sha256")
    found = {(member, str(name)): str(sum_) for member, files in of_members.items() for name, sum_ in files.items()}
    return found | {(IMPORTED, str(name)): str(sum_) for name, sum_ in noted(manifest, "imported_sha256").items()}


def _change(bare: FileChange, texts: Texts, lost: str) -> FileChange:
    """With its lines, or a word on why there are none; of a file that only one side has ``what`` says enough."""
    before, now = texts
    if before is None or now is None:
        return replace(bare, note=lost if bare.what == CHANGED else "")
    lines = tuple(_diff(_lines(bare.name, before), _lines(bare.name, now)))
    return replace(bare, lines=lines, note=SILENT if bare.what == CHANGED and not lines else "")


def _lines(name: str, text: str) -> list[str]:
    """Those that say something. Definitions are often exported as a single line: a key a line can be compared."""
    if name.endswith(".json"):
        with contextlib.suppress(ValueError):
            text = json.dumps(json.loads(text), indent=1, sort_keys=True, ensure_ascii=False)
    lines = (veiled(without_comment(name, line)).rstrip() for line in text.splitlines())
    return [line for line in lines if line]


def _diff(before: list[str], now: list[str]) -> Iterator[str]:
    """The lines that are not in both, without their surroundings."""
    for line in islice(unified_diff(before, now, lineterm="", n=0), 2, None):
        if not line.startswith("@@"):
            yield line


Files = Mapping[tuple[str, str], ConfigFile]
"""(member, name) -> the file."""
NOT_SHOWN = "its lines are not shown, for a secret can stand there without a word that gives it away"


def deployed_changes(base: Configuration, now: Configuration, mask: Callable[[str], str]) -> list[FileChange]:
    """Of the files as members read them: what a folder leaves out is the reference's in both. ``mask`` as ``judged_files``
    has it."""
    was, here = _files(base), _files(now)

    def texts(member: str, name: str) -> Texts:
        its = [files.get((member, name)) for files in (was, here)]
        before, after = (masked(file, mask) if file else "" for file in its)
        return before, after

    return differing(_configuration_digests(was), _configuration_digests(here), texts, NOT_SHOWN)


def _configuration_digests(files: Files) -> Sums:
    return {place: file.sha256 for place, file in files.items()}


def _files(configuration: Configuration) -> Files:
    """Under the names that ``digests`` gives them."""
    members = dict(configuration.members)
    if configuration.imported is not None:
        members[IMPORTED] = [configuration.imported]
    return {
        (member, name): file
        for member, files in members.items()
        for name, file in zip(digests(files), files, strict=True)
    }
