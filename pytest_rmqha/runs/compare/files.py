"""Finds the changed configuration files and lines between two runs, or between a deployed and a proposed configuration."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Callable, Mapping
from dataclasses import replace
from difflib import unified_diff
from itertools import islice
from pathlib import Path

from pytest_rmqha.config.loading.configuration import Configuration
from pytest_rmqha.config.loading.folder import compute_digests
from pytest_rmqha.config.source.comments import strip_comment
from pytest_rmqha.config.source.config_file import ConfigFile
from pytest_rmqha.masking.words import redact
from pytest_rmqha.results.model import FileChange, Manifest
from pytest_rmqha.runs.saved_config import IMPORTED, masked, read_saved_text

CHANGED, ADDED, GONE = "changed", "new", "gone"

Sums = Mapping[tuple[str, str], str]
"""(member, file) -> SHA-256."""
Texts = tuple[str | None, str | None]
SILENT = "only in passwords, comments, blanks or the order of keys"
Files = Mapping[tuple[str, str], ConfigFile]
NOT_SHOWN = "its lines are not shown, because secrets in this file cannot be masked reliably"


def changes(first: Manifest, other: Manifest, before: Path, now: Path) -> list[FileChange]:
    """Return the changes between the runs in the folders ``before`` and ``now``, if both recorded checksums."""
    if not (first.config_sha256 and other.config_sha256):
        return []

    def texts(member: str, name: str) -> Texts:
        return read_saved_text(before, member, name), read_saved_text(now, member, name)

    return describe_differences(_sums(first), _sums(other), texts)


def describe_differences(
    was: Sums, here: Sums, texts: Callable[[str, str], Texts], lost: str = "its text is not in both runs' folders"
) -> list[FileChange]:
    """``texts`` returns the old and the new text of a member's file. ``lost`` is the note to use if one is unavailable."""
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
    found = {(member, name): sum_ for member, files in manifest.config_sha256.items() for name, sum_ in files.items()}
    return found | {(IMPORTED, name): sum_ for name, sum_ in manifest.imported_sha256.items()}


def _change(bare: FileChange, texts: Texts, lost: str) -> FileChange:
    """Add the changed lines, or a note on why there are none. An added or removed file needs no note."""
    before, now = texts
    if before is None or now is None:
        return replace(bare, note=lost if bare.what == CHANGED else "")
    diff = unified_diff(_lines(bare.name, before), _lines(bare.name, now), lineterm="", n=0)
    lines = tuple(line for line in islice(diff, 2, None) if not line.startswith("@@"))
    return replace(bare, lines=lines, note=SILENT if bare.what == CHANGED and not lines else "")


def _lines(name: str, text: str) -> list[str]:
    """Return the significant lines. JSON is reformatted, because definitions are often exported as a single line."""
    if name.endswith(".json"):
        with contextlib.suppress(ValueError):
            text = json.dumps(json.loads(text), indent=1, sort_keys=True, ensure_ascii=False)
    lines = (redact(strip_comment(name, line)).rstrip() for line in text.splitlines())
    return [line for line in lines if line]


def deployed_changes(base: Configuration, now: Configuration, mask: Callable[[str], str]) -> list[FileChange]:
    """Compare the files as the members read them, including the reference files that fill in for missing ones."""
    was, here = _files(base), _files(now)

    def texts(member: str, name: str) -> Texts:
        its = [files.get((member, name)) for files in (was, here)]
        before, after = (masked(file, mask) if file else "" for file in its)
        return before, after

    old, new = ({place: file.sha256 for place, file in files.items()} for files in (was, here))
    return describe_differences(old, new, texts, NOT_SHOWN)


def _files(configuration: Configuration) -> Files:
    """Return the files by member and by the name that ``compute_digests`` gives them."""
    members = dict(configuration.members)
    if configuration.imported is not None:
        members[IMPORTED] = [configuration.imported]
    return {
        (member, name): file
        for member, files in members.items()
        for name, file in zip(compute_digests(files), files, strict=True)
    }
