"""Replaces single lines in the copy of a user's file. The run's checks and reports still read the file itself."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from pytest_rmqha.formats.config_file import ConfigFile


class LineChange(NamedTuple):
    """The lines that the copy has in place of one line of the user's, and the sentence that tells the user so."""

    file: ConfigFile
    number: int
    replacement: tuple[str, ...]
    reason: str = ""
    """Empty if another change of the same setting has the sentence."""

    @property
    def position(self) -> str:
        return self.file.position(self.number)


@dataclass(frozen=True)
class ChangedFile(ConfigFile):
    """The copy of a file with changed lines."""

    original: ConfigFile
    original_numbers: tuple[int, ...]
    """For each of its lines, the number of the line that it stands for."""

    def find_part(self, line: int) -> tuple[ConfigFile, int]:
        is_known = 0 < line <= len(self.original_numbers)
        return self.original, self.original_numbers[line - 1] if is_known else 0


def apply_changes(files: Iterable[ConfigFile], changes: Sequence[LineChange]) -> list[ConfigFile]:
    """Return the files with their changes. Of two changes to one line, the later one applies."""
    changed_files = []
    for file in files:
        replacements = {change.number: change.replacement for change in changes if change.file == file}
        changed_files.append(_replace_lines(file, replacements) if replacements else file)
    return changed_files


def _replace_lines(file: ConfigFile, replacements: dict[int, tuple[str, ...]]) -> ChangedFile:
    """Keep all other lines byte for byte, so that the program still sees their encoding and their line ends."""
    lines = []
    original_numbers = []
    for number, line in enumerate(file.content.splitlines(keepends=True), 1):
        new_lines = [f"{text}\n".encode() for text in replacements[number]] if number in replacements else [line]
        lines += new_lines
        original_numbers += [number] * len(new_lines)
    return ChangedFile(
        name=file.name,
        origin=file.origin,
        target=file.target,
        content=b"".join(lines),
        mode=file.mode,
        folder=file.folder,
        original=file,
        original_numbers=tuple(original_numbers),
    )
