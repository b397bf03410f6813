"""Files that exist only inside the user's own, such as a rabbitmq.conf in a ConfigMap."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from typing import Self

from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.editing.changes import Splice


@dataclass(frozen=True)
class DerivedFile(ConfigFile):
    """A file that an importer has extracted or assembled. Messages name its source, and edits are made there."""

    source_digests: tuple[str, ...]
    """Makes two files unequal if their sources differ, so that no cache returns the lines of an earlier version."""
    source_lines: Sequence[tuple[ConfigFile, int]] = field(compare=False, repr=False)
    """The source of the whole file, followed by that of each line."""
    write_back: Callable[[bytes], list[Splice]] = field(compare=False, repr=False)
    """Returns the changes to the sources that give this file a new content, or raises NotEditable."""

    def with_full_path(self) -> Self:
        source_lines = [(file.with_full_path(), number) for file, number in self.source_lines]
        return replace(self, folder=None, source_lines=source_lines)

    def place(self, line: int) -> tuple[ConfigFile, int]:
        return self.source_lines[line if line < len(self.source_lines) else 0]
